"""The terminal check for full-screen applications."""

from __future__ import annotations

import os
import sys

from kvctl_node.errors import InvalidRequestError


def check_terminal() -> None:
    """Raise `InvalidRequestError` unless the dashboard has a terminal to draw on."""
    if "TEXTUAL_DRIVER" in os.environ:
        return  # In web mode, the streams are pipes to the server that started this process.
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        raise InvalidRequestError(
            "the dashboard requires a terminal",
            hint="use `kvctl status --watch` to monitor the cluster without one",
        )
    if not sys.stderr.isatty():
        # Textual draws on stderr, so redirecting it would leave the screen blank and fill the file
        # with screen updates.
        raise InvalidRequestError("the dashboard requires stderr to be a terminal")
