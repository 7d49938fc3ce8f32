"""
`sqlqueue install` in projects that differ from what `alembic init` makes.
"""

import re
import shlex
import sys
from pathlib import Path

import pytest
from alembic import command
from alembic.config import Config
from alembic.config import main as alembic

from sqlqueue import Queue
from sqlqueue.install import write_revision
from tests.migrations.layouts import failure_of, has_tables, install, next_command, replace_in, shell, write, written_by
from tests.support.cli import directory, refused
from tests.support.installing import Project, difference, table_names, tables_of

__all__ = ["directory"]

pytestmark = pytest.mark.usefixtures("directory")

ENV = """
import sqlalchemy as sa
from alembic import context

options = {}
with sa.create_engine(context.config.get_main_option("url"), poolclass=sa.NullPool).begin() as connection:
    context.configure(connection=connection, **options)
    context.run_migrations()
"""
TEMPLATE = '''\
"""${message}"""
from __future__ import annotations
from alembic import op
${imports or ""}
revision = ${repr(up_revision)}
down_revision = ${repr(down_revision)}

def upgrade():
    ${upgrades or "pass"}

def downgrade():
    ${downgrades or "pass"}
'''
LINES = """\
from alembic import op
from sqlqueue import migrations


def upgrade():
    migrations.upgrade(op, version=5)


def downgrade():
    migrations.downgrade(op, version=5)
"""


def start(ini="alembic.ini", section="alembic", *, scripts="db", location=None, settings=""):
    write(f"{scripts}/env.py", ENV)
    write(f"{scripts}/script.py.mako", TEMPLATE)
    Path(scripts, "versions").mkdir()
    if ini is not None:
        write(ini, f"[{section}]\nscript_location = {location or scripts}\nurl = sqlite:///shop.db\npath_separator = space\n{settings}")


def type_in(line):
    program, *arguments = shlex.split(line)
    assert program == "alembic"
    alembic(arguments)


def suggested_options():
    return shlex.split(re.search(r"this command with (.*?)( \(if|$)", failure_of()[0])[1])


def paste(lines, rev_id="own", parent=None, folder="db/versions"):
    write(f"{folder}/{rev_id}.py", f"revision = {rev_id!r}\ndown_revision = {parent!r}\n{lines}")


# Where the settings are


@pytest.mark.parametrize(("ini", "section"), [("development.ini", "alembic"), ("conf/alembic.ini", "alembic"), ("my shop.cfg", "app:main")])
def test_the_error_names_the_options_for_another_file_and_the_next_command_repeats_them(ini, section):
    start(ini, section)
    write("node_modules/tool/alembic.ini", "[alembic]\nscript_location = db")
    write("broken.ini", "no section")
    type_in(next_command(install(*suggested_options())))
    assert has_tables("shop.db")
    assert not write_revision(Queue(), Path(), config=ini, section=section).is_new


def test_the_variable_names_the_file_unless_an_option_does():
    start("development.ini")
    expected = "alembic -c development.ini upgrade head"
    assert next_command(install(env={"ALEMBIC_CONFIG": "development.ini"})) == expected
    assert next_command(install("-c", "development.ini", env={"ALEMBIC_CONFIG": "gone.ini"})) == expected


def test_settings_may_be_split_between_two_files():
    start(ini=None)
    write("backend/pyproject.toml", '[tool.alembic]\nscript_location = "%(here)s/../db"')
    write("local.ini", "[alembic]\nurl = sqlite:///shop.db")
    assert "[gone]" in failure_of("-c", "local.ini", "-c", "backend/pyproject.toml", "-n", "gone")[0]
    type_in(next_command(install("-c", "local.ini", "-c", "backend/pyproject.toml")))
    assert has_tables("shop.db")


def test_sections_that_share_their_scripts_need_a_choice():
    sections = "[shop]\nversion_locations = migrations/shop\n[users]\nversion_locations = migrations/users\n[loggers]"
    start(section="DEFAULT", scripts="migrations", settings=sections)
    assert failure_of()[0].endswith("-n: shop, users")
    result = install("-n", "shop")
    assert written_by(result).parent.name == "shop"
    type_in(next_command(result))
    assert has_tables("shop.db")


