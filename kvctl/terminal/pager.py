"""Paging of long output with `$MANPAGER`, `$PAGER`, `less` or `more`, in that order.

Only `less` is known to display styles, so any other pager or pipeline receives plain text.
"""

import os
import re
import shutil
import subprocess
import sys
from contextlib import suppress
from typing import Protocol

from kvctl.terminal.output import Output

_LESS_ALONE = re.compile(r"\s*(?:\S*/)?less(?:\s[^|;&]*)?")
_NOT_STARTED = (126, 127)
"""The exit codes with which a shell reports a program that it cannot run or cannot find."""


class Renderer(Protocol):
    """A function that returns the text to page, with or without escape codes."""

    def __call__(self, *, styled: bool) -> str: ...


def page_output(out: Output, render: Renderer) -> None:
    """Show text in the user's pager, or print it if there is no pager that works."""
    if pager := _pager_command():
        text = render(styled=out.color and bool(_LESS_ALONE.fullmatch(pager)))
        if _run_pager(pager, text) not in _NOT_STARTED:
            return
    out.write(render(styled=out.color).encode())
    if pager:
        out.warn(f"cannot run the pager {pager!r}", hint="set MANPAGER or PAGER to another program")


def _pager_command() -> str:
    """Return the pager's shell command, or "" if the text should not be paged."""
    if sys.stdin is None or not sys.stdin.isatty():
        return ""
    if chosen := os.environ.get("MANPAGER", "").strip() or os.environ.get("PAGER", "").strip():
        return chosen
    if os.environ.get("TERM") in ("dumb", "emacs"):
        return ""
    return next(filter(shutil.which, ("less", "more")), "")


def _run_pager(command: str, text: str) -> int:
    """Run a pager until the user quits it, and return its exit code."""
    # -R displays styles. The default also skips paging if the text fits on one screen.
    environment = {**os.environ, "LESS": f"-R {os.environ.get('LESS', '-FX')}"}
    # The text is UTF-8, but `less` assumes ASCII if the locale is not installed.
    environment.setdefault("LESSCHARSET", "utf-8")
    pager = subprocess.Popen(command, shell=True, stdin=subprocess.PIPE, env=environment)
    assert pager.stdin is not None
    # The user may quit before the end. Ctrl-C is meant for the pager, which owns the terminal.
    with suppress(BrokenPipeError, KeyboardInterrupt), pager.stdin as pipe:
        pipe.write(text.encode())
    while pager.returncode is None:
        with suppress(KeyboardInterrupt):
            pager.wait()
    return pager.returncode
