"""Tests for the collapsing of repeated log entries."""

from kvctl.dashboard.model.log_repeats import (
    GAP_MAX_MS,
    LogEntry,
    collapse_repeats,
    message_pattern,
)


def runs(*lines: tuple[str, int | None, str | None]) -> list[tuple[int, int, int]]:
    """Collapse lines of (node, time, pattern). Return each run's first and last index, and size."""
    entries = (
        LogEntry(str(index), node, at_ms, "", pattern, "", 0)
        for index, (node, at_ms, pattern) in enumerate(lines)
    )
    return [(int(run.first.key), int(run.last.key), run.total) for run in collapse_repeats(entries)]


def test_messages_that_differ_only_in_their_counts_have_one_pattern() -> None:
    pattern = message_pattern("stored 1 hint for n3")
    limited = "stored 1,200 hints for n3 (similar messages are temporarily suppressed)"
    assert message_pattern(limited) == pattern
    assert message_pattern("stored 1 hint for n4") != pattern
    assert message_pattern("stored 1 key for n3") != pattern


def test_repeats_from_one_node_are_grouped_at_the_position_of_the_last() -> None:
    lines = [("n1", 1, "a"), ("n2", 2, "a"), ("n1", 3, "b"), ("n1", 4, "a"), ("n1", 5, "a")]
    assert runs(*lines) == [(1, 1, 1), (2, 2, 1), (0, 4, 3)]


def test_a_long_pause_starts_a_new_run() -> None:
    times = (50_000, 50_000 + GAP_MAX_MS, 50_001 + 2 * GAP_MAX_MS)
    assert runs(*(("n1", at_ms, "a") for at_ms in times)) == [(0, 1, 2), (2, 2, 1)]
    assert runs(("n1", None, "a"), ("n1", None, "a")) == [(0, 1, 2)]


def test_an_entry_with_a_traceback_keeps_its_own_row() -> None:
    lines = [("n1", 1, "a"), ("n2", 1, "a"), ("n1", 2, "a"), ("n2", 2, "a"), ("n1", 2, None)]
    assert runs(*lines) == [(0, 0, 1), (2, 2, 1), (1, 3, 2), (4, 4, 1)]
