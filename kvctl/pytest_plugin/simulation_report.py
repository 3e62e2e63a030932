"""What pytest shows of `kvctl.simulate`: its notes, and the output of only the reported run."""

from __future__ import annotations

from collections.abc import Generator

import pytest

from kvctl.sim.notes import OUTPUT_HEADING, collected_notes

EARLIER_LINES_MAX = 10
"""Output before the reported run is kept if it is no longer than this."""


class SimulationReport:
    """A plugin that shows the notes in pytest's summary.

    The notes are attached to test reports, so that pytest-xdist passes them on from its workers.
    """

    def __init__(self) -> None:
        self._pending: list[str] = []
        self._notes: dict[tuple[str, str], list[str]] = {}
        """The IDs of the tests that have a note, by test function and note."""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self) -> Generator[None, object, object]:
        """Collect the notes of one test."""
        with collected_notes() as notes:
            self._pending = notes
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
        if report.failed and item.config.getoption("verbose", 0) < 2:
            report.sections = [(title, _last_run(text)) for title, text in report.sections]
        return report

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Keep a report's notes for the summary."""
        path, _, name = report.nodeid.partition("::")
        function = f"{path}::{name.partition('[')[0]}"
        for note in getattr(report, "kvctl_notes", ()):
            self._notes.setdefault((function, note), []).append(report.nodeid)

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        """List the notes. One that several parameters of a test share is shown once."""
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