@pytest.mark.parametrize(
    ("options", "error"),
    [("-c gone.ini", "no such file"), ("-n gone", "with -n: alembic"), ("-c tox.ini", "tox.ini has no script_location")],
)
def test_a_wrong_option_never_leads_to_the_default_project(options, error):
    start(scripts="migrations")
    write("tox.ini", "[tox]")
    assert error in failure_of(*options.split())[0]


@pytest.mark.integration
def test_the_next_command_enters_the_directory_of_the_project():
    start("back end/alembic.ini", scripts="back end/db", location="db")
    shell(next_command(install(*suggested_options())))
    assert has_tables("back end/shop.db")


@pytest.mark.parametrize("ini", ["acme/db/alembic.ini", "acme/alembic.ini", None])
def test_a_project_whose_own_program_sets_the_location(ini, monkeypatch):
    for extension in ("flask_migrate", "flask_alembic"):  # with them, Flask would add the directory to the import path
        monkeypatch.setitem(sys.modules, extension, None)
    start(ini, scripts="acme/db", location="replaced")
    write("acme/types.py", "")
    paste("import acme.types\ndef upgrade(): pass", folder="acme/db/versions")
    assert install(*suggested_options()).stdout.endswith("run the command that applies your own revisions\n")
    config = Config()
    config.set_main_option("script_location", "acme/db")
    config.set_main_option("url", "sqlite:///shop.db")
    command.upgrade(config, "head")
    assert has_tables("shop.db")


def test_a_named_section_is_not_overlooked_beside_the_template():
    start("db/alembic.ini", "shop")
    assert failure_of("--dir", "db")[0].endswith("-n: shop")


def test_in_a_subdirectory_the_error_points_to_the_project(monkeypatch):
    start()
    monkeypatch.chdir("db/versions")
    assert next_command(install(*suggested_options())) == "cd ../.. && alembic upgrade head"


def test_the_first_revision_goes_to_the_first_of_several_locations():
    start(settings="version_locations = db/core db/plugins")
    assert written_by(install()).parent.name == "core"


# Templates


@pytest.mark.parametrize("removed", [1, 2, 3], ids=["no ${imports}", "no op", "no import at all"])
def test_imports_that_the_template_lacks_are_added(removed):
    start()
    lines = TEMPLATE.splitlines(keepends=True)
    del lines[4 - removed : 4]
    write("db/script.py.mako", "".join(lines))
    result = install()
    assert written_by(result).read_text().startswith('"""sqlqueue_tables')
    type_in(next_command(result))
    assert has_tables("shop.db")
    type_in("alembic downgrade base")
    assert not has_tables("shop.db")


@pytest.mark.parametrize("names", ["%%(rev)s", "%%(slug)s"])
@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ('${upgrades or "pass"}', "pass", "has no ${upgrades}"),
        ("import op", "import op; import json as migrations", "uses the name migrations"),
        ('${imports or ""}', "import json as migrations", "uses the name migrations"),
        ('${imports or ""}', "import nowhere_to_be_found", "ModuleNotFoundError"),
        ('${imports or ""}', "raise SystemExit('no settings')", "no settings"),
        ("${message}", "${author_from_env_py}", "Template rendering failed"),
    ],
)
def test_a_template_that_gives_no_working_revision_leaves_the_lines_to_paste(old, new, error, names):
    start(settings=f"file_template = {names}")
    replace_in("db/script.py.mako", old, new)
    reason, lines = failure_of()
    assert error in reason
    assert lines == LINES


@pytest.mark.integration
@pytest.mark.parametrize("names", ["%%(rev)s", "%%(slug)s"])
def test_hooks_get_the_finished_file(names):
    write("hook.py", "import shutil, sys; shutil.copy(sys.argv[1], 'seen')")
    Path("seen").mkdir()
    hook = f"hooks = add\nadd.type = exec\nadd.executable = {sys.executable}\nadd.options = hook.py REVISION_SCRIPT_FILENAME"
    start(settings=f"file_template = {names}\n[post_write_hooks]\n{hook}")
    replace_in("db/script.py.mako", '${imports or ""}', "")
    path = written_by(install())
    assert {file.name: file.read_text() for file in Path("seen").iterdir()} == {path.name: path.read_text()}


def test_a_failing_hook_leaves_no_file_and_deletes_no_other():
    start(settings="[post_write_hooks]\nhooks = format\nformat.type = exec\nformat.executable = no-such-formatter")
    paste("", rev_id="12")
    assert "no-such-formatter" in failure_of("--rev-id", "2")[0]


