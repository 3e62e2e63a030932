"""Tests for how the client handles a slow node that sends a request elsewhere."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from kvctl.client.replies import _proves_responsive
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    Failed,
    FailureCause,
    GetDone,
)
from tests.unit.client.scripted_node import NAMES, ScriptedCluster, ScriptedNode


def redirect_if_allowed(node: ScriptedNode, request: ClientPut | ClientGet) -> ClientReply:
    if request.may_redirect:
        return Failed(request.id, FailureKind.UNAVAILABLE, "slow", redirect=True)
    return node.respond(request)


@pytest.mark.parametrize("arguments", [("get", "k"), ("put", "k", "v")], ids=str)
def test_a_request_that_every_node_redirects_is_then_executed_by_one(
    cluster: ScriptedCluster, arguments: tuple[str, ...]
) -> None:
    cluster.script(redirect_if_allowed)
    client = cluster.client()
    client.remember(10)
    send = getattr(client, arguments[0])
    send(*arguments[1:])
    [pending] = [pending for pending in client.remembered if pending.key]
    assert sorted(pending.redirected_by) == NAMES

    assert send(*arguments[1:], via="n2").coordinator == "n2"
    assert not client.remembered[-1].redirected_by


@pytest.mark.parametrize(("timeout_s", "is_last"), [(1.0, True), (60.0, False)])
def test_a_redirected_write_gives_up_its_retry_only_if_time_is_short(
    cluster: ScriptedCluster, timeout_s: float, is_last: bool
) -> None:
    client = cluster.client(timeout_s)
    client.remember(1)
    client.put("k", "v")
    assert client.remembered[-1].has_time_for_retry
    cluster.script(redirect_if_allowed)
    client.put("k", "v")
    assert client.remembered[-1].has_time_for_retry != is_last


def rejection(**fields: object) -> Failed:
    return Failed(1, FailureKind.UNAVAILABLE, "rejected", **fields)


@pytest.mark.parametrize(
    ("request_fields", "reply", "proves"),
    [
        ({}, GetDone(1, b"", "n1", ("n1",)), True),
        ({}, rejection(), True),
        ({}, rejection(redirect=True), False),
        ({}, rejection(cause=FailureCause.DEADLINE_EXCEEDED), False),
        ({"key": b""}, rejection(cause=FailureCause.DEADLINE_EXCEEDED), True),  # a health check
        ({"key": b""}, rejection(redirect=True), False),
        ({"is_data_request": False}, rejection(), False),
        ({"abandoned_nodes": ("n1",)}, rejection(), False),
    ],
)
def test_only_a_timely_response_to_a_data_request_ends_a_nodes_silence(
    request_fields: dict[str, object], reply: ClientReply, proves: bool
) -> None:
    pending = SimpleNamespace(
        **{"key": b"k", "is_data_request": True, "abandoned_nodes": ()} | request_fields
    )
    assert _proves_responsive(SimpleNamespace(name="n1"), pending, reply) == proves
