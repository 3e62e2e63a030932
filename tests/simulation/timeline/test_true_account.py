"""The invariants of the timeline's rows and summaries, over seeded game days.

The checks read the sentences as a user would, and compare them with what happened in the run.
"""

import re
from collections.abc import Sequence

import pytest

from kvctl.analysis.diagrams.space_time import TimelineEntry, TimelineRow
from kvctl.analysis.happened_before import event_key, sort_causally
from kvctl.analysis.timeline.interventions import INTERVENTION_KINDS
from kvctl.analysis.timeline.timeline_rows import timeline_rows
from kvctl.health.lateness import Lateness
from tests.simulation.timeline.game_day import GameDay
from tests.simulation.timeline.row_truth import check_causes, check_hidden_faults, check_reporters
from tests.simulation.timeline.summary_truth import check_summaries

SEEDS, SEEDS_PER_TEST = 500, 10
DURATION = r"(\d[\d.]*(?:ms|s|m)(?: ?\d+s)?)"
COUNT = r"([\d,]+) (?:failed )?(request|attempt)s?\b"
Failures = Sequence[tuple[int, int, int]]
"""The first and last time of each report, and its number of failures."""
Claims = dict[str, tuple[bool, float]]
"""Whether a disk is the cause, and the figure, for each late node or link."""


def to_ms(duration: str) -> float:
    units = {"ms": 1, "s": 1000, "m": 60_000}
    return sum(float(n) * units[unit] for n, unit in re.findall(r"([\d.]+)(ms|s|m)", duration))


def failures(day: GameDay) -> dict[str, Failures]:
    reports = [event.details() for event in day.logged if event.kind == "requests_failed"]
    return {
        "request": [(at_ms - 1000, at_ms, count) for at_ms, count in day.failed_requests],
        "attempt": [(item["first_ms"], item["last_ms"], item["count"]) for item in reports],
    }


def counts(text: str) -> list[tuple[str, int]]:
    return [(noun, int(count.replace(",", ""))) for count, noun in re.findall(COUNT, text)]


def check_counts(day: GameDay, second: int, lines: Sequence[tuple[str, int | None]]) -> None:
    """Check the failures in sentences, each given with the start of its period if it is known."""
    for noun, reports in failures(day).items():
        own = [(text, began_ms) for text, began_ms in lines if noun in dict(counts(text))]
        total = sum(dict(counts(text))[noun] for text, _ in own)
        assert total == sum(count for *_, count in reports), f"each {noun} is counted once"
        for text, began_ms in own:
            if "more incident" in text:
                continue
            length = re.search(rf"(?:within|in the last) {DURATION}", text)
            assert length and began_ms is not None, f"no period in: {text}"
            low_ms, high_ms = began_ms - 1000, began_ms + to_ms(length[1]) + 1500
            within = sum(n for first, last, n in reports if low_ms <= first and last <= high_ms)
            assert dict(counts(text))[noun] == within, f"false of its period: {text}"
        age_ms = day.wall_ms - max((last_ms for _, last_ms, _ in reports), default=0)
        is_shown = any(re.search("ongoing|in the last", text) for text, _ in own)
        if age_ms <= 2500 and (noun == "attempt" or second + 1 in day.bench_s):
            assert is_shown, f"the failing {noun}s are not shown as ongoing"
        elif age_ms > 3000:
            assert not any(re.search(", ongoing|in the last", text) for text, _ in own)


def check_row(day: GameDay, row: TimelineRow, actions: Sequence[TimelineRow]) -> None:
    times_ms = [event.at_ms for event in row.events]
    first_ms, last_ms = min(times_ms), max(times_ms)
    folded = [action.text for action in actions if first_ms < action.at_ms <= last_ms]
    assert not folded, f"folds across {folded}: {row.text}"
    stated = re.search(rf"within {DURATION}", row.text)
    assert row.at_ms == first_ms, f"misdated: {row.text}"
    assert abs(last_ms - first_ms - (to_ms(stated[1]) if stated else 0)) < 1000, row.text
    if hints := re.search(r"(?:stored|delivered|caught up on) ([\d,]+) hints?", row.text):
        assert int(hints[1].replace(",", "")) == sum(item.count for item in row.events)


