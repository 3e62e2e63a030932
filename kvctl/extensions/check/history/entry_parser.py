"""Conversion of history file entries to `HistoryLine`s, by the same rules for JSON and EDN.

An entry names its key in a `key` field, or in one of the ways that `jepsen` describes. A
transaction becomes one line per step.
"""

from collections.abc import Iterable, Iterator
from typing import Any

import msgspec
from msgspec.structs import asdict, replace

from kvctl.extensions.check.history.formats import FORMAT_HINT, read_entries
from kvctl.extensions.check.history.jepsen import TransactionStep, is_transaction, parse_steps
from kvctl.extensions.check.history.operation import NEMESIS, parse_line
from kvctl.extensions.check.history.validation import HistoryError, Problem, type_problem
from kvctl.schemas.history import HistoryLine, LineType

_REQUIRED = ("process", "type", "f")
_DESCRIPTIVE = ("error", "node")
"""Fields that are only displayed, so any value is accepted and converted to text."""

OpenTransactions = dict[Any, tuple[int, list[TransactionStep]]]
"""The start position and the steps of the transaction that each process has in flight."""


def read_lines(content: bytes) -> tuple[list[HistoryLine], list[int]]:
    """Return the lines of a history and the line number of each in `content`.

    Raise `HistoryError` if an entry is invalid.
    """
    entries, problems = read_entries(content)
    has_pairs = _values_are_pairs(entry for _, entry in entries)
    lines: list[HistoryLine] = []
    numbers: list[int] = []
    open_transactions: OpenTransactions = {}
    for position, (number, entry) in enumerate(entries):
        if isinstance(entry, HistoryLine) and entry.f != "txn" and not has_pairs:
            lines.append(entry)
            numbers.append(number)
            continue
        fields = _with_defaults(_as_plain_data(entry))
        if problem := _field_problem(number, fields):
            problems.append(problem)
            continue
        try:
            for line in _convert_entry(fields, position, has_pairs, open_transactions):
                lines.append(line)
                numbers.append(number)
        except (msgspec.ValidationError, ValueError) as error:
            problems.append(Problem(number, str(error)))
    if problems:
        raise HistoryError.from_problems(problems, hint=FORMAT_HINT)
    if len(lines) != len(entries):  # Transactions were split into steps.
        lines = [replace(line, index=position) for position, line in enumerate(lines)]
    return list(_with_ordered_times(lines)), numbers


def _values_are_pairs(entries: Iterable[Any]) -> bool:
    """Return True if every value is a [key value] pair, as `jepsen.independent` writes them.

    The value of a `cas` is always a pair, [old new]; with a key it is [key [old new]].
    """

    return all(
        isinstance(value := entry.get("value"), list)
        and len(value) == 2
        and entry.get("key", value[0]) == value[0]
        and (entry.get("f") != "cas" or isinstance(value[1], list))
        for entry in map(_as_plain_data, entries)
        if isinstance(entry, dict) and entry.get("process") != NEMESIS
    )


def _as_plain_data(entry: Any) -> Any:
    return asdict(entry) if isinstance(entry, HistoryLine) else entry


def _with_defaults(entry: Any) -> Any:
    """Remove the entry's null fields, and fill in the fields that are optional in Elle."""
    if not isinstance(entry, dict):
        return entry
    fields = {name: value for name, value in entry.items() if value is not None}
    fields |= {name: str(fields[name]) for name in _DESCRIPTIVE if name in fields}
    if fields.get("process") != NEMESIS and is_transaction(fields):
        return {"process": 0, "f": "txn", **fields}
    return fields


def _field_problem(number: int, fields: Any) -> Problem | None:
    if not isinstance(fields, dict):
        return Problem(number, "the entry is not a JSON object or an EDN map")
    for name in _REQUIRED:
        if name not in fields:
            return Problem(number, f"missing field {name!r}")
        if not isinstance(fields[name], str | int | float):
            return Problem(number, f"field {name!r} must be a name or a number")
    return type_problem(number, fields["type"])


def _convert_entry(
    fields: dict[str, Any], position: int, has_pairs: bool, open_transactions: OpenTransactions
) -> Iterator[HistoryLine]:
    """Yield the line for an entry, or one line per step for a transaction. Raise `ValueError`."""
    process, f, value = fields["process"], fields["f"], fields.get("value")
    transaction = position
    if process == NEMESIS or f != "txn":
        is_pair = has_pairs and process != NEMESIS
        steps = [(f, *fields["value"]) if is_pair else (f, fields.get("key"), value)]
    elif fields["type"] == "invoke":
        steps = parse_steps(value)
        open_transactions[process] = (position, steps)
    else:
        transaction, invoked_steps = open_transactions.pop(process, (position, []))
        # Unless a transaction succeeded, the value of its completion carries no information.
        steps = parse_steps(value) if fields["type"] == "ok" else invoked_steps
        if [step[:2] for step in steps] != [step[:2] for step in invoked_steps]:
            raise ValueError("the completed transaction differs from the one the process invoked")
    if len(steps) > 1:
        fields = {**fields, "transaction": transaction}
    for step, (f, key, value) in enumerate(steps):
        name = f"{process}/{step}" if step else process
        yield parse_line({**fields, "process": name, "f": f, "key": key, "value": value}, position)


def _with_ordered_times(lines: list[HistoryLine]) -> Iterator[HistoryLine]:
    """Advance timestamps that are slightly out of order.

    A timestamp can lag because its client read the clock before appending the entry. Such lag
    cannot make an operation complete before the entries that precede its invocation. If one does,
    the file itself is out of order, so the timestamp is left unchanged for `History` to reject.
    """
    latest = lines[0].time if lines else 0
    invoked: dict[int | str, int] = {}
    for line in lines:
        latest = max(latest, line.time)
        is_out_of_order = False
        if line.type == LineType.INVOKE:
            invoked[line.process] = latest
        elif line.process != NEMESIS:
            # `parse_line` uses the position as the time of an entry that has none.
            has_time = line.time != line.index
            is_out_of_order = has_time and line.time < invoked.pop(line.process, line.time)
        yield line if line.time == latest or is_out_of_order else replace(line, time=latest)
