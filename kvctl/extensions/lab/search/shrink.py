"""Shrinking of a run to the steps that are necessary to reach a goal.

Steps refer to messages by selector, so a step keeps its meaning when earlier steps are removed.
Steps that become impossible are dropped.
"""

import re
from collections.abc import Callable, Sequence
from itertools import groupby

from kvctl.extensions.check.shrink import minimize
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.stepped_cluster import STEP_S
from kvctl.text.durations import parse_duration
from kvctl_node.errors import StoreError

type Goal[AnyRun] = Callable[[AnyRun], bool]
"""A predicate that tests whether a run has reached the goal."""
_OPTION = re.compile(r"\s(?=--?[a-z])")
_WAIT = re.compile(r"time (\S+)")
SETTLE = "settle"
KEPT_OPTION = "--via"
"""The option that is never removed, because it shows readers which node coordinates a request."""


def play_until[AnyRun: Run](run: AnyRun, lines: Sequence[str], goal: Goal[AnyRun]) -> AnyRun | None:
    """Execute steps until the goal is reached, skipping impossible ones.

    Return the run, or None if it never reaches the goal.
    """
    for line in lines:
        try:
            run.take(line)
        except StoreError:
            continue
        if goal(run):
            return run
    return None


def shrink_run[AnyRun: Run](run: AnyRun, goal: Goal[AnyRun]) -> AnyRun:
    """Return a run that reaches the same goal with a minimal set of steps and options."""

    def replay(lines: Sequence[str]) -> AnyRun | None:
        return play_until(type(run)(run.settings), lines, goal)

    def suffices(lines: Sequence[str]) -> bool:
        return replay(lines) is not None

    lines, before = run.lines, [""]
    while lines != before:
        before = lines
        lines = _shrink_preserving_time(lines, suffices)
        lines = _collapse_deliveries(minimize(lines, suffices), suffices)
        lines = _shrink_options(lines, suffices)
    shrunk = replay(lines)
    assert shrunk is not None, "replaying the same steps must give the same result"
    return shrunk


def _shrink_preserving_time(
    lines: list[str], suffices: Callable[[Sequence[str]], bool]
) -> list[str]:
    """Remove steps while preserving the elapsed time.

    Otherwise, a goal that depends on a timer would keep every step that helps the timer expire.
    """

    def keep_only(kept: Sequence[int]) -> list[str]:
        """Keep the steps at the given indexes.

        Each stretch of removed steps is replaced with a wait of the same duration.
        """
        kept_set, result = set(kept), []
        for is_kept, indexes in groupby(range(len(lines)), key=kept_set.__contains__):
            stretch = [lines[index] for index in indexes]
            result += stretch if is_kept else _equivalent_wait(stretch)
        return result

    non_waits = [index for index, line in enumerate(lines) if not _WAIT.fullmatch(line)]
    has_several_waits = len(lines) - len(non_waits) > 1
    if not (has_several_waits and suffices(keep_only(non_waits))):
        return lines
    return keep_only(minimize(non_waits, lambda kept: suffices(keep_only(kept))))


def _equivalent_wait(lines: Sequence[str]) -> list[str]:
    """Return a list with one `time` step that takes as long as the steps in `lines`.

    The list is empty if that duration rounds to zero.
    """
    waits = [wait[1] for wait in map(_WAIT.fullmatch, lines) if wait]
    seconds = sum(parse_duration(wait, option="the time") for wait in waits)
    milliseconds = round(1000 * (seconds + STEP_S * (len(lines) - 1)))
    return [f"time {milliseconds}ms"] if milliseconds else []


def _collapse_deliveries(lines: list[str], suffices: Callable[[Sequence[str]], bool]) -> list[str]:
    """Replace consecutive `deliver` steps with `settle` wherever the goal is still reached."""
    kept: list[str] = []
    groups = [(key, list(group)) for key, group in groupby(lines, key=_is_delivery)]
    for index, (delivers, group) in enumerate(groups):
        later = [line for _, lines in groups[index + 1 :] for line in lines]
        is_enough = delivers and len(group) > 1 and suffices([*kept, SETTLE, *later])
        kept += [SETTLE] if is_enough else group
    return kept


def _is_delivery(line: str) -> bool:
    return line.startswith("deliver")


def _shrink_options(lines: list[str], suffices: Callable[[Sequence[str]], bool]) -> list[str]:
    shrunk = list(lines)
    for index in range(len(shrunk)):
        shrunk[index] = _shrink_step_options(shrunk, index, suffices)
    return shrunk


def _shrink_step_options(
    lines: list[str], index: int, suffices: Callable[[Sequence[str]], bool]
) -> str:
    """Return the step at `index` without the options that the goal does not depend on."""
    first, *options = _OPTION.split(lines[index])
    required = [option for option in options if option.startswith(KEPT_OPTION)]
    removable = [option for option in options if option not in required]

    def with_options(kept: Sequence[str]) -> str:
        return " ".join((first, *required, *kept))

    def is_enough(kept: Sequence[str]) -> bool:
        return suffices([*lines[:index], with_options(kept), *lines[index + 1 :]])

    return with_options(minimize(removable, is_enough))
