"""Validates the lines of a history, with a sentence for each problem."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from kvctl.errors import ExitCode, KvctlError
from kvctl.experiments.check.history.operation import NEMESIS, HistoryLine, LineType, fault_note

_TYPES = frozenset(LineType)
SHOWN_MAX = 10
"""Maximum number of problems in the message."""


class HistoryError(KvctlError):
    """The file is not a history. `problems` has a sentence for each bad line."""

    exit_code = ExitCode.USAGE

    def __init__(self, problems: Sequence[str], hint: str = "") -> None:
        self.problems = tuple(problems)
        more = len(problems) - SHOWN_MAX
        told = "; ".join(problems[:SHOWN_MAX]) + (f"; and {more} more" if more > 0 else "")
        super().__init__(told, hint=hint)


Begun = tuple[int, HistoryLine]
"""The number and the content of the line with which an operation began."""


def problem_of(line: HistoryLine, above: HistoryLine | None, begun: Begun | None) -> str:
    """Why a line cannot stand where it does, as the end of a sentence; "" if it can.

    `begun`: what its process has under way.
    """
    if above is not None and line.index <= above.index:
        return f"has index {line.index} after index {above.index}, but indexes must increase"
    if above is not None and line.time < above.time:
        return f"has time {line.time}, which is earlier than the previous line"
    if line.type not in _TYPES:
        return f"has unknown type {line.type!r} (expected one of {', '.join(LineType)})"
    if line.process == NEMESIS:
        try:
            fault_note(line)
        except msgspec.ValidationError as error:
            return f"has an invalid fault description: {error}"
        return ""
    who = f"process {line.process}"
    if begun is None:
        is_first = line.type == LineType.INVOKE
        return "" if is_first else f"completes an operation ({line.f}) that {who} never invoked"
    number, known = begun
    if line.type == LineType.INVOKE:
        return f"invokes {line.f} while {who} still has its {known.f} from line {number} in flight"
    if (line.f, line.key) != (known.f, known.key):
        return (
            f"completes {line.f} on key {line.key}, but {who} invoked {known.f} on key {known.key} "
            f"at line {number}"
        )
    return ""
