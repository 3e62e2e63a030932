"""Tests for deriving the progress of a membership change from the nodes' responses."""

from typing import Any

import pytest

from kvctl.cluster.membership.progress import changes_document
from kvctl.schemas.cluster import BlockedBy, MovingDocument
from kvctl_node.protocol.admin_messages import Blocker, ChangesAnswer
from kvctl_node.protocol.status import StreamingStatus

NAMES = ("n1", "n2", "n3")


def changes_response(name: str, epoch: int = 4, **changes: Any) -> ChangesAnswer:
    """Return the response of a stable, up-to-date member, with the given fields overridden."""
    members = {member: f"disk-of-{member}" for member in NAMES}
    defaults = {"phase": "stable", "pending": False, "members": members, "uuid": members[name]}
    return ChangesAnswer(epoch=epoch, **defaults | changes)


def test_nothing_is_pending_when_all_nodes_use_the_newest_topology() -> None:
    document = changes_document({name: changes_response(name) for name in NAMES}, NAMES)
    assert document.epoch == 4
    assert document.phase == "stable"
    assert document.blocked_by == ()


def test_stopped_node_does_not_block_a_stable_cluster() -> None:
    assert changes_document({"n1": changes_response("n1")}, NAMES).blocked_by == ()


def test_unadmitted_disk_and_lagging_node_are_listed_as_blockers() -> None:
    responses = {
        "n1": changes_response("n1"),
        "n2": changes_response("n2", uuid="new"),
        "n3": changes_response("n3", epoch=3),
    }
    blocked = changes_document(responses, NAMES).blocked_by
    assert [blocker.node for blocker in blocked] == ["n2", "n3"]
    assert "has a new disk" in blocked[0].why
    assert "epoch 4" in blocked[1].why


def test_undecided_vote_is_pending() -> None:
    document = changes_document(
        {"n1": changes_response("n1"), "n2": changes_response("n2", voting=True)}, NAMES
    )
    assert [blocker.node for blocker in document.blocked_by] == ["n2"]
    assert not document.is_at_rest


def test_unresponsive_node_blocks_a_pending_change() -> None:
    responses = {
        "n1": changes_response("n1", phase="pending", pending=True),
        "n2": changes_response("n2"),
    }
    document = changes_document(responses, NAMES)
    assert document.phase == "pending"
    assert document.blocked_by == (BlockedBy("n3", "not responding"),)
    assert document.nodes == (MovingDocument("n3", keys_left=None, bytes_left=None),)
    behind = {**responses, "n3": changes_response("n3", epoch=3)}
    assert changes_document(behind, NAMES).nodes == document.nodes


@pytest.mark.parametrize(
    ("arrived", "silent", "eta_ms"),
    [(0, "voter", None), (100, "voter", 9000), (400, "voter", 0), (100, "joining", None)],
)
def test_eta_follows_the_streaming_rate_unless_a_joining_node_is_unresponsive(
    arrived: int, silent: str, eta_ms: int | None
) -> None:
    """An existing member that gains ranges already has keys, which must not count as progress."""
    old = {"pending": True, "phase": "pending", "owned": 100, "keys": 1000}
    receiver = changes_response("n2", **old, gained=40, gaining=40, arrived=arrived, since_ms=3000)
    responses = {"n1": changes_response("n1", **old, standing={"n3": silent}), "n2": receiver}
    assert changes_document(responses, NAMES).eta_ms == (eta_ms and pytest.approx(eta_ms, abs=100))


def test_keys_left_are_estimated_from_the_number_of_pending_ranges() -> None:
    old = {"pending": True, "phase": "pending", "owned": 100, "keys": 1000, "bytes": 50_000}
    responses = {name: changes_response(name, **old) for name in ("n1", "n2")}
    why = "n3 does not hold all that it gains"
    responses["n1"] = changes_response("n1", **old, blockers=(Blocker("n3", why),))
    responses["n3"] = changes_response(
        "n3", pending=True, phase="pending", gained=40, gaining=40, arrived=100, since_ms=3000
    )
    document = changes_document(responses, NAMES)
    [moving] = document.nodes
    assert (moving.node, moving.keys_left, moving.bytes_left) == ("n3", 300, 15_000)
    assert document.eta_ms == pytest.approx(9000, abs=100)
    assert document.blocked_by == (BlockedBy("n3", why),)
    assert not document.is_at_rest


def test_a_change_between_two_steps_is_not_at_rest() -> None:
    responses = {name: changes_response(name, pending=True) for name in NAMES}
    assert changes_document(responses, NAMES).phase == "between"


def test_only_a_current_node_blames_a_member_and_each_reason_is_listed_once() -> None:
    blockers = (Blocker("n3", "n2 waits for it"), Blocker("n1", "no report"))
    responses = {
        "n1": changes_response("n1", blockers=blockers),
        "n2": changes_response("n2", blockers=blockers),
        "n3": changes_response("n3"),
        "n4": changes_response("n1", epoch=3, blockers=(Blocker("n2", "slow"),), gaining=1),
    }
    document = changes_document(responses, NAMES)
    assert document.blocked_by == (BlockedBy("n1", "no report"), BlockedBy("n3", "n2 waits for it"))
    assert document.nodes == ()


@pytest.mark.parametrize(
    ("fields", "kind", "done", "rate"),
    [
        ({"arrived": 50, "since_ms": 2000}, "join", 150, 75),
        ({"arrived": 900, "since_ms": 1_000_000}, "join", 400, 1),
        ({"arrived": 50, "owned": 5, "keys": 500}, "rebalance", 150, 0),
        ({"gaining": 40, "arrived": 20, "since_ms": 1000}, "join", 20, 0),
        ({"gaining": 40, "since_ms": 1000}, "join", 0, 0),
    ],
)
def test_unreported_progress_is_estimated_from_the_nodes_that_gain_nothing(
    fields: dict[str, int], kind: str, done: int, rate: int
) -> None:
    fields = {"gained": 40, "gaining": 30} | fields
    responses = {
        "n1": changes_response("n1", owned=100, keys=1000, bytes=3000),
        "n2": changes_response("n2", keys=7000),
        "n3": changes_response("n3", **fields),
    }
    status = StreamingStatus(
        kind=kind,
        partitions=40,
        partitions_copied=40 - fields["gaining"],
        partitions_left=fields["gaining"],
        keys_done=done,
        keys_total=400,
        keys_per_s=rate,
    )
    expected = MovingDocument("n3", 400 - done, 3 * (400 - done), status)
    assert changes_document(responses, NAMES).nodes == (expected,)


@pytest.mark.parametrize(("rate", "eta_ms"), [(10, 8000), (0, None)])
def test_the_slowest_node_sets_the_eta_if_every_rate_is_known(
    rate: int, eta_ms: int | None
) -> None:
    def streaming(name: str, keys_per_s: int) -> ChangesAnswer:
        status = StreamingStatus(
            partitions=2, partitions_left=2, keys_done=20, keys_per_s=keys_per_s
        )
        return changes_response(name, gained=2, gaining=2, owned=1, keys=50, streaming=status)

    responses = {"n1": streaming("n1", 40), "n2": streaming("n2", rate)}
    document = changes_document(responses, NAMES)
    assert [node.streaming.keys_total for node in document.nodes] == [100, 100]
    assert document.eta_ms == eta_ms


def test_an_empty_cluster_has_nothing_left_to_stream() -> None:
    document = changes_document({"n1": changes_response("n1", gained=2, gaining=2)}, NAMES)
    assert (document.nodes[0].keys_left, document.nodes[0].bytes_left, document.eta_ms) == (0, 0, 0)
