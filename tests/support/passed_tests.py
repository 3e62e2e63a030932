"""The `--passed-file` option, with which several runs share out the tests.

CI runs the default tests on the newest Python. Its run on the Python of `.python-version` then
leaves out those that passed, and so covers both the other tiers and whatever the first run skipped.
"""

from pathlib import Path

import pytest


class LeaveOutPassedTests:
    """A plugin that deselects the tests listed in a file, and adds those that pass to it."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._passed: list[str] = []

    def pytest_collection_modifyitems(self, config, items) -> None:
        if self._path.exists():
            listed = set(self._path.read_text(encoding="utf-8").splitlines())
            config.hook.pytest_deselected(items=[item for item in items if item.nodeid in listed])
            items[:] = [item for item in items if item.nodeid not in listed]

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.when == "call" and report.passed:
            self._passed.append(report.nodeid)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if not hasattr(session.config, "workerinput"):
            with self._path.open("a", encoding="utf-8") as file:
                file.writelines(f"{test}\n" for test in self._passed)
