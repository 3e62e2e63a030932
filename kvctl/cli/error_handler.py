"""Central error handling, which turns an exception into a message, a hint and an exit code.

A failing command raises a `StoreError` with a one-line message. This module prints it to stderr as
text or, with `-o json`, as `{"error": {"code", "kind", "message", "hint"}}`. The exit code comes
from `kvctl.errors.exit_code_of`. A traceback is printed only with `--debug`. A closed stdout is not
an error (see `kvctl.terminal.streams`), and neither is Ctrl-C (see `kvctl.__main__`).
"""

import errno
from collections.abc import Sequence
from pathlib import PurePath
from typing import Any

import msgspec

from kvctl.errors import exit_code_of
from kvctl.terminal.output import VALUE_PREVIEW_CHARS, escape_line
from kvctl.terminal.streams import print_error, print_error_lines
from kvctl.text.command_hints import format_hint
from kvctl.text.escaping import escape_unprintable, escape_unprintable_json
from kvctl_node.advice import Hint
from kvctl_node.errors import ConditionFailedError, StoreError
from kvctl_node.shell_quoting import shell_quote

_DISK_FULL_HINT = "free some disk space and try again; acknowledged writes are not lost"
_HINTS = {
    errno.ENOSPC: _DISK_FULL_HINT,
    errno.EDQUOT: _DISK_FULL_HINT,
    errno.EROFS: "make the file system writable, or set KVCTL_HOME to a writable directory",
}


def report_exception(
    error: Exception,
    *,
    json: bool,
    debug: bool = False,
    cluster: str | None = None,
    arguments: Sequence[str] = (),
    line: int | None = None,
) -> int:
    """Print any exception to stderr as an error message, and return the matching exit code.

    `cluster` is the value of `-c`, which is added to the commands that the hint suggests. If the
    error quotes a store URL from the command's `arguments`, its password is removed. `line` is the
    command's line number in a batch.
    """
    if debug:
        import traceback  # noqa: PLC0415 - keeps startup fast

        print_error_lines(_redact_arguments("".join(traceback.format_exception(error)), arguments))
    if isinstance(error, MemoryError):
        error.__traceback__ = error.__context__ = None  # This frees the data in their frames.
    kind, message, advice = _describe_error(error, debug=debug)
    message = _redact_arguments(message, arguments)
    hint = _redact_arguments(hint_with_cluster(advice, cluster), arguments)
    code = int(exit_code_of(error))
    if json:
        extra = _current_state(error) if isinstance(error, ConditionFailedError) else {}
        if line is not None:
            extra["line"] = line
        message, hint = escape_unprintable(message), escape_unprintable(hint)
        print_error_document(code, kind, message, hint, **extra)
        return code
    place = "" if line is None else f"line {line} (exit code {code}): "
    print_error(f"error: {place}{message}")
    if isinstance(error, ConditionFailedError) and error.value is not None:
        print_error(f"current value: {_preview(error.value)}")
    if hint:
        print_error(f"hint: {hint}")
    return code


def _current_state(error: ConditionFailedError) -> dict[str, Any]:
    """Return the JSON fields that describe the key after a failed condition."""
    from kvctl.client.results import encode_value  # noqa: PLC0415 - keeps startup fast

    text, encoding = encode_value(error.value)
    return {"value": text, "enc": encoding, "revision": error.revision}


def _preview(value: bytes) -> str:
    if len(value) <= VALUE_PREVIEW_CHARS:
        return escape_line(value)
    start = escape_line(value[:VALUE_PREVIEW_CHARS])
    return f"{start}... ({len(value):,} bytes; use -o json to get the full value)"


def _describe_error(error: Exception, *, debug: bool) -> tuple[str, str, Hint]:
    """Return the error's kind, message and hint. An unexpected exception is reported as a bug."""
    if isinstance(error, StoreError):
        return error.kind, error.message, error.advice
    if isinstance(error, OSError):
        prefix = f"{error.filename}: " if error.filename else ""
        reason = f"system error: {prefix}{error.strerror or error}"
        return "system", reason, _HINTS.get(error.errno or 0, "")
    if isinstance(error, MemoryError):
        return "system", "out of memory", "use a smaller input, or make more memory available"
    hint = "" if debug else "run the command again with --debug to see the traceback"
    return "defect", describe_defect(error), hint


def describe_defect(error: BaseException) -> str:
    """Describe an unexpected exception in one line."""
    return " ".join(f"internal error: {type(error).__name__}: {error}".split())


def hint_with_cluster(hint: Hint, cluster: str | None) -> str:
    """Add `-c CLUSTER`, without any password, to the commands in a hint, unless it is None."""
    return format_hint(hint, redact_url(cluster or ""))


def redact_url(text: str) -> str:
    """Return a URL without its password, and any other text unchanged."""
    if "://" not in text:
        return text
    from kvctl.text import store_url  # noqa: PLC0415 - keeps startup fast

    if store_url.is_store_url(text):
        return store_url.printable_url(text)
    return store_url.without_password(text)


def _redact_arguments(text: str, arguments: Sequence[str]) -> str:
    """Redact each store URL in `arguments` wherever `text` quotes it."""
    for word in arguments:
        if "://" not in word:
            continue
        from kvctl.text.store_url import is_store_url  # noqa: PLC0415 - keeps startup fast

        url = word.partition("=")[2] if word.startswith("--") else word
        if is_store_url(url):
            shown = redact_url(url)
            for typed in (url, str(PurePath(url))):  # A path loses its repeated slashes.
                text = text.replace(shell_quote(typed), shell_quote(shown))
                for spelling in (typed, repr(typed)[1:-1], typed.replace("'", "'\"'\"'")):
                    text = text.replace(spelling, shown)
    return text


def print_error_document(code: int, kind: str, message: str, hint: str, **extra: Any) -> None:
    """Print an error to stderr as a single line of JSON."""
    details = {"code": code, "kind": kind, "message": message, "hint": hint, **extra}
    print_error_lines(escape_unprintable_json(msgspec.json.encode({"error": details}).decode()))
