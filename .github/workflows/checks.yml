# Each job only calls a command from CONTRIBUTING.md, so that a failure can be repeated in a clone.
name: checks

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
    inputs:
      session:
        description: The session of nox
        type: choice
        options: [release, explore]

permissions:
  contents: read

jobs:
  gate:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container: &debian
      image: python:3.15-bookworm
      # The tests kill processes, whose orphans need an init. Their databases go to a RAM disk if it is large.
      options: --init --shm-size=8g
      # The checkout belongs to another user than the container's root.
      env:
        GIT_CONFIG_COUNT: 1
        GIT_CONFIG_KEY_0: safe.directory
        GIT_CONFIG_VALUE_0: "*"
    steps:
      - &checkout
        uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the tests run the last release
      - run: .ci/run

  windows:
    if: github.event_name == 'push' || github.event_name == 'pull_request'
    runs-on: windows-latest
    timeout-minutes: 30
    defaults:
      run:
        shell: cmd
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - run: python -m venv .venv && .venv\Scripts\pip install -q . nox uv && .venv\Scripts\sqlqueue demo
      - run: .venv\Scripts\nox
      - run: .nox\tests\Scripts\pytest -m windows tests\acceptance tests\cli
        env:
          SQLQUEUE_TEST_DATABASES: sqlite

  # `explore` each week, and either session on request.
  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container: *debian
    steps:
      - *checkout
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/install
      - run: .venv/bin/nox -s "$SESSION"
        env:
          SESSION: ${{ inputs.session || 'explore' }}
