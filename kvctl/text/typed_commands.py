r"""The reading of commands at a prompt, where no part of the text may be dropped silently.

Quoting follows `shell_script`, but a prompt is not a script. Someone who types `#web` or `C:\temp`
means that text, so the command is refused instead of losing a word or a backslash.
"""

import io
from contextlib import suppress

from kvctl.text.shell_script import ScriptCommand, ScriptReader
from kvctl_node.errors import InvalidRequestError
from kvctl_node.shell_quoting import shell_join


def split_typed_command(text: str) -> list[str]:
    """Return the words of a command, or raise `InvalidRequestError` if any text would be lost."""
    commands = list(_reader(text))
    if len(commands) > 1:
        raise InvalidRequestError(
            "unquoted line break", hint=r"quote a value of several lines, as in $'one\ntwo'"
        )
    if not commands:
        return []
    _check(commands[0])
    return commands[0].words


def split_pasted_script(text: str) -> list[str]:
    """Return the commands of a script whose lines end with LF, without its comments.

    A comment that follows a command needs a space after its `#`. Raise `InvalidRequestError` if any
    command is quoted incorrectly.
    """
    reader, lines, sources = _reader(text), text.split("\n"), []
    try:
        for command in reader:
            is_remark = command.comment.split()[:1] == ["#"]
            _check(command._replace(comment="") if is_remark else command)
            source = "\n".join(lines[reader.line_number - 1 : reader.lines_read])
            sources.append(strip_blanks(source.removesuffix(command.comment)))
    except InvalidRequestError as error:
        message = f"nothing was run; pasted line {reader.line_number}: {error.message}"
        raise InvalidRequestError(message, hint=error.advice) from error
    return sources


def open_quote(text: str) -> str:
    """Return the quote that this start of a command leaves open, such as `$'`, or else ""."""
    reader = _reader(text)
    with suppress(InvalidRequestError):  # The command is incomplete.
        list(reader)
    return reader.unclosed_quote


def strip_blanks(text: str) -> str:
    """Strip the characters that separate words. `str.strip` would also remove a no-break space."""
    return text.strip(" \t")


def _reader(text: str) -> ScriptReader:
    return ScriptReader(io.BytesIO(text.encode("utf-8", "surrogateescape")), encoding="utf-8")


def _check(command: ScriptCommand) -> None:
    if command.mistake:
        raise command.mistake
    if command.backslash_words:
        raise InvalidRequestError(
            "an unquoted backslash would be removed",
            hint=f"quote the word, as in {shell_join(*command.backslash_words)}",
        )
    if command.comment:
        tags = (word for word in command.comment.split() if word.startswith("#"))
        raise InvalidRequestError(
            "an unquoted # would discard the rest of the line",
            hint=f"quote the word, as in {shell_join(*tags)}, or remove the comment",
        )
