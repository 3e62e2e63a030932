"""Whether a program that fills the screen has one."""

from __future__ import annotations

import os
import sys

from kvctl_node.errors import InvalidRequestError


def check_terminal() -> None:
    """Raises `InvalidRequestError` if a dashboard has nowhere to appear."""
    if "TEXTUAL_DRIVER" in os.environ:
        return  # behind a browser tab: a pipe to the server that started this process
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        raise InvalidRequestError(
            "the dashboard requires a terminal",
            hint="use `kvctl status --watch` to monitor the cluster without one",
        )
    if not sys.stderr.isatty():
        # Textual draws there: the screen would stay empty, and the file fill with pictures.
        raise InvalidRequestError("the dashboard requires stderr to be a terminal")
