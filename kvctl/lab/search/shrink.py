"""Makes a run short: only steps without which something would not come about.

A message is named by words that narrow, so a step still means the same when others before it are
left out. A step that is not possible any more is left out, too.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from itertools import groupby
from typing import TypeVar

from kvctl.check.shrink import fewest
from kvctl.lab.steps.session import Run
from kvctl.lab.steps.stepped_cluster import STEP_S
from kvctl.text.durations import parse_duration
from kvctl_node.errors import StoreError

AnyRun = TypeVar("AnyRun", bound=Run)
Reached = Callable[[AnyRun], bool]
"""Whether a run is where it should lead to."""
_OPTION = re.compile(r"\s(?=--?[a-z])")
_WAIT = re.compile(r"time (\S+)")
SETTLE = "settle"
STAYS = "--via"
"""Readers want to know which node is asked."""


def play_until(run: AnyRun, lines: Sequence[str], reached: Reached[AnyRun]) -> AnyRun | None:
    """Take the steps in a new run, up to the first that gets there; None if none does."""
    for line in lines:
        try:
            run.take(line)
        except StoreError:
            continue
        if reached(run):
            return run
    return None


def shorten(run: AnyRun, reached: Reached[AnyRun]) -> AnyRun:
    """The fewest steps of a run that still lead there, with the fewest options."""

    def again(lines: Sequence[str]) -> AnyRun | None:
        return play_until(type(run)(run.settings), lines, reached)

    def suffices(lines: Sequence[str]) -> bool:
        return again(lines) is not None

    lines, before = run.lines, [""]
    while lines != before:
        before = lines
        lines = _in_the_same_time(lines, suffices)
        lines = _settled(fewest(lines, suffices), suffices)
        lines = _with_fewest_options(lines, suffices)
    short = again(lines)
    assert short is not None, "the same steps lead to the same"
    return short


def _in_the_same_time(lines: list[str], suffices: Callable[[Sequence[str]], bool]) -> list[str]:
    """The fewest other steps, while time passes as before. A timer that has to run out would
    otherwise keep all steps of that time."""

    def only(kept: Sequence[int]) -> list[str]:
        """The steps at these places, and a wait for each stretch of others."""
        wanted, fewer = set(kept), []
        for is_wanted, places in groupby(range(len(lines)), key=wanted.__contains__):
            stretch = [lines[place] for place in places]
            fewer += stretch if is_wanted else _wait_instead(stretch)
        return fewer

    others = [place for place, line in enumerate(lines) if not _WAIT.fullmatch(line)]
    has_several_waits = len(lines) - len(others) > 1
    if not (has_several_waits and suffices(only(others))):
        return lines
    return only(fewest(others, lambda kept: suffices(only(kept))))


def _wait_instead(lines: Sequence[str]) -> list[str]:
    """A step that takes as long as these together; none if that is too short to matter."""
    waits = [wait[1] for wait in map(_WAIT.fullmatch, lines) if wait]
    seconds = sum(parse_duration(wait, option="the time") for wait in waits)
    milliseconds = round(1000 * (seconds + STEP_S * (len(lines) - 1)))
    return [f"time {milliseconds}ms"] if milliseconds else []


def _settled(lines: list[str], suffices: Callable[[Sequence[str]], bool]) -> list[str]:
    """With `settle` in the place of several messages that arrive one after the other."""
    kept: list[str] = []
    groups = [(key, list(group)) for key, group in groupby(lines, key=_delivers)]
    for place, (delivers, group) in enumerate(groups):
        later = [line for _, lines in groups[place + 1 :] for line in lines]
        is_enough = delivers and len(group) > 1 and suffices([*kept, SETTLE, *later])
        kept += [SETTLE] if is_enough else group
    return kept


def _delivers(line: str) -> bool:
    return line.startswith("deliver")


def _with_fewest_options(lines: list[str], suffices: Callable[[Sequence[str]], bool]) -> list[str]:
    plain = list(lines)
    for place in range(len(plain)):
        plain[place] = _plainer(plain, place, suffices)
    return plain


def _plainer(lines: list[str], place: int, suffices: Callable[[Sequence[str]], bool]) -> str:
    """One of the steps, without options that change nothing."""
    first, *options = _OPTION.split(lines[place])
    stay = [one for one in options if one.startswith(STAYS)]
    others = [one for one in options if one not in stay]

    def with_options(kept: Sequence[str]) -> str:
        return " ".join((first, *stay, *kept))

    def is_enough(kept: Sequence[str]) -> bool:
        return suffices([*lines[:place], with_options(kept), *lines[place + 1 :]])

    return with_options(fewest(others, is_enough))
