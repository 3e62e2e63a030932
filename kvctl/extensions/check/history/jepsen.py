"""Conversion between kvctl's histories and the formats of Jepsen's tools.

Jepsen has no field for the key. Elle, which checks registers and lists, puts the key in each step
of a transaction. Jepsen's other checkers handle a single key; `jepsen.independent` pairs the key
with the value and splits the history by key before checking:

    kvctl      {"f": "write",  "key": "k1", "value": "2.1"}
    Elle       {:f :txn, :value [[:w "k1" "2.1"]]}       lists, and registers without deletes
    others     {:f :add, :value ["k1" "2.1"]}            after the split: {:f :add, :value "2.1"}

`entry_parser` reads all of these from JSON or EDN, and also single-key histories with plain values.

A multi-step transaction is split into one operation per step, because models check one key at a
time:

    {:process 0, :type :ok, :f :txn, :value [[:append "x" 1] [:r "y" [2]]]}

    process 0       append x 1       checked with the other operations on x
    process 0/1     read y [2]       checked with those on y, over the same interval

All steps take effect at one instant between the invocation and the completion of their transaction.
If the transactions have a valid order, so do the operations on each key. The `serializability`
checker tests whether the per-key orders are compatible.
"""

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Any

import msgspec

from kvctl.extensions.check.history.edn import Keyword, write_edn
from kvctl.extensions.check.history.operation import NEMESIS
from kvctl.schemas.history import HistoryLine, LineType

_TO_ELLE = {"read": "r", "write": "w", "append": "append"}
"""Elle's name for each kvctl operation."""
_FROM_ELLE = {name: f for f, name in _TO_ELLE.items()}
TransactionStep = tuple[str, Any, Any]
"""The operation name, key and value of one step of a transaction."""


def lines_to_edn(lines: Iterable[HistoryLine]) -> Iterator[str]:
    """Yield an EDN map for each line, merging the lines of a transaction into one map."""
    collected = list(lines)
    is_for_elle = _is_for_elle([line for line in collected if line.process != NEMESIS])
    for _, group in groupby(collected, key=_entry_id):
        steps = list(group)
        line = steps[0]
        is_fault = line.process == NEMESIS
        kind, f, value, error = line.type, line.f, line.value, line.error
        if is_for_elle and not is_fault:
            f, value = "txn", [[Keyword(_TO_ELLE[step.f]), step.key, step.value] for step in steps]
        elif line.key is not None:
            value = [line.key, value]
        if line.siblings is not None and line.value is None:
            # Jepsen has no siblings and would treat this as a read of an unwritten key.
            kind, error = LineType.FAIL, f"the read returned {len(line.siblings)} siblings"
        document = {
            "index": line.index,
            "type": Keyword(kind),
            "process": Keyword(NEMESIS) if is_fault else line.process,
            "f": Keyword(f),
            "value": value,
            "time": line.time,
            **({} if error is None else {"error": error}),
        }
        yield write_edn({Keyword(name): item for name, item in document.items()})


def split_by_key(lines: Iterable[HistoryLine]) -> dict[str, list[HistoryLine]]:
    """Return a separate history for each key, including the faults, like `jepsen.independent`.

    The result is empty for a list workload, because only Elle checks lists and Elle supports keys.
    """
    collected = list(lines)
    if any(line.f == "append" for line in collected):
        return {}
    by_key: dict[str, list[HistoryLine]] = {
        line.key: [] for line in collected if line.key is not None
    }
    for line in collected:
        affected = by_key.values() if line.key is None else [by_key[line.key]]
        for subhistory in affected:
            subhistory.append(msgspec.structs.replace(line, index=len(subhistory), key=None))
    return by_key


def _is_for_elle(lines: list[HistoryLine]) -> bool:
    """Return whether Elle can check the lines: lists, or keyed registers without deletes."""
    names = {line.f for line in lines}
    has_keys = any(line.key is not None for line in lines)
    return "append" in names or (has_keys and "write" in names and names <= {"read", "write"})


def _entry_id(line: HistoryLine) -> tuple[int, str]:
    """Return an ID for the Jepsen history entry that produced `line`.

    A transaction entry can produce several lines, which all get the same ID.
    """
    return (line.index, "") if line.transaction is None else (-1 - line.transaction, line.type)


def is_transaction(form: dict[str, Any]) -> bool:
    """Return True if an entry is a transaction. Elle does not require the `:f`."""
    if form.get("f") is not None:
        return bool(form["f"] == "txn")
    value = form.get("value")
    return isinstance(value, list) and all(isinstance(step, list) for step in value)


def parse_steps(value: Any) -> list[TransactionStep]:
    """Return the steps in a transaction's value. Raise `ValueError` if it is malformed."""
    if not isinstance(value, list) or not all(
        isinstance(step, list) and len(step) == 3 and isinstance(step[0], str) for step in value
    ):
        raise ValueError(
            "expected a list of transaction steps, each with an operation, a key and a value"
        )
    return [(_FROM_ELLE.get(f, f), key, content) for f, key, content in value]
