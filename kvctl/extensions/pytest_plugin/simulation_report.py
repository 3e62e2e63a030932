"""What pytest shows of `kvctl.simulate`: its notes and coverage, and the reported run's output."""

from collections import Counter
from collections.abc import Generator

import pytest

from kvctl.extensions.simulate.notes import (
    OUTPUT_HEADING,
    Coverage,
    collected_coverage,
    collected_notes,
)

EARLIER_LINES_MAX = 10
"""Output before the reported run is kept if it is no longer than this."""


class SimulationReport:
    """A plugin that shows the notes and the coverage in pytest's summary.

    Both are attached to test reports, so that pytest-xdist passes them on from its workers.
    """

    def __init__(self) -> None:
        self._pending: list[str] = []
        self._notes: dict[tuple[str, str], list[str]] = {}
        """The IDs of the tests that have a note, by test function and note."""
        self._pending_coverage: list[Coverage] = []
        self._coverage: list[str] = []
        self._untried: Counter[str] = Counter()
        """The number of passing searches that did not try each fault."""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self) -> Generator[None, object, object]:
        """Collect the notes and the coverage of one test."""
        with collected_notes() as notes, collected_coverage() as coverage:
            self._pending, self._pending_coverage = notes, coverage
            return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Attach the notes to a report, and shorten its captured output unless `-vv` is given."""
        report = yield
        if self._pending:
            vars(report)["kvctl_notes"] = list(self._pending)
            self._pending.clear()
        if self._pending_coverage:
            vars(report)["kvctl_coverage"] = list(map(tuple, self._pending_coverage))
            self._pending_coverage.clear()
        if report.failed and item.config.getoption("verbose", 0) < 2:
            report.sections = [(title, _last_run(text)) for title, text in report.sections]
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Keep a report's notes and coverage for the summary."""
        path, _, name = report.nodeid.partition("::")
        function = f"{path}::{name.partition('[')[0]}"
        for note in getattr(report, "kvctl_notes", ()):
            self._notes.setdefault((function, note), []).append(report.nodeid)
        for tried, untried in getattr(report, "kvctl_coverage", ()):
            gaps = f"; not tried: {', '.join(untried)}" if untried else ""
            self._coverage.append(f"{report.nodeid}: {tried}{gaps}")
            self._untried.update(untried)

    # pluggy evaluates unquoted annotations, and this name is new in pytest 8.4.
    def pytest_terminal_summary(self, terminalreporter: "pytest.TerminalReporter") -> None:
        """List the coverage and the notes. A note that a test's parameters share is shown once."""
        if self._coverage and terminalreporter.config.getoption("verbose", 0) > 0:
            terminalreporter.section("kvctl.simulate coverage")
            for line in self._coverage:
                terminalreporter.line(line)
        elif self._untried:
            from kvctl.text.plural import pluralize  # noqa: PLC0415 - every project loads the plugin

            gaps = (f"{name} ({pluralize(count, 'test')})" for name, count in self._untried.items())
            terminalreporter.line(f"kvctl.simulate did not try: {', '.join(gaps)}")
        if self._notes:
            terminalreporter.section("kvctl.simulate notes", yellow=True)
        for (_, note), (first, *others) in self._notes.items():
            repeats = f" (and {len(others)} more with the same note)" if others else ""
            terminalreporter.line(f"{first}{repeats}\n{note}")


def _last_run(text: str) -> str:
    """Omit the output of the runs that precede the reported one."""
    if OUTPUT_HEADING not in text:
        return text
    count = text.count("\n", 0, text.index(OUTPUT_HEADING))
    if count <= EARLIER_LINES_MAX:
        return text
    rest = text.split("\n", count)[-1]
    return f"({count} earlier lines omitted; pass -vv to see them)\n{rest}"
