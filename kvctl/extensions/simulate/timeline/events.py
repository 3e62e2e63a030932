"""The record of a run's requests and faults, and its rendering as a short report."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

ROWS_MAX = 16
# A shortened timeline keeps up to this many requests of each kind, even beyond `ROWS_MAX`.
CHECKS_MAX = 8
CHECKED_WRITES_MAX = 16
CHECKED_READS_MAX = 6
FAULTED_WRITES_MAX = 8
FAULT, TEST = "FAULT", "test"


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
    is_essential: bool = False
    """Whether a shortened timeline always shows the event, as it does a fault."""
    is_lost: bool = False
    """Whether a failover has reverted this write."""
    number: int = 0
    """The event's row in the full timeline, counted from 1. `render` sets it."""


def render(events: Sequence[Event], *, in_full: bool) -> list[str]:
    """Return the lines of a timeline. Unless `in_full`, they are only a selection.

    If writes were lost, the rows are numbered, because the row of a failover refers to them.
    """
    rows = [replace(event, number=number) for number, event in enumerate(events, 1)]
    rows = rows if in_full else _merge_repeats(rows)
    number_width = len(str(len(events))) + 2 if any(row.is_lost for row in rows) else 0
    kept = set(range(len(rows))) if in_full else _select(rows)
    actor_width = max(len(rows[index].actor) for index in kept)
    location_width = max(len(rows[index].location) for index in kept)
    gap = 2 if number_width else 0
    time_width = max(7, gap + len(f"{rows[-1].time_s:.3f}"))
    lines = []
    for index, row in enumerate(rows):
        if index in kept:
            text = f"{row.text} -> {row.result}" if row.result else row.text
            text += f" after {row.duration_s:.1f}s" if row.duration_s >= 0.5 else ""
            text += f" ({row.count} times)" if row.count > 1 else ""
            text += " (lost)" if row.is_lost else ""
            number = f"{row.number:{number_width}}" if number_width else ""
            source = f"{row.actor:{actor_width}}  {row.location:{location_width}}"
            lines.append(f"{number}{row.time_s:{time_width}.3f}s  {source}  {text}")
        elif index + 1 in kept:
            lines.append(" " * number_width + "     ...")
    return lines


def _merge_repeats(events: Sequence[Event]) -> list[Event]:
    """Drop the noise, and count each repeated request in its first event, which is modified."""
    rows: list[Event] = []
    latest: dict[str, Event] = {}
    for event in (event for event in events if not event.is_noise):
        last = latest.get(event.actor)
        call = event.text, event.location, event.result
        can_merge = event.result and not event.is_lost
        if last and can_merge and call == (last.text, last.location, last.result):
            last.count += 1
            continue
        if event.actor == FAULT:
            latest.clear()
        latest[event.actor] = event
        rows.append(event)
    return rows


def _select(rows: Sequence[Event]) -> set[int]:
    """Return the requests for the keys involved, and the rows nearest to a fault or to the end."""
    anchors = [index for index, row in enumerate(rows) if row.actor == FAULT] + [len(rows) - 1]
    ranked = sorted(range(len(rows)), key=lambda index: min(abs(index - at) for at in anchors))
    checks = _rarest_first(rows, _final_checks(rows))
    checked, faulted = _checked_keys(rows, checks), _faulted_keys(rows)
    writes = [at for at in ranked if not checked.isdisjoint(rows[at].written)]
    # The check with the most unusual result probably failed, so the writes to its keys come first.
    suspects = set(rows[checks[0]].keys or ()) if checks else set()
    writes.sort(key=lambda at: suspects.isdisjoint(rows[at].written))
    reads = [
        at for at in ranked if not (rows[at].written or checked.isdisjoint(rows[at].keys or ()))
    ]
    others = [at for at in ranked if not faulted.isdisjoint(rows[at].written)]
    kept = {*anchors, *writes[:CHECKED_WRITES_MAX], *reads[:CHECKED_READS_MAX]}
    kept.update(checks[:CHECKS_MAX], others[:FAULTED_WRITES_MAX])
    kept.update(at for at, row in enumerate(rows) if row.is_essential)
    for index in ranked:
        more = kept | {index}
        gaps = sum(at - 1 not in more for at in more if at)
        is_near = min(abs(index - at) for at in anchors) <= 1
        if len(more) + gaps > ROWS_MAX and not is_near:
            break
        kept = more
    return kept


def _final_checks(rows: Sequence[Event]) -> list[int]:
    """Return the requests whose results the thread that failed has probably checked, last first."""
    failed = rows[-1].actor
    requests = [at for at in reversed(range(len(rows))) if rows[at].keys]
    if failed == TEST:  # Its earlier requests only set up the data.
        return list(takewhile(lambda at: rows[at].actor == TEST, requests))
    own = [at for at in requests if rows[at].actor == failed]
    # Take the last two requests, or more if they come from the same line, as they do in a loop.
    in_last_loop = list(takewhile(lambda at: rows[at].location == rows[own[0]].location, own))
    return in_last_loop if len(in_last_loop) > 2 else own[:2]


def _rarest_first(rows: Sequence[Event], indexes: Sequence[int]) -> list[int]:
    """Sort requests by how unusual their result is, such as a -1 among positive TTLs."""
    results = {at: rows[at].result for at in indexes}
    shapes = {at: re.sub(r"\d+", "0", result) for at, result in results.items()}
    by_result, by_shape = Counter(results.values()), Counter(shapes.values())
    return sorted(indexes, key=lambda at: (by_shape[shapes[at]], by_result[results[at]]))


def _checked_keys(rows: Sequence[Event], checks: Sequence[int]) -> set[bytes]:
    """Return the keys of the final checks, or else of the last request of each thread."""
    if checks:
        last = [rows[at] for at in checks]
    else:
        last_by_actor = {row.actor: row for row in rows if row.keys}
        last = list(last_by_actor.values())
    return {key for row in last for key in row.keys or ()}


def _faulted_keys(rows: Sequence[Event]) -> set[bytes]:
    """Return the keys of a thread's requests on either side of each of its faults."""
    keys: set[bytes] = set()
    for index, fault in enumerate(rows):
        for side in (rows[index::-1], rows[index:]) if fault.target else ():
            keys.update(next((r.keys for r in side if r.keys and r.actor == fault.target), ()))
    return keys
