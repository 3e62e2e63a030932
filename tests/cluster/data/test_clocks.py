"""Tests for the client in real time: frozen clocks, and the detection of lost connections.

Versioning and quorum guarantees are covered by the scenario, unit and simulation tests.
"""

import time

import pytest

from kvctl.api import Cluster
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError
from tests.support.waiting import wait_until


@pytest.mark.sample(every=2)
@pytest.mark.parametrize("wall_s", [0.0, 4e9], ids=["1970", "2096"])
def test_client_with_a_frozen_clock_works_and_still_times_out(
    three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch, wall_s: float
) -> None:
    gettime = time.clock_gettime
    monkeypatch.setattr(time, "time", lambda: wall_s)
    monkeypatch.setattr(time, "monotonic", lambda: 1.0)
    monkeypatch.setattr(
        time,
        "clock_gettime",
        lambda clock: wall_s if clock == time.CLOCK_REALTIME else gettime(clock),
    )
    client = three_nodes.client(timeout_s=2.0)
    for number in range(20):
        client.put(f"frozen{number}", "v")
        assert client.get(f"frozen{number}").value == b"v"
    with client.batch(16) as batch:
        for number in range(100):
            batch.put(f"batch{number}", "v")
    assert sum(result.key.startswith(b"batch") for result in client.scan()) == 100
    monkeypatch.undo()
    three_nodes.pause("n1", "n2", "n3")
    try:
        monkeypatch.setattr(time, "time", lambda: wall_s)
        monkeypatch.setattr(time, "monotonic", lambda: 1.0)
        with pytest.raises(StoreError):
            client.put("nobody", "v", timeout_s=1.0)
    finally:
        monkeypatch.undo()
        three_nodes.resume("n1", "n2", "n3")


def test_strict_put_without_quorum_fails_definitely_once_failures_are_detected(
    three_nodes: Cluster,
) -> None:
    client = three_nodes.client()
    client.put("ledger", "balanced")
    three_nodes.kill("n2", "n3")
    try:
        # A closed connection is detected quickly. Until then, a put may be indeterminate.
        with pytest.raises((IndeterminateError, UnavailableError)):
            client.put("ledger", "early", mode="strict", via="n1", timeout_s=1.0)
        wait_until(lambda: not any(peer.reachable for peer in client.status("n1").peers.values()))
        for number in range(20):
            with pytest.raises(UnavailableError):
                client.put("ledger", f"refused {number}", mode="strict", via="n1")
    finally:
        three_nodes.start("n2", "n3")
    for node in three_nodes.nodes:
        read = client.get("ledger", r=3, via=node, repair="blocking")
        assert not [v for v in read.siblings if (v.value or b"").startswith(b"refused")]


@pytest.mark.ci
def test_idle_client_reconnects_to_a_restarted_node(three_nodes: Cluster) -> None:
    client = three_nodes.client()
    client.put("anew", "value", w=3)
    for node in three_nodes.nodes:
        assert client.get("anew", via=node).found
    three_nodes.restart("n3")
    assert client.get("anew", via="n3", timeout_s=5.0).value == b"value"
