"""Tests for the `--explain` text that accompanies easily misread tables."""

import pytest
from msgspec.structs import replace

from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.cli.commands.gossip import (
    describe_suspicion_times,
    explain_suspicion_causes,
    read_suspicion_events,
)
from kvctl.cli.render.explain import (
    explain_exchanges,
    explain_gossip,
    explain_placement,
    explain_ring,
    explain_siblings,
)
from kvctl.cli.render.siblings import describe_dot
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
from kvctl_node.protocol.admin_messages import GOSSIP, ComparisonRow
from kvctl_node.protocol.link_fault import LinkFault
from tests.cli.commands.test_cli_lifecycle import cluster_status
from tests.support.events import typed_event
from tests.support.node_statuses import node_status


@pytest.mark.parametrize(
    ("seen", "silent", "last"),
    [
        ("up", (), "No node in this cluster considers a peer suspect or down."),
        ("up", ("n3",), "n3 did not respond to this command, but no row shows that yet"),
        ("down", ("n3",), "n1 considers n3 down.\nIf a write can proceed without n3, a reachable"),
    ],
)
def test_unresponsive_node_is_never_described_as_healthy(
    seen: LivenessState, silent: tuple[str, ...], last: str
) -> None:
    liveness = BeliefDocument(state=seen, generation=1)
    lines = list(explain_gossip(GossipDocument(views={"n1": {"n3": liveness}}), 4000, silent))
    assert "\n".join(lines[-len(last.splitlines()) :]).startswith(last)


def test_a_cluster_without_fallback_nodes_stores_hints_on_its_replicas() -> None:
    document = GossipDocument(views={"n1": {"n3": BeliefDocument(state="down", generation=1)}})
    lines = list(explain_gossip(document, 4000, uses_fallbacks=False))
    assert lines[-1] == "If a write can proceed without n3, its coordinator stores a hint."
    assert "fallback" not in " ".join(lines).lower()


def explain_simulated_gossip(cluster: SimulatedCluster) -> str:
    cluster.run_for(15)
    views = {
        name: {
            member: BeliefDocument.from_liveness(liveness)
            for member, liveness in cluster.command(name, GOSSIP).items()
        }
        for name in cluster.running()
    }
    return " ".join(explain_gossip(GossipDocument(views=views), 4000))


def test_a_suspicion_is_explained_by_the_evidence_that_it_lacks() -> None:
    cluster = SimulatedCluster(3)
    cluster.cut.update({("n1", "n3"), ("n3", "n1")})
    text = explain_simulated_gossip(cluster)
    assert "n1 considers n3 suspect. Direct contact has failed, but the heartbeat has not" in text

    cluster.isolate(["n1"])
    cluster.isolate(["n2"])
    text = explain_simulated_gossip(cluster)
    assert "n1 and n2 consider n3 suspect. The heartbeat is more than 4s old, but no" in text


def test_one_node_is_not_said_to_be_alone_in_a_suspicion_that_others_share() -> None:
    cluster = SimulatedCluster(4)
    cluster.isolate(["n1"])
    cluster.kill("n4")
    text = explain_simulated_gossip(cluster)
    assert "n2 and n3 consider n1 and n4 down." in text
    assert "n1 considers n2, n3 and n4 suspect." in text
    assert "Only n1" not in text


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
    since = describe_suspicion_times(["n3"], ["n1"], read_suspicion_events(cluster, ["n1"]))
    assert since == f"suspected since {format_local_time(1000)} (silence)"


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
    since = describe_suspicion_times(
        ["n3"], ["n1", "n2"], read_suspicion_events(cluster, ["n1", "n2"])
    )
    assert since == (
        f"suspected since {format_local_time(3_000)} (no direct contact) "
        f"and down since {format_local_time(4_500)}"
    )


