"""The `History` class, which validates history lines and pairs them into operations."""

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property
from pathlib import Path

import msgspec

from kvctl.extensions.check.history.entry_parser import read_lines
from kvctl.extensions.check.history.formats import read_content
from kvctl.extensions.check.history.operation import (
    NEMESIS,
    Fault,
    Operation,
    Outcome,
    freeze_value,
    parse_fault_note,
)
from kvctl.extensions.check.history.validation import (
    HistoryError,
    NumberedInvocation,
    Problem,
    find_problem,
)
from kvctl.schemas.history import HistoryLine, LineType


class History:
    """A validated record of client operations and injected faults."""

    def __init__(self, lines: Iterable[HistoryLine], *, line_numbers: Sequence[int] = ()) -> None:
        """Validate the lines and pair each invocation with its completion.

        Args:
            lines: The invocations, completions and fault lines, in the order they happened.
            line_numbers: The position of each line in its file, for error messages. By default,
                the lines are numbered from 1.

        Raises:
            HistoryError: A line is invalid or out of order, or does not match its invocation.
        """
        self.lines = tuple(lines)
        """All lines in order, including those that describe faults."""
        self.line_numbers = line_numbers or range(1, len(self.lines) + 1)
        """The position of each line in its file."""
        self.operations = _pair_lines(self.lines, self.line_numbers)
        """The client operations, in invocation order."""

    @classmethod
    def read(cls, path: Path | str) -> History:
        """Read a JSON, JSON Lines or EDN file, and `parse` it.

        Raises:
            HistoryError: The file cannot be read or is not a valid history.
        """
        try:
            with Path(path).open("rb") as file:
                content = read_content(file)
        except OSError as error:
            raise HistoryError([f"cannot read {path}: {error.strerror}"]) from error
        return cls.parse(content)

    @classmethod
    def parse(cls, content: bytes | str) -> History:
        """Parse JSON, JSON Lines or EDN, detecting the format and ignoring a truncated last line.

        Raises:
            HistoryError: The content is not a valid history.
        """
        try:
            lines, numbers = read_lines(content.encode() if isinstance(content, str) else content)
            return cls(lines, line_numbers=numbers)
        except RecursionError:
            raise HistoryError(["a value in the history is nested too deeply"]) from None

    def to_json_lines(self) -> bytes:
        """Return the history as UTF-8 JSON Lines, the format of `history.jsonl`."""
        return b"".join(msgspec.json.encode(line) + b"\n" for line in self.lines)

    @cached_property
    def by_key(self) -> Mapping[str | None, tuple[Operation, ...]]:
        """The operations on each key, in invocation order. A single-key history uses key None."""
        keys: dict[str | None, list[Operation]] = {}
        for operation in self.operations:
            keys.setdefault(operation.key, []).append(operation)
        return {key: tuple(operations) for key, operations in keys.items()}

    @cached_property
    def faults(self) -> tuple[Fault, ...]:
        """The injected faults, in the order in which they began."""
        faults: dict[object, Fault] = {}
        for line in self.lines:
            note = parse_fault_note(line)
            if note is None or note.id is None:
                continue
            if note.id in faults:
                faults[note.id] = msgspec.structs.replace(
                    faults[note.id], ended_ns=line.time, error=line.error, hits=note.hits
                )
            else:
                faults[note.id] = Fault(line.f, note.what, line.time, None, line.error, note.hits)
        return tuple(faults.values())

    def count(self, outcome: Outcome) -> int:
        """Return the number of operations that ended with `outcome`."""
        return sum(operation.outcome is outcome for operation in self.operations)


def _pair_lines(lines: Sequence[HistoryLine], numbers: Sequence[int]) -> tuple[Operation, ...]:
    problems: dict[int, Problem] = {}  # One per line of the file, even for a transaction.
    invocations: list[HistoryLine] = []
    completed: dict[int, Operation] = {}
    in_flight: dict[int | str, NumberedInvocation] = {}
    previous: HistoryLine | None = None
    for number, line in zip(numbers, lines, strict=True):
        if problem := find_problem(number, line, previous, in_flight.get(line.process)):
            problems.setdefault(number, problem)
        previous = line
        if line.process == NEMESIS:
            continue
        if line.type == LineType.INVOKE:
            invocations.append(line)
            in_flight[line.process] = number, line
        elif line.process in in_flight:
            _, invocation = in_flight.pop(line.process)
            if not problem:
                completed[invocation.index] = _build_operation(invocation, line)
    if problems:
        raise HistoryError.from_problems(problems.values())
    return tuple(completed.get(line.index) or _build_operation(line, None) for line in invocations)


def _build_operation(invocation: HistoryLine, completion: HistoryLine | None) -> Operation:
    outcome = Outcome.INFO if completion is None else Outcome(completion.type)
    last = completion if completion is not None and outcome is Outcome.OK else invocation
    saw = last.saw if last.saw is not None else invocation.saw
    return Operation(
        process=invocation.process,
        f=invocation.f,
        key=invocation.key,
        value=freeze_value(last.value),
        outcome=outcome,
        invoked=invocation.index,
        completed=None if completion is None or outcome is Outcome.INFO else completion.index,
        invoked_ns=invocation.time,
        completed_ns=None if completion is None else completion.time,
        siblings=freeze_value(last.siblings),
        saw=freeze_value(saw),
        node=last.node or invocation.node,
        replicas=last.replicas,
        final=invocation.final,
        error=None if completion is None else completion.error,
        transaction=invocation.transaction,
        found=None if completion is None else freeze_value(completion.found),
    )