def check_rows(day: GameDay, second: int, rows: Sequence[TimelineEntry]) -> None:
    logged = [row for row in rows if isinstance(row, TimelineRow)]
    shown = {event_key(event) for row in logged for event in row.events}
    assert shown == set(map(event_key, day.logged)), "every event is in a row"
    actions = [row for row in logged if row.kind in INTERVENTION_KINDS and not row.is_minor]
    check_causes(day, actions)
    check_hidden_faults(day, logged)
    for row in logged:
        check_reporters(day, row)
        if row.kind not in (*INTERVENTION_KINDS, "requests_failed"):
            check_row(day, row, actions)
    check_counts(day, second, [(row.text, row.at_ms) for row in rows])


def late_in_status(verdict: Lateness) -> Claims:
    longest_ms = max(verdict.links.values(), default=0)
    late = {name: (not node.observers, node.round_trip_ms) for name, node in verdict.nodes.items()}
    return late | {"<>".join(link): (False, longest_ms) for link in verdict.links}


def late_in_rows(rows: Sequence[TimelineEntry]) -> Claims:
    """Return what the latest row about each subject says."""
    late: Claims = {}
    for row in rows:
        said = re.match(r"(.*?) (?:is|are) (no longer (?:reported )?|too )?late\b(.*)", row.text)
        for subject in re.findall(r"n\d(?:<>n\d)?", said[1]) if said else ():
            if "no longer" in (said[2] or ""):
                late.pop(subject, None)
                continue
            late = {old: claim for old, claim in late.items() if subject not in old.split("<>")}
            late[subject] = "disk" in said[3], to_ms(re.search(rf" {DURATION}", said[3])[1])
    return late


def without(late: Claims, names: set[str]) -> Claims:
    return {name: claim for name, claim in late.items() if name not in names}


def check_lateness(day: GameDay, rows: Sequence[TimelineEntry]) -> bool:
    """Compare the rows with `status`, unless its own verdict is changing. Return True if late."""
    unobserved = day.unreachable_nodes()  # No peer can log the state of their disks.
    recent = [without(late_in_status(verdict), unobserved) for verdict in day.verdicts[-5:]]
    causes = [{name: is_disk for name, (is_disk, _) in late.items()} for late in recent]
    if not day.running() or len(recent) < 5 or any(cause != causes[0] for cause in causes):
        return False
    shown = without(late_in_rows([row for row in rows if not row.is_minor]), unobserved)
    assert {name: is_disk for name, (is_disk, _) in shown.items()} == causes[0], "unlike status"
    for name, (_, figure_ms) in shown.items():
        figures_ms = [late[name][1] for late in recent]
        assert min(figures_ms) / 2 <= figure_ms <= 2 * max(figures_ms), f"figure of {name}"
    return bool(shown)


def check_game_day(seed: int) -> bool:
    """Check one seed. Return whether it compared a late node or link with `status`."""
    day, has_compared = GameDay(seed), False
    for second in day.play():
        view = day.view
        events = sort_causally(view.events)
        rows = timeline_rows(
            events, view.client_runs.values(), members=view.nodes, now_ms=view.at_ms
        )
        try:
            check_rows(day, second, rows)
            check_summaries(day, rows)
            has_compared |= check_lateness(day, rows)
        except AssertionError as error:
            error.add_note("\n".join(map(str, (f"seed {seed} at {second}s", *day.faults))))
            raise
    return has_compared


@pytest.mark.slow
@pytest.mark.parametrize(
    "first_seed",
    [
        pytest.param(seed, marks=[pytest.mark.long] if seed else [])
        for seed in range(0, SEEDS, SEEDS_PER_TEST)
    ],
)
def test_the_account_of_a_game_day_is_true(first_seed: int) -> None:
    compared = [check_game_day(first_seed + index) for index in range(SEEDS_PER_TEST)]
    assert first_seed or any(compared), "the default sample never reaches the comparison"
