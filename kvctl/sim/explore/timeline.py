"""The record of a run's requests and faults, and its rendering as a short report."""

from __future__ import annotations

import asyncio
import re
import reprlib
import sys
import traceback
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from functools import cache
from itertools import takewhile
from types import FrameType

from kvctl.client.request import Page
from kvctl.client.results import GetResult, IncrementResult, PutResult
from kvctl.text.plural import pluralize

Line = tuple[str, int]
"""A path and a line number."""
NO_LINE: Line = ("", 0)
ROWS_MAX = 16
CHECKED_WRITES_MAX, CHECKED_READS_MAX, FAULTED_WRITES_MAX = 16, 6, 8
"""The requests that a shortened timeline keeps, even if it then exceeds `ROWS_MAX`."""
FAULT, TEST = "FAULT", "test"
_LIBRARIES = sys.stdlib_module_names - {"test"} | {"kvctl", "kvctl_node", "_pytest", "pluggy"}
_REDIS_CLIENTS = ("redis", "valkey")
_OMITTED_PATH = re.compile(
    r"(?:.*/(?:site|dist)-packages/|.*/(?=[^/]+/__init__\.py$)|.*/(?!__init__))"
)
"""The part of a path that a timeline omits. A library's file keeps its package."""
_RUN_CALLBACK = asyncio.Handle._run.__code__


@dataclass
class Event:
    """One row of a timeline."""

    time_s: float
    actor: str
    text: str
    location: str = ""
    result: str = ""
    duration_s: float = 0.0
    count: int = 1
    keys: tuple[bytes, ...] | None = None
    """The keys that a request used, or None if the event is not an executed request."""
    written: tuple[bytes, ...] = ()
    target: str = ""
    """The thread that a fault strikes."""
    is_noise: bool = False
    """Whether only a full timeline shows the event."""


class _ShortRepr(reprlib.Repr):
    def __init__(self) -> None:
        super().__init__()
        self.maxstring = 44

    def repr_bytes(self, value: bytes, level: int) -> str:
        try:
            return self.repr_str(value.decode(), level)
        except UnicodeDecodeError:
            return repr(value) if len(value) <= 8 else f"<{len(value)} bytes>"

    def repr_instance(self, value: object, level: int) -> str:
        # Another object's repr could contain its address, which differs on replay.
        is_plain = value is None or isinstance(value, bool | float)
        return repr(value) if is_plain else f"<{type(value).__name__}>"


short_repr = _ShortRepr().repr


def is_application(module: str) -> bool:
    """Return whether a module is outside kvctl, pytest and the standard library."""
    return module.partition(".")[0] not in _LIBRARIES


@cache
def _is_shown(module: str) -> bool:
    return is_application(module) and module.partition(".")[0] not in _REDIS_CLIENTS


def is_user_code(frame: FrameType) -> bool:
    """Return whether a frame is in the user's own code, and not in a dependency."""
    path = frame.f_code.co_filename
    is_installed = "site-packages" in path or "dist-packages" in path
    return not is_installed and is_application(frame.f_globals.get("__name__", ""))


def find_line(frames: Iterable[tuple[FrameType, int]], default: Line = NO_LINE) -> Line:
    """Return the first line in the user's code, or else `default` or the first in a dependency."""
    for frame, line in frames:
        if _is_shown(frame.f_globals.get("__name__", "")):
            if is_user_code(frame):
                return frame.f_code.co_filename, line
            if default == NO_LINE:
                default = frame.f_code.co_filename, line
    return default


def find_caller() -> Line:
    """Return the path and line that the application is executing."""
    frames = traceback.walk_stack(sys._getframe())
    if (loop := asyncio._get_running_loop()) is not None:
        # A task such as `gather(client.get(key))` runs none of the user's code.
        in_task = takewhile(lambda entry: entry[0].f_code is not _RUN_CALLBACK, frames)
        return find_line(in_task, getattr(asyncio.current_task(loop), "created_at", NO_LINE))
    return find_line(frames)


@cache
def format_line(path: str, line: int) -> str:
    """Format a line as a timeline shows it."""
    return f"{_OMITTED_PATH.sub('', path, count=1)}:{line}" if path else ""


def locate(frames: Iterable[tuple[FrameType, int]]) -> str:
    """Return the result of `find_line` as a timeline shows it."""
    return format_line(*find_line(frames))


def locate_caller() -> str:
    """Return the result of `find_caller` as a timeline shows it."""
    return format_line(*find_caller())


