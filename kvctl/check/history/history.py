"""A whole history: validated lines, paired to operations."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from pathlib import Path

import msgspec

from kvctl.check.history.entries import read_lines
from kvctl.check.history.operation import (
    NEMESIS,
    Fault,
    HistoryLine,
    LineType,
    Operation,
    Outcome,
    fault_note,
    frozen_value,
)
from kvctl.check.history.validation import Begun, HistoryError, Problem, problem_of


class History:
    """What the clients did, in the order of the records."""

    def __init__(self, lines: Iterable[HistoryLine], *, line_numbers: Sequence[int] = ()) -> None:
        """Pair the lines into operations. Raises `HistoryError` if any line is invalid.

        `line_numbers` gives the position of each line in its file, for error messages.
        """
        self.lines = tuple(lines)
        self.line_numbers = line_numbers or range(1, len(self.lines) + 1)
        self.operations = _paired(self.lines, self.line_numbers)
        """In the order in which they began."""

    @classmethod
    def read(cls, path: Path | str) -> History:
        """Read a JSON or EDN file. Raises `HistoryError` if it is invalid or unreadable."""
        try:
            content = Path(path).read_bytes()
        except OSError as error:
            raise HistoryError([f"cannot read {path}: {error.strerror}"]) from error
        return cls.parse(content)

    @classmethod
    def parse(cls, content: bytes | str) -> History:
        """Parse a history, detecting whether it is JSON or EDN. Raises `HistoryError`."""
        lines, numbers = read_lines(content.encode() if isinstance(content, str) else content)
        return cls(lines, line_numbers=numbers)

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


def _paired(lines: Sequence[HistoryLine], numbers: Sequence[int]) -> tuple[Operation, ...]:
    problems: dict[int, Problem] = {}  # one per line of the file, even for a transaction
    begun: list[HistoryLine] = []
    ended: dict[int, Operation] = {}
    under_way: dict[int | str, Begun] = {}
    above: HistoryLine | None = None
    for number, line in zip(numbers, lines, strict=True):
        if problem := problem_of(number, line, above, under_way.get(line.process)):
            problems.setdefault(number, problem)
        above = line
        if line.process == NEMESIS:
            continue
        if line.type == LineType.INVOKE:
            begun.append(line)
            under_way[line.process] = number, line
        elif line.process in under_way:
            _, invocation = under_way.pop(line.process)
            if not problem:
                ended[invocation.index] = _operation(invocation, line)
    if problems:
        raise HistoryError.from_problems(problems.values())
    return tuple(ended.get(line.index) or _operation(line, None) for line in begun)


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
