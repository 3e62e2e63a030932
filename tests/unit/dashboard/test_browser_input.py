"""Tests for the parser of the messages that a browser's terminal sends."""

import pytest
from textual import constants

from kvctl.dashboard.browser_input import BrowserInputParser


def parse(*messages: str) -> list[str]:
    """Return the name of each key, and the text of each paste in angle brackets."""
    parser = BrowserInputParser()
    events = [event for message in messages for event in parser.feed(message)]
    return [getattr(event, "key", None) or f"<{event.text}>" for event in events]


@pytest.mark.parametrize("is_kitty_disabled", [False, True])
def test_escape_is_a_key_of_its_own(
    is_kitty_disabled: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(constants, "DISABLE_KITTY_KEY", is_kitty_disabled)
    assert parse("\x1b", "O", "A", "\x1b[A") == ["escape", "O", "A", "up"]


def test_a_paste_keeps_its_control_codes() -> None:
    text = "a\x1b[31m\0\x1b[201~q"
    assert parse(f"\x1b[200~{text}\x1b[201~") == [f"<{text}>"]


def test_composed_text_keeps_its_line_breaks_and_tabs() -> None:
    assert parse("a\nb", "a\tb", "ab", "\t", "\r") == ["<a\nb>", "<a\tb>", "a", "b", "tab", "enter"]
