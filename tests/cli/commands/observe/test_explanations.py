"""What `--explain` says of tables that are easily misread."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.cli.commands.data.versions import clock_in_words, dot_in_words
from kvctl.cli.commands.observe.explanations import (
    explain_gossip,
    explain_pairs,
    explain_place,
    explain_ring,
    explain_siblings,
)
from kvctl.cli.commands.observe.gossip import causes_of, doubts_told, since_when
from kvctl.cluster.settings.guarantees.overlap import overlap
from kvctl.cluster.settings.guarantees.quorums import explain_levels
from kvctl.cluster.settings.up_options import UpOptions, new_config
from kvctl.cluster_directory import cluster_directory
from kvctl.dashboard.view.drawing.space_time import clock_time
from kvctl.output.documents.cluster import (
    Belief,
    BeliefDocument,
    GossipDocument,
    OwnerDocument,
    RingDocument,
)
from kvctl_node.ownership.topology.founding import founding_map
from kvctl_node.protocol.admin_messages import ComparisonRow
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault
from tests.cli.commands.manage.test_cli_supervised import status_of
from tests.node_statuses import node_status


@pytest.mark.parametrize(
    ("seen", "silent", "last"),
    [
        ("up", (), "here, all agree that nobody is away."),
        ("up", ("n3",), "n3 did not answer just now. The other nodes do not say so yet"),
        ("down", ("n3",), "n3 is down to n1: its place is taken by stand-ins"),
    ],
)
def test_a_silent_node_is_never_said_to_be_there(
    seen: Belief, silent: tuple[str, ...], last: str
) -> None:
    belief = BeliefDocument(state=seen, generation=1)
    *_, told = explain_gossip(GossipDocument(views={"n1": {"n3": belief}}), 4000, silent)
    assert told.startswith(last)


def test_a_suspicion_says_since_when_and_what_kvctl_sees_of_the_reason() -> None:
    cluster = cluster_directory("shop")
    cluster.node("n1").mkdir(parents=True)
    told = [
        ("member_suspected", 1_000, {"because": "long ago"}),
        ("member_alive", 2_000, {}),
        ("member_suspected", 3_000, {"because": "no direct contact"}),
        ("member_down", 4_500, {"observers": ["n1", "n2"]}),
    ]
    events = [
        NodeEvent(at_ms, "n1", 1, number, kind, {"member": "n3", **fields})
        for number, (kind, at_ms, fields) in enumerate(told, 1)
    ]
    lines = b"".join(event.to_line() + b"\n" for event in events)
    (cluster.node("n1") / "events.jsonl").write_bytes(lines)
    since = since_when(["n3"], ["n1", "n2"], doubts_told(cluster, ["n1", "n2"]))
    assert since == (
        f"suspected since {clock_time(3_000)} (no direct contact), down since {clock_time(4_500)}"
    )


@pytest.mark.parametrize(
    ("state", "cause"),
    [
        ("dead", "the process of n3 is dead: it was killed. kvctl start n3 starts it."),
        ("paused", "the process of n3 is paused; kvctl resume n3 lets it go on."),
        ("up", "the fault f7 lies between them (cut: n1>n3); kvctl heal f7 lifts it."),
    ],
)
def test_the_cause_of_a_suspicion_is_a_process_or_a_fault(state: str, cause: str) -> None:
    status = status_of(node_status("n1", "up"), node_status("n3", state, reason="it was killed"))
    faults = [LinkFault(id="f7", kind="link", links=(("n1", "n3"),), drop=True)]
    assert list(causes_of(["n3"], ["n1"], status, faults)) == [cause]
    [elsewhere] = causes_of(["n3"], ["n2"], status_of(node_status("n3", "up")), faults)
    assert "no fault lies between them" in elsewhere


@pytest.mark.parametrize(
    ("r", "w", "mode", "told"),
    [
        (2, 2, "strict", "2+2 > 3: whichever 2 of the 3 owners answer a read, at least one"),
        (3, 3, "strict", "3 of them had acknowledged the last write, so the read finds it."),
        (2, 2, "sloppy", "unless a stand-in had taken it"),
        (1, 2, "strict", "when 2 of the 3 owners have acknowledged a write, the 1 that answers"),
        (2, 1, "strict", "when 1 of the 3 owners has acknowledged a write, the 2 that answer a"),
    ],
)
def test_overlap_is_said_for_the_setting_in_force(r: int, w: int, mode: str, told: str) -> None:
    assert told in overlap(3, r, w, mode)


def test_data_centers_that_stop_the_same_requests_are_named_together() -> None:
    config, _ = new_config("shop", UpOptions(dc={"eu": 3, "us": 3}))
    quorum = next(one for one in explain_levels(config) if one.level == "quorum")
    assert quorum.dark == "If data center eu or us cannot be reached, writes and reads stop."


def test_the_numbers_of_a_clock_and_the_ring_are_read_out() -> None:
    assert clock_in_words([("n1", 3), ("n2", 1)]) == (
        "n1:3 n2:1 is a vector clock: of the writes of this key, 3 that n1 took, 1 that n2 took."
    )
    assert dot_in_words("n1:3") == "n1:3 is write number 3 of the key that n1 took"
    owners = [OwnerDocument("n1", 20, 7, 0.41, 0.4), OwnerDocument("n2", 28, 9, 0.59, 0.6)]
    told = list(explain_ring(RingDocument(4, "ab", 16, owners), 3))
    assert "16 equal partitions" in told[0] and "48 replicas" in told[1]
    assert "n1, with 20 replicas: 41.00% where it is entitled to 40.00%." in told[2]


def test_siblings_are_named_with_the_command_that_tells_their_story() -> None:
    _, told, more, way_out = explain_siblings({"my cart": ["n1:3", "n2:1", "n3:1"]}, 4)
    assert more.startswith("4 more of the keys above")
    assert "n1:3, n2:1 and n3:1 had not seen each other" in told and "why 'my cart'" in told
    assert "kvctl resolve KEY" in way_out
    assert list(explain_siblings({}, 0))[-1] == "here, no key has siblings."


PAIR = ComparisonRow(
    a="n1", b="n2", state="repaired", partitions=8, bytes=90, full_copy_bytes=10_000
)


@pytest.mark.parametrize(
    ("state", "leaves", "keys", "repaired", "expected"),
    [
        ("equal", 0, 0, 0, "n1 and n2 hold the same in 8 partitions: 90 bytes were sent"),
        ("equal", 2, 0, 0, "2 leaves differed at first, but others had mended the keys"),
        ("different", 2, 3, 0, "3 keys differ, nothing was moved: 90 bytes of hashes and keys"),
        ("repaired", 2, 1, 0, "1 key differed at first, but others had mended all"),
        ("repaired", 2, 3, 1, "3 keys differed, 1 merged here, others had mended the rest: "),
        ("repaired", 2, 3, 3, "3 merged here: 90 bytes of hashes, keys and records were sent"),
    ],
)
def test_a_pair_says_who_mended_what_differed(
    state: str, leaves: int, keys: int, repaired: int, expected: str
) -> None:
    differing = {"leaves_differing": leaves, "keys_differing": keys, "keys_repaired": repaired}
    _, told = explain_pairs([replace(PAIR, state=state, **differing)])
    assert expected in told
    assert told.endswith("99.1% saved.")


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
def test_a_few_small_keys_that_cost_much_are_explained(
    keys: int, size_bytes: int, full_copy_bytes: int, explained: bool
) -> None:
    row = replace(PAIR, leaves_differing=keys, keys_differing=keys)
    *_, told = explain_pairs([replace(row, bytes=size_bytes, full_copy_bytes=full_copy_bytes)])
    assert told.startswith("why so much for so few keys: ") == explained


@pytest.mark.parametrize(
    ("level", "waits"), [("quorum", "W=3 of them"), ("local", "a majority of those in one")]
)
def test_a_place_in_a_data_center_is_taken_by_a_node_of_the_same(level: str, waits: str) -> None:
    config, _ = new_config("far", UpOptions(dc={"a": 3, "b": 3}, replicas=2, level=level))
    told = list(explain_place(founding_map(config).ring, b"k", config.quorum, config.level))
    assert waits in told[4]
    assert "the first other node of its data center takes its place" in told[5]
