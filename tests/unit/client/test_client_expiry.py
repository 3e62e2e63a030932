"""Tests for how the client validates an expiry, derives it from a TTL and reuses it in retries."""

import math
from collections.abc import Callable
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest

from kvctl.client.results import GetResult
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.dvvset import EMPTY_OBJECT, encode_object, put_version
from kvctl_node.errors import (
    ConditionFailedError,
    FailureKind,
    IndeterminateError,
    InvalidRequestError,
)
from kvctl_node.protocol.client_messages import ClientPut, ClientReply, ClientRequest, Failed
from tests.support.simulated_store import SimulatedStore
from tests.unit.client.scripted_node import Hangup, ScriptedCluster, ScriptedNode

DAY_MS = 86_400_000


@pytest.fixture
def store(tmp_path: Path) -> SimulatedStore:
    return SimulatedStore(tmp_path)


@pytest.mark.parametrize(
    "options",
    [
        *({"ttl_s": ttl_s} for ttl_s in (0, -1, math.nan, math.inf, "10s", True)),
        *({"expires_ms": expires_ms} for expires_ms in (0, 1.5, 1 << 64)),
        {"ttl_s": 1, "expires_ms": 1},
    ],
)
def test_an_invalid_expiry_is_not_sent(cluster: ScriptedCluster, options: dict[str, Any]) -> None:
    with pytest.raises(InvalidRequestError):
        cluster.client().put("k", "v", **options)
    assert not cluster.received(ClientPut)


@pytest.mark.parametrize("may_be_applied", [False, True])
def test_a_ttl_follows_a_clock_correction_until_an_attempt_may_have_been_applied(
    cluster: ScriptedCluster, may_be_applied: bool
) -> None:
    puts: list[ClientPut] = []

    def respond(node: ScriptedNode, put: Any) -> ClientReply:
        puts.append(put)
        if may_be_applied and len(puts) == 1:
            raise Hangup
        if len(puts) == 1 + may_be_applied:
            return Failed(put.id, FailureKind.UNAVAILABLE, "late", "", put.started_ms + DAY_MS)
        return node.respond(put)

    cluster.script(respond)
    cluster.client().put("k", "v", ttl_s=10, blind=True)
    first, *_, last = puts
    assert last.expires_ms == last.started_ms + 10_000
    if may_be_applied:
        # A real node rejects this retry, instead of applying it twice or storing it expired.
        assert last.started_ms == first.started_ms
        assert last.deadline_ms <= last.expires_ms
    else:
        assert last.started_ms - first.started_ms > DAY_MS / 2


def run_for_puts(store: SimulatedStore, write: Callable[[], object]) -> list[ClientPut]:
    """Call `write`, and return the puts that reached the nodes."""
    requests: list[ClientRequest] = []
    store.driver.links.on_request = lambda client, node, request: requests.append(request)
    write()
    return [request for request in requests if isinstance(request, ClientPut)]


@pytest.mark.parametrize(("behind_s", "puts"), [(0, 1), (0.4, 1), (0.6, 2), (2, 2), (3600, 2)])
def test_a_ttl_costs_a_round_trip_only_while_the_clock_is_behind(store, behind_s, puts) -> None:
    client = store.connect(wall_ahead_s=-behind_s)
    assert len(run_for_puts(store, lambda: client.put("k", "v", ttl_s=10, via="n1"))) == puts
    assert client.get("k").expires_ms >= store.nodes.wall_ms + 9_500
    assert len(run_for_puts(store, lambda: client.put("k", "v", ttl_s=10, via="n1"))) == 1


def test_a_lock_is_granted_once_to_clients_that_are_two_seconds_behind(store) -> None:
    store.connect(wall_ahead_s=-2).put("lock:x", "a", if_absent=True, ttl_s=2)
    store.nodes.run_for(1.5)
    with pytest.raises(ConditionFailedError):
        store.connect(wall_ahead_s=-2).put("lock:x", "b", if_absent=True, ttl_s=2)


