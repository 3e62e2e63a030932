"""Tests that the timeline blames a node for late responses only if `kvctl status` would."""

from itertools import permutations

import pytest

from kvctl.analysis.timeline.timeline_rows import timeline_rows
from kvctl.engine.operator_events import OperatorAction
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS
from tests.unit.analysis.timeline.incidents import History

AROUND_N2 = "n2>n1 n1>n2 n2>n3 n3>n2"


class Reports(History):
    """The nodes' reports, in which `n1>n2` is what n1 says about n2."""

    def late(self, at_s: int, directions: str, round_trip_ms=1430, pace="late") -> Reports:
        for node, peer in (direction.split(">") for direction in directions.split()):
            self.add(node, at_s, "peer_late", peer=peer, round_trip_ms=round_trip_ms, pace=pace)
        return self

    def prompt(self, at_s: int, directions: str) -> Reports:
        for node, peer in (direction.split(">") for direction in directions.split()):
            self.add(node, at_s, "peer_prompt", peer=peer, round_trip_ms=3)
        return self

    def rows(self, nodes: int = 3) -> list[tuple[float, str]]:
        members = [f"n{n}" for n in range(1, nodes + 1)]
        found = timeline_rows(self.events, members=members, now_ms=BEGAN_MS)
        late = (row for row in found if "late" in row.text and not row.is_minor)
        return [((row.at_ms - BEGAN_MS) / 1000, row.text) for row in late]


LATE_N2 = "n2 is late: n1, n3 measure a round trip of 1.43s"


def test_a_late_node_has_two_rows_for_each_period() -> None:
    reports = Reports().late(1, AROUND_N2).prompt(30, AROUND_N2)
    assert reports.late(34, AROUND_N2, 812).prompt(38, AROUND_N2).rows() == [
        (1, LATE_N2),
        (30, "n2 is no longer late  (reported by n1,n3)"),
        (34, "n2 is late: n1, n3 measure a round trip of 812ms"),
        (38, "n2 is no longer late  (reported by n1,n3)"),
    ]


def test_a_late_link_does_not_keep_the_figure_of_one_that_has_recovered() -> None:
    reports = Reports().late(1, "n1>n2", 1200).late(1, "n3>n4", 3600).prompt(10, "n3>n4")
    latest = [text for _, text in reports.rows(nodes=5) if "n1<>n2" in text][-1]
    assert latest.startswith("link n1<>n2 is late: its round trip is 1.2s")


def test_a_link_is_no_longer_late_once_one_of_its_ends_hangs() -> None:
    reports = Reports().late(1, "n1>n2 n2>n1")
    for observer in ("n2", "n3"):
        reports.add(observer, 9, "peer_unreachable", peer="n1", reason="silent")
    assert reports.rows()[-1] == (9, "link n1<>n2 is no longer reported late")


def test_a_node_that_hangs_has_no_vote_on_who_is_late() -> None:
    reports = Reports().late(1, "n2>n1 n3>n1")
    for observer in ("n1", "n2", "n3", "n4"):
        reports.add(observer, 9, "peer_unreachable", peer="n5", reason="silent")
    (_, before), after = reports.rows(nodes=5)
    assert before.startswith("links n1<>n2, n1<>n3 are late")
    assert after == (9, "n1 is late: n2, n3 measure a round trip of 1.43s")


def test_a_recovery_is_dated_at_the_first_prompt_report() -> None:
    reports = Reports().late(1, AROUND_N2).late(29, "n1>n2", 900).prompt(30, AROUND_N2)
    assert reports.rows()[-1] == (30, "n2 is no longer late  (reported by n1,n3)")


def test_a_verdict_that_a_removal_changes_is_not_a_second_removal() -> None:
    reports = Reports().late(1, AROUND_N2)
    reports.act(OperatorAction.REMOVE, 9, "n2")
    rows = timeline_rows(reports.events, members=["n1", "n3"], now_ms=BEGAN_MS)
    assert [(row.kind, row.text) for row in rows if not row.is_minor] == [
        ("peer_late", LATE_N2),
        ("operator_removed", "operator removed n2"),
        ("peer_prompt", "n2 is no longer reported late"),
    ]


def test_reports_that_leave_the_verdict_as_it_is_get_no_row() -> None:
    reports = Reports().late(1, "n1>n2 n3>n2").late(9, "n2>n1 n2>n3")
    reports.prompt(15, "n2>n1").late(20, "n2>n1", 2100, "too late").late(25, "n1>n2 n3>n2", 1600)
    assert reports.rows() == [(1, LATE_N2)]


@pytest.mark.parametrize("directions", [AROUND_N2, "n1>n2"])
def test_a_figure_that_drifts_gets_a_new_row_once_it_is_far_from_the_last(directions: str) -> None:
    reports = Reports()
    for at_s, round_trip_ms in ((1, 1000), (10, 1200), (20, 1400)):
        reports.late(at_s, directions, round_trip_ms)
    assert [at_s for at_s, _ in reports.rows()] == [1, 20]


