"""Notes about the limits of the simulation that a search met, and a summary of what it covered.

A note is not a Python warning, which `-W error` would turn into a failure. The pytest plugin
imports this module in every project, so it must not load the simulator.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

OUTPUT_HEADING = "===== kvctl.simulate: output of the reported run"
"""The start of the line that precedes the reported run in a failed test's output and logs."""
REDIS_TEST_ATTRIBUTE = "_kvctl_simulates_redis"
_collectors: list[list[str]] = []
_coverage_collectors: list[list[Coverage]] = []


class Coverage(NamedTuple):
    """What a search that passed has tried, and the faults that it has not."""

    tried: str
    untried: list[str]


def simulates_redis(test: object) -> bool:
    """Return whether a test function has the `redis` option, so that its setup is observed."""
    return getattr(test, REDIS_TEST_ATTRIBUTE, False) is True


@contextmanager
def collected_notes() -> Iterator[list[str]]:
    """Yield a list that receives the notes of all threads, in place of stderr."""
    _collectors.append([])
    try:
        yield _collectors[-1]
    finally:
        _collectors.pop()


@contextmanager
def collected_coverage() -> Iterator[list[Coverage]]:
    """Yield a list that receives the coverage of each search that passes."""
    _coverage_collectors.append([])
    try:
        yield _coverage_collectors[-1]
    finally:
        _coverage_collectors.pop()


def publish_coverage(coverage: Coverage) -> None:
    """Tell the test runner what a search has covered, if it collects that."""
    if _coverage_collectors:
        _coverage_collectors[-1].append(coverage)


def publish_note(test_name: str, note: str) -> None:
    """Pass a note to the test runner if it collects them, and otherwise print it."""
    if _collectors:
        _collectors[-1].append(note)
    else:
        print(f"kvctl.simulate: note on {test_name}:\n{note}", file=sys.stderr)  # noqa: T201
