"""One operation of one client, as two lines: it begins, and it ends in one of three ways.

    {"index":6,"process":2,"type":"invoke","f":"write","key":"k1","value":"2.1","time":41250000}
    {"index":9,"process":2,"type":"ok","f":"write","key":"k1","value":"2.1","time":43810000}

The format and the meanings are Jepsen's: `ok`, it was done; `fail`, it was definitely not done;
`info`, the outcome is unknown, and it may still be done at any later time. A process has one
operation at a time. After an `info` the process ends, and its client continues as a process with a
new number.

Lines of the process `nemesis` describe faults; see `Fault`.
"""

from __future__ import annotations

from enum import Enum, StrEnum
from typing import Any

import msgspec

NEMESIS = "nemesis"
"""The process that injects faults."""
SHOWN_MAX = 8
"""Maximum elements of a list that are shown."""


class LineType(StrEnum):
    """The type of a line."""

    INVOKE = "invoke"
    OK = "ok"
    FAIL = "fail"
    INFO = "info"


class Outcome(StrEnum):
    """How an operation ended. One without an end counts as `info`."""

    OK = "ok"
    FAIL = "fail"
    INFO = "info"


class HistoryLine(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One line of `history.jsonl`. The first seven fields are always present."""

    index: int
    """Zero-based position in the history. An operation that completed before another was invoked
    has the lower index."""
    process: int | str
    """The client process, which runs one operation at a time, or `nemesis` for faults."""
    type: LineType
    """`invoke` when an operation starts. On completion, `ok` (succeeded), `fail` (had no effect) or
    `info` (indeterminate)."""
    f: str
    """The operation: read, write, delete, cas, add, remove or append."""
    key: str | None
    """The key. Null for faults and in single-key histories."""
    value: Any
    """The value written or, on the `ok` line of a read, the value returned. Null means no value."""
    time: int
    """Nanoseconds since the start of the run. Must not decrease from one line to the next."""
    siblings: tuple[Any, ...] | None = None
    """All values, if a read returned several. A null element is a tombstone."""
    saw: tuple[Any, ...] | None = None
    """The values that the client had read and this write supersedes. A null element is a tombstone,
    and [] is a blind write. If the field is absent, the write replaced the current value."""
    node: str | None = None
    """The node that coordinated the request, if known."""
    replicas: tuple[str, ...] | None = None
    """The replicas that acknowledged the write or responded to the read."""
    final: bool = False
    """True for a final read, made after all faults ended and the store converged."""
    error: str | None = None
    """The error message, if the operation did not complete with `ok`."""
    transaction: int | None = None
    """For a step of a multi-step transaction, the position at which the transaction began."""


def line_of(fields: Any, place: int) -> HistoryLine:
    """A line as other tools write it, at this place of the history.

    Data frames have numbers with a point in every column, and null where a field is missing; some
    tools number and time nothing. Raises `msgspec.ValidationError`.
    """
    if not isinstance(fields, dict):
        raise msgspec.ValidationError("expected an object")
    given = {name: value for name, value in fields.items() if value is not None}
    key = _whole(given.get("key"))
    known = {
        "index": place,
        "time": place,
        "value": None,
        **given,
        "key": None if key is None else str(key),
    }
    return msgspec.convert(known, HistoryLine, strict=False)


class Operation(msgspec.Struct, frozen=True):
    """A whole operation. Fields without a text are those of `HistoryLine`."""

    process: int | str
    f: str
    key: str | None
    value: Any
    """The value of the line that ended it, if that was `ok`; else of the line that began it."""
    outcome: Outcome
    invoked: int
    """Index at which it began."""
    completed: int | None
    """Index at which it ended; None: its effect may come at any time after `invoked`."""
    invoked_ns: int = 0
    completed_ns: int | None = None
    """When it ended for its client, whatever the outcome; None if it never did."""
    siblings: tuple[Any, ...] | None = None
    saw: tuple[Any, ...] | None = None
    node: str | None = None
    replicas: tuple[str, ...] | None = None
    final: bool = False
    error: str | None = None
    transaction: int | None = None

    def precedes(self, other: Operation) -> bool:
        """Whether it ended before the other one began."""
        return self.completed is not None and self.completed < other.invoked

    @property
    def shown(self) -> str:
        """The value written or read, as text for people."""
        return text_of(self.siblings if self.siblings is not None else self.value)

    def __str__(self) -> str:
        """`process 3 write 3.7 (ok)`, for people."""
        what = self.f if self.f == "delete" else f"{self.f} {self.shown}"
        return f"process {self.process} {what} ({self.outcome})"


class FaultNote(msgspec.Struct, frozen=True):
    """The `value` of a line of the nemesis, as `kvctl check` writes them.

    `{"id": 3, "what": "n1", "phase": "begin"}`, at the end `"phase": "end", "hits": 12`; and after
    the last fault `{"settled": true, "seconds": 1.4}`. With `"settled": false`, `"disturbed": true`
    means that something outside the run broke or ended the store.
    """

    id: int | str | None = None
    what: str = ""
    phase: str = ""
    hits: int = 0
    settled: bool = False
    disturbed: bool = False
    seconds: float = 0.0


def fault_note(line: HistoryLine) -> FaultNote | None:
    """What a line of the nemesis says; None if another tool wrote it, in its own way.

    Raises `msgspec.ValidationError`.
    """
    is_ours = isinstance(line.value, dict) and line.value.keys() & {"id", "settled"}
    return msgspec.convert(line.value, FaultNote) if line.process == NEMESIS and is_ours else None


class Fault(msgspec.Struct, frozen=True):
    """A fault, from the two lines of the nemesis about it; `f` is its kind."""

    kind: str
    what: str
    """The nodes or links."""
    began_ns: int
    ended_ns: int | None
    """None: until the end of the history."""
    error: str | None
    """Why it affected nothing, if that is known."""
    hits: int
    """How many messages on a link, or processes, it affected."""


def text_of(value: Any) -> str:
    """A value for people: `nothing` for null; a long list is cut."""
    if value is None:
        return "nothing"
    if isinstance(value, tuple | list):
        shown = [text_of(one) for one in value[:SHOWN_MAX]]
        if len(value) > SHOWN_MAX:
            shown.append(f"and {len(value) - SHOWN_MAX} more")
        return "[" + ", ".join(shown) + "]"
    return str(value)


class Truth(Enum):
    """True or false as a value, because Python's own are equal to 1 and 0."""

    TRUE = "true"
    FALSE = "false"

    def __str__(self) -> str:
        return self.value


def frozen_value(value: Any) -> Any:
    """The value with tuples for lists and maps, so that it can be a member of a set."""
    if isinstance(value, bool):
        return Truth.TRUE if value else Truth.FALSE
    if isinstance(value, list | tuple):
        return tuple(frozen_value(one) for one in value)
    if isinstance(value, dict):
        return frozen_value(set(frozen_value(list(value.items()))))
    if isinstance(value, set | frozenset):
        return tuple(sorted((frozen_value(one) for one in value), key=repr))
    return _whole(value)


def _whole(value: Any) -> Any:
    """3 for 3.0; anything else as it is."""
    return int(value) if isinstance(value, float) and value.is_integer() else value
