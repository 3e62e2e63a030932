"""Histories in the format of Jepsen's tools.

Jepsen has no field for the key. Elle has it in each step of a transaction. Its registers are read
and written, and its lists read and appended to. Jepsen's other checkers have no keys at all;
`jepsen.independent` puts the key beside the value, and takes the history apart again:

    ours       {"f": "write",  "key": "k1", "value": "2.1"}
    Elle       {:f :txn, :value [[:w "k1" "2.1"]]}         registers, unless keys are deleted; lists
    others     {:f :add, :value ["k1" "2.1"]}              by itself: {:f :add, :value "2.1"}

`entries` reads all of these from JSON or EDN, and also single-key histories with plain values.

A transaction of several steps is taken apart, since models judge one key at a time:

    {:process 0, :type :ok, :f :txn, :value [[:append "x" 1] [:r "y" [2]]]}

    process 0       append x 1       with the other operations of x
    process 0/1     read y [2]       with those of y, at the same time

All steps happened at one moment between the beginning and the end of their transaction. So if there
is an order of the transactions, there is one of the operations of each key. The checker
`transaction_order` judges whether those orders fit together.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Any

import msgspec

from kvctl.check.history.edn import Keyword, write_edn
from kvctl.check.history.operation import NEMESIS, HistoryLine, LineType

_ELLES = {"read": "r", "write": "w", "append": "append"}
"""The names of steps in Elle, by ours."""
_OURS = {name: ours for ours, name in _ELLES.items()}
Step = tuple[str, Any, Any]
"""What it does, the key, the value."""


def lines_to_edn(lines: Iterable[HistoryLine]) -> Iterator[str]:
    """One map for each line, or for the lines of one transaction."""
    collected = list(lines)
    is_for_elle = _is_for_elle([line for line in collected if line.process != NEMESIS])
    for _, group in groupby(collected, key=_place_in_transaction):
        steps = list(group)
        line = steps[0]
        is_fault = line.process == NEMESIS
        kind, f, value, error = line.type, line.f, line.value, line.error
        if is_for_elle and not is_fault:
            f, value = "txn", [[Keyword(_ELLES[one.f]), one.key, one.value] for one in steps]
        elif line.key is not None:
            value = [line.key, value]
        if line.siblings is not None and line.value is None:
            # Jepsen has none, and would take it for a read of a key that was never written.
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
        yield write_edn({Keyword(name): one for name, one in document.items()})


def independent(lines: Iterable[HistoryLine]) -> dict[str, list[HistoryLine]]:
    """Key → its history by itself, with the faults, as `jepsen.independent` takes one apart.

    None for lists: only Elle judges those, and it has keys.
    """
    collected = list(lines)
    if any(line.f == "append" for line in collected):
        return {}
    found: dict[str, list[HistoryLine]] = {
        line.key: [] for line in collected if line.key is not None
    }
    for line in collected:
        concerned = found.values() if line.key is None else [found[line.key]]
        for one in concerned:
            one.append(msgspec.structs.replace(line, index=len(one), key=None))
    return found


def _is_for_elle(lines: list[HistoryLine]) -> bool:
    """Whether Elle has such operations: on lists, or on registers that nobody deletes."""
    names = {line.f for line in lines}
    has_keys = any(line.key is not None for line in lines)
    return "append" in names or (has_keys and "write" in names and names <= {"read", "write"})


def _place_in_transaction(line: HistoryLine) -> tuple[int, str]:
    """Equal for the lines that were one entry."""
    return (line.index, "") if line.transaction is None else (-1 - line.transaction, line.type)


def is_transaction(form: dict[str, Any]) -> bool:
    """Return True if an entry is a transaction. Elle does not require the `:f`."""
    if form.get("f") is not None:
        return bool(form["f"] == "txn")
    value = form.get("value")
    return isinstance(value, list) and all(isinstance(one, list) for one in value)


def steps_of(value: Any) -> list[Step]:
    """The steps in the value of a transaction. Raises `ValueError`."""
    if not isinstance(value, list) or not all(
        isinstance(one, list) and len(one) == 3 and isinstance(one[0], str) for one in value
    ):
        raise ValueError(
            "expected a list of transaction steps, each with an operation, a key and a value"
        )
    return [(_OURS.get(f, f), key, content) for f, key, content in value]
