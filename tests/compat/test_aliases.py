"""Tests that the module paths and names of earlier releases resolve to the current objects."""

import subprocess
import sys
from importlib import import_module
from importlib.util import find_spec
from operator import attrgetter
from pkgutil import iter_modules

import pytest

from kvctl._compat import aliases
from kvctl_node._compat import aliases as node_aliases

MODULES = {**aliases.MODULES, **node_aliases.MODULES}
NAMES = {**aliases.NAMES, **node_aliases.NAMES}


def lacks_driver(path):
    """Return whether a module needs the optional Cassandra driver, and that is not installed."""
    try:
        import_module(path)
    except ModuleNotFoundError as error:
        if error.name != "cassandra":
            raise
        return True
    return False


def test_old_module_paths_are_the_current_modules():
    for old, current in MODULES.items():
        if current and not lacks_driver(current):
            assert import_module(old) is import_module(current), old
            assert import_module(old).__name__ == current


@pytest.mark.slow
@pytest.mark.parametrize(("old", "current"), aliases.PACKAGES.items())
def test_a_moved_package_keeps_its_modules_at_the_old_path(old, current):
    package = import_module(current)
    assert import_module(old) is package
    for module in iter_modules(package.__path__):
        assert find_spec(f"{old}.{module.name}").origin.startswith(package.__path__[0])
    assert find_spec(f"{old}.no_such_module") is None


def test_old_names_are_the_current_objects():
    for path, names in NAMES.items():
        for old, current in names.items():
            module, _, name = current.rpartition(":")
            if not lacks_driver(path) and not lacks_driver(module or path):
                expected = attrgetter(name)(import_module(module or path))
                assert getattr(import_module(path), old) is expected


def test_unknown_modules_and_names_are_still_errors():
    with pytest.raises(ModuleNotFoundError):
        import_module("kvctl.cluster.no_such_module")
    modules = [import_module(path) for path in NAMES if not lacks_driver(path)]
    assert not any(hasattr(module, "no_such_name") for module in modules)


@pytest.mark.parametrize(
    "statement",
    [
        "from kvctl_node.ring import claim",
        "from kvctl.cluster.doctor import examine",
        "import kvctl.schemas.cluster; kvctl.schemas.cluster.DownDocument",
        "import kvctl; kvctl.check.HistoryError",
        "import kvctl.gateway; kvctl.gateway.redis",
        "import kvctl.sim.cluster; kvctl.sim.cluster.SimulatedCluster",
        "from kvctl.gateway.http import settings; settings.HttpGatewaySettings",
        "from kvctl.lab.steps import air; assert air.__name__.endswith('.in_flight')",
        "from kvctl.lab.claims import claim",
    ],
)
def test_an_old_path_works_as_the_first_import(statement):
    subprocess.run([sys.executable, "-c", statement], check=True)


def test_an_old_path_runs_as_a_script():
    command = [sys.executable, "-m", "kvctl.cassandra.local.install", "1.0"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "unsupported Cassandra version '1.0'" in done.stderr
