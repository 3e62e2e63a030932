r"""The insertion of literal text into a command that is being typed.

Whatever precedes the cursor, the text becomes part of the current argument exactly as given, and
the quote that was open stays open:

    put k "     +  print("a")   →   put k "print(\"a\")
    put k '     +  {'a':1}      →   put k '{'\''a'\'':1}
    put k       +  two words    →   put k 'two words'
"""

import re

from kvctl.text.typed_commands import open_quote

_DOUBLE_QUOTED = str.maketrans({"\\": r"\\", '"': r"\""})
_ESCAPES = {
    "'": str.maketrans({"'": r"'\''"}),
    '"': _DOUBLE_QUOTED,
    '$"': _DOUBLE_QUOTED,
    "$'": str.maketrans({"\\": r"\\", "'": r"\'", "\t": r"\t", "\n": r"\n", "\r": r"\r"}),
}
"""For each opening quote, how to write the characters that it does not keep as they are."""
_SYNTAX = re.compile(r"""[ \t\r\n'"\\$#]""")
_EXTENSIBLE_ESCAPE = re.compile(r"\\(?:[0-7]{1,2}|[xuU][0-9a-fA-F]*|c)\Z")
"""An escape inside `$'...'` that could absorb the next character."""


def append_literal(command: str, text: str) -> str:
    """Return the start of a command, followed by `text` with the quoting that it needs there."""
    if not text:
        return command
    quote = open_quote(command)
    backslashes = len(command) - len(command.rstrip("\\"))
    if quote != "'" and backslashes % 2:
        command += "\\"  # The last backslash would escape the start of the text.
    if not quote:
        return _append_quoted(command, text) if _SYNTAX.search(text) else command + text
    if quote == "$'" and _EXTENSIBLE_ESCAPE.search(command):
        command += "'$'"
    return command + text.translate(_ESCAPES[quote])


def _append_quoted(command: str, text: str) -> str:
    if open_quote(f"{command}'") == "$'":
        command = command.removesuffix("$") + r"\$"  # The dollar sign would join the quote.
    # Inside a word, plain quotes would be refused as apostrophes or as part of a JSON value.
    is_plain = command.endswith((" ", "\t")) and not re.search(r"[\t\r\n]", text)
    quote = "'" if is_plain else "$'"
    return f"{command}{quote}{text.translate(_ESCAPES[quote])}'"
