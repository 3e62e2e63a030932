"""Tests that an old pytest fails only the tests that request kvctl's fixtures."""

from pathlib import Path

import pytest

from kvctl.extensions.pytest_plugin import old_pytest, plugin
from tests.cluster.examples.test_user_projects import Project

LIKE_AN_OLD_PYTEST = """
import inspect, sys
import pluggy, pytest

pytest.version_tuple = {version}
for name in {missing}:
    delattr(pytest, name)

def register(manager, plugin, name=None, register=pluggy.PluginManager.register):
    for member in dir(plugin):
        if member.startswith("pytest_") and inspect.isroutine(hook := getattr(plugin, member)):
            if hook.__module__.startswith("kvctl"):
                inspect.signature(hook)  # Before 1.7, pluggy evaluates the annotations.
    return register(manager, plugin, name)

pluggy.PluginManager.register = register
options = ["-q", "--basetemp=tmp", "--kvctl-nodes=1"]
sys.exit(pytest.main([*options, "-p", "kvctl.extensions.pytest_plugin"]))
"""
TESTS = """
from kvctl.extensions.pytest_plugin import factories

own_proc = factories.kvctl_proc()
own_client = factories.kvctl_client("own_proc")

def test_without_a_fixture(): pass
def test_with_a_fixture(kvctl_check): pass
"""


def run(directory: Path, version: tuple[int, ...], missing: list[str], tests: str) -> str:
    project = Project(directory, PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    project.write("test_app.py", tests)
    process = project.python("-c", LIKE_AN_OLD_PYTEST.format(version=version, missing=missing))
    return process.stdout + process.stderr


@pytest.mark.slow
def test_the_oldest_supported_pytest_runs_every_test(tmp_path: Path) -> None:
    assert "\n2 passed in" in run(tmp_path, (8, 1, 0), ["TerminalReporter"], TESTS)


@pytest.mark.slow
def test_an_older_pytest_fails_only_the_tests_with_fixtures(tmp_path: Path) -> None:
    tests = f"{TESTS}def test_with_its_own_fixture(own_client): pass"
    output = run(tmp_path, (8, 0, 2), ["TerminalReporter", "FixtureDef"], tests)
    assert "\n1 passed, 2 errors in" in output
    assert output.count("\nkvctl's fixtures require pytest 8.1 or later") == 2


def test_every_fixture_has_a_replacement() -> None:
    assert {name for name in vars(plugin) if name.startswith("kvctl_")} <= vars(old_pytest).keys()
