"""Export of screenshots and timelines to new files, and of table rows to the clipboard."""

import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from textual.app import App

from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.glyphs import DIM, OK
from kvctl.errors import HomeError
from kvctl.text.plural import pluralize

_NUMBERS_MAX = 1000
_UNSAFE_CHARACTERS = re.compile(r"[^A-Za-z0-9._-]")
_WEB_FONTS = re.compile(r"@font-face\s*\{[^}]*\}")


def save_screenshot(app: App[None], page_name: str, status: StatusReporter) -> None:
    """Save a screenshot as an SVG file in the working directory, and report the result."""
    if app.is_web:
        status.show("the web dashboard cannot save files", DIM)
        return
    try:
        svg = strip_web_fonts(app.export_screenshot(title="kvctl"))
        name = write_new_file(f"kvctl-{page_name}", "svg", svg)
    except HomeError as error:
        status.show_error(error)
    else:
        status.show(f"saved screenshot to {name}", OK)


def write_new_file(stem: str, suffix: str, content: str, directory: Path = Path()) -> str:
    """Write `content` to a new file named `stem.suffix`, and return the file's path.

    If that name is taken, try `stem-2.suffix`, and so on. The stem is sanitized because it may
    contain a cluster name from a recording, which must not be able to point to another directory.
    The file is readable only by its owner because it may contain keys. Raise `HomeError` if the
    file cannot be written.
    """
    stem = _UNSAFE_CHARACTERS.sub("_", stem)
    for number in range(1, _NUMBERS_MAX):
        path = directory / (f"{stem}.{suffix}" if number == 1 else f"{stem}-{number}.{suffix}")
        try:
            create_file(path, content, mode=0o600)
        except FileExistsError:
            continue
        except OSError as error:
            raise HomeError(f"cannot write {path}: {error.strerror}") from error
        return str(path)
    raise HomeError(f"too many files named {stem}*.{suffix} in the current directory")


def create_file(path: Path, content: str, *, mode: int = 0o666) -> None:
    """Write a file that does not exist yet. Raise `OSError`, leaving no partial file behind."""
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    try:
        with os.fdopen(descriptor, "w", encoding="utf-8", errors="backslashreplace") as file:
            file.write(content)
    except OSError:
        path.unlink()
        raise


def strip_web_fonts(svg: str) -> str:
    """Remove web fonts from a screenshot, so that viewing it makes no network requests."""
    return _WEB_FONTS.sub("", svg)


def copy_rows(table: FixedTable, status: StatusReporter) -> None:
    """Copy a table's marked rows to the clipboard, or else the row under its cursor."""
    at_cursor = [row for row in table.rows if row.key == table.cursor_key]
    rows = list(table.marked_rows.values()) or at_cursor
    if not rows:
        status.show("nothing is selected", DIM)
        return
    table.mark_rows(())
    status.show(send_to_clipboard(table.app, [row.to_line() for row in rows]))


def send_to_clipboard(app: App[Any], rows: Sequence[str]) -> str:
    """Copy the text of table rows, and return a message that says so."""
    app.copy_to_clipboard("\n".join(rows))
    return f"sent {pluralize(len(rows), 'row')} to the terminal's clipboard"
