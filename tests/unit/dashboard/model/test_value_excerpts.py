"""Tests for the excerpts of values on the key page."""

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


def test_scrolling_stops_where_the_end_of_the_longest_value_is_visible() -> None:
    values = (b"0123456789", b"abc")
    assert excerpt_values(values, 6) == ({values[0]: "01234…", values[1]: "abc"}, 0, 5)
    assert excerpt_values(values, 6, 2) == ({values[0]: "…2345…", values[1]: "abc"}, 2, 5)
    assert excerpt_values(values, 6, 9).texts[values[0]] == "…56789"
    assert excerpt_values([b"012345"], 6, 2)[::2] == ({b"012345": "012345"}, 0)
    assert excerpt_values([], 6, 2) == ({}, 0, 0)


def test_excerpts_start_shortly_before_the_values_differ() -> None:
    values = (b"0123456789 A 0123456789", b"0123456789 B 0123456789")
    excerpts = excerpt_values(values, 9)
    assert (list(excerpts.texts.values()), excerpts.start) == (["…89 A 01…", "…89 B 01…"], 8)
    texts = excerpt_values((b"other", *values), 9).texts
    assert list(texts.values()) == ["other", "…89 A 01…", "…89 B 01…"]
    assert excerpt_values((b"0123456789A", b"0123456789B"), 9).start == 7
