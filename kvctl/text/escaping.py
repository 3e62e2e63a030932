"""Escaping that prevents stored keys and values from controlling the user's terminal.

A key can contain anything: an escape sequence that clears the screen, a newline that breaks a table
row, or a right-to-left override that reorders a row. `escape_unprintable` replaces such characters
with escape sequences. It is applied on every path to a terminal, including tables, notes, errors,
logs and the dashboard. Data written to a pipe is not escaped.
"""

from kvctl_node.shell_quoting import NAMED_ESCAPES

_BYTE_FIRST, _BYTE_LAST = 0xDC80, 0xDCFF
"""The range of code points that `surrogateescape` uses for invalid UTF-8 bytes."""


def escape_unprintable(text: str, *, keep: str = "") -> str:
    r"""Replace unprintable characters with escapes such as `\t`, `\n`, `\x1b` and `\u202e`.

    Backslashes are not escaped. Neither are the characters in `keep`, which lets callers preserve
    the tabs and newlines of their own layout.
    """
    if text.isprintable():
        return text
    return "".join(
        char if char.isprintable() or char in keep else escape_character(char) for char in text
    )


def escape_unprintable_json(document: str) -> str:
    r"""Return an equivalent JSON document with unprintable characters escaped, as in `\u202e`."""
    if document.isprintable():
        return document
    return "".join(char if char.isprintable() else _json_escape(char) for char in document)


def _json_escape(character: str) -> str:
    # JSON escapes hold 16 bits, so larger code points are written as surrogate pairs.
    units = character.encode("utf-16-be", "surrogatepass")
    return "".join(f"\\u{units[offset : offset + 2].hex()}" for offset in range(0, len(units), 2))


def escape_character(character: str) -> str:
    r"""Return the escape sequence for an unprintable character.

    `\x` always denotes one byte of the stored UTF-8 text: `\xc2\x9b` is the control character
    U+009B, whereas `\x9b` is an invalid byte.
    """
    if character in NAMED_ESCAPES:
        return NAMED_ESCAPES[character]
    code = ord(character)
    if code < 0xA0 or _BYTE_FIRST <= code <= _BYTE_LAST:
        return "".join(f"\\x{byte:02x}" for byte in character.encode("utf-8", "surrogateescape"))
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"
