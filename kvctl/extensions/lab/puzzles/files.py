"""Reading of puzzle and solution files, which other people write."""

import os
import stat

from kvctl.extensions.lab.steps.script import NumberedLine, numbered_lines
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error, normalize_text
from kvctl_node.errors import InvalidRequestError

FILE_BYTES_MAX = 256 * 1024
LINE_CHARS_MAX = 1000
"""The maximum length of a line other than a comment."""
_FILE_TYPES = {
    stat.S_IFDIR: "a directory",
    stat.S_IFLNK: "a symbolic link",
    stat.S_IFIFO: "a pipe",
    stat.S_IFSOCK: "a socket",
}
_SAVE_AS_TEXT = "save the file as plain text in UTF-8"


class LimitError(InvalidRequestError):
    """A puzzle or a solution exceeds a limit."""


def read_text(path: str, *, follow_links: bool = True) -> str:
    """Return the text of a regular file, with U+FFFD in place of any invalid UTF-8.

    Raise `InvalidRequestError` if the file is unreadable or too large. Pipes and devices are not
    opened, because opening one can block or have side effects.
    """
    try:
        mode = os.stat(path, follow_symlinks=follow_links).st_mode  # noqa: PTH116
        if not stat.S_ISREG(mode):
            kind = _FILE_TYPES.get(stat.S_IFMT(mode), "a device")
            raise InvalidRequestError(f"{path} is {kind}", hint="specify a regular file")
        flags = os.O_RDONLY | os.O_NONBLOCK | (0 if follow_links else os.O_NOFOLLOW)
        with os.fdopen(os.open(path, flags), "rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
    except OSError as error:
        raise InvalidRequestError(
            f"cannot read {path}: {error.strerror}", hint="check the path and its permissions"
        ) from error
    if len(data) > FILE_BYTES_MAX:
        raise LimitError(f"{path} is larger than {FILE_BYTES_MAX // 1024} KiB", _SAVE_AS_TEXT)
    return decode_text(data, path)


def decode_text(data: bytes, source: str) -> str:
    """Decode a puzzle or a solution, with U+FFFD in place of any invalid UTF-8."""
    try:
        # Text that was pasted from a web page or a word processor has non-breaking spaces.
        return normalize_text(data).decode(errors="replace").replace("\u00a0", " ")
    except DECODE_ERRORS as error:
        problem = describe_decode_error(error, data)
        if isinstance(error, UnicodeDecodeError):
            problem = f"invalid {error.encoding.upper()}"
        raise InvalidRequestError(f"cannot read {source}: {problem}", _SAVE_AS_TEXT) from error


def read_lines(path: str, *, follow_links: bool = True) -> list[NumberedLine]:
    """Return the lines of a file that are not blank. See `read_text`."""
    return numbered_lines(read_text(path, follow_links=follow_links))


def check_line(line: NumberedLine) -> None:
    """Raise `InvalidRequestError` if a line is too long or contains invalid text."""
    if len(line.text) > LINE_CHARS_MAX and not line.is_comment:
        raise LimitError(f"the line is longer than {LINE_CHARS_MAX:,} characters", "shorten it")
    if "\ufffd" in line.text or "\0" in line.text:
        raise InvalidRequestError("the line is not valid UTF-8 text", _SAVE_AS_TEXT)
