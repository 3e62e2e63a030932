"""Tests for the table of siblings' vector clocks in `why` and `conflicts --explain`."""

import io

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.analysis.keys.write_clock import Dot, WriteClock, clock_of_spans
from kvctl.cli.render.sibling_clocks import draw_clocks, draw_legend

NODES = ("n1", "n2", "n3")
ANCESTORS = st.sets(st.tuples(st.sampled_from(NODES), st.integers(1, 4)))
KEY_CLOCK = tuple((node, 5) for node in NODES)


def clock_of(dots: set[Dot]) -> WriteClock:
    return clock_of_spans((node, counter, counter) for node, counter in dots)


def draw(*versions: SiblingVersion) -> list[str]:
    values = [version.value or "" for version in versions]
    conflict = KeyConflict("k", KEY_CLOCK, versions)
    return list(draw_clocks(conflict, {"value": values}, io.StringIO()))


@given(st.lists(ANCESTORS, min_size=2, max_size=3))
def test_exactly_the_writes_that_another_sibling_lacks_are_marked(seen: list[set[Dot]]) -> None:
    writes = {(node, 5): {(node, 5), *dots} for node, dots in zip(NODES, seen, strict=False)}
    shared = set.intersection(*writes.values())
    lines = draw(*(SiblingVersion(dot, "v", clock=clock_of(own)) for dot, own in writes.items()))
    for node, *cells in map(str.split, lines[1:4]):
        for own, counter, bar in zip(writes.values(), cells[::2], cells[1::2], strict=True):
            dots = [(node, number) for number in range(1, 6)]
            assert bar == "".join("■" if dot in shared else "·◆"[dot in own] for dot in dots)
            assert int(counter) == max((dot[1] for dot in dots if dot in own), default=0)


def test_no_write_is_said_to_be_missing_from_a_clock_that_is_unknown() -> None:
    known = SiblingVersion(("n1", 5), "a", clock=clock_of({("n1", 4), ("n1", 5)}))
    lines = draw(known, SiblingVersion(("n2", 5), "b"))
    assert lines[1].split() == ["n1", "5", "···■◆", "?"]
    assert lines[-1] == "  The event log has no clock for n2:5."


def test_columns_that_do_not_fit_continue_below(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "53")
    lines = draw(*(SiblingVersion((node, 5), node * 10) for node in NODES))
    assert [line.split() for line in lines[:4:2]] == [["n1:5", "n2:5"], ["n3:5"]]
    assert len(lines[1]) == 53


def test_a_terminal_without_unicode_gets_ascii_marks() -> None:
    class Terminal(io.TextIOWrapper):
        def isatty(self) -> bool:
            return True

    terminal = Terminal(io.BytesIO(), encoding="latin-1")
    versions = [SiblingVersion((node, 5), "v", clock=clock_of({(node, 5)})) for node in NODES]
    conflict = KeyConflict("k", KEY_CLOCK, tuple(versions))
    text = "".join([*draw_clocks(conflict, {}, terminal), *draw_legend([conflict], terminal)])
    assert text.isascii() and "5 ....@" in text and "@ missing" in text
