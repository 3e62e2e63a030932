"""Scriptable fake nodes that use real sockets (CURVE, ROUTER) and the real codec.

All scripted nodes in a test share one store, so together they respond like a cluster. A test
replaces `on_request` to reject requests, ignore them, or close the connection.
"""

import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import zmq

from kvctl.client.batch import Batch
from kvctl.client.client import Client
from kvctl.client.request_builder import RequestBuilder
from kvctl.client.request_loop import RequestLoop
from kvctl.client.zmq_transport import system_environment
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.context_token import decode_token
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    encode_context,
    encode_object,
    put_version,
)
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, TimingConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import (
    RESET_FRAME,
    ClientDescribe,
    ClientGet,
    ClientPut,
    ClientReply,
    ClientRequest,
    ClientScan,
    ClientSetQuorum,
    ClientStatus,
    Description,
    Failed,
    GetDone,
    PutDone,
    PutKind,
    QuorumSet,
    ReplyMessage,
    ScanDone,
    StatusDone,
)
from kvctl_node.protocol.codec import encode_frame
from kvctl_node.protocol.peer_frames import decode_requests
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.runtime.curve_keys import create_keys, key_path, load_key
from tests.support.placing import first_ring
from tests.support.ports import free_ports
from tests.support.waiting import DEADLINE_S, attempts

CLUSTER_ID = "c1"
PARTITIONS = 64
NAMES = ["n1", "n2", "n3"]


def is_health_check(request: ClientRequest) -> bool:
    return isinstance(request, ClientGet) and not request.key


class Reset(Exception):
    """Raised by a script to respond as a node does under `link --reset`."""


class Silence(Exception):
    """Raised by a script to leave the request without a response."""


class Hangup(Exception):
    """Raised by a script to close the connection instead of responding."""


class SharedStore:
    """The data shared by all scripted nodes in a test. Each request ID is applied only once."""

    def __init__(self) -> None:
        self.objects: dict[bytes, StoredObject] = {}
        self.applied: dict[tuple[int, int], bytes] = {}
        self.ring = first_ring([RingNode(name) for name in NAMES], partitions=PARTITIONS, n=3)
        self.endpoints: dict[str, str] = {}
        self.dcs: dict[str, str] = {}

    def respond(self, node: str, request: ClientRequest) -> ClientReply:
        """Return the response of a healthy cluster."""
        if isinstance(request, ClientPut):
            return self.put(node, request)
        if is_health_check(request):
            return Failed(request.id, FailureKind.UNAVAILABLE, "expired")
        if isinstance(request, ClientGet):
            stored = self.objects.get(request.key)
            content = b"" if stored is None else encode_object(stored)
            return GetDone(request.id, content, node, (node,))
        if isinstance(request, ClientScan):
            return self.page(request)
        if isinstance(request, ClientDescribe):
            ring, quorum = self.ring.to_document(), (3, 2, 2, "sloppy")
            members = dict(self.endpoints), self.dcs
            return Description(request.id, CLUSTER_ID, "test", ring, quorum, *members)
        if isinstance(request, ClientStatus):
            return StatusDone(request.id, NodeSnapshot(name=node))
        assert isinstance(request, ClientSetQuorum)
        return QuorumSet(request.id)

    def put(self, node: str, request: ClientPut) -> PutDone:
        """Apply a put, unless its request ID was already applied."""
        identity = (request.client, request.sequence)
        context = self.applied.get(identity)
        if context is None:
            stored = self.objects.get(request.key, EMPTY_OBJECT)
            seen = EMPTY_CONTEXT
            if request.kind == PutKind.OVERWRITE:
                seen = stored.context
            elif request.kind == PutKind.CONTEXT:
                seen = decode_token(request.context, cluster_id=CLUSTER_ID, key=request.key)
            after, new = put_version(
                stored, request.value, actor=f"{node}#1", seen=seen, stamp_ms=1, request=identity
            )
            self.objects[request.key] = after
            context = encode_context(seen.with_dot(new.actor, new.counter, 1))
            self.applied[identity] = context
        siblings = len(self.objects[request.key].siblings)
        result = b"1" if request.kind == PutKind.UPDATE else b""
        return PutDone(request.id, context, siblings, node, (node,), result=result)

    def page(self, request: ClientScan) -> ScanDone:
        """Return the next page in (partition, key) order. Every scan starts with an empty page."""
        if (request.partition, request.key) == (0, b""):
            return ScanDone(request.id, (), 0, b"\x00")
        order = sorted((self.ring.partition_of(key), key) for key in self.objects)
        rest = [
            (partition, key)
            for partition, key in order
            if (partition, key) >= (request.partition, request.key)
            and key.startswith(request.prefix)
        ]
        page, after = rest[: request.limit], rest[request.limit :]
        entries = tuple((key, encode_object(self.objects[key])) for _, key in page)
        if request.keys_only:
            entries = tuple((key, b"") for key, _ in entries)
        following = after[0] if after else (-1, b"")
        return ScanDone(request.id, entries, *following)


