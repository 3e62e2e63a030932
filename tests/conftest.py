"""For all tests: ctrl-c reaches the processes they start, and no test measures time.

A shell starts background jobs with SIGINT ignored, and whatever such a job starts inherits that:
nothing below it could be interrupted, which many tests do. Hypothesis fails an example that takes
longer than its deadline, which says more about the machine than about the code.

The tests start hundreds of processes. Where Python is told to keep no bytecode, each of them
would compile the whole package anew, so they are not told that. Neither is pytest, which compiles
the tests themselves.

Laws are tried on the same examples in every run. `--hypothesis-profile search` tries more, and new
ones each time; what it finds becomes an `@example`.

`pytest -m quick` is for every change: it looks only into the folders below, leaves out what is
marked as slow, and tries each law on fewer examples.
"""

import gc
import importlib
import os
import signal
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from unittest import mock

import pytest
from hypothesis import settings

import kvctl

signal.signal(signal.SIGINT, signal.default_int_handler)
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False
settings.register_profile("search", deadline=None, derandomize=False, max_examples=500)
settings.register_profile("steady", deadline=None, derandomize=True, max_examples=50)
settings.load_profile("steady")
settings.register_profile("quick", settings(), max_examples=10, stateful_step_count=10)
gc.disable()  # until all is collected

QUICK = "quick"
TESTS = Path(__file__).parent
QUICK_FOLDERS = tuple(TESTS / name for name in ("contracts", "scenarios", "unit"))


def pytest_configure(config: pytest.Config) -> None:
    """Files are handed out by folder, not by number of tests: few long ones must not come last."""
    config.option.loadscopereorder = False
    if config.option.markexpr == QUICK:
        settings.load_profile(QUICK)


@pytest.hookimpl(tryfirst=True)
def pytest_collection(session: pytest.Session) -> None:
    """Each worker of a full run begins with other files, so that a new clone is compiled once."""
    config = session.config
    worker = getattr(config, "workerinput", None)
    if worker is None or config.option.file_or_dir or config.option.markexpr:
        return
    first, step = int(worker["workerid"].removeprefix("gw")), worker["workercount"]
    for path in sorted(TESTS.rglob("test_*.py"))[first::step]:
        with suppress(Exception, pytest.skip.Exception):  # told when the file is collected
            importlib.import_module(".".join(path.relative_to(TESTS.parent).with_suffix("").parts))


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Import nothing of folders without quick tests, if only those are wanted."""
    is_elsewhere = collection_path.parent == TESTS and collection_path not in QUICK_FOLDERS
    return True if config.option.markexpr == QUICK and is_elsewhere else None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """What is not slow in these folders is quick."""
    quick = tuple(f"{folder}{os.sep}" for folder in QUICK_FOLDERS)
    for item in items:
        if item.get_closest_marker("slow") is None and str(item.path).startswith(quick):
            item.add_marker(QUICK)


def pytest_collection_finish() -> None:
    """What was imported and collected stays to the end: no garbage is looked for in it.

    And in the rest less often than Python would, which took a seventh of the time.
    """
    gc.freeze()
    gc.set_threshold(20_000, 10, 10)
    gc.enable()


def pytest_xdist_auto_num_workers(config: pytest.Config) -> int:
    """Twice as many as there are cores: many tests wait for processes and do not compute.

    Quick ones compute, and each worker needs four seconds to import and collect them.
    """
    cores = os.cpu_count() or 1
    return cores if config.option.markexpr == QUICK else 2 * cores


@pytest.fixture(scope="session", autouse=True)
def frozen_to_the_end() -> Iterator[None]:
    """A node that ends in this process would have all that was imported searched again."""
    with mock.patch("gc.unfreeze"):
        yield


@pytest.fixture(scope="module")
def three_nodes() -> Iterator[kvctl.Cluster]:
    """Real nodes for the tests of one file, which leave them up.

    Files share none: which ones ran before in the same process differs from run to run.
    """
    with kvctl.Cluster(nodes=3) as cluster:
        yield cluster
