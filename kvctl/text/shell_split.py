"""Shell-style splitting of a command line, without running a shell.

This extends `shlex` with `$'...'` quoting, which suggested commands use for unprintable characters
(see `kvctl.text.command_hints`). Nothing is expanded: `$(...)`, `*` and `~` are literal text.
"""

from __future__ import annotations

import re
import shlex

_QUOTED = re.compile(
    r"""\$'(?P<ansi>(?:\\.|[^'\\])*)' | '[^']*' | "(?:\\.|[^"\\])*" | \\.""", re.VERBOSE | re.DOTALL
)
_ANSI = re.compile(rb"\\([0-7]{1,3}|x[0-9a-fA-F]{1,2}|.)", re.DOTALL)
_ANSI_NAMED = {b"n": b"\n", b"t": b"\t", b"r": b"\r"}


def split_command_line(line: str) -> list[str]:
    """Split a command line into arguments. Raises `ValueError` if a quote is not closed."""
    return shlex.split(_QUOTED.sub(_requote_ansi_c, line))


def _requote_ansi_c(quoted: re.Match[str]) -> str:
    if quoted["ansi"] is None:
        return quoted[0]
    decoded = _ANSI.sub(_decode_ansi_c_escape, quoted["ansi"].encode("utf-8", "surrogateescape"))
    return shlex.quote(decoded.decode("utf-8", "surrogateescape"))


def _decode_ansi_c_escape(match: re.Match[bytes]) -> bytes:
    code = match[1]
    if code[:1] == b"x" and len(code) > 1:
        return bytes([int(code[1:], 16)])
    if code[:1].isdigit() and code[:1] < b"8":
        return bytes([int(code, 8) & 0xFF])
    return _ANSI_NAMED.get(code, code)
