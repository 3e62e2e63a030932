"""Tests for how the client handles a slow node that sends a request elsewhere."""

from functools import partial
from itertools import chain
from types import SimpleNamespace

import pytest

from kvctl.client.attempts import NO_ATTEMPTS, Attempt, AttemptOutcome
from kvctl.client.reachability import ReachabilityQuery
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
from tests.support.waiting import wait_until
from tests.unit.client.scripted_node import (
    NAMES,
    ScriptedCluster,
    ScriptedNode,
    Silence,
    is_health_check,
)
from tests.unit.client.test_failover import break_first_replica


def redirect(request_id: int) -> Failed:
    return Failed(request_id, FailureKind.UNAVAILABLE, "slow", redirect=True)


def redirect_if_allowed(node: ScriptedNode, request: ClientPut | ClientGet) -> ClientReply:
    if request.may_redirect:
        return redirect(request.id)
    return node.respond(request)


@pytest.mark.parametrize(
    ("arguments", "options"),
    [(("get", "k"), {}), (("put", "k", "v"), {}), (("put", "k", "v"), {"ttl_s": 60})],
    ids=["get", "put", "expiring put"],
)
def test_a_request_that_every_node_redirects_is_then_executed_by_one(
    cluster: ScriptedCluster, arguments: tuple[str, ...], options: dict[str, int]
) -> None:
    cluster.script(redirect_if_allowed)
    client = cluster.client()
    client.remember(10)
    send = partial(getattr(client, arguments[0]), **options)
    send(*arguments[1:])
    [pending] = [pending for pending in client.remembered if pending.key]
    assert sorted(pending.attempts.redirected) == NAMES

    assert send(*arguments[1:], via="n2").coordinator == "n2"
    assert not client.remembered[-1].attempts.redirected


def test_a_repeated_redirect_does_not_move_a_request_that_forbids_it(
    cluster: ScriptedCluster,
) -> None:
    def redirect_first(replies: list[ClientReply]) -> list[ClientReply]:
        done = [reply for reply in replies if isinstance(reply, GetDone)]
        return [*(redirect(reply.id) for reply in done), *replies]

    cluster.script(redirect_if_allowed)
    for node in cluster.nodes.values():
        node.pack = redirect_first
    with cluster.client().batch() as batch:
        read = batch.get("k")
    assert (read.error, sorted(read.attempts.redirected)) == (None, NAMES)


def test_a_redirect_withdraws_a_retry_that_is_queued_for_the_same_node(
    cluster: ScriptedCluster,
) -> None:
    def reject_first(replies: list[ClientReply]) -> list[ClientReply]:
        failed = [reply for reply in replies if isinstance(reply, Failed)]
        return [*(Failed(reply.id, FailureKind.NOT_OWNER, "moved") for reply in failed), *replies]

    client, first = cluster.client(), cluster.replicas_for(b"k")[0]
    client.batch()  # This fetches the topology.
    wait_until(lambda: client.put("k", "v").coordinator == first.name, "it is connected")
    first.script(lambda put: redirect(put.id))
    first.pack, received = reject_first, len(first.requests)
    assert client.put("k", "v").coordinator != first.name
    client.status(first.name)  # The node has then received all earlier requests.
    assert sum(isinstance(request, ClientPut) for request in first.requests[received:]) == 1


@pytest.mark.parametrize(
    ("timeout_s", "clock_skew_ms", "is_last"),
    [(1.0, 0, True), (60.0, 0, False), (60.0, 29_000, True)],
)
def test_a_redirected_write_gives_up_its_retry_only_if_time_is_short(
    cluster: ScriptedCluster, timeout_s: float, clock_skew_ms: int, is_last: bool
) -> None:
    client = cluster.client(timeout_s, clock_skew_ms=clock_skew_ms)
    client.remember(1)
    client.put("k", "v")
    assert client.remembered[-1].has_time_for_retry
    cluster.script(redirect_if_allowed)
    client.put("k", "v")
    assert client.remembered[-1].has_time_for_retry != is_last


def test_a_silent_node_stays_avoided_while_it_only_redirects(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    first = break_first_replica(cluster, client, Silence)
    first.script(lambda request: redirect(request.id))
    wait_until(
        lambda: client.status(first.name) and any(map(is_health_check, chain(*first.frames))),
        "the node is checked",
    )
    client.status(first.name)  # The client has then read the response to the check.
    client.remember(1)
    client.put("k", "v")
    assert not client.remembered[-1].attempts.redirected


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
        ({"shows_responsiveness": ReachabilityQuery.shows_responsiveness}, rejection(), False),
        ({"is_data_request": False}, rejection(), False),
        (
            {"attempts": NO_ATTEMPTS.add(Attempt("n1", AttemptOutcome.TIMED_OUT))},
            rejection(),
            False,
        ),
    ],
)
def test_only_a_timely_response_to_a_data_request_ends_a_nodes_silence(
    request_fields: dict[str, object], reply: ClientReply, proves: bool
) -> None:
    usual = {
        "key": b"k",
        "is_data_request": True,
        "attempts": NO_ATTEMPTS,
        "shows_responsiveness": True,
    }
    pending = SimpleNamespace(**usual | request_fields)
    assert _proves_responsive(SimpleNamespace(name="n1"), pending, reply) == proves