def test_an_absolute_expiry_in_the_past_is_stored_at_once(store) -> None:
    store.client.put("k", "permanent")
    client = store.connect(wall_ahead_s=-2)
    assert len(run_for_puts(store, lambda: client.put("k", "v", expires_ms=1, via="n1"))) == 1
    assert not client.get("k").found


def test_a_delayed_rejection_restarts_the_ttl_without_setting_the_clock_back(store) -> None:
    client, began_ms = store.connect(wall_ahead_s=-1, timeout_s=20), store.nodes.wall_ms
    store.driver.links.faults["n1", "user"] = StreamFault(delay_s=2)
    client.put("k", "v", ttl_s=60, via="n1")
    assert client.get("k").expires_ms == pytest.approx(began_ms + 61_000, abs=100)


def test_a_put_that_is_merely_slow_is_stored_and_counts_as_no_failure(store) -> None:
    store.driver.links.faults["user", "n1"] = StreamFault(delay_s=0.8)
    store.client.put("k", "v", ttl_s=60, via="n1")
    assert store.client.get("k", via="n2").expires_ms >= store.nodes.wall_ms + 59_000
    assert store.nodes.node("n1").snapshot(store.nodes.now).requests["put"].rejected == 0


@pytest.mark.parametrize(
    ("behind_s", "is_stored"), [(0, True), (0.4, True), (0.6, False), (-3600, False)]
)
def test_a_retry_keeps_its_expiry_unless_the_clock_was_wrong(store, behind_s, is_stored) -> None:
    client, began_ms = store.connect(wall_ahead_s=-behind_s), store.nodes.wall_ms

    def pause_first_node(_: str, node: str, request: ClientRequest) -> None:
        if isinstance(request, ClientPut) and not request.attempt:
            store.nodes.pause(node)

    store.driver.links.on_request = pause_first_node
    with nullcontext() if is_stored else pytest.raises(IndeterminateError, match=r"began|ahead"):
        client.put("k", "v", ttl_s=60)
    expected = pytest.approx(began_ms + 60_000 - behind_s * 1000, abs=5) if is_stored else None
    assert client.get("k").expires_ms == expected


def test_a_retry_does_not_outlast_its_ttl_after_another_put_has_corrected_the_clock(store) -> None:
    client = store.connect(wall_ahead_s=3600)

    def pause_first_node(_: str, node: str, request: ClientRequest) -> None:
        if isinstance(request, ClientPut) and request.key == b"k" and not request.attempt:
            store.nodes.pause(node)

    store.driver.links.on_request = pause_first_node
    with client.batch(raise_errors=False) as batch:
        put = batch.put("k", "v", ttl_s=60, blind=True)
        for number in range(10):
            batch.put(f"other{number}", "v", blind=True)
    assert isinstance(put.error, IndeterminateError)
    assert not client.get("k").found


@pytest.mark.parametrize("key", ["k", "lock"])
@pytest.mark.parametrize("delay_s", [0.9, 1.1])
def test_a_ttl_is_stored_over_a_slow_link(store, key, delay_s) -> None:
    store.client.describe()
    for node in store.nodes.running():
        for link in (("user", node), (node, "user")):
            store.driver.links.faults[link] = StreamFault(delay_s=delay_s)
    store.client.put(key, "v", ttl_s=60)
    store.driver.links.faults.clear()
    assert store.values(key) == [b"v"]


@pytest.mark.parametrize("expires_ms", [None, 1234])
def test_a_version_reports_its_expiry_and_still_has_four_fields(expires_ms: int | None) -> None:
    stored, _ = put_version(
        EMPTY_OBJECT, b"v", actor="n1#1", seen=EMPTY_CONTEXT, stamp_ms=1, expires_ms=expires_ms
    )
    (version,) = GetResult(b"k", encode_object(stored), cluster_id="c").siblings
    assert version == (b"v", False, [("n1", 1)], ("n1", 1))
    assert version.expires_ms == expires_ms
    assert version.to_json().get("expires_ms", "absent") == (expires_ms or "absent")
