"""The `--ci` and `--long` options, which add the tests with the markers of those names to a run.

A test without either marker always runs. `--ci` adds the tests marked `ci`, and `--long` adds all
the rest. A test with both markers is long, unless its marker is `ci(even_if_long=True)`. The
`sample` marker spreads the cases of a parametrized test over these tiers. The summary counts the
tests that were left out.
"""

from collections import defaultdict

import pytest
from hypothesis import settings

_OUTPUT_KEY = "left_out"


def sizes(default: int, *, long: int) -> list[object]:
    """Return the parameters of a search that runs at full size only with `--long`."""
    return [default, pytest.param(long, marks=pytest.mark.long)]


def example_count(default: int, *, long: int) -> int:
    """Return `max_examples` for a costly property. The `search` profile also uses the full size."""
    return long if settings.default in map(settings.get_profile, ("long", "search")) else default


def mark_unsampled_cases(items: list[pytest.Item], *, is_complete: bool) -> None:
    """Mark the cases that a `sample` marker does not select as long, or as `ci` if it says so.

    If `items` has every test, reject an ID that matches no case, because a renamed case would
    otherwise drop out of the default run unnoticed.
    """
    tests = defaultdict(list)
    for item in items:
        if item.get_closest_marker("sample"):
            tests[item.nodeid.partition("[")[0]].append(item)
    for test, cases in tests.items():
        marker = cases[0].get_closest_marker("sample")
        ids = [case.callspec.id for case in cases]
        kept = set(marker.args or ids[:: marker.kwargs["every"]])
        in_ci = marker.kwargs.get("ci", ())
        in_ci = set(ids if in_ci == "all" else in_ci)
        if is_complete and (unknown := (kept | in_ci) - set(ids)):
            raise pytest.UsageError(f"{test} has no case {', '.join(sorted(unknown))}")
        for case in cases:
            if case.callspec.id not in kept:
                case.add_marker("ci" if case.callspec.id in in_ci else "long")


class LeaveOutLongTests:
    """A plugin that deselects the tiers that were not asked for, with or without xdist."""

    def __init__(self, *, runs_ci_tests: bool) -> None:
        self._runs_ci_tests = runs_ci_tests
        self.count = 0

    def _runs(self, item: pytest.Item) -> bool:
        ci, long = item.get_closest_marker("ci"), item.get_closest_marker("long")
        if long and not (ci and ci.kwargs.get("even_if_long")):
            return False
        return self._runs_ci_tests or not ci

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, config, items) -> None:
        left_out = [item for item in items if not self._runs(item)]
        items[:] = filter(self._runs, items)
        config.hook.pytest_deselected(items=left_out)
        self.count = len(left_out)
        if hasattr(config, "workeroutput"):
            config.workeroutput[_OUTPUT_KEY] = self.count

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node) -> None:
        self.count = getattr(node, "workeroutput", {}).get(_OUTPUT_KEY, self.count)

    def pytest_terminal_summary(self, terminalreporter) -> None:
        if self.count:
            terminalreporter.line(f"Long tests left out: {self.count}. Pass --long to run them.")
