"""Tests for the event loop with real sockets and signals."""

import os
import signal
from unittest.mock import Mock

import pytest

from kvctl_node.ports import Instant
from kvctl_node.runtime.event_loop import EventLoop
from kvctl_node.runtime.faults.host_faults import SystemClock
from kvctl_node.runtime.stop_signal import StopSignal
from tests.unit.node.runtime.runtime_fixtures import EchoNode, FakeEventLog, FakeStorage
from tests.unit.node.runtime.transport.transport_rig import Cluster


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_signal_stops_loop_promptly_and_cleanly(cluster: Cluster, number: signal.Signals) -> None:
    class SignalledNode(EchoNode):
        def start(self, now: Instant) -> None:
            self.due_s = now.monotonic_s + 60.0
            os.kill(os.getpid(), number)

    before, storage = signal.getsignal(number), FakeStorage([])
    transport = cluster.serve("n1").transport
    loop = EventLoop(SignalledNode([]), storage, transport, FakeEventLog([]), Mock(), SystemClock())
    with StopSignal() as stop:
        loop.run(stop)
        assert stop.requested
    assert storage.meta == {"clean_stop": b"1"}
    assert loop.turns <= 3
    assert signal.getsignal(number) is before


def test_signal_interrupts_blocking_poll(cluster: Cluster) -> None:
    transport = cluster.serve("n1").transport
    with StopSignal() as stop:
        transport.watch(stop.descriptor)
        transport.receive(0)
        os.kill(os.getpid(), signal.SIGTERM)
        transport.receive(10_000)
        assert stop.requested
