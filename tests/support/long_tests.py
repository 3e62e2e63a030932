"""The `--long` option, which adds the tests marked `long` to a run.

Without it, those tests are deselected and the summary lists their files.
"""

from collections import Counter

import pytest
from hypothesis import settings

_OUTPUT_KEY = "left_out"


def sizes(default: int, *, long: int) -> list[object]:
    """Return the parameters of a search that runs at full size only with `--long`."""
    return [default, pytest.param(long, marks=pytest.mark.long)]


def example_count(default: int, *, long: int) -> int:
    """Return `max_examples` for a costly property. The `search` profile also uses the full size."""
    return long if settings.default in map(settings.get_profile, ("long", "search")) else default


class LeaveOutLongTests:
    """A plugin that deselects long tests and reports them, with or without xdist."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = {}

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config, items) -> None:
        left_out = [item for item in items if item.get_closest_marker("long")]
        items[:] = [item for item in items if not item.get_closest_marker("long")]
        config.hook.pytest_deselected(items=left_out)
        self.counts = dict(Counter(item.nodeid.partition("::")[0] for item in left_out))
        if hasattr(config, "workeroutput"):
            config.workeroutput[_OUTPUT_KEY] = self.counts

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node) -> None:
        self.counts.update(getattr(node, "workeroutput", {}).get(_OUTPUT_KEY, {}))

    def pytest_terminal_summary(self, terminalreporter) -> None:
        if not self.counts:
            return
        terminalreporter.section("left out: long searches, old releases, Cassandra and browsers")
        for path, count in sorted(self.counts.items()):
            terminalreporter.line(f"{count:5} {path}")
        terminalreporter.line("Pass --long to run these tests too.")
