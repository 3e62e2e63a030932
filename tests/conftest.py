"""Shared pytest configuration: signal handling, Hypothesis profiles and the `quick` marker.

A shell starts background jobs with SIGINT ignored, and child processes inherit that setting. Many
tests interrupt a subprocess, so the default handler is restored here. `nohup` ignores SIGHUP in the
same way. A handler that does nothing protects the run just as well, and is not inherited.

The tests start hundreds of processes. With `PYTHONDONTWRITEBYTECODE` set, every process would
recompile the package and pytest would recompile the tests, so the variable is removed.

Hypothesis deadlines are disabled because they measure the host rather than the code. Property tests
use the same examples in every run. `--hypothesis-profile search` tries more examples, chosen at
random; add any failure that it finds as an `@example`. Only that profile lets Hypothesis draw
constants from the project's source: each worker would parse every module to find them, and the
examples would depend on which modules earlier tests had imported.

`pytest -m quick` is meant to run after every change. It collects only `QUICK_FOLDERS`, skips tests
marked as slow, and tries fewer examples per property.
"""

import gc
import importlib
import math
import os
import signal
import sys
import warnings
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from unittest import mock

import pytest
from hypothesis import settings

import kvctl
from kvctl.processes import ports
from tests.support.hangs import HangWatchdog
from tests.support.leaked_processes import FailOnLeakedProcesses
from tests.support.long_tests import LeaveOutLongTests, mark_unsampled_cases
from tests.support.passed_tests import LeaveOutPassedTests
from tests.support.skip_summary import SkipSummary

signal.signal(signal.SIGINT, signal.default_int_handler)
if signal.getsignal(signal.SIGHUP) is signal.SIG_IGN:
    signal.signal(signal.SIGHUP, lambda *_: None)
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
os.environ.pop("CI", None)  # It suppresses kvctl's prompts.
# With it, a command would load more modules while another worker uses a cluster fixture.
os.environ.pop("PYTEST_VERSION", None)
for _name in ("NO_COLOR", "KVCTL_THEME", "TEXTUAL_THEME"):  # They change the dashboard's screens.
    os.environ.pop(_name, None)
os.environ["KVCTL_FAIL_FAST"] = "1"  # The dashboard must not survive a bug.
sys.dont_write_bytecode = False
settings.register_profile("search", deadline=None, derandomize=False, max_examples=500)
settings.register_profile("steady", deadline=None, derandomize=True, max_examples=50)
settings.load_profile("steady")
settings.register_profile("long", settings())
settings.register_profile("quick", settings(), max_examples=10, stateful_step_count=10)
gc.disable()  # re-enabled after collection

