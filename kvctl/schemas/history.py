"""The lines of a history, which `kvctl check` records and reads."""

from enum import StrEnum
from typing import Any

import msgspec


class LineType(StrEnum):
    """The type of a history line: an invocation, or a completion with its `Outcome`."""

    INVOKE = "invoke"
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
    found: tuple[Any] | None = None
    """For a `cas` whose condition failed, a list with the one value that the store reported as
    current. It is checked like the result of a read."""
