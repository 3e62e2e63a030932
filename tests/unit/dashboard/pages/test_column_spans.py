"""Tests for the widths of a table's columns, and the gaps between them."""

from itertools import pairwise
from operator import gt

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.dashboard.pages import conflicts, hints, load, vnodes
from kvctl.dashboard.widgets.fixed_table import (
    SCROLLBAR_WIDTH,
    Column,
    _fit,
    column_spans,
    fit_content,
)
from kvctl.dashboard.widgets.pair_rows import PAIR_COLUMNS
from kvctl.dashboard.widgets.request_rows import OPERATION_COLUMNS
from kvctl.text.width import fit_to_width

COLUMNS = st.builds(
    Column,
    st.sampled_from(("A", "TITLE")),
    st.integers(1, 12),
    st.booleans(),
    st.integers(0, 30),
    st.booleans(),
)


@given(st.lists(COLUMNS, min_size=1, max_size=8).map(tuple), st.integers(0, 120))
def test_gaps_use_the_spare_room_but_never_cost_a_column(
    columns: tuple[Column, ...], table_width: int
) -> None:
    spans = column_spans(columns, table_width)
    shown = [(column, span) for column, span in zip(columns, spans, strict=True) if span.width]
    room = table_width - SCROLLBAR_WIDTH
    needed = sum(column.width + 1 for column, _ in shown)
    gaps = [right.start - left.end for (_, left), (_, right) in pairwise(shown)]

    assert all(span.width >= column.width for column, span in shown)
    assert sum(span.width + span.gap for span in spans) <= max(room, needed)
    assert set(gaps) <= ({2} if needed + len(gaps) <= room else {1, 2})
    if sum(column.width + 1 for column in columns) <= room:
        assert len(shown) == len(columns)


def test_a_matrix_stays_regular_if_only_some_gaps_could_be_widened() -> None:
    spans = column_spans(tuple(Column(heading, 1) for heading in "abcdefgh"), 22)
    assert {span.gap for span in spans} == {1}


PAGE_TABLES = {
    "conflicts": conflicts.COLUMNS,
    "hints": hints.COLUMNS,
    "load": load.COLUMNS,
    "merkle": PAIR_COLUMNS,
    "requests": OPERATION_COLUMNS,
}


@pytest.mark.parametrize(
    ("columns", "table_width"),
    [
        pytest.param(vnodes.COLUMNS, 40, id="vnodes"),
        *(
            pytest.param(columns, width, id=f"{name}-{width}")
            for name, columns in PAGE_TABLES.items()
            for width in (80, 118, 138)
        ),
    ],
)
def test_no_two_headings_read_as_one(columns: tuple[Column, ...], table_width: int) -> None:
    spans = column_spans(columns, table_width)
    shown = [(column, span) for column, span in zip(columns, spans, strict=True) if span.width]
    header = "".join(
        fit_to_width(column.title, span.width, right=column.right) + " " * span.gap
        for column, span in shown
    )
    headings = [text.strip() for text in header.split("  ") if text.strip()]
    assert headings == [column.title for column, _ in shown if column.title]


@given(
    st.lists(st.tuples(COLUMNS, st.integers(0, 20)), min_size=1, max_size=8), st.integers(0, 120)
)
def test_a_cell_is_cut_only_if_the_remaining_spacing_would_not_make_it_fit(
    content: list[tuple[Column, int]], table_width: int
) -> None:
    columns, lengths = zip(*content, strict=True)
    planned, spans = column_spans(columns, table_width), fit_content(columns, table_width, lengths)
    room = table_width - SCROLLBAR_WIDTH
    spacing = room - sum(span.width + 1 for span in spans if span.width)

    for before, span, length in zip(planned, spans, lengths, strict=True):
        assert span.width in (before.width, max(before.width, length) if before.width else 0)
        assert not span.width or span.width >= length or length - span.width > spacing
        assert bool(span.gap) == bool(span.width)
    assert all(left.end + left.gap == right.start for left, right in pairwise(spans))
    assert spans[-1].end + spans[-1].gap <= max(room, planned[-1].end + planned[-1].gap)
    assert spans == planned or any(map(gt, lengths, (span.width for span in planned)))


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("peak 410", "peak ~ "),
        ("410 in 12s", "410 in~"),
        ("in 12.5ms", "in ~   "),
        ("up 410 keys", "up 410~"),
        ("user:123456", "user:1~"),
        ("12345678901234567890", "123456~"),
        ("1234567", "1234567"),
    ],
)
def test_a_quantity_is_never_shown_in_part(text: str, shown: str) -> None:
    assert _fit(text, 7, False, "") == shown
