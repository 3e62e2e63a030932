"""Decoding of the shell's `$'...'` quoting, in which `printf %q` writes unprintable characters."""

import re
import sys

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
