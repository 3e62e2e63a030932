"""Histories in the format of Jepsen's tools.

Jepsen has no field for the key. Elle has it in each step of a transaction. Its registers are read
and written, and its lists read and appended to. Jepsen's other checkers have no keys at all;
`jepsen.independent` puts the key beside the value, and takes the history apart again:

    ours       {"f": "write",  "key": "k1", "value": "2.1"}
    Elle       {:f :txn, :value [[:w "k1" "2.1"]]}         registers, unless keys are deleted; lists
    others     {:f :add, :value ["k1" "2.1"]}              by itself: {:f :add, :value "2.1"}

All forms can be read, and histories of a single key, with plain values.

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

from kvctl.experiments.check.history.edn import EdnError, Keyword, read_edn, write_edn
from kvctl.experiments.check.history.operation import NEMESIS, HistoryLine, LineType, line_of
from kvctl.experiments.check.history.problems import HistoryError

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


def lines_from_edn(text: str) -> list[HistoryLine]:
    """The lines of a `history.edn`: one map after another, or one vector of them.

    Raises `HistoryError`.
    """
    try:
        forms = list(read_edn(text))
    except (EdnError, ValueError, RecursionError) as error:
        raise HistoryError([f"the file is not valid EDN: {error}"]) from error
    if len(forms) == 1 and isinstance(forms[0], list):
        forms = forms[0]
    has_keys = _values_have_keys([form for form in forms if isinstance(form, dict)])
    lines: list[HistoryLine] = []
    problems = []
    begun: dict[Any, tuple[int, list[Step]]] = {}
    for number, form in enumerate(forms, start=1):
        try:
            for line in _lines(form, number - 1, has_keys, begun):
                # Jepsen's clients read the clock before they get their place in the history.
                latest = max(line.time, lines[-1].time) if lines else line.time
                lines.append(msgspec.structs.replace(line, time=latest))
        except (msgspec.ValidationError, ValueError) as error:
            problems.append(f"entry {number} is not a valid history entry: {error}")
    if problems:
        raise HistoryError(problems)
    if len(lines) != len(forms):  # a line for each step
        return [msgspec.structs.replace(one, index=place) for place, one in enumerate(lines)]
    return lines


def _values_have_keys(forms: list[dict[str, Any]]) -> bool:
    """Whether every value is a [key value] pair, as from `jepsen.independent`.

    The value of a `cas` is always a pair, [old new]; with a key it is [key [old new]].
    """
    operations = [form for form in forms if form.get("process") != NEMESIS]
    pairs = [
        isinstance(value := form.get("value"), list)
        and len(value) == 2
        and (form.get("f") != "cas" or isinstance(value[1], list))
        for form in operations
    ]
    return bool(pairs) and all(pairs)


def _lines(
    form: Any, number: int, has_keys: bool, begun: dict[Any, tuple[int, list[Step]]]
) -> Iterator[HistoryLine]:
    """The line of an entry; of a transaction one for each step.

    `begun`: process → where its transaction began, and its steps. Raises `ValueError`.
    """
    if not isinstance(form, dict):
        raise ValueError("expected a map")
    if form.get("process") != NEMESIS and _is_transaction(form):
        form = {"process": 0, "f": "txn", **form}
    for name in ("process", "type", "f"):
        if not isinstance(form.get(name), str | int):
            raise ValueError(f"invalid :{name} {write_edn(form.get(name))}")
    process, f, value = form["process"], form["f"], form.get("value")
    transaction = number
    if process == NEMESIS or f != "txn":
        steps = [(f, *value) if has_keys and process != NEMESIS else (f, None, value)]
    elif form["type"] == "invoke":
        steps = _steps_of(value)
        begun[process] = (number, steps)
    else:
        transaction, known = begun.pop(process, (number, []))
        # What was refused or has no answer ends as it began, whatever is written there.
        steps = _steps_of(value) if form["type"] == "ok" else known
        if [step[:2] for step in steps] != [step[:2] for step in known]:
            raise ValueError("the completed transaction differs from the one the process invoked")
    fields = {name: form[name] for name in ("index", "type", "time") if name in form}
    fields["error"] = None if form.get("error") is None else str(form["error"])
    if len(steps) > 1:
        fields["transaction"] = transaction
    for place, (f, key, value) in enumerate(steps):
        one = f"{process}/{place}" if place else process
        yield line_of({**fields, "process": one, "f": f, "key": key, "value": value}, number)


def _is_transaction(form: dict[str, Any]) -> bool:
    """Whether an entry is one; Elle does not need the `:f`."""
    if form.get("f") is not None:
        return bool(form["f"] == "txn")
    value = form.get("value")
    return isinstance(value, list) and all(isinstance(one, list) for one in value)


def _steps_of(value: Any) -> list[Step]:
    """The steps in the value of a transaction. Raises `ValueError`."""
    if not isinstance(value, list) or not all(
        isinstance(one, list) and len(one) == 3 and isinstance(one[0], str) for one in value
    ):
        raise ValueError(
            "expected a vector of transaction steps, such as [:append 5 1] or [:r 5 nil]"
        )
    return [(_OURS.get(f, f), key, content) for f, key, content in value]
