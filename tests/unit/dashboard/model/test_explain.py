"""Tests for explanations of outages, quorums, siblings and repairs in the current cluster."""

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import NodeResponse, ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.analysis.merkle.merkle_diff import (
    KeyDiff,
    LevelDiff,
    SubtreeDiff,
    TreeLevel,
    TreePosition,
)
from kvctl.dashboard.model.explanations import (
    explain_comparison,
    explain_outage,
    explain_quorum,
    explain_siblings,
    explain_versions,
    merkle_path,
)
from kvctl.health.multi_dc_quorum import MultiDcQuorum
from kvctl.health.node_states import Condition
from kvctl_node import VERSION
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.admin_messages import HintQueueRow
from tests.dashboard.pages.readers import CART, DELETED_USER
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    cut_fault,
    event,
    liveness_view,
    no_response,
    node_response,
    view_after,
)

NOW_MS = BEGAN_MS + 32_000


def outage_explanation(view: ClusterView, name: str) -> str:
    explanation = explain_outage(view, name, view.assessment.conditions[name], NOW_MS)
    assert explanation is not None
    return " ".join((explanation.question, *explanation.sentences))


def test_outage_explanation_names_observers_time_and_process_status() -> None:
    liveness = liveness_view(n3="down", age_ms=31_500)
    view = view_after(
        *all_up(),
        event("n1", 1, "peer_unreachable", at_ms=BEGAN_MS + 2000, peer="n3", reason="gone quiet"),
        event("n2", 1, "member_down", at_ms=BEGAN_MS + 6000, member="n3"),
        *(node_response(name, NOW_MS, members=liveness) for name in NAMES if name != "n3"),
        no_response("n3", NOW_MS),
    )
    explanation = outage_explanation(view, "n3")
    assert explanation.startswith("Why is n3 down? The n3 process is dead.")
    assert "n1,n2,n4,n5 lost contact with n3 at " in explanation
    assert "(30s ago): gone quiet." in explanation
    seen_at = format_local_time(NOW_MS - 31_500)[:8]
    assert f"The last heartbeat from n3 was seen at {seen_at} (31s ago)." in explanation
    assert explanation.endswith("no heartbeat from it, directly or through gossip.")


def test_outage_explanation_counts_the_hints_that_responding_nodes_store_for_the_node() -> None:
    def holding(holder: str, **counts: int) -> NodeResponse:
        queues = [HintQueueRow(target=target, count=count) for target, count in counts.items()]
        return node_response(holder, NOW_MS, members=liveness_view(n3="down"), hints=queues)

    seen = [*all_up(), no_response("n3", NOW_MS), holding("n1", n3=2, n5=40), holding("n4", n3=1)]
    assert "n1,n4 store 3 hints for n3" in outage_explanation(view_after(*seen), "n3")
    seen.append(no_response("n1", NOW_MS + 1))
    assert "n4 stores 1 hint for n3" in outage_explanation(view_after(*seen), "n3")
    seen.append(node_response("n4", NOW_MS + 1, members=liveness_view(n3="down")))
    assert "hint" not in outage_explanation(view_after(*seen), "n3")


@pytest.mark.parametrize(
    "quorum",
    [
        QuorumConfig(len(NAMES), 3, 3, "sloppy"),
        QuorumConfig(3, 2, 2, "strict"),
        QuorumConfig(3, 2, 2, "sloppy"),
    ],
    ids=["node count equals N", "strict mode", "no fallback node responds"],
)
def test_fallback_nodes_are_not_mentioned_if_none_can_be_used(quorum: QuorumConfig) -> None:
    view = view_after(
        *all_up(),
        node_response("n1", NOW_MS, members=liveness_view(n3="down")),
        *(no_response(name, NOW_MS) for name in ("n3", "n4", "n5")),
    )
    explanation = outage_explanation(replace(view, quorum=quorum), "n3")
    assert "n3 is marked down" in explanation and "hint" not in explanation
    assert "fallback" not in explanation.lower()


def test_suspect_explanation_names_the_fault_and_the_down_criterion() -> None:
    view = view_after(
        *all_up(),
        *(
            node_response(
                name,
                NOW_MS,
                members=liveness_view(n2="suspect"),
                faults=[cut_fault(("n1", "n2"), ("n3", "n4"))],
            )
            for name in ("n1", "n3", "n4")
        ),
    )
    explanation = outage_explanation(view, "n2")
    assert "n1,n3,n4 lost contact with n2 before the dashboard was opened." in explanation
    assert (
        "Fault f1 cuts links between n2 and n1. Type `:heal f1` to remove the fault." in explanation
    )
    assert "marked down when two nodes have received no heartbeat" in explanation


def test_a_fault_that_only_delays_messages_is_not_said_to_cut_links() -> None:
    fault = cut_fault(("n1", "n2")) | {"drop": False, "delay_ms": 50}
    seen = (node_response("n1", NOW_MS, faults=[fault]), no_response("n2", NOW_MS))
    assert "f1" not in outage_explanation(view_after(*all_up(), *seen), "n2")


def test_paused_node_is_explained_before_peers_detect_the_failure() -> None:
    explanation = outage_explanation(
        view_after(*all_up(), no_response("n2", NOW_MS, ProcessStatus.PAUSED)), "n2"
    )
    assert "n1,n3,n4,n5 consider n2 to be up." in explanation
    assert "Type `:resume n2` to resume it." in explanation