LONG_TEST_LIMIT_S = 1800
PORT_RANGES = 4
QUICK = "quick"
TESTS = Path(__file__).parent
QUICK_FOLDERS = tuple(TESTS / name for name in ("contracts", "scenarios", "unit"))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--ci", action="store_true", help="also run the tests that CI adds for every change"
    )
    parser.addoption(
        "--long",
        action="store_true",
        help="run every test, including long searches, Cassandra and browsers",
    )
    parser.addoption(
        "--passed-file",
        type=Path,
        help="leave out the tests that this file lists, and add those that pass to it",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Keep xdist's collection order, register the plugins, and choose the Hypothesis profile.

    By default, xdist schedules the files with the most tests first, which would leave files with a
    few long tests for last. It would also replace a worker that crashed or hung, and run the same
    test again.
    """
    config.option.loadscopereorder = False
    config.option.maxworkerrestart = "0"
    config.pluginmanager.register(HangWatchdog(config))
    config.pluginmanager.register(SkipSummary())
    if config.option.passed_file:
        config.pluginmanager.register(LeaveOutPassedTests(config.option.passed_file))
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(FailOnLeakedProcesses())
    providers = sys.modules.get("hypothesis.internal.conjecture.providers")  # not in old releases
    if providers and config.getoption("hypothesis_profile", None) != "search":
        providers.is_local_module_file = lambda _: False
    if config.option.long:
        settings.load_profile("long")
    else:
        config.pluginmanager.register(LeaveOutLongTests(runs_ci_tests=config.option.ci))
    if not (config.option.ci or config.option.long):
        config.getini("filterwarnings").remove("error")
    if config.option.markexpr == QUICK:
        settings.load_profile(QUICK)


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> None:
    """Import a different share of the test files in each worker.

    In a fresh clone, each file is then compiled once instead of once per worker.
    """
    config = session.config
    worker = getattr(config, "workerinput", None)
    if worker is None or config.option.file_or_dir or config.option.markexpr:
        return
    first, step = int(worker["workerid"].removeprefix("gw")), worker["workercount"]
    for path in sorted(TESTS.rglob("test_*.py"))[first::step]:
        with suppress(Exception, pytest.skip.Exception):  # reported when the file is collected
            importlib.import_module(".".join(path.relative_to(TESTS.parent).with_suffix("").parts))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip directories without quick tests when running with `-m quick`."""
    is_elsewhere = collection_path.parent == TESTS and collection_path not in QUICK_FOLDERS
    return True if config.option.markexpr == QUICK and is_elsewhere else None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Apply `sample`, give long tests more time, and mark the quick tests."""
    mark_unsampled_cases(
        items, is_complete=not (config.option.file_or_dir or config.getoption("lf", False))
    )
    quick = tuple(f"{folder}{os.sep}" for folder in QUICK_FOLDERS)
    for item in items:
        if item.get_closest_marker("long") and config.getoption("timeout") is None:
            item.add_marker(pytest.mark.timeout(LONG_TEST_LIMIT_S))
        if item.get_closest_marker("slow") is None and str(item.path).startswith(quick):
            item.add_marker(QUICK)


def pytest_collection_finish() -> None:
    """Exclude imported and collected objects from garbage collection, and raise the thresholds.

    With Python's default thresholds, garbage collection takes a seventh of the run time.
    """
    gc.freeze()
    gc.set_threshold(20_000, 10, 10)
    gc.enable()


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers(config: pytest.Config) -> int:
    """Use three workers for every two cores, because many tests wait for subprocesses.

    Quick runs use one worker per core: they are CPU-bound, and each worker needs four seconds to
    import and collect the tests.
    """
    cores = os.cpu_count() or 1
    return cores if config.option.markexpr == QUICK else math.ceil(1.5 * cores)


@pytest.fixture(scope="session", autouse=True)
def frozen_to_the_end() -> Iterator[None]:
    """Stop in-process nodes from calling `gc.unfreeze()`, which would undo the freeze above."""
    with mock.patch("gc.unfreeze"):
        yield


@pytest.fixture(scope="session", autouse=True)
def own_port_range(request: pytest.FixtureRequest) -> Iterator[None]:
    """Make each worker choose ports from its own range. Its subprocesses still use all ranges.

    kvctl cannot see stopped clusters in other homes, so it could take a restarting node's port.
    """
    worker = getattr(request.config, "workerinput", {"workerid": "gw0"})["workerid"]
    width = (ports._LAST_PORT + 1 - ports._FIRST_PORT) // PORT_RANGES
    first = ports._FIRST_PORT + width * (int(worker.removeprefix("gw")) % PORT_RANGES)
    with mock.patch.multiple(ports, _FIRST_PORT=first, _LAST_PORT=first + width - 1):
        yield


@pytest.fixture(scope="module")
def three_nodes() -> Iterator[kvctl.Cluster]:
    """A three-node cluster shared by the tests in one file, which must leave all nodes up.

    Files do not share a cluster because their order within a worker varies between runs.
    """
    with kvctl.Cluster(nodes=3) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def no_earlier_garbage() -> None:
    """Finalize what earlier tests left behind, for tests that fail on a warning.

    Otherwise, the garbage collector can warn about another test's socket or coroutine at any time.
    """
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", ResourceWarning)
        warnings.simplefilter("ignore", RuntimeWarning)
        gc.collect()
