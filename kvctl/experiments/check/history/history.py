"""A whole history: validated lines, paired to operations."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import cached_property
from io import BytesIO
from pathlib import Path

import msgspec

from kvctl.experiments.check.history.jepsen import lines_from_edn
from kvctl.experiments.check.history.operation import (
    NEMESIS,
    Fault,
    HistoryLine,
    LineType,
    Operation,
    Outcome,
    fault_note,
    frozen_value,
    line_of,
)
from kvctl.experiments.check.history.problems import Begun, HistoryError, problem_of
from kvctl.output.text.json_texts import json_texts
from kvctl_node.config.documents import UNREADABLE, plain_text, why_unreadable

_HINT = (
    'record each operation as {"process": 0, "type": "invoke", "f": "write", "key": "k1", '
    '"value": "1"}, followed by a line of type ok, fail or info'
)


class History:
    """What the clients did, in the order of the records."""

    def __init__(self, lines: Iterable[HistoryLine]) -> None:
        """Raises `HistoryError` with a sentence for every invalid line."""
        self.lines = tuple(lines)
        self.operations = _paired(self.lines)
        """In the order in which they began."""

    @classmethod
    def read(cls, path: Path | str) -> History:
        """Read a file of JSON Lines, or of EDN if its name ends in `.edn`.

        Raises `HistoryError`, also if the file cannot be read.
        """
        try:
            content = plain_text(Path(path).read_bytes())
        except OSError as error:
            raise HistoryError([f"cannot read {path}: {error.strerror}"]) from error
        except UNREADABLE as error:
            raise HistoryError([f"{path} is not a valid history: {error}"]) from error
        if Path(path).suffix.lower() == ".edn":
            return cls(lines_from_edn(content.decode("utf-8", "replace")))
        return cls(lines_from_json(content))

    def to_json_lines(self) -> bytes:
        """The content of a `history.jsonl`."""
        return b"".join(msgspec.json.encode(line) + b"\n" for line in self.lines)

    @cached_property
    def by_key(self) -> Mapping[str | None, tuple[Operation, ...]]:
        keys: dict[str | None, list[Operation]] = {}
        for operation in self.operations:
            keys.setdefault(operation.key, []).append(operation)
        return {key: tuple(operations) for key, operations in keys.items()}

    @cached_property
    def faults(self) -> tuple[Fault, ...]:
        """The faults, in the order in which they began."""
        found: dict[object, Fault] = {}
        for line in self.lines:
            note = fault_note(line)
            if note is None or note.id is None:
                continue
            if note.id in found:
                found[note.id] = msgspec.structs.replace(
                    found[note.id], ended_ns=line.time, error=line.error, hits=note.hits
                )
            else:
                found[note.id] = Fault(line.f, note.what, line.time, None, line.error, note.hits)
        return tuple(found.values())

    def count(self, outcome: Outcome) -> int:
        return sum(operation.outcome is outcome for operation in self.operations)


def lines_from_json(content: bytes) -> list[HistoryLine]:
    """The lines of a `history.jsonl`, or of an array. Raises `HistoryError`.

    An incomplete last line is ignored: its writer was killed.
    """
    decoder = msgspec.json.Decoder(HistoryLine)
    lines: list[HistoryLine] = []
    problems = []
    last = b""
    for number, text in json_texts(BytesIO(content), bytes_max=len(content)):
        assert text is not None, "nothing is longer than the whole"
        last = text
        try:
            try:
                lines.append(decoder.decode(text))
            except msgspec.ValidationError:
                lines.append(line_of(msgspec.json.decode(text), len(lines)))
        except UNREADABLE as error:
            reason = why_unreadable(error, text)
            problems.append(f"line {number} is not a valid history entry: {reason}")
    was_cut_off = bool(lines) and not content.endswith(b"\n") and _is_cut_off(last)
    if len(problems) > was_cut_off:
        raise HistoryError(problems, hint=_HINT)
    return lines


def _is_cut_off(text: bytes) -> bool:
    """Whether the line is incomplete."""
    try:
        msgspec.json.decode(text)
    except msgspec.DecodeError as error:
        return "truncated" in str(error)
    return False


def _paired(lines: Iterable[HistoryLine]) -> tuple[Operation, ...]:
    problems = []
    begun: list[Begun] = []
    ended: dict[int, Operation] = {}
    under_way: dict[int | str, Begun] = {}
    above: HistoryLine | None = None
    for number, line in enumerate(lines, start=1):
        if problem := problem_of(line, above, under_way.get(line.process)):
            problems.append(f"line {number} {problem}")
        above = line
        if line.process == NEMESIS:
            continue
        if line.type == LineType.INVOKE:
            begun.append((number, line))
            under_way[line.process] = begun[-1]
        elif line.process in under_way and not problem:
            first, invocation = under_way.pop(line.process)
            ended[first] = _operation(invocation, line)
    if problems:
        raise HistoryError(problems)
    return tuple(ended.get(number) or _operation(line, None) for number, line in begun)


def _operation(begin: HistoryLine, end: HistoryLine | None) -> Operation:
    outcome = Outcome.INFO if end is None else Outcome(end.type)
    last = end if end is not None and outcome is Outcome.OK else begin
    saw = last.saw if last.saw is not None else begin.saw
    return Operation(
        process=begin.process,
        f=begin.f,
        key=begin.key,
        value=frozen_value(last.value),
        outcome=outcome,
        invoked=begin.index,
        completed=None if end is None or outcome is Outcome.INFO else end.index,
        invoked_ns=begin.time,
        completed_ns=None if end is None else end.time,
        siblings=frozen_value(last.siblings),
        saw=frozen_value(saw),
        node=last.node or begin.node,
        replicas=last.replicas,
        final=begin.final,
        error=None if end is None else end.error,
        transaction=begin.transaction,
    )