def test_a_link_is_reported_only_by_the_nodes_that_measured_it() -> None:
    reports = Reports().late(1, "n1>n2").prompt(9, "n1>n2 n3>n2")
    assert reports.rows()[1] == (9, "link n1<>n2 is no longer late  (reported by n1)")


def test_a_new_pace_gets_a_row() -> None:
    reports = Reports().late(1, AROUND_N2, 1800).late(9, AROUND_N2, 1950, "too late")
    assert reports.rows()[1][1].startswith("n2 is too late")


def test_two_slow_disks_are_named_also_beside_a_node_that_logs_no_cause() -> None:
    reports = Reports()
    for node, peer in ("n1", "n2"), ("n2", "n1"), ("n3", "n1"), ("n3", "n2"):
        commits = {"commit_ms": 600, "own_commit_ms": 0 if node == "n3" else 600}
        reports.add(node, 1, "peer_late", peer=peer, round_trip_ms=900, pace="late", **commits)
    assert reports.late(9, "n1>n3").rows() == [
        (1, "n1 is late: its disk is slow (commits take 600ms)  (reported by n2,n3)"),
        (1, "n2 is late: its disk is slow (commits take 600ms)  (reported by n1,n3)"),
    ]


def test_one_late_link_blames_neither_end() -> None:
    reports = Reports().late(1, "n2>n1 n1>n2", 2400, "too late")
    assert reports.prompt(30, "n2>n1").late(30, "n1>n2").prompt(31, "n1>n2").rows() == [
        (1, "link n1<>n2 is late: its round trip is 2.4s  (reported by n1,n2)"),
        (30, "link n1<>n2 is no longer late  (reported by n1,n2 within 1s)"),
    ]


def test_a_cluster_that_is_slow_everywhere_does_not_blame_the_first_node_reported() -> None:
    rest = " ".join(f"{a}>{b}" for a, b in permutations(("n1", "n2", "n3"), 2) if b != "n2")
    [(_, text)] = Reports().late(1, "n1>n2 n3>n2").late(2, rest).rows()
    assert text.startswith("links n1<>n2, n1<>n3, n2<>n3 are late")


def test_a_late_link_is_kept_apart_from_a_late_node_and_does_not_recover_by_joining_it() -> None:
    reports = Reports().late(1, "n1>n2").late(30, "n3>n2 n4>n2 n4>n5")
    assert [(at_s, text.partition(":")[0]) for at_s, text in reports.rows(nodes=5)] == [
        (1, "link n1<>n2 is late"),
        (30, "n2 is late"),
        (30, "link n4<>n5 is late"),
    ]


def test_the_majority_is_of_the_nodes_that_were_running() -> None:
    assert Reports().late(1, AROUND_N2).rows(nodes=5)[0][1].startswith("links")
    crashed, paused, left, added = Reports(), Reports(), Reports(), Reports().late(3, AROUND_N2)
    crashed.add("n1", 0, "peer_unreachable", peer="n5", reason="connection closed")
    paused.act(OperatorAction.PAUSE, 0, "n5")
    left.add("n1", 0, "member_left", member="n5")
    added.add("n5", 50, "node_started")
    for reports in (*(each.late(3, AROUND_N2) for each in (crashed, paused, left)), added):
        assert reports.rows(nodes=5)[0] == (3, LATE_N2)


def test_a_restart_discards_the_measurements() -> None:
    reports = Reports()
    reports.add("n2", 0, "node_started")
    reports.late(3, AROUND_N2).add("n2", 20, "node_started")
    assert reports.rows() == [(3, LATE_N2), (20, "n2 is no longer reported late")]


def test_the_rows_of_a_late_node_have_it_as_their_subject() -> None:
    events = Reports().late(1, "n1>n2 n3>n2").prompt(30, "n1>n2 n3>n2").events
    found = timeline_rows(events, members=["n1", "n2", "n3"], now_ms=0)
    assert [row.subject for row in found] == ["n2"] * 2


def test_the_row_of_a_late_link_has_no_single_subject() -> None:
    [row] = timeline_rows(Reports().late(1, "n1>n2").events, members=["n1", "n2", "n3"], now_ms=0)
    assert "link" in row.text and not row.subject


def test_a_stall_names_the_disk_behind_a_late_link_until_the_link_recovers() -> None:
    reports = Reports().late(1, "n2>n3")
    reports.add("n2", 9, "was_stalled", stalled_ms=3000, commit_ms=3000)
    assert [text.partition("  ")[0] for _, text in reports.prompt(30, "n2>n3").rows()[1:]] == [
        "n2 is too late: its disk is slow (commits take 3s)",
        "n2 is no longer late",
    ]


def test_a_link_can_recover_while_another_becomes_late() -> None:
    reports = Reports().late(1, "n1>n2").prompt(9, "n1>n2").late(10, "n10>n3")
    assert reports.rows(nodes=10)[1:] == [
        (9, "link n1<>n2 is no longer late  (reported by n1)"),
        (10, "link n3<>n10 is late: its round trip is 1.43s  (reported by n10)"),
    ]
