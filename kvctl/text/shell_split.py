"""Shell-style splitting of a command line, without running a shell.

`split_posix` follows the rules of `shlex.split`, whose time is quadratic in the length of a word.
`split_command_line` adds `$'...'` quoting, which suggested commands use for unprintable characters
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
_WORD_PART = re.compile(
    r"""(?P<plain>[^ \t\r\n'"\\#]+|\#)
    | '(?P<single_quoted>[^']*)'
    | "(?P<double_quoted>(?:[^"\\]+|\\.)*+)"
    | \\(?P<escaped>.)""",
    re.VERBOSE | re.DOTALL,
)
_DOUBLE_QUOTED_ESCAPE = re.compile(r'\\(["\\])')
_SPACE = re.compile(r"[ \t\r\n]+")
_SPACE_OR_COMMENT = re.compile(r"[ \t\r\n]+|#.*")


def split_posix(line: str, *, comments: bool = False) -> list[str]:
    """Split a line into words. Raises `ValueError` if a quote or an escape is not complete."""
    separator = _SPACE_OR_COMMENT if comments else _SPACE
    words: list[list[str]] = [[]]
    position = 0
    while position < len(line):
        if match := separator.match(line, position):
            words.append([])
        elif match := _WORD_PART.match(line, position):
            words[-1].append(_unquote(match))
        else:
            is_escape = line[position] == "\\"
            raise ValueError("No escaped character" if is_escape else "No closing quotation")
        position = match.end()
    return ["".join(parts) for parts in words if parts]


def _unquote(part: re.Match[str]) -> str:
    if part["double_quoted"]:
        return _DOUBLE_QUOTED_ESCAPE.sub(r"\1", part["double_quoted"])
    return part["plain"] or part["single_quoted"] or part["escaped"] or ""


def split_command_line(line: str) -> list[str]:
    """Split a command line into arguments. Raises `ValueError` if a quote is not closed."""
    return split_posix(_QUOTED.sub(_requote_ansi_c, line))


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
