"""A summary of skipped tests with one line per reason. pytest prints one per place in the code."""

from collections import Counter


class SkipSummary:
    """A plugin that counts the skipped tests and files by reason."""

    def pytest_terminal_summary(self, terminalreporter) -> None:
        reports = terminalreporter.stats.get("skipped", ())
        reasons = Counter(report.longrepr[2].removeprefix("Skipped: ") for report in reports)
        for reason, count in reasons.most_common():
            terminalreporter.line(f"SKIPPED [{count}] {reason}", yellow=True)