class ScriptedNode:
    """A fake node, served by a thread that runs from `start` to `stop`."""

    def __init__(self, name: str, store: SharedStore, keys_dir: Path) -> None:
        self.name = name
        self.store = store
        self.frames: list[list[ClientRequest]] = []
        """Every frame received, in order."""
        self.frames_done = 0
        """Number of frames received and responded to."""
        self.on_request: Callable[[ClientRequest], ClientReply] = self.respond
        self.pack: Callable[[list[ClientReply]], list[ReplyMessage]] = list
        """Hook that converts a frame's replies to the messages that are sent."""
        [self.port] = free_ports(1)
        self._key = load_key(key_path(keys_dir, name))
        self._stopping = threading.Event()
        self._thread: threading.Thread | None = None

    def respond(self, request: ClientRequest) -> ClientReply:
        """Return the response of a healthy node."""
        return self.store.respond(self.name, request)

    @property
    def requests(self) -> list[ClientRequest]:
        """Every request received, in order, except for topology queries and health checks."""
        flat = [request for frame in list(self.frames) for request in frame]
        return [
            request
            for request in flat
            if not (isinstance(request, ClientDescribe) or is_health_check(request))
        ]

    def start(self, secret: str | None = None) -> None:
        """Bind and start serving, reusing the previous port after a restart."""
        self._stopping.clear()
        bound = threading.Event()
        self._thread = threading.Thread(
            target=self._serve, args=(bound, secret or self._key.secret), daemon=True
        )
        self._thread.start()
        assert bound.wait(DEADLINE_S)
        self.store.endpoints[self.name] = f"tcp://127.0.0.1:{self.port}"

    def stop(self) -> None:
        """Close the socket and stop the thread. To clients, this looks like a killed node."""
        if self._thread is not None:
            self._stopping.set()
            self._thread.join(DEADLINE_S)
            assert not self._thread.is_alive()
            self._thread = None

    def _serve(self, bound: threading.Event, secret: str) -> None:
        context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        try:
            while not self._stopping.is_set():
                socket = context.socket(zmq.ROUTER)
                socket.linger = 0
                socket.curve_server = True
                socket.curve_secretkey = secret.encode()
                self._bind(socket)
                bound.set()
                try:
                    while not self._stopping.is_set():
                        if socket.poll(5):
                            self._handle_frame(socket)
                except Hangup:
                    pass
                finally:
                    socket.close(0)
        finally:
            context.term()

    def _bind(self, socket: zmq.Socket[bytes]) -> None:
        """Bind with retries, because closing a socket does not release its port immediately."""
        for _ in attempts(f"port {self.port} to be released"):
            with suppress(zmq.ZMQError):
                socket.bind(f"tcp://127.0.0.1:{self.port}")
                return

    def _handle_frame(self, socket: zmq.Socket[bytes]) -> None:
        client, data = socket.recv_multipart()
        requests = decode_requests(data)
        self.frames.append(requests)
        replies: list[ClientReply] = []
        for request in requests:
            try:
                replies.append(self.on_request(request))
            except Silence:
                continue
            except Reset:
                socket.send_multipart([client, RESET_FRAME])
        if replies:
            socket.send_multipart([client, encode_frame(self.pack(replies))])
        self.frames_done += 1

    def script(self, handler: Callable[[ClientPut | ClientGet], ClientReply]) -> None:
        """Route all subsequent puts and gets to `handler`."""

        def on_request(request: ClientRequest) -> ClientReply:
            is_scripted = isinstance(request, ClientPut | ClientGet)
            return handler(request) if is_scripted else self.respond(request)

        self.on_request = on_request

    def reject(self, kind: int, message: str = "refused.", hint: str = "try later.") -> None:
        """Reject all subsequent puts and gets with the given failure."""
        self.script(lambda request: Failed(request.id, kind, message, hint))

    def stop_responding(self, *, applying: bool = False) -> None:
        """Stop responding to puts and gets, but still apply them if `applying` is set."""

        def drop_response(request: ClientRequest) -> ClientReply:
            if applying:
                self.respond(request)
            raise Silence

        self.script(drop_response)

    def hang_up(self, *, applying: bool = False) -> None:
        """Close the connection on the next put or get, then resume normal service."""

        def close(request: ClientRequest) -> ClientReply:
            self.on_request = self.respond
            if applying:
                self.respond(request)
            raise Hangup

        self.script(close)


