"""Tests that problems in an input file are reported once per cause."""

from kvctl.text.problem_summary import CAUSES_MAX, ProblemSummary


def test_an_empty_summary_is_false_and_has_no_lines() -> None:
    assert not ProblemSummary()
    assert ProblemSummary().lines() == []


def test_each_cause_is_reported_once_with_a_count_and_the_first_lines() -> None:
    summary = ProblemSummary()
    summary.add(1, "no key")
    for number in range(2, 2002):
        summary.add(number, "invalid JSON")
    assert len(summary) == 2001
    assert summary.lines() == ["line 1: no key", "2,000 lines (2, 3, 4, 5, 6, ...): invalid JSON"]


def test_messages_with_the_same_cause_are_represented_by_the_first() -> None:
    summary = ProblemSummary("row")
    assert summary.add(4, "found 3 cells", cause="width")
    assert not summary.add(9, "found 7 cells", cause="width")
    assert summary.lines() == ["2 rows (4, 9): found 3 cells"]


def test_causes_beyond_the_limit_are_counted_together() -> None:
    summary = ProblemSummary()
    for number in range(1, CAUSES_MAX + 3):
        summary.add(number, f"cause {number}")
    summary.add(99, "cause 1")
    first, *_, last = lines = summary.lines()
    assert len(lines) == CAUSES_MAX + 1
    assert first == "2 lines (1, 99): cause 1"
    assert last == f"2 lines ({CAUSES_MAX + 1}, {CAUSES_MAX + 2}): other problems"