@pytest.mark.parametrize(
    ("state", "cause"),
    [
        ("dead", "n3 is dead (it was killed); run `kvctl start n3` to restart it."),
        ("paused", "n3 is paused; run `kvctl resume n3` to resume it."),
        (
            "up",
            "Fault f7 affects the links between these nodes (cut: n1>n3); "
            "run `kvctl heal f7` to remove it.",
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


def test_dots_and_ring_shares_are_described() -> None:
    assert describe_dot("n1:3") == (
        "version n1:3 is named after its coordinator, n1, and that node's counter for the key"
    )
    owners = [OwnerDocument("n1", 20, 7, 0.41, 0.4), OwnerDocument("n2", 28, 9, 0.59, 0.6)]
    lines = list(explain_ring(RingDocument(4, "ab", 16, owners), 3))
    assert "16 equal token ranges" in lines[0]
    assert "each token range has 3 replicas (48 in total, called virtual nodes" in lines[2]
    assert "n1 is furthest above its target, with 20 replicas: 41.00% instead of 40.00%." in lines
    even = [OwnerDocument(node, 16, 8, 0.5, 0.5) for node in ("n1", "n2")]
    lines = list(explain_ring(RingDocument(4, "ab", 16, even), 2))
    assert "No node in this cluster is assigned more than its target share." in lines


def test_siblings_are_listed_with_the_why_and_resolve_commands() -> None:
    *_, description, clock, more, resolve_hint, _ = explain_siblings(
        {"my cart": ([("n1", 3), ("n2", 1), ("n3", 1)], {("n1", 3): None})}, 4
    )
    assert clock.startswith("  The clock of n1:3 is unknown")
    assert more.startswith("4 other keys listed above")
    assert (
        "concurrent versions n1:3, n2:1 and n3:1" in description and "why 'my cart'" in description
    )
    assert "kvctl resolve KEY" in resolve_hint
    assert list(explain_siblings({}, 0))[-1] == "No keys in this cluster have siblings."


PAIR = ComparisonRow(
    a="n1", b="n2", state="repaired", partitions=8, bytes=90, full_copy_bytes=10_000
)


@pytest.mark.parametrize(
    ("state", "leaves", "keys", "repaired", "expected"),
    [
        ("equal", 0, 0, 0, "are in sync across 8 shared ranges. n1 and n2 exchanged 90 bytes,"),
        ("equal", 2, 0, 0, "2 leaves differed at first, but a concurrent repair had already fixed"),
        ("different", 2, 3, 0, "differ on 3 keys in 2 leaves; nothing was repaired."),
        ("different", 2, 3, 0, "90 bytes of hashes and keys"),
        ("repaired", 2, 1, 0, "differed on 1 key, but a concurrent repair"),
        (
            "repaired",
            2,
            3,
            1,
            "repaired 1 of the keys. A concurrent repair had already fixed the remaining keys.",
        ),
        (
            "repaired",
            2,
            3,
            3,
            "repaired 3 of the keys. n1 and n2 exchanged 90 bytes of hashes, keys and rec",
        ),
    ],
)
def test_exchange_explanation_distinguishes_own_and_concurrent_repairs(
    state: str, leaves: int, keys: int, repaired: int, expected: str
) -> None:
    differing = {"leaves_differing": leaves, "keys_differing": keys, "keys_repaired": repaired}
    text = " ".join(explain_exchanges([replace(PAIR, state=state, **differing)]))
    assert expected in text
    assert text.endswith("99.1% less than a full copy (10,000 bytes).")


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
    *_, last_line = explain_exchanges(
        [replace(row, bytes=size_bytes, full_copy_bytes=full_copy_bytes)]
    )
    assert last_line.startswith("Finding one differing leaf takes") == explained


def test_comparison_that_saves_no_bytes_says_so() -> None:
    text = " ".join(explain_exchanges([replace(PAIR, full_copy_bytes=PAIR.bytes)]))
    assert "90 bytes; sending all the data would have taken no more bytes." in text


@pytest.mark.parametrize(
    ("level", "waits"),
    [("quorum", "waits for 3 replicas"), ("local", "the replicas in one data")],
)
def test_fallback_node_is_chosen_from_the_same_data_center(level: str, waits: str) -> None:
    config, _ = new_config("far", UpOptions(dc={"a": 3, "b": 3}, replicas=2, level=level))
    ring = PartitionedRing.from_config(config).active
    lines = list(explain_placement(ring, b"k", config.quorum, config.level))
    steps = {line[0]: line for line in lines}
    assert waits in steps["5"]
    assert "the first reachable fallback node in its data center" in steps["6"]