class ClientParts(NamedTuple):
    """A client's request loop and request builder."""

    loop: RequestLoop
    builder: RequestBuilder

    def batch(self, in_flight: int = 256, **options: Any) -> Batch:
        """Create a batch on this request loop and builder, as `Client.batch` does."""
        self.loop.refresher.start()
        self.loop.refresher.wait_for_topology()
        return Batch(self.loop, self.builder, in_flight, **options)


class ScriptedCluster:
    """Three scripted nodes that share a store, and their clients."""

    def __init__(self, directory: Path) -> None:
        self.keys_dir = directory / "keys"
        create_keys(self.keys_dir, NAMES)
        self.store = SharedStore()
        self.nodes = {name: ScriptedNode(name, self.store, self.keys_dir) for name in NAMES}
        self._clients: list[Client | RequestLoop] = []

    def start(self) -> None:
        for node in self.nodes.values():
            node.start()

    def script(self, handler: Callable[[ScriptedNode, ClientPut | ClientGet], ClientReply]) -> None:
        """Route all subsequent puts and gets on every node to `handler`."""
        for node in self.nodes.values():
            node.script(partial(handler, node))

    def reject(self, kind: int, message: str = "refused.", hint: str = "try later.") -> None:
        """Make every node reject all subsequent puts and gets with the given failure."""
        self.script(lambda _, request: Failed(request.id, kind, message, hint))

    def stop_responding(self) -> None:
        """Make every node stop responding to puts and gets."""
        for node in self.nodes.values():
            node.stop_responding()

    def kill(self, *names: str) -> None:
        for name in names:
            self.nodes[name].stop()

    def config(self, *, clock_skew_ms: int = 0, dc: str = "") -> ClusterConfig:
        """Return the client configuration. `dc` gives each node's data center as one letter."""
        specs = tuple(
            NodeSpec(name, client_port=node.port, dc=dc[index : index + 1])
            for index, (name, node) in enumerate(self.nodes.items())
        )
        return ClusterConfig(
            specs,
            QuorumConfig(n=3, r=2, w=2),
            partitions=PARTITIONS,
            cluster_id=CLUSTER_ID,
            name="test",
            timing=TimingConfig(clock_skew_ms=clock_skew_ms),
            replicas=dict(Counter(dc)),
        )

    def client(self, timeout_s: float = 5.0, *, clock_skew_ms: int = 0, dc: str = "") -> Client:
        """Return a new client, which `stop` closes."""
        config = self.config(clock_skew_ms=clock_skew_ms, dc=dc)
        client = Client(config, self.keys_dir, timeout_s=timeout_s)
        self._clients.append(client)
        return client

    def parts(self, timeout_s: float = 5.0) -> ClientParts:
        """Return a client's components, for tests that inspect requests. `stop` closes the loop."""
        loop = RequestLoop(self.config(), system_environment(self.config(), self.keys_dir))
        self._clients.append(loop)
        return ClientParts(loop, RequestBuilder(self.config(), loop, timeout_s))

    def replicas_for(self, key: bytes) -> list[ScriptedNode]:
        """Return the key's replicas in preference-list order."""
        ring = self.store.ring
        return [self.nodes[name] for name in ring.owners_of(ring.partition_of(key))]

    def received[Request](self, kind: type[Request]) -> list[Request]:
        """Return the requests of type `kind` that any node received."""
        return [request for frame in self.received_frames(kind) for request in frame]

    def received_frames[Request](self, kind: type[Request]) -> list[list[Request]]:
        """Return the received requests of type `kind`, grouped by frame."""
        frames = [frame for node in self.nodes.values() for frame in node.frames]
        return [[request for request in frame if isinstance(request, kind)] for frame in frames]

    def stop(self) -> None:
        """Close the clients and stop the nodes."""
        for client in self._clients:
            client.close()
        self.kill(*NAMES)
