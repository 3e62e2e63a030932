"""The result of an emulated command."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec

from kvctl.errors import exit_code_of
from kvctl_node.errors import StoreError


class EmulatedResult(NamedTuple):
    """The output and exit code of an emulated command."""

    documents: Sequence[Any] = ()
    """The JSON output, one document per line."""
    text: str = ""
    """The plain-text output, used when JSON was not requested."""
    code: int = 0
    stderr: str = ""

    def stdout(self, *, as_json: bool) -> bytes:
        """Return the bytes that the command would write to standard output."""
        if not as_json:
            return self.text.encode()
        return b"".join(msgspec.json.encode(document) + b"\n" for document in self.documents)


def error_result(error: StoreError, *, as_json: bool) -> EmulatedResult:
    """Return the result of a command that failed with `error`."""
    code = int(exit_code_of(error))
    if not as_json:
        hint = f"hint: {error.hint}\n" if error.hint else ""
        return EmulatedResult(code=code, stderr=f"error: {error.message}\n{hint}")
    fields = {"code": code, "kind": error.kind, "message": error.message, "hint": error.hint}
    return EmulatedResult(code=code, stderr=msgspec.json.encode({"error": fields}).decode() + "\n")
