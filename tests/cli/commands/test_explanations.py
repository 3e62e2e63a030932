"""Tests for the `--explain` text that accompanies easily misread tables."""

import pytest
from msgspec.structs import replace

from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.cli.commands.ring import summarize_ring
from kvctl.cli.render.exchanges import explain_exchanges, summarize_exchanges
from kvctl.cli.render.hint_queues import explain_hints, summarize_hints
from kvctl.cli.render.placement import explain_placement
from kvctl.cli.render.suspicions import (
    Suspicion,
    describe_evidence,
    explain_suspicion_causes,
    group_suspicions,
    read_suspicion_events,
    summarize_suspicions,
)
from kvctl.cluster.config.explain import explain_levels
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.health.availability import describe_exclusions
from kvctl.paths import cluster_directory
from kvctl.schemas.cluster import (
    BeliefDocument,
    GossipDocument,
    LivenessState,
    OwnerDocument,
    RingDocument,
)
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.admin_messages import GOSSIP, ComparisonRow, HintQueueRow
from kvctl_node.protocol.link_fault import LinkFault
from tests.cli.commands.test_cli_lifecycle import cluster_status
from tests.support.events import typed_event
from tests.support.node_statuses import node_status


@pytest.mark.parametrize(
    ("seen", "silent", "summary"),
    [
        ("up", (), "No node considers a peer suspect or down."),
        ("up", ("n3",), "n3 did not respond to this command, but no node has noticed yet"),
        ("down", ("n3",), "n1 considers n3 down."),
    ],
)
def test_unresponsive_node_is_never_described_as_healthy(
    seen: LivenessState, silent: tuple[str, ...], summary: str
) -> None:
    document = GossipDocument(views={"n1": {"n3": BeliefDocument(state=seen, generation=1)}})
    [line] = summarize_suspicions(group_suspicions(document), silent, "4s")
    assert line.startswith(summary)


def describe_since(*viewers: str) -> str:
    history = read_suspicion_events(cluster_directory("shop"), viewers)
    [line] = describe_evidence(
        Suspicion(viewers, "down", ("n3",)), GossipDocument(views={}), history
    )
    return line


def explain_simulated_gossip(cluster: SimulatedCluster) -> str:
    cluster.run_for(15)
    views = {
        name: {
            member: BeliefDocument.from_liveness(liveness)
            for member, liveness in cluster.command(name, GOSSIP).items()
        }
        for name in cluster.running()
    }
    document = GossipDocument(views=views)
    suspicions = group_suspicions(document)
    evidence = (
        line for suspicion in suspicions for line in describe_evidence(suspicion, document, {})
    )
    return " ".join([*summarize_suspicions(suspicions, (), "4s"), *evidence])


def test_a_suspicion_is_explained_by_the_evidence_that_it_lacks() -> None:
    cluster = SimulatedCluster(3)
    cluster.cut.update({("n1", "n3"), ("n3", "n1")})
    text = explain_simulated_gossip(cluster)
    assert "n1 cannot reach n3 directly, but no heartbeat has timed out." in text

    cluster.isolate(["n1"])
    cluster.isolate(["n2"])
    text = explain_simulated_gossip(cluster)
    assert text.startswith("n2,n3 consider n1 suspect, and n1,n3 consider n2 suspect, and n1,n2")
    assert "n1,n2 cannot mark n3 down, because no second node confirms it." in text


def test_many_different_suspicions_are_left_to_the_table() -> None:
    suspicions = [Suspicion(("n5",), "suspect", (f"n{number}",)) for number in range(1, 5)]
    [line] = summarize_suspicions(suspicions, (), "4s")
    assert line == "Some nodes consider n1,n2,n3,n4 suspect or down."


def test_one_node_is_not_said_to_be_alone_in_a_suspicion_that_others_share() -> None:
    cluster = SimulatedCluster(4)
    cluster.isolate(["n1"])
    cluster.kill("n4")
    text = explain_simulated_gossip(cluster)
    assert text.startswith("n2,n3 consider n1,n4 down, and n1 considers n2,n3,n4 suspect.")


def test_a_member_that_is_suspect_again_is_not_said_to_be_down() -> None:
    cluster = cluster_directory("shop")
    cluster.node("n1").mkdir(parents=True)
    kinds = ("member_suspected", "member_down", "member_suspected")
    events = [
        typed_event(number * 1000, "n1", 1, number, kind, {"member": "n3", "because": "silence"})
        for number, kind in enumerate(kinds, 1)
    ]
    lines = b"".join(event.to_line() + b"\n" for event in events)
    (cluster.node("n1") / "events.jsonl").write_bytes(lines)
    assert describe_since("n1") == f"n1 first suspected n3 at {format_local_time(1000)} (silence)."


