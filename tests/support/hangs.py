"""A watchdog for the hangs that pytest-timeout cannot end.

pytest-timeout raises one exception in the main thread, and stops its timer when a test fails. A run
could therefore still hang in a test that catches the exception and blocks again (as Hypothesis does
when it replays a failure), in the teardown of a failed test, during collection, or on a thread that
outlives the run. The watchdog is a C thread that no test can block. It prints the stack of every
thread, and ends the process.
"""

import faulthandler
import os
import sys

import pytest

_LIMIT_FACTOR = 1.2
"""The watchdog waits longer than pytest-timeout, which fails only one test and lets it clean up."""


class HangWatchdog:
    """A plugin that ends a process which stays in one phase of a test for too long."""

    def __init__(self, config: pytest.Config) -> None:
        option = config.getoption("timeout")
        self._default_limit_s = float(config.getini("timeout") or 0) if option is None else option
        self._is_enabled = self._default_limit_s > 0 and not config.getoption("usepdb")
        self._stderr = os.dup(sys.__stderr__.fileno())  # before the capture of output redirects it

    def _restart(self, item: pytest.Item | None = None) -> None:
        if self._is_enabled:
            marker = item and item.get_closest_marker("timeout")
            limit_s = marker.args[0] if marker else self._default_limit_s
            faulthandler.dump_traceback_later(limit_s * _LIMIT_FACTOR, exit=True, file=self._stderr)

    def pytest_collectstart(self) -> None:
        self._restart()

    def pytest_collection_finish(self) -> None:
        faulthandler.cancel_dump_traceback_later()  # A worker may now wait long for its first test.

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        self._restart(item)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_teardown(self, item: pytest.Item) -> None:
        self._restart(item)

    def pytest_runtest_logfinish(self) -> None:
        faulthandler.cancel_dump_traceback_later()

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionfinish(self) -> None:
        self._restart()

    def pytest_enter_pdb(self) -> None:
        self._is_enabled = False
        faulthandler.cancel_dump_traceback_later()
