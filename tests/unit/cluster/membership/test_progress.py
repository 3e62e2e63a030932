"""Deriving the progress of a membership change from the nodes' responses."""

from __future__ import annotations

from typing import Any

import pytest

from kvctl.cluster.membership.progress import changes_document
from kvctl.schemas.cluster import BlockedBy, MovingDocument
from kvctl_node.protocol.admin_messages import ChangesAnswer

NAMES = ("n1", "n2", "n3")


def answer(name: str, epoch: int = 4, **changes: Any) -> ChangesAnswer:
    """Return the response of a stable, up-to-date member, with the given fields overridden."""
    members = {member: f"disk-of-{member}" for member in NAMES}
    defaults = {"phase": "stable", "pending": False, "members": members, "uuid": members[name]}
    return ChangesAnswer(epoch=epoch, **defaults | changes)


def test_nothing_is_pending_when_all_act_by_the_newest_map() -> None:
    document = changes_document({name: answer(name) for name in NAMES}, NAMES)
    assert document.epoch == 4
    assert document.phase == "stable"
    assert document.blocked_by == ()


def test_a_node_that_does_not_run_holds_nothing_up_at_rest() -> None:
    assert changes_document({"n1": answer("n1")}, NAMES).blocked_by == ()


def test_a_new_disk_without_a_vote_and_one_that_is_behind_are_named() -> None:
    responses = {"n1": answer("n1"), "n2": answer("n2", uuid="new"), "n3": answer("n3", epoch=3)}
    blocked = changes_document(responses, NAMES).blocked_by
    assert [blocker.node for blocker in blocked] == ["n2", "n3"]
    assert "has a new disk" in blocked[0].why
    assert "epoch 4" in blocked[1].why


def test_a_vote_that_is_not_decided_is_pending() -> None:
    document = changes_document({"n1": answer("n1"), "n2": answer("n2", voting=True)}, NAMES)
    assert [blocker.node for blocker in document.blocked_by] == ["n2"]
    assert not document.is_at_rest


def test_whoever_is_silent_amid_a_change_is_named() -> None:
    responses = {"n1": answer("n1", phase="pending", pending=True), "n2": answer("n2")}
    document = changes_document(responses, NAMES)
    assert document.phase == "pending"
    assert document.blocked_by == (BlockedBy("n3", "not responding"),)
    assert document.nodes == (MovingDocument("n3", keys_left=None, bytes_left=None),)
    behind = {**responses, "n3": answer("n3", epoch=3)}
    assert changes_document(behind, NAMES).nodes == document.nodes


@pytest.mark.parametrize(
    ("arrived", "silent", "eta_ms"),
    [(0, "voter", None), (100, "voter", 9000), (400, "voter", 0), (100, "joining", None)],
)
def test_the_time_left_follows_from_what_arrived_since_the_change_began_unless_a_joiner_is_silent(
    arrived: int, silent: str, eta_ms: int | None
) -> None:
    """An existing member that gains ranges already has keys, which must not count as progress."""
    old = {"pending": True, "phase": "pending", "owned": 100, "keys": 1000}
    receiver = answer("n2", **old, gained=40, gaining=40, arrived=arrived, since_ms=3000)
    responses = {"n1": answer("n1", **old, standing={"n3": silent}), "n2": receiver}
    assert changes_document(responses, NAMES).eta_ms == eta_ms


def test_a_new_owner_lacks_keys_in_proportion_to_its_partitions() -> None:
    old = {"pending": True, "phase": "pending", "owned": 100, "keys": 1000, "bytes": 50_000}
    responses = {name: answer(name, **old) for name in ("n1", "n2")}
    why = "n3 does not hold all that it gains"
    responses["n1"] = answer("n1", **old, waits=(why,))
    responses["n3"] = answer(
        "n3", pending=True, phase="pending", gained=40, gaining=40, arrived=100, since_ms=3000
    )
    document = changes_document(responses, NAMES)
    assert document.nodes == (MovingDocument("n3", keys_left=300, bytes_left=15_000),)
    assert document.eta_ms == 9000
    assert document.blocked_by == (BlockedBy("n3", why),)
    assert not document.is_at_rest