def test_suspicion_is_described_with_its_start_time_and_reason() -> None:
    cluster = cluster_directory("shop")
    cluster.node("n1").mkdir(parents=True)
    timeline = [
        ("member_suspected", 1_000, {"because": "long ago"}),
        ("member_alive", 2_000, {}),
        ("member_suspected", 3_000, {"because": "no direct contact"}),
        ("member_down", 4_500, {"observers": ["n1", "n2"]}),
    ]
    events = [
        typed_event(at_ms, "n1", 1, number, kind, {"member": "n3", **fields})
        for number, (kind, at_ms, fields) in enumerate(timeline, 1)
    ]
    lines = b"".join(event.to_line() + b"\n" for event in events)
    (cluster.node("n1") / "events.jsonl").write_bytes(lines)
    assert describe_since("n1", "n2") == (
        f"n1,n2 first suspected n3 at {format_local_time(3_000)} (no direct contact); "
        f"down at {format_local_time(4_500)}."
    )


@pytest.mark.parametrize(
    ("state", "cause"),
    [
        ("dead", "n3 is dead (it was killed); run `kvctl start n3` to restart it."),
        ("paused", "n3 is paused; run `kvctl resume n3` to resume it."),
        (
            "up",
            "Fault f7 affects their links (cut: n1>n3); run `kvctl heal f7` to remove it.",
        ),
    ],
)
def test_the_cause_of_a_suspicion_is_a_process_or_a_fault(state: str, cause: str) -> None:
    status = cluster_status(
        node_status("n1", "up"), node_status("n3", state, reason="it was killed")
    )
    faults = [LinkFault(id="f7", kind="link", links=(("n1", "n3"),), drop=True)]
    assert list(explain_suspicion_causes(["n3"], ["n1"], status, faults)) == [cause]
    [elsewhere] = explain_suspicion_causes(
        ["n3"], ["n2"], cluster_status(node_status("n3", "up")), faults
    )
    assert "no injected fault affects these links" in elsewhere


def test_data_centers_with_the_same_outage_impact_are_grouped() -> None:
    config, _ = new_config("shop", UpOptions(dc={"eu": 3, "us": 3}))
    quorum = next(level for level in explain_levels(config) if level.level == "quorum")
    assert quorum.dark == "If data center eu or us is unreachable, writes and reads fail."


def test_an_outage_that_stops_only_plain_writes_says_so() -> None:
    config, _ = new_config("shop", UpOptions(dc={"eu": 3, "us": 3}, r=4, w=3, mode="strict"))
    quorum = next(level for level in explain_levels(config) if level.level == "quorum")
    assert quorum.dark == "If data center eu or us is unreachable, plain writes and reads fail."


@pytest.mark.parametrize(
    ("quorum", "linearizable", "is_noted"),
    [
        (QuorumConfig(3, 3, 1, "strict"), (), True),
        (QuorumConfig(3, 3, 1, "sloppy"), (), False),
        (QuorumConfig(3, 2, 2, "strict"), (), False),
        (QuorumConfig(3, 3, 1, "strict"), ("",), False),
    ],
)
def test_a_prediction_says_if_writes_with_a_context_need_fewer_replicas(
    quorum: QuorumConfig, linearizable: tuple[str, ...], is_noted: bool
) -> None:
    assert ("W=1 is enough" in " ".join(describe_exclusions(linearizable, quorum))) == is_noted


def test_ring_shares_are_described() -> None:
    owners = [OwnerDocument("n1", 20, 7, 0.41, 0.4), OwnerDocument("n2", 28, 9, 0.59, 0.6)]
    assert summarize_ring(RingDocument(4, "ab", 16, owners)) == (
        "Each node owns 41.00% to 59.00% of the data, at most 1.00 percentage points above its "
        "target (n1)."
    )
    even = [OwnerDocument(node, 16, 8, 0.5, 0.5) for node in ("n1", "n2")]
    assert summarize_ring(RingDocument(4, "ab", 16, even)) == (
        "Each node owns 50.00% of the data, and none is above its target."
    )