@pytest.mark.integration
def test_a_template_may_run_its_revisions_outside_a_transaction(fresh_database, directory):
    project = Project(directory)
    for token in ("${upgrades", "${downgrades"):
        project.edit_template(token, f"with op.get_context().autocommit_block():\n        {token}")
    config = project.config(fresh_database.url)
    replace_in(written_by(install()), "version=5", "version=1")
    command.upgrade(config, "head")
    assert "after=1" in written_by(install()).read_text()
    command.upgrade(config, "head")
    assert difference(fresh_database.url, tables_of()) == []
    command.downgrade(config, "base")
    assert table_names(fresh_database.url) == {"alembic_version"}


# The lines to paste


def test_the_printed_lines_work_and_count_as_installed():
    start()
    assert install("--print").stdout == LINES
    assert list(Path("db/versions").iterdir()) == []
    paste(LINES)
    type_in("alembic upgrade head")
    assert has_tables("shop.db")
    assert "has this revision already" in install().stdout
    assert "has this revision already" in install("--print").stderr


def test_the_manual_shows_the_printed_lines():
    assert LINES in (Path(__file__).parents[2] / "docs/operations/migrations.md").read_text()


def test_the_printed_downgrade_keeps_the_tables_of_an_earlier_revision():
    start()
    paste(LINES.replace("version=5", "prefix='mail_', version=3"))
    paste(install("--print", "--prefix", "mail_").stdout, rev_id="next", parent="own")
    type_in("alembic upgrade head")
    type_in("alembic downgrade own")
    assert "mail_jobs" in table_names("sqlite:///shop.db")


def test_without_a_project_the_lines_ask_about_earlier_revisions():
    result = install("--print")
    assert re.fullmatch(f"# .*after=N.*\n{re.escape(LINES)}", result.stdout)
    assert result.stderr == ""
    assert "no such file" in install("--print", "-c", "gone.ini").stderr
    assert "--rev-id" in refused(2, "install", "--print", "--rev-id", "7")


def test_the_upgrade_of_another_library_is_not_taken_for_ours():
    start()
    paste("def upgrade():\n    search.upgrade(version='7.1')")
    assert "after=" not in written_by(install()).read_text()


# Ids

NUMBERING = """
def number(context, revision, directives):
    directives[0].rev_id = f"{int(context.script.get_current_head() or 0) + 1:04}"
options = {"process_revision_directives": number}
"""


def test_a_project_that_numbers_its_revisions_goes_on_after_following_the_hint():
    start(settings="revision_environment = true\nfile_template = %%(rev)s")
    replace_in("db/env.py", "options = {}", NUMBERING)
    type_in("alembic revision")
    result = install()
    options = result.stderr.split()[-2:]
    assert "delete it first" in install(*options).stderr
    written_by(result).unlink()
    assert install(*options).stderr == ""
    type_in("alembic revision")
    type_in("alembic upgrade head")
    assert sorted(path.stem for path in Path("db/versions").glob("*.py")) == ["0001", "0002", "0003"]


@pytest.mark.parametrize(
    ("ids", "hint"), [("a 6 7 8 9 10", ["11"]), ("0041_a 0042_b", ["0043_sqlqueue"]), ("1 a2", []), ("123456789012", []), ("", [])]
)
def test_the_hint_follows_the_ids_of_the_project(ids, hint):
    start()
    for rev_id, parent in zip(ids.split(), [None, *ids.split()], strict=False):
        paste("", rev_id, parent)
    assert install().stderr.split()[-1:] == hint


@pytest.mark.parametrize("rev_id", ["own", "shop", "head", "", "a-b", "../x", "a b", "x" * 33, "7\n"])
def test_an_id_that_would_break_the_project_is_refused(rev_id):
    start()
    paste("branch_labels = ['shop']")
    assert " id" in refused(2, "install", "--rev-id", rev_id)
    assert len(list(Path("db/versions").glob("*.py"))) == 1


def test_a_given_id_never_overwrites_a_file():
    start(settings="file_template = %%(rev)s")
    paste("")
    theirs = Path("db/versions/own.py").rename("db/versions/2_queue.py")
    assert write_revision(Queue(), Path(), rev_id="2_queue").path.name != theirs.name
    assert "sqlqueue" not in theirs.read_text()
