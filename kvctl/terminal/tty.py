"""The terminal check and the choice of theme for full-screen applications."""

import os
import sys

from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError

_THEME_VARIABLE = "KVCTL_THEME"


def request_theme(name: str | None) -> None:
    """Select a theme for this process and its children, unless `name` is None."""
    if name is not None:
        os.environ[_THEME_VARIABLE] = name


def requested_theme() -> str:
    """Return `dark`, `light`, or "" for no preference. Raise `InvalidRequestError` for others."""
    name = os.environ.get(_THEME_VARIABLE, "")
    if name not in ("", "dark", "light"):
        hint = f"set {_THEME_VARIABLE} to `dark` or `light`"
        raise InvalidRequestError(f"unknown theme {name!r}", hint)
    return name


def check_terminal() -> None:
    """Raise `InvalidRequestError` if there is no usable terminal, or if the theme is unknown."""
    requested_theme()
    if "TEXTUAL_DRIVER" in os.environ:
        return  # In web mode, the streams are pipes to the server that started this process.
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        raise InvalidRequestError(
            "the dashboard requires a terminal",
            hint=Advice("use {} to monitor the cluster without one", ("status", "--watch")),
        )
    if not sys.stderr.isatty():
        # Textual draws on stderr, so redirecting it would leave the screen blank and fill the file
        # with screen updates.
        raise InvalidRequestError("the dashboard requires stderr to be a terminal")