def test_hint_queues_with_one_cause_share_a_sentence_and_a_remedy() -> None:
    def queue(holder: str, target: str, state: str, reason: str) -> HintQueueRow:
        sizes = {"count": 2, "bytes": 90, "oldest_ms": 5}
        return HintQueueRow(holder=holder, target=target, state=state, reason=reason, **sizes)

    queues = [
        queue("n1", "n4", "unreachable", "n1 cannot reach n4"),
        queue("n2", "n5", "unreachable", "n2 cannot reach n5"),
        queue("n1", "n3", "target down", "no response from n3"),
        queue("n2", "n3", "target down", "no response from n3"),
        queue("n1", "n2", "delivering", "n1 is sending the hints to n2"),
    ]
    assert list(summarize_hints(queues)) == [
        "4 hints for n3 are waiting: no response from n3.",
        "4 hints for n4,n5 are waiting: their holders cannot reach them.",
        "2 hints for n2 are being delivered.",
    ]
    assert list(summarize_hints(queues[:1])) == ["2 hints for n4 are waiting: n1 cannot reach n4."]
    assert sum(line.startswith("Run ") for line in explain_hints(queues)) == 2


PAIR = ComparisonRow(
    a="n1", b="n2", state="repaired", partitions=8, bytes=90, full_copy_bytes=10_000
)


@pytest.mark.parametrize(
    ("state", "leaves", "keys", "repaired", "expected"),
    [
        ("equal", 0, 0, 0, "n1 and n2 are in sync."),
        ("equal", 2, 0, 0, "n1 and n2 are in sync."),
        ("different", 2, 3, 0, "n1 and n2 differ on 3 keys; nothing was repaired."),
        ("repaired", 2, 3, 1, "3 keys, and repaired 1; concurrent repairs fixed 2."),
        ("repaired", 2, 3, 3, "n1 and n2 differed on 3 keys, and repaired 3."),
    ],
)
def test_exchange_explanation_distinguishes_own_and_concurrent_repairs(
    state: str, leaves: int, keys: int, repaired: int, expected: str
) -> None:
    differing = {"leaves_differing": leaves, "keys_differing": keys, "keys_repaired": repaired}
    text = " ".join(summarize_exchanges([replace(PAIR, state=state, **differing)]))
    assert expected in text
    assert text.endswith("90 bytes, 99.1% less than a full copy.")


def test_the_pairs_of_a_repair_are_summarized_together() -> None:
    fixed = replace(PAIR, keys_differing=2, keys_repaired=2)
    assert list(summarize_exchanges([PAIR, fixed, fixed])) == [
        "2 of the 3 pairs of nodes differed on 4 keys in all, and repaired 4.",
        "That took 270 bytes, 99.1% less than a full copy.",
    ]


def test_an_incomplete_repair_says_so_before_it_calls_any_pair_in_sync() -> None:
    interrupted = replace(PAIR, state="interrupted")
    assert list(summarize_exchanges([PAIR, interrupted, PAIR]))[:2] == [
        "1 of 3 pairs of nodes could not be compared.",
        "All of the other 2 pairs are in sync.",
    ]
    assert list(summarize_exchanges([interrupted])) == ["The nodes could not be compared."]


@pytest.mark.parametrize(
    ("keys", "size_bytes", "full_copy_bytes", "explained"),
    [
        (3, 5604, 5000, True),
        (3, 5604, 15_679, True),
        (3, 5604, 1_000_000, False),
        (3, 600_000, 1_000_000, False),  # large records
        (300, 15_000, 15_679, False),  # an empty disk
    ],
)
def test_high_exchange_cost_for_few_small_keys_is_explained(
    keys: int, size_bytes: int, full_copy_bytes: int, explained: bool
) -> None:
    row = replace(PAIR, leaves_differing=keys, keys_differing=keys)
    *_, last_line, _ = explain_exchanges(
        [replace(row, bytes=size_bytes, full_copy_bytes=full_copy_bytes)]
    )
    assert last_line.startswith("Finding one differing leaf takes") == explained


def test_comparison_that_saves_no_bytes_says_so() -> None:
    text = " ".join(summarize_exchanges([replace(PAIR, full_copy_bytes=PAIR.bytes)]))
    assert "90 bytes, no less than a full copy." in text


@pytest.mark.parametrize(
    ("level", "waits"),
    [("quorum", "waits for 3 replicas"), ("local", "the replicas in one data")],
)
def test_fallback_node_is_chosen_from_the_same_data_center(level: str, waits: str) -> None:
    config, _ = new_config("far", UpOptions(dc={"a": 3, "b": 3}, replicas=2, level=level))
    ring = PartitionedRing.from_config(config).active
    lines = list(explain_placement(ring, b"k", config.quorum, config.level))
    assert waits in lines[-1]
    assert "clockwise, in its data center" in lines[-2]
