site_name: sqlqueue
site_description: A job queue in your SQL database
strict: true
validation:
  nav: {omitted_files: warn}
  links: {anchors: warn, absolute_links: warn, unrecognized_links: warn}
theme:
  name: material
  font: false  # nothing is loaded from other sites
  features: [content.code.copy, navigation.indexes, navigation.tabs, navigation.top, search.highlight, toc.follow]
  palette:
    - {media: "(prefers-color-scheme: light)", scheme: default, primary: indigo, toggle: {icon: material/weather-night, name: Dark}}
    - {media: "(prefers-color-scheme: dark)", scheme: slate, primary: indigo, toggle: {icon: material/weather-sunny, name: Light}}
extra_css: [site.css]
plugins:
  - search
markdown_extensions:
  - admonition
  - attr_list
  - pymdownx.highlight
  - pymdownx.quotes: {callouts: true}
  - pymdownx.superfences:
      custom_fences: [{name: mermaid, class: mermaid, format: !!python/name:pymdownx.superfences.fence_code_format }]
  - toc: {permalink: true}
nav:
  - Home: index.md
  - Install: install.md
  - Tutorial: tutorial.md
  - Guides:
      - guides/pushing.md
      - guides/sql.md
      - guides/handlers.md
      - guides/retries.md
      - guides/results.md
      - guides/unique.md
      - guides/encryption.md
      - guides/transactional.md
      - guides/asyncio.md
      - guides/isolated.md
      - guides/long-jobs.md
      - guides/steps.md
      - guides/agents.md
      - guides/workflows.md
      - guides/ordered.md
      - guides/tenants.md
      - guides/chunked.md
      - guides/schedules.md
      - guides/middleware.md
      - guides/events.md
      - guides/relay.md
      - guides/receiving.md
      - guides/shards.md
      - guides/developing.md
      - guides/testing.md
  - Recipes:
      - recipes/fastapi.md
      - recipes/flask.md
      - recipes/pyramid.md
      - recipes/sqlmodel.md
      - recipes/django.md
      - recipes/sentry.md
      - recipes/large-arguments.md
      - recipes/celery.md
      - recipes/leaving-a-broker.md
      - recipes/dramatiq-rq-arq.md
  - Operations:
      - operations/workers.md
      - operations/deploying.md
      - operations/connections.md
      - operations/network.md
      - operations/scaling.md
      - operations/recovery.md
      - operations/migrations.md
      - operations/upgrading.md
      - operations/monitoring.md
      - operations/on-call.md
      - operations/logging.md
      - operations/dashboard.md
      - operations/troubleshooting.md
      - operations/postgresql.md
      - operations/citus.md
      - operations/mysql.md
      - operations/sqlite.md
  - Reference:
      - reference/queue.md
      - reference/jobs.md
      - reference/worker.md
      - reference/reports.md
      - reference/middleware.md
      - reference/events.md
      - reference/relay.md
      - reference/errors.md
      - reference/testing.md
      - reference/integrations.md
      - reference/tasks.md
      - reference/command-line.md
      - reference/tables.md
      - reference/sql.md
      - reference/limits.md
      - Edge cases:
          - reference/edge-cases/index.md
          - reference/edge-cases/pushing.md
          - reference/edge-cases/handlers.md
          - reference/edge-cases/retries.md
          - reference/edge-cases/unique.md
          - reference/edge-cases/ordering.md
          - reference/edge-cases/middleware.md
          - reference/edge-cases/workflows.md
          - reference/edge-cases/steps.md
          - reference/edge-cases/output.md
          - reference/edge-cases/schedules.md
          - reference/edge-cases/encryption.md
          - reference/edge-cases/relay.md
          - reference/edge-cases/shards.md
          - reference/edge-cases/testing.md
  - Background:
      - background/guarantees.md
      - background/stability.md
      - background/claiming.md
      - background/benchmarks.md
  - Contributors:
      - contributing/architecture.md
      - contributing/glossary.md
      - contributing/driver.md
      - contributing/claims.md
      - contributing/worker.md
      - contributing/features.md
      - contributing/extending.md
      - contributing/patches.md
      - contributing/introspection.md
      - contributing/stored-values.md
      - contributing/releasing.md
