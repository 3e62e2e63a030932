"""What a command leaves behind: an exit code, a JSON document or lines of text, and an error."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec

from kvctl.errors import exit_code_of
from kvctl_node.errors import StoreError


class Outcome(NamedTuple):
    """What was printed, and how it ended."""

    documents: Sequence[Any] = ()
    """One for each line of JSON."""
    text: str = ""
    """What people read, where no JSON was asked for."""
    code: int = 0
    stderr: str = ""

    def stdout(self, *, as_json: bool) -> bytes:
        """As the command writes it."""
        if not as_json:
            return self.text.encode()
        return b"".join(msgspec.json.encode(one) + b"\n" for one in self.documents)


def failure(error: StoreError, *, as_json: bool) -> Outcome:
    """How a command ends that raises this."""
    code = int(exit_code_of(error))
    if not as_json:
        hint = f"hint: {error.hint}\n" if error.hint else ""
        return Outcome(code=code, stderr=f"error: {error.message}\n{hint}")
    told = {"code": code, "kind": error.kind, "message": error.message, "hint": error.hint}
    return Outcome(code=code, stderr=msgspec.json.encode({"error": told}).decode() + "\n")
