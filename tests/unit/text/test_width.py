"""Tests for measuring and truncating text in terminal cells."""

import sys
import unicodedata

import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.cells import cell_len
from wcwidth import wcswidth

from kvctl.text.width import (
    MARKS_MAX,
    cell_width,
    fit_to_width,
    split_by_width,
    stabilize_width,
    truncate,
    truncate_middle,
)
from tests.support.long_tests import sizes

FAMILY = "\U0001f468\u200d\U0001f469\u200d\U0001f467"
FLAG = "\U0001f1e9\U0001f1ea"
SKIN = "\U0001f44d\U0001f3fd"
MARKED = ("e\u0301", "\u2764\ufe0f", "\u093e")
PIECES = (FAMILY, FLAG, SKIN, *MARKED, "中", "\x1b[2J", "\u202e", "\n")

texts = st.lists(st.one_of(st.text(max_size=4), st.sampled_from(PIECES)), max_size=8).map("".join)
widths = st.integers(1, 12)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("cart:7", "cart:7"),
        ("größe 中文 🛒", "größe 中文 🛒"),
        ("e\u0301t\u00e9", "e\u0301t\u00e9"),
        ("สวัสดี", "สวัสดี"),
        ("\x1b[2J", r"\x1b[2J"),
        (FAMILY, "\U0001f468\\u200d\U0001f469\\u200d\U0001f467"),
        (FLAG, r"\U0001f1e9\U0001f1ea"),
        ("\u2764\ufe0f", "\u2764\\ufe0f"),
        ("1\ufe0f\u20e3", r"1\ufe0f\u20e3"),
        (SKIN, "\U0001f44d\\U0001f3fd"),
        ("\u0301e", r"\u0301e"),
        (" \u0301", r" \u0301"),
        ("e" + "\u0301" * (MARKS_MAX + 1), "e" + "\u0301" * MARKS_MAX + r"\u0301"),
    ],
)
def test_characters_of_ambiguous_width_are_escaped(text: str, shown: str) -> None:
    assert stabilize_width(text) == shown


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize("stride", sizes(64, long=1))
def test_width_of_every_unescaped_character_is_consistent(stride: int) -> None:
    """Compare kvctl, Rich (which lays out the screen) and wcwidth (which terminals follow).

    `stride` samples the CJK ideographs and Hangul syllables, which all have the same width.
    """
    differing = []
    for character in filter(str.isprintable, map(chr, range(sys.maxunicode + 1))):
        code, text = ord(character), "a" + character
        name = unicodedata.name(character, "")
        if code % stride and name.startswith(("CJK UNIFIED", "HANGUL SYLLABLE")):
            continue
        if stabilize_width(text) == text and not cell_width(text) == cell_len(text) == wcswidth(
            text
        ):
            differing.append(hex(code))
    assert differing == []


@given(texts)
def test_stabilized_text_is_printable_idempotent_and_of_consistent_width(
    text: str,
) -> None:
    stable = stabilize_width(text)
    assert stable.isprintable()
    assert stabilize_width(stable) == stable
    assert cell_width(stable) == cell_len(stable) == wcswidth(stable)


@given(texts, widths)
def test_truncated_text_fits_and_changes_only_if_too_wide(text: str, width: int) -> None:
    stable = stabilize_width(text)
    for truncated in (truncate(stable, width, "…"), truncate_middle(stable, width, "…")):
        assert cell_len(truncated) <= width
        assert (truncated == stable) == (cell_len(stable) <= width)
    assert cell_len(fit_to_width(stable, width)) == width
    assert cell_len(fit_to_width(stable, width, right=True)) == width


@given(texts, widths)
def test_split_by_width_loses_nothing_and_every_piece_fits(text: str, width: int) -> None:
    stable = stabilize_width(text)
    pieces = split_by_width(stable, max(2, width))
    assert "".join(pieces) == stable
    assert all(cell_len(piece) <= max(2, width) for piece in pieces)


@given(texts, widths)
def test_combining_mark_stays_with_its_base_character(text: str, width: int) -> None:
    stable = stabilize_width(text)
    for piece in (
        *split_by_width(stable, width),
        truncate(stable, width),
        truncate_middle(stable, width),
    ):
        assert stabilize_width(piece) == piece
