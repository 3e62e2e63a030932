"""Commands that are safe to paste into a shell, whatever a key contains."""

import shlex

NAMED_ESCAPES = {"\t": "\\t", "\n": "\\n", "\r": "\\r"}


def shell_quote(word: str) -> str:
    """Quote one argument for a POSIX shell, so that `it's` becomes `'it'"'"'s'`.

    An argument with unprintable characters uses `$'...'` quoting, which bash, zsh and ksh support.
    """
    if word.isprintable():
        return shlex.quote(word)
    return "$'" + "".join(_ansi_c_escape(char) for char in word) + "'"


def shell_join(*words: str) -> str:
    """Join arguments into a shell command line, quoting them where necessary."""
    return " ".join(shell_quote(word) for word in words)


def _ansi_c_escape(character: str) -> str:
    if character in ("\\", "'"):
        return "\\" + character
    if character.isprintable():
        return character
    if character in NAMED_ESCAPES:
        return NAMED_ESCAPES[character]
    # Use three octal digits per byte. Unlike \xHH, they cannot absorb a following digit.
    return "".join(f"\\{byte:03o}" for byte in character.encode("utf-8", "surrogateescape"))
