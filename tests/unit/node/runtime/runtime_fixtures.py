"""Shared helpers for runtime tests: cluster configuration, keys, clients and fakes."""

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import msgspec
import zmq

from kvctl_node.config import ClusterConfig, LimitsConfig, NodeSpec, QuorumConfig
from kvctl_node.coordinator.request_meter import RequestMeter
from kvctl_node.coordinator.tracer import RequestTracer
from kvctl_node.errors import StorageError
from kvctl_node.membership.cluster_clock import ClusterClock
from kvctl_node.ports import Arrivals, Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.ports.pacing import ClientActivity
from kvctl_node.protocol.client_messages import ClientReply, ClientRequest, QuorumSet
from kvctl_node.protocol.codec import decode_expanded_replies, encode_frame
from kvctl_node.protocol.events import NodeEvent, ScreeningStarted
from kvctl_node.protocol.link_fault import LinkFault, decode_faults
from kvctl_node.protocol.peer_messages import PeerFrame
from kvctl_node.runtime.curve_keys import CurveKey, create_keys, key_path, load_key
from kvctl_node.runtime.transport.curve_sockets import connect
from tests.support.ports import free_ports
from tests.support.waiting import wait_until


def make_config(names: tuple[str, ...], limits: LimitsConfig | None = None) -> ClusterConfig:
    ports = iter(free_ports(3 * len(names)))
    specs = tuple(
        NodeSpec(name, client_port=next(ports), peer_port=next(ports), event_port=next(ports))
        for name in names
    )
    return ClusterConfig(
        nodes=specs,
        quorum=QuorumConfig(n=1, r=1, w=1),
        limits=limits or LimitsConfig(),
        cluster_id="c" * 32,
        name="test",
    )


def make_keys(directory: Path, names: tuple[str, ...]) -> Path:
    keys = directory / "keys"
    create_keys(keys, names)
    return keys


def turn_until(condition: Callable[[], bool], *turns: Callable[[], object]) -> None:
    """Call each of `turns` repeatedly, without pausing, until `condition` holds."""

    def take_turns(_pause_s: float) -> None:
        for turn in turns:
            turn()

    wait_until(condition, pause=take_turns)


class Client:
    """A DEALER socket that authenticates with a key, as kvctl does."""

    def __init__(self, endpoint: str, server: CurveKey, own: CurveKey | None) -> None:
        self.context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self.socket = self.context.socket(zmq.DEALER)
        self.socket.setsockopt(zmq.LINGER, 0)
        self.monitor = self.socket.get_monitor_socket()
        if own is None:
            self.socket.connect(endpoint)
        else:
            connect(self.socket, endpoint, own_key=own, server_key=server)

    def send(self, requests: list[ClientRequest]) -> None:
        self.socket.send(encode_frame(requests))

    def replies(self) -> list[ClientReply] | None:
        try:
            return decode_expanded_replies(self.socket.recv(zmq.NOBLOCK))
        except zmq.Again:
            return None

    def has_seen_event(self, events: int) -> bool:
        """Return True if the connection had one of these monitor events since the last call."""
        while self.monitor.poll(0):
            if int.from_bytes(self.monitor.recv_multipart()[0][:2], "little") & events:
                return True
        return False

    def close(self) -> None:
        self.socket.disable_monitor()
        self.context.destroy(linger=0)


def connect_client(
    config: ClusterConfig, keys: Path, node: str, key: CurveKey | None = None
) -> Client:
    return Client(
        config.node(node).client_endpoint,
        load_key(key_path(keys, node)),
        key or load_key(key_path(keys, "client")),
    )


class EchoNode:
    """A fake node that replies to every client request and records all other input."""

    def __init__(self, trace: list[str]) -> None:
        self.trace = trace
        self.outbox = Outbox()
        self.meter = RequestMeter(self.outbox)
        self.clients = ClientActivity()
        self.timers = SimpleNamespace(poll_requested=False, has_polled=True, next_poll_s=0.0)
        self.timers.next_s = lambda: self.due_s
        self.tracer = RequestTracer("n1", self.outbox, ClusterClock(skew_ms=1000), Mock())
        self.drain = SimpleNamespace(
            begin=lambda: trace.append("begin drain"), poll_busy=lambda: False
        )
        self.frames: list[PeerFrame] = []
        self.requests: list[ClientRequest] = []
        self.links: list[tuple[str, bool]] = []
        self.due_s = 1.0

    def start(self, now: Instant) -> None:
        self.outbox.record(ScreeningStarted())

    def turn(self, arrivals: Arrivals, now: Instant) -> Instant:
        self.trace.append("handle")
        self.links.extend(arrivals.links)
        self.frames.extend(arrivals.frames)
        for client, requests in arrivals.requests:
            self.requests.extend(requests)
            for request in requests:
                self.outbox.reply(client, QuorumSet(request.id))
        timers = self.timers
        timers.has_polled, timers.poll_requested = timers.poll_requested or not any(arrivals), False
        return now


class ManualClock:
    """A clock that moves only when the test sets it."""

    def __init__(self) -> None:
        self.at_s = 0.0

    def now(self) -> Instant:
        return Instant(self.at_s, 0)

    def monotonic_s(self) -> float:
        return self.at_s


class FakeStorage:
    """A fake storage engine that records calls. Setting `fail` makes commits raise."""

    def __init__(self, trace: list[str]) -> None:
        self.trace = trace
        self.fail = False
        self.overlaps_sync = True
        self.housekeeping_waits = False
        self.meta: dict[str, bytes] = {}
        self.commit_durations_s = (0.0, 0.0)

    def may_send_before_sync(self) -> bool:
        return self.overlaps_sync

    def begin_commit(self) -> int:
        self.trace.append("begin commit")
        return 7

    def commit(self) -> None:
        self.trace.append("commit")
        if self.fail:
            raise StorageError("the disk is gone.")

    def sync(self) -> None:
        self.trace.append("sync")

    def maintain(self, clients_until_s: float) -> bool:
        self.trace.append("maintain")
        self.clients_until_s = clients_until_s
        return self.housekeeping_waits

    def set_metadata(self, name: str, value: bytes) -> None:
        self.trace.append(f"set {name}")
        self.meta[name] = value


class FakeEventLog:
    """An event log that records its writes and the event kinds."""

    def __init__(self, trace: list[str]) -> None:
        self.trace = trace
        self.kinds: list[str] = []

    def write(self, events: list[NodeEvent], now: Instant) -> None:
        self.trace.append("events")
        self.kinds.extend(event.kind for event in events)


def parse_fault(document: dict[str, Any]) -> LinkFault:
    """Decode a fault as a node reads it from its fault file, or raise `InvalidRequestError`."""
    [fault] = decode_faults(msgspec.json.encode({"faults": [document]}))
    return fault
