"""Keys that contain terminal escapes, markup or shell syntax."""

from tests.cli.cli_run import CommandResult

ESCAPES = "a\x1b[2J\x1b]0;pwned\x07"
"""Escape sequences that clear the screen and set the window title."""
EIGHT_BIT = "b\x9b31m"
"""An escape sequence that uses the 8-bit CSI character instead of ESC and [."""
NEW_LINE = "c\nerror: all is lost"
OVERWRITING = "d\rgood"
RIGHT_TO_LEFT = "e\u202egnp.exe"
MARKUP = "cart[red]"
CLOSING_MARKUP = "x[/]"
APOSTROPHE = "it's"
COMMAND = "$(touch pwned)"
BACKTICKS = "`touch pwned`"
DASH = "-o json"
OTHER_COMMAND = "kvctl get x"
INVISIBLE = "f\u200bg\u2028h"

HOSTILE_KEYS = (
    ESCAPES,
    EIGHT_BIT,
    NEW_LINE,
    OVERWRITING,
    RIGHT_TO_LEFT,
    MARKUP,
    CLOSING_MARKUP,
    APOSTROPHE,
    COMMAND,
    BACKTICKS,
    DASH,
    OTHER_COMMAND,
    INVISIBLE,
)
UNPRINTABLE = "-" + "".join(key for key in HOSTILE_KEYS if not key.isprintable())


def assert_harmless(outcome: CommandResult) -> None:
    for text in (outcome.text, outcome.stderr):
        unprintable = {char for char in text if not char.isprintable() and char not in "\n\t"}
        assert not unprintable, text
    assert "internal error" not in outcome.stderr
