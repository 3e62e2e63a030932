"""The loop on real sockets, and what real signals do to it."""

from __future__ import annotations

import os
import signal
from typing import Any

import pytest

from kvctl_node.errors import StorageError
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientDescribe
from kvctl_node.runtime.event_loop import EventLoop
from kvctl_node.runtime.machine import SystemClock
from kvctl_node.runtime.sockets.zmq_transport import ZmqTransport
from kvctl_node.runtime.stop_signal import StopSignal
from tests.unit.node.runtime.runtime_fixtures import (
    EchoNode,
    FakeStorage,
    Journal,
    wait_until,
)
from tests.unit.node.runtime.sockets.transport_rig import Cluster


def loop_on(transport: ZmqTransport, node: EchoNode, storage: Any) -> EventLoop:
    return EventLoop(node, storage, transport, Journal([]), SystemClock())


def test_a_client_hears_nothing_of_a_turn_whose_commit_failed(cluster: Cluster) -> None:
    transport, storage = cluster.serve("n1").transport, FakeStorage([])
    loop, client = loop_on(transport, EchoNode(), storage), cluster.client()
    client.send([ClientDescribe(1)])
    wait_until(lambda: bool(client.replies()), lambda: loop.turn(5))

    storage.fail = True
    client.send([ClientDescribe(2)])
    with pytest.raises(StorageError):
        # The request may take a few turns to arrive; these have nothing to commit but fail too.
        loop.turn(5000)
    assert transport.client_traffic.messages_out == 1
    assert client.replies() is None


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_ends_the_loop_at_once_and_cleanly(
    cluster: Cluster, number: signal.Signals
) -> None:
    class SignalledNode(EchoNode):
        def start(self, now: Instant) -> None:
            self.wakeup_s = 60.0
            os.kill(os.getpid(), number)

    before, storage = signal.getsignal(number), FakeStorage([])
    loop = loop_on(cluster.serve("n1").transport, SignalledNode(), storage)
    with StopSignal() as stop:
        loop.run(stop)
        assert stop.requested
    assert storage.meta == {"clean_stop": b"1"}
    assert loop.turns <= 2
    assert signal.getsignal(number) is before


def test_a_signal_makes_a_waiting_poll_return(cluster: Cluster) -> None:
    transport = cluster.serve("n1").transport
    with StopSignal() as stop:
        transport.watch(stop.descriptor)
        transport.receive(0)
        os.kill(os.getpid(), signal.SIGTERM)
        transport.receive(10_000)
        assert stop.requested
