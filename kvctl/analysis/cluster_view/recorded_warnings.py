"""The reader of recordings that contain sentences instead of problems.

The sentences here are stored data, so they stay as they are when a problem is reworded.
"""

from collections.abc import Iterator

import msgspec

from kvctl.engine.problems import Problem, ProblemKind

_KINDS = {
    "killed by `kvctl kill`": ProblemKind.KILLED,
    "has lost data; run `kvctl recover` to restore it from lost+found": ProblemKind.DATA_LOST,
    "may have lost data; run `kvctl doctor` for details": ProblemKind.DATA_MAYBE_LOST,
}
"""The sentences that a display must tell apart from other text."""


class RecordedWarning(msgspec.Struct, frozen=True):
    """All the problems of one node, or one problem of the cluster, with any remedies."""

    text: str
    node: str = ""
    is_minor: bool = False
    node_state: str | None = None
    """The state that the node reported, "" if it did not respond, or None if that is unknown."""
    blocks_start: bool = False

    def problems(self) -> Iterator[Problem]:
        """Yield the problem of each known sentence, and the rest of the text as one problem."""
        text = self.text
        for sentence, known in _KINDS.items():
            if sentence in text:
                text = text.replace(sentence, "")
                yield Problem(known, self.node, {}, self.node_state)
        kind = ProblemKind.RECORDED_NOTE if self.is_minor else ProblemKind.RECORDED_WARNING
        if self.blocks_start:
            kind = ProblemKind.CANNOT_START
        message, *clauses = [*filter(None, text.split("; "))] or [""]
        # No command can reach a recorded cluster, but another problem may follow a remedy.
        hint = "; ".join(clause for clause in clauses if "`kvctl " not in clause)
        if message:
            yield Problem(kind, self.node, {"message": message, "hint": hint}, self.node_state)
