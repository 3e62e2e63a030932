"""The one place where a failure becomes a sentence, a hint and an exit code.

A command that fails raises a `StoreError` with one plain sentence. This module prints it to stderr,
as text or, with `-o json`, as `{"error": {"code", "kind", "message", "hint"}}`. The exit code comes
from `kvctl.errors.exit_code_of`. Only `--debug` shows a traceback. A closed stdout is no failure
(`terminal/streams`). Ctrl-C ends with 130.
"""

from __future__ import annotations

import errno
import traceback
from typing import Any

import msgspec

from kvctl.cli.registry import COMMANDS
from kvctl.errors import exit_code_of
from kvctl.terminal.streams import print_error, print_error_lines
from kvctl.text.command_hints import for_cluster
from kvctl.text.escaping import printable, printable_json
from kvctl_node.errors import StoreError

_FULL = "free some disk space and try again; acknowledged writes are not lost"
_HINTS = {
    errno.ENOSPC: _FULL,
    errno.EDQUOT: _FULL,
    errno.EROFS: "make the file system writable, or set KVCTL_HOME to a writable directory",
}


def report(error: Exception, *, json: bool, debug: bool = False, cluster: str | None = None) -> int:
    """Print on stderr why a command failed, whatever it was; the exit code that says the same.

    `cluster` is the one that was named with `-c`: shown commands name it, too.
    """
    if debug:
        print_error_lines("".join(traceback.format_exception(error)))
    kind, message, hint = _described(error, debug=debug)
    hint = shown_hint(hint, cluster)
    code = int(exit_code_of(error))
    if json:
        print_error_document(code, kind, printable(message), printable(hint))
        return code
    print_error(f"error: {message}")
    if hint:
        print_error(f"hint: {hint}")
    return code


def _described(error: Exception, *, debug: bool) -> tuple[str, str, str]:
    """Kind, sentence and hint. What nobody expected is a defect."""
    if isinstance(error, StoreError):
        return error.kind, error.message, error.hint
    if isinstance(error, OSError):
        about = f"{error.filename}: " if error.filename else ""
        reason = f"system error: {about}{error.strerror or error}"
        return "system", reason, _HINTS.get(error.errno or 0, "")
    hint = "" if debug else "run the command again with --debug to see the traceback"
    told = " ".join(f"{type(error).__name__}: {error}".split())
    return "defect", f"internal error: {told}", hint


def shown_hint(hint: str, cluster: str | None) -> str:
    """A hint whose commands name the cluster that this command was told with `-c`."""
    return hint if cluster is None else for_cluster(hint, cluster, list(COMMANDS))


def print_error_document(code: int, kind: str, message: str, hint: str, **more: Any) -> None:
    """An error as a JSON document, on a line of stderr."""
    details = {"code": code, "kind": kind, "message": message, "hint": hint, **more}
    print_error_lines(printable_json(msgspec.json.encode({"error": details}).decode()))
