"""Shell-style splitting of a command line, without running a shell.

`split_posix` follows the rules of `shlex.split`, whose time is quadratic in the length of a word.
`split_command_line` adds `$'...'` quoting, which suggested commands use for unprintable characters
(see `kvctl.text.command_hints`). Nothing is expanded: `$(...)`, `*` and `~` are literal text.
"""

from __future__ import annotations

import re
import shlex
import sys

_QUOTED = re.compile(
    r"""\$'(?P<ansi>(?:\\.|[^'\\])*)' | '[^']*' | "(?:\\.|[^"\\])*" | \\.""", re.VERBOSE | re.DOTALL
)
_ANSI = re.compile(
    rb"""\\(?: (?P<octal>[0-7]{1,3})
    | x(?P<hex>[0-9a-fA-F]{1,2})
    | (?P<unicode>u[0-9a-fA-F]{1,4}|U[0-9a-fA-F]{1,8})
    | c(?P<control>[@-\[\]-_a-z])
    | (?P<literal>['"?\\])
    | (?P<named>[abeEfnrtv]))""",
    re.VERBOSE,
)
_ANSI_NAMED = bytes.maketrans(b"abeEfnrtv", b"\a\b\x1b\x1b\f\n\r\t\v")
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
    decoded = decode_ansi_c(quoted["ansi"].encode("utf-8", "surrogateescape"))
    return shlex.quote(decoded.decode("utf-8", "surrogateescape"))


def decode_ansi_c(text: bytes) -> bytes:
    """Decode the text inside `$'...'`. As in bash, an unknown escape keeps its backslash."""
    return _ANSI.sub(_decode_ansi_c_escape, text)


def _decode_ansi_c_escape(match: re.Match[bytes]) -> bytes:
    if match["octal"]:
        return bytes([int(match["octal"], 8) & 0xFF])
    if match["hex"]:
        return bytes([int(match["hex"], 16)])
    if match["unicode"]:
        code = int(match["unicode"][1:], 16)
        return chr(code).encode("utf-8", "surrogatepass") if code <= sys.maxunicode else match[0]
    if match["control"]:
        return bytes([ord(match["control"]) & 0x1F])
    return match["literal"] or match["named"].translate(_ANSI_NAMED)
