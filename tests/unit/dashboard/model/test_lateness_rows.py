"""Tests that the timeline blames a node for late responses only if `kvctl status` would."""

from __future__ import annotations

from itertools import permutations

from msgspec.structs import replace

from kvctl.dashboard.model.timeline_rows import folded_rows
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
        found = folded_rows(self.events, members=[f"n{n}" for n in range(1, nodes + 1)])
        assert sum(len(row.events) for row in found) == len(self.events)
        return [((row.at_ms - BEGAN_MS) / 1000, row.text) for row in found if "late" in row.text]


def test_a_late_node_has_two_rows_for_each_period() -> None:
    reports = Reports().late(1, AROUND_N2).prompt(30, AROUND_N2)
    assert reports.late(34, AROUND_N2, 812).prompt(38, AROUND_N2).rows() == [
        (1, "n2 is late: 1.4s  (reported by n1,n3)"),
        (30, "n2 is no longer late  (reported by n1,n3)"),
        (34, "n2 is late: 810ms  (reported by n1,n3)"),
        (38, "n2 is no longer late  (reported by n1,n3)"),
    ]


def test_reports_that_straggle_or_waver_join_the_rows_of_their_node() -> None:
    reports = Reports().late(1, "n1>n2").late(5, "n3>n2").late(9, "n2>n1 n2>n3")
    reports.prompt(15, "n2>n1").late(20, "n2>n1", 2100, "too late")
    assert [text for _, text in reports.rows()] == ["n2 is late: 1.4s  (reported by n1,n3)"]
    reports.prompt(30, "n2>n3").late(30, "n2>n1").prompt(31, "n1>n2 n3>n2").prompt(36, "n2>n1")
    assert reports.rows() == [
        (1, "n2 is late: 1.4s  (reported by n1,n3)"),
        (30, "n2 is no longer late  (reported by n1,n3)"),
    ]


def test_one_late_link_blames_neither_end() -> None:
    reports = Reports().late(1, "n2>n1 n1>n2", 2400, "too late")
    reports.prompt(30, "n2>n1").late(30, "n1>n2").prompt(31, "n1>n2")
    assert reports.rows() == [
        (1, "link n1<>n2 is late: 2.4s  (reported by n1,n2)"),
        (30, "link n1<>n2 is no longer late  (reported by n1,n2)"),
    ]


def test_a_cluster_that_is_slow_everywhere_does_not_blame_the_first_node_reported() -> None:
    rest = " ".join(f"{a}>{b}" for a, b in permutations(("n1", "n2", "n3"), 2) if b != "n2")
    reports = Reports().late(1, "n1>n2 n3>n2").late(2, rest)
    assert reports.rows() == [(1, "3 links are late: 1.4s  (reported by n1,n2,n3)")]


def test_a_late_link_is_kept_apart_from_a_late_node() -> None:
    reports = Reports().late(1, "n1>n2").late(30, "n3>n2 n4>n2 n4>n5").late(60, "n1>n5")
    assert reports.rows(nodes=5) == [
        (1, "link n1<>n2 is late: 1.4s  (reported by n1)"),
        (30, "n2 is late: 1.4s  (reported by n3,n4)"),
        (30, "link n4<>n5 is late: 1.4s  (reported by n4)"),
        (60, "link n1<>n5 is late: 1.4s  (reported by n1)"),
    ]


def test_the_majority_is_of_the_nodes_that_were_running() -> None:
    assert Reports().late(1, AROUND_N2).rows(nodes=5)[0][1].startswith("2 links are late")
    one_down, one_added = Reports(), Reports().late(1, AROUND_N2)
    one_down.add("n1", 0, "member_down", member="n5")
    one_added.add("n5", 50, "node_started")
    for reports in (one_down.late(1, AROUND_N2), one_added):
        assert reports.rows(nodes=5) == [(1, "n2 is late: 1.4s  (reported by n1,n3)")]


def test_a_restart_discards_the_measurements() -> None:
    reports = Reports()
    reports.add("n2", 0, "node_started")
    reports.late(3, AROUND_N2).add("n2", 20, "node_started")
    assert [text for _, text in reports.late(40, "n1>n2").rows()] == [
        "n2 is late: 1.4s  (reported by n1,n3)",
        "link n1<>n2 is late: 1.4s  (reported by n1)",
    ]


def test_the_rows_of_a_late_node_have_it_as_their_subject() -> None:
    events = Reports().late(1, "n1>n2 n3>n2").prompt(30, "n1>n2 n3>n2").events
    assert [row.subject for row in folded_rows(events, members=["n1", "n2", "n3"])] == ["n2"] * 2


def test_a_recovery_begins_with_the_first_prompt_report_after_the_last_verdict() -> None:
    reports = Reports().late(1, AROUND_N2).prompt(15, "n2>n1").late(29, "n2>n3", 2100, "too late")
    assert [at_s for at_s, _ in reports.prompt(30, "n1>n2 n3>n2").rows()] == [1, 30]


def test_a_report_from_a_fast_clock_does_not_end_a_period() -> None:
    reports = Reports().late(1, AROUND_N2).prompt(20, "n2>n1").late(19, "n3>n2", 2100, "too late")
    assert [at_s for at_s, _ in reports.rows()] == [1]


def test_a_node_is_named_as_a_reporter_only_if_no_other_one_reported() -> None:
    reports = Reports().late(3, AROUND_N2)
    reports.add("n1", 20, "node_started")
    reports.events[-1] = replace(reports.events[-1], generation=2)
    assert reports.prompt(25, "n2>n3").rows()[-1] == (25, "n2 is no longer late  (reported by n2)")


def test_a_member_is_an_observer_from_its_first_start_until_it_leaves() -> None:
    joined, left = Reports(), Reports()
    joined.add("n5", 0, "node_started")
    left.add("n1", 0, "member_left", member="n5")
    assert left.late(3, AROUND_N2).rows(nodes=5)[0][1].startswith("n2 is late")
    restarts_later = Reports().late(3, AROUND_N2)
    restarts_later.add("n5", 50, "node_started")
    restarts_later.events[-1] = replace(restarts_later.events[-1], generation=2)
    reports_later = Reports().late(3, AROUND_N2).late(50, "n5>n4")
    for reports in (joined.late(3, AROUND_N2), restarts_later, reports_later):
        assert reports.rows(nodes=5)[0][1].startswith("2 links are late")


def test_a_link_can_recover_while_another_becomes_late() -> None:
    assert Reports().prompt(1, "n1>n2").late(2, "n10>n3").rows(nodes=10) == [
        (1, "link n1<>n2 is no longer late  (reported by n1)"),
        (2, "link n3<>n10 is late: 1.4s  (reported by n10)"),
    ]
