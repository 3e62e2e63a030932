"""Tests for the excerpts of values on the key page."""

from __future__ import annotations

from hypothesis import example, given
from hypothesis import strategies as st

from kvctl.dashboard.model.value_excerpts import excerpt_values
from kvctl.text.width import cell_width, stabilize_width

PIECES = [b"a" * 30, b"b", b" ", b"'", b"\x1b", b"\\x1b", b"\xff", b"\\xff", "界".encode(), b"#1 "]
VALUES = st.lists(st.sampled_from(PIECES), max_size=6).map(b"".join)


@given(st.sets(VALUES, max_size=12), st.integers(7, 40), st.none() | st.integers(0, 100))
@example({b"a", b"a "}, 10, None)
@example({b"\x1b", b"\\x1b"}, 10, None)
def test_different_values_look_different_and_fit(
    values: set[bytes], width: int, start: int | None
) -> None:
    texts = excerpt_values(sorted(values), width, start).texts
    assert len({texts[value].strip() for value in values}) == len(values)
    for text in texts.values():
        assert text == stabilize_width(text) and 0 < cell_width(text) <= width


def test_an_excerpt_shows_where_long_values_differ() -> None:
    values = [b"%b%b%b" % (b"x" * 50, item, b"y" * 50) for item in (b"milk", b"eggs")]
    milk, eggs = excerpt_values(values, 16).texts.values()
    assert "milk" in milk and "eggs" in eggs


def test_scrolling_reaches_both_ends_of_a_value() -> None:
    value = ("start" + "界" * 50 + "end").encode()
    texts, _, start_max = excerpt_values([value], 16, 0)
    assert texts[value].startswith("start")
    assert excerpt_values([value], 16, start_max).texts[value].endswith("end")
