"""Tests that text wraps between words, and never inside a command."""

import pytest

from kvctl.text.wrap import wrap_text

HINT = (
    "hint: kvctl resolve 'my cart' --pick n1:3 keeps that version; --value and --merge put another "
    "in place of all. kvctl -c shop node changes --watch follows it (kvctl ring)."
)


@pytest.mark.parametrize("width", [40, 60, 80, 200])
def test_no_row_breaks_a_word_or_a_command(width: int) -> None:
    rows = wrap_text(HINT, width)
    assert " ".join(row.strip() for row in rows) == HINT
    assert all(len(row) <= width for row in rows)
    for command in ("kvctl resolve 'my cart' --pick n1:3", "kvctl -c shop node changes --watch"):
        assert any(command in row for row in rows)


@pytest.mark.parametrize("span", ["`kvctl help exit codes`", "`kvctl why 'a ` b'`", "`node rm`"])
def test_a_span_in_backticks_is_never_broken(span: str) -> None:
    assert f"  ({span})," in wrap_text(f"the node's log (see) ({span}), if it's there", 12)


def test_overlong_word_gets_its_own_row_and_wide_characters_count_twice() -> None:
    assert wrap_text(f"a {'x' * 50} b", 20) == ["a", f"  {'x' * 50}", "  b"]
    assert wrap_text("中文 中文 中文", 10) == ["中文 中文", "  中文"]