def locate_error(error: BaseException) -> str:
    """Return the application's line at which `error` was raised."""
    return locate(reversed(list(traceback.walk_tb(error.__traceback__))))


def describe_result(result: object) -> str:
    """Summarize what a request returned or raised."""
    if isinstance(result, Page):
        return pluralize(len(result.entries), "key")
    if isinstance(result, IncrementResult):
        return str(result.total)
    if isinstance(result, GetResult):
        values = [
            short_repr(version.value if version.elements is None else set(version.elements))
            for version in result.siblings
        ]
        text = f"siblings {', '.join(values)}" if len(values) > 1 else "".join(values)
        text, nodes = text or "not found", result.replied
    elif isinstance(result, PutResult):
        text, nodes = "ok", result.acked
    else:
        return type(result).__name__
    if result.revision is None:
        return f"{text} [{','.join(sorted(nodes))}]"
    return f"{text}, revision {result.revision}"


def render(events: Sequence[Event], *, in_full: bool) -> list[str]:
    """Return the lines of a timeline. Unless `in_full`, they are only a selection."""
    rows = list(events) if in_full else _merge_repeats(events)
    kept = set(range(len(rows))) if in_full else _select(rows)
    actor_width = max(len(rows[index].actor) for index in kept)
    location_width = max(len(rows[index].location) for index in kept)
    time_width = max(7, len(f"{rows[-1].time_s:.3f}"))
    lines = []
    for index, row in enumerate(rows):
        if index in kept:
            text = f"{row.text} -> {row.result}" if row.result else row.text
            text += f" after {row.duration_s:.1f}s" if row.duration_s >= 0.5 else ""
            text += f" ({row.count} times)" if row.count > 1 else ""
            source = f"{row.actor:{actor_width}}  {row.location:{location_width}}"
            lines.append(f"{row.time_s:{time_width}.3f}s  {source}  {text}")
        elif index + 1 in kept:
            lines.append("     ...")
    return lines


def _merge_repeats(events: Sequence[Event]) -> list[Event]:
    rows: list[Event] = []
    latest: dict[str, Event] = {}
    for event in (event for event in events if not event.is_noise):
        last = latest.get(event.actor)
        call = event.text, event.location, event.result
        if last and event.result and call == (last.text, last.location, last.result):
            last.count += 1
            continue
        if event.actor == FAULT:
            latest.clear()
        latest[event.actor] = replace(event)
        rows.append(latest[event.actor])
    return rows


def _select(rows: Sequence[Event]) -> set[int]:
    """Return the requests for the keys involved, and the rows nearest to a fault or to the end."""
    anchors = [index for index, row in enumerate(rows) if row.actor == FAULT] + [len(rows) - 1]
    ranked = sorted(range(len(rows)), key=lambda index: min(abs(index - at) for at in anchors))
    checked, faulted = _checked_keys(rows), _faulted_keys(rows)
    writes = [at for at in ranked if not checked.isdisjoint(rows[at].written)]
    reads = [
        at for at in ranked if not (rows[at].written or checked.isdisjoint(rows[at].keys or ()))
    ]
    others = [at for at in ranked if not faulted.isdisjoint(rows[at].written)]
    kept = {*anchors, *writes[:CHECKED_WRITES_MAX], *reads[:CHECKED_READS_MAX]}
    kept.update(others[:FAULTED_WRITES_MAX])
    for index in ranked:
        more = kept | {index}
        gaps = sum(at - 1 not in more for at in more if at)
        is_near = min(abs(index - at) for at in anchors) <= 1
        if len(more) + gaps > ROWS_MAX and not is_near:
            break
        kept = more
    return kept


def _checked_keys(rows: Sequence[Event]) -> set[bytes]:
    """Return the keys of the last requests of the thread that failed, or else of each thread."""
    failed, requests = rows[-1].actor, [row for row in rows[::-1] if row.keys]
    if failed == TEST:  # Its earlier requests only set up the data.
        last = list(takewhile(lambda row: row.actor == TEST, requests))
    else:
        last = [row for row in requests if row.actor == failed][:2]
    last = last or list({row.actor: row for row in requests[::-1]}.values())
    return {key for row in last for key in row.keys or ()}


def _faulted_keys(rows: Sequence[Event]) -> set[bytes]:
    """Return the keys of a thread's requests on either side of each of its faults."""
    keys: set[bytes] = set()
    for index, fault in enumerate(rows):
        for side in (rows[index::-1], rows[index:]) if fault.target else ():
            keys.update(next((r.keys for r in side if r.keys and r.actor == fault.target), ()))
    return keys