def test_peers_that_consider_a_node_up_are_not_said_to_have_missed_a_failure() -> None:
    fault = cut_fault(("n1", "n2"))
    view = view_after(*all_up(), node_response("n1", NOW_MS, faults=[fault]))
    explanation = explain_outage(view, "n2", Condition.CUT, NOW_MS)
    assert explanation is not None
    assert explanation.question == "Why is n2 cut off?"
    assert explanation.sentences[1] == "n1,n3,n4,n5 consider n2 to be up."
    assert "failure" not in " ".join(explanation.sentences)


def test_a_single_observer_and_an_outage_without_a_reason_are_described() -> None:
    others_silent = [*all_up(), *(no_response(name, NOW_MS) for name in NAMES[1:])]
    assert "n1 considers n2 to be up." in outage_explanation(view_after(*others_silent), "n2")
    view = view_after(
        *others_silent,
        event("n1", 1, "member_down", at_ms=NOW_MS - 4000, member="n2"),
        node_response("n1", NOW_MS, members=liveness_view(n2="suspect")),
    )
    lost_at = format_local_time(NOW_MS - 4000)[:8]
    assert f"n1 lost contact with n2 at {lost_at} (4s ago). " in outage_explanation(view, "n2")


def test_healthy_node_has_no_outage_explanation() -> None:
    view = view_after(*all_up())
    assert explain_outage(view, "n1", view.assessment.conditions["n1"], NOW_MS) is None


def test_version_skew_is_explained_only_if_a_node_runs_another_version() -> None:
    view = view_after(*all_up())
    assert explain_versions(view) is None
    nodes = {**view.nodes, "n2": replace(view.nodes["n2"], version="0.9.0")}
    fact, *_, remedy = explain_versions(replace(view, nodes=nodes)).sentences
    assert all(text in fact for text in ("n2", "0.9.0", VERSION)) and "n1" not in fact
    assert "`kvctl restart --all`" in remedy


def test_quorum_explanation_uses_the_active_settings() -> None:
    strong = explain_quorum(QuorumConfig(3, 2, 2, "strict")).sentences
    assert "A read waits for 2 replicas, and a write for 2." in strong[0]
    fast_write = explain_quorum(QuorumConfig(3, 3, 1, "strict")).sentences[0]
    assert "a write for 3 because it also reads, or for 1 with `--context`" in fast_write
    assert "(R+W = 4 > N = 3)" in strong[1]
    weak = " ".join(explain_quorum(QuorumConfig(3, 1, 1, "strict")).sentences)
    assert "R+W = 2 <= N = 3" in weak
    local = MultiDcQuorum(4, 2, 2, "sloppy", "local")
    assert "regardless of R and W" in explain_quorum(local).sentences[0]
    plain = MultiDcQuorum(4, 2, 2, "sloppy", "quorum")
    assert "N=4 nodes" in explain_quorum(plain).sentences[0]


def test_sibling_explanation_relates_clock_entries_to_writes() -> None:
    known = " ".join(explain_siblings(CART).sentences)
    assert known.startswith("Write n1:4 had not seen n2:2. Its own clock is {n1:4, n2:1}.")
    assert "Write n2:2 had not seen n1:4. Its" in known
    unknown = " ".join(explain_siblings(DELETED_USER).sentences)
    assert "Write n3:2 had not seen n5:1. Its own clock is unknown without its event." in unknown


def test_repair_explanation_shows_the_merkle_path_to_a_key() -> None:
    ring = view_after(*all_up()).ring
    assert ring is not None
    pair, partition = ("n1", "n2"), ring.partition_of(b"cart")
    path = merkle_path(pair, b"cart", ring)
    assert path[0] == "root" and path[2] == f"range {partition}" and path[3].startswith("leaf ")
    repair = event("n1", 3, "keys_repaired", peer="n2", count=5, keys=["cart"])
    explanation = " ".join(explain_comparison(pair, ring, (), repair).sentences)
    assert f"Key cart was repaired at {format_local_time(repair.at_ms)[:8]} " in explanation
    assert f"differed along {' > '.join(path)}" in explanation
    assert "4 more keys were repaired at the same time." in explanation
    position = TreePosition(pair, TreeLevel.KEYS, partition * 64)
    diff = LevelDiff(position, keys=(KeyDiff("cart", ("a", None), ("n1:2", None)),))
    explanation = " ".join(explain_comparison(pair, ring, (diff,), None).sentences)
    assert "Key cart (root > " in explanation
    assert "has vector clock n1:2 on n1 and is missing on n2." in explanation


def test_nodes_are_said_to_be_in_sync_only_if_their_roots_were_seen_to_match() -> None:
    pair, ring = ("n1", "n2"), view_after(*all_up()).ring
    root = TreePosition(pair, TreeLevel.ROOT, 0)
    levels = (
        LevelDiff(root, (SubtreeDiff(0, ("a", "a")),)),
        LevelDiff(root, (SubtreeDiff(0, ("a", "b")),)),
        LevelDiff(root, problem="n2 does not answer"),
    )
    sentences = [explain_comparison(pair, ring, (level,), None).sentences for level in levels]
    assert ["in sync" in lines[-1] for lines in sentences] == [True, False, False]


def test_a_repair_that_names_no_keys_is_explained_by_its_count() -> None:
    repair = event("n1", 3, "keys_repaired", peer="n2", count=5)
    explanation = explain_comparison(("n1", "n2"), view_after(*all_up()).ring, (), repair)
    assert len(explanation.sentences) == 2 and explanation.sentences[1].startswith("5 ")
