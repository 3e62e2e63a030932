"""The live feed: asks every node for its status regularly, and follows its events.

Each node has its own coroutine, so a node that hangs does not delay the others. All questions to a
node are in one frame, with one deadline. If a node does not answer, a thread looks up its process;
once in its life also if it answers, because only its command line tells its version.
Events are read where the nodes write them down, as `kvctl events` does; so the feed begins with the
last ones before it. A second host does not have those files, and subscribes to the nodes. An event
about the state of a node makes the feed ask that node at once. `pace` says how often it asks
otherwise.

The feed changes nothing in the cluster. It opens and closes all its sockets inside `run`.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from heapq import merge
from operator import attrgetter
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import msgspec
import zmq
import zmq.asyncio

from kvctl.analysis.feeds.base import Clock, FeedError, FeedKind, Sink
from kvctl.analysis.feeds.refresh_rate import SOONEST_MS, STATE_EVENTS, Pace
from kvctl.analysis.model.observation import (
    ClusterSeen,
    DeclaredNode,
    NodeAnswered,
    NodeSilent,
    ProcessWord,
)
from kvctl.client.sockets import NodeSockets, Socket
from kvctl.cluster.monitoring.logs import NodeFiles
from kvctl.paths import ClusterDirectory, cluster_directory
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.errors import ProtocolError, StoreError
from kvctl_node.protocol.admin_messages import (
    CHANGES,
    FAULTS,
    HINTS,
    OPERATIONS,
    REPAIR_STATUS,
    AdminCommand,
)
from kvctl_node.protocol.client_messages import (
    AdminDone,
    ClientAdmin,
    ClientDescribe,
    ClientReply,
    ClientStatus,
    Description,
    StatusDone,
)
from kvctl_node.protocol.codec import decode_each_reply, encode_frame
from kvctl_node.protocol.events import KEY_EVENTS, NodeEvent, read_event
from kvctl_node.runtime.fd_limits import allow_open_files, client_files
from kvctl_node.topology.initial import founding_map

LOOK_INTERVAL_S = 1.0
"""Time between checks for new or removed nodes."""
DEADLINE_S = 0.7
"""A node that has not answered by then counts as silent."""
RECONNECT_MS, RECONNECT_MAX_MS = 100, 1000
FOLLOW_INTERVAL_S = 0.25
_ABOUT_WRITES = tuple(f'"kind":"{kind}"'.encode() for kind in KEY_EVENTS)
PAST_EVENTS_MAX = 200
"""So many events of each node are told that happened before, or while the dashboard was suspended.
"""
_TICK_S = 0.001
"""Timers may fire this much early."""
_ASKED: tuple[AdminCommand[Any, Any], ...] = (HINTS, REPAIR_STATUS, FAULTS, OPERATIONS, CHANGES)
_QUESTIONS = len(_ASKED) + 2
"""Ids for one round of questions. They identify late answers to an earlier round."""

Answer = TypeVar("Answer")


class ProcessSeen(NamedTuple):
    """What the operating system says of a node's process."""

    word: ProcessWord
    version: str = ""
    """The version of kvctl that it runs, if it is another than this one."""


ProcessLookup = Callable[[str], ProcessSeen]
"""Looks up the process of a node; called in a thread."""


class LiveFeed:
    """Observes one cluster of the current user."""

    kind = FeedKind.LIVE

    def __init__(
        self, name: str, *, clock: Clock, look_up: ProcessLookup, home: Path | None = None
    ) -> None:
        """Nothing is opened before `run`."""
        self._directory: ClusterDirectory = cluster_directory(name, home)
        self._clock = clock
        self._look_up = look_up
        self._seen: ClusterSeen | None = None
        self._pace = Pace(clock())
        self._wake: dict[str, asyncio.Event] = {}
        self._operations: dict[str, int] = {}
        """Node → the number of the last operation that it reported."""
        self._cluster_id = ""
        """The cluster that they belong to."""

    async def run(self, sink: Sink) -> None:
        """Observe until cancelled. Raises `FeedError` if the cluster does not exist."""
        try:
            config = self._directory.load()
            while True:
                self._tell_cluster(sink, self._from_config(config))
                config = await self._observe(config, sink)
        except StoreError as error:
            raise FeedError(error.message, error.hint) from error

    async def _observe(self, config: ClusterConfig, sink: Sink) -> ClusterConfig:
        """Observe these nodes until the cluster has others. Returns the new configuration."""
        far = () if config.made_at else config.nodes  # a second host does not note where it is
        # A connection with each node, and its file.
        allow_open_files(client_files(2 * len(config.nodes) + len(far)), "the dashboard")
        sockets = NodeSockets(self._directory.keys)
        opened = [_open(sockets, one) for one in config.nodes]
        subscriptions = [_subscribe(sockets, one) for one in far]
        self._wake = {spec.name: asyncio.Event() for spec in config.nodes}
        if config.cluster_id != self._cluster_id:
            self._cluster_id, self._operations = config.cluster_id, {}
        watching = asyncio.ensure_future(self._until_other_nodes(config))
        tasks = [
            watching,
            asyncio.ensure_future(self._follow(subscriptions, sink)),
            *(
                asyncio.ensure_future(self._ask_for_ever(spec, socket, sink))
                for spec, socket in zip(config.nodes, opened, strict=True)
            ),
        ]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
            return watching.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            for socket in opened:
                socket.close()
            sockets.close_all()

    async def _until_other_nodes(self, config: ClusterConfig) -> ClusterConfig:
        """Wait until the configuration names other nodes or another cluster, and return it."""
        latest = config
        while (latest.nodes, latest.cluster_id) == (config.nodes, config.cluster_id):
            await asyncio.sleep(LOOK_INTERVAL_S)
            latest = self._directory.load()
        return latest

    # ------------------------------------------------------------ the cluster as a whole

    def _from_config(self, config: ClusterConfig) -> ClusterSeen:
        """The facts known before any node has answered."""
        quorum = config.quorum
        return ClusterSeen(
            self._clock(),
            config.name,
            tuple(
                DeclaredNode(
                    spec.name,
                    endpoint=spec.client_endpoint,
                    zone=spec.zone,
                    capacity=spec.capacity,
                    dc=spec.dc,
                )
                for spec in config.nodes
            ),
            founding_map(config).ring.to_document(),
            quorum.n,
            quorum.r,
            quorum.w,
            quorum.mode,
            config.cluster_id,
            config.level,
        )

    def _tell_cluster(self, sink: Sink, seen: ClusterSeen) -> None:
        if (
            self._seen is None
            or msgspec.structs.replace(seen, at_ms=self._seen.at_ms) != self._seen
        ):
            self._seen = seen
            sink.observe(seen)

    def _on_description(self, sink: Sink, said: Description) -> None:
        assert self._seen is not None
        n, r, w, mode = said.quorum
        changed = msgspec.structs.replace(
            self._seen, at_ms=self._clock(), ring=said.ring, n=n, r=r, w=w, mode=mode
        )
        self._tell_cluster(sink, changed)

    # ------------------------------------------------------------ asking

    async def _ask_for_ever(self, spec: NodeSpec, socket: zmq.asyncio.Socket, sink: Sink) -> None:
        loop, wake = asyncio.get_running_loop(), self._wake[spec.name]
        described_hash = ""
        first_id = 0
        is_first = True
        life = version = ""
        while True:
            began_s = loop.time()
            first_id += _QUESTIONS
            replies = await self._ask(socket, first_id, spec.name, describe=not described_hash)
            status = replies.get(0)
            if not isinstance(status, StatusDone):
                process = await asyncio.to_thread(self._look_up, spec.name)
                if is_first and process.word is ProcessWord.RUNNING:
                    # Making the first connection takes longer on a busy machine.
                    is_first = False
                    continue
                sink.observe(NodeSilent(self._clock(), spec.name, *process))
            else:
                snapshot = status.snapshot
                for reply in replies.values():
                    if isinstance(reply, Description):
                        self._on_description(sink, reply)
                        described_hash = snapshot.ring_hash
                if snapshot.ring_hash != described_hash:
                    described_hash = ""  # the ring changed: ask for it next time
                now_ms, rtt_ms = self._clock(), (loop.time() - began_s) * 1000
                if life != snapshot.nonce and not is_first:  # the first picture does not wait
                    life = snapshot.nonce
                    version = (await asyncio.to_thread(self._look_up, spec.name)).version
                hints, repair = _told(replies, HINTS), _told(replies, REPAIR_STATUS)
                faults, changes = _told(replies, FAULTS), _told(replies, CHANGES)
                traced = _told(replies, OPERATIONS)
                answer = NodeAnswered(
                    now_ms,
                    spec.name,
                    round(rtt_ms, 3),
                    snapshot,
                    hints.queues if hints else (),
                    repair.pairs if repair else (),
                    faults.faults if faults else (),
                    traced.operations if traced else (),
                    traced.answered if traced else 0,
                    changes if changes and changes.pending else None,
                    version,
                )
                self._pace.on_answer(answer, now_ms)
                sink.observe(answer)
            is_first = False
            await _pause(wake, self._pace.until_next_round_s(self._clock()))

    async def _ask(
        self, socket: zmq.asyncio.Socket, first_id: int, node: str, *, describe: bool
    ) -> dict[int, ClientReply]:
        """Send one frame of questions. Returns the answers, by the number of their question.

        A node traces operations only while somebody asks for them, as this does.
        """
        known = {"after": self._operations.get(node, 0)}
        questions: list[Any] = [
            ClientStatus(first_id),
            *(
                ClientAdmin(first_id + place, one.name, known if one is OPERATIONS else {})
                for place, one in enumerate(_ASKED, 1)
            ),
            *([ClientDescribe(first_id + _QUESTIONS - 1)] if describe else []),
        ]
        replies: dict[int, ClientReply] = {}
        try:
            async with asyncio.timeout(DEADLINE_S):
                # Without a connection this waits, so that no questions queue up for a node that is
                # away.
                await socket.send(encode_frame(questions))
                while len(replies) < len(questions):
                    parts = await socket.recv_multipart()
                    for reply in _decoded(parts[-1]):
                        if first_id <= reply.id < first_id + _QUESTIONS:
                            replies[reply.id - first_id] = reply
        except TimeoutError:
            pass  # the answers that came in time are used
        told = _told(replies, OPERATIONS)
        if told is not None:
            self._operations[node] = told.last
        return replies

    # ------------------------------------------------------------ following

    async def _follow(self, subscriptions: Sequence[Socket], sink: Sink) -> None:
        """Tell what the nodes write down, from the last events before this on, and what they
        publish. The view takes an event once, however often it comes."""
        files = NodeFiles(self._directory, EVENT_FILE)
        await asyncio.sleep(FOLLOW_INTERVAL_S)
        # In a thread, because the files may be long. Later a thread costs more than the reading.
        events = await asyncio.to_thread(new_events, files)
        while True:
            for event in merge(events, *map(_published, subscriptions), key=attrgetter("at_ms")):
                self._wake_for(event)
                sink.observe(event)
            await asyncio.sleep(FOLLOW_INTERVAL_S)
            files.look_for_nodes()
            events = new_events(files)

    def _wake_for(self, event: NodeEvent) -> None:
        """Ask at once whom the event is about; all if it ends a quiet time."""
        is_news = self._pace.on_event(event, self._clock())
        about = (event.node, event.fields.get("peer"), event.fields.get("member"))
        for name, wake in self._wake.items():
            if is_news or (name in about and event.kind in STATE_EVENTS):
                wake.set()


def new_events(files: NodeFiles) -> list[NodeEvent]:
    """The last events of each node since the last call, by time."""
    each = (_last_events(file.new_lines()) for file in files.by_name.values())
    return list(merge(*each, key=attrgetter("at_ms")))


def _published(socket: Socket) -> Iterator[NodeEvent]:
    """The last events that a node has sent since the last call."""
    lines = []
    while socket.poll(0):
        lines.append(socket.recv_multipart()[-1])
    return _last_events(lines)


def _last_events(lines: Iterable[bytes]) -> Iterator[NodeEvent]:
    """Those about single writes are left out: they are many, and operations show them."""
    others = (line for line in lines if not any(kind in line for kind in _ABOUT_WRITES))
    events = map(read_event, deque(others, maxlen=PAST_EVENTS_MAX))
    return (event for event in events if event is not None)


def _open(sockets: NodeSockets, node: NodeSpec) -> zmq.asyncio.Socket:
    socket = sockets.open(node.name, reconnect_ms=RECONNECT_MS)
    socket.setsockopt(zmq.RECONNECT_IVL_MAX, RECONNECT_MAX_MS)
    socket.connect(node.client_endpoint)
    return zmq.asyncio.Socket.from_socket(socket)


def _subscribe(sockets: NodeSockets, node: NodeSpec) -> Socket:
    socket = sockets.open(node.name, kind=zmq.SUB, reconnect_ms=RECONNECT_MAX_MS)
    socket.subscribe(b"")
    socket.connect(node.event_endpoint)
    return socket


def _decoded(frame: bytes) -> list[ClientReply]:
    try:
        return decode_each_reply(frame)
    except ProtocolError:
        return []  # not a node of this version


def _told(replies: Mapping[int, ClientReply], command: AdminCommand[Any, Answer]) -> Answer | None:
    """The answer to a command; None if it is missing or malformed."""
    reply = replies.get(1 + _ASKED.index(command))
    if not isinstance(reply, AdminDone):
        return None
    try:
        return command.read_answer(reply.result)
    except ProtocolError:
        return None


async def _pause(wake: asyncio.Event, seconds: float) -> None:
    """Wait until the next round. If `wake` is set before, wait only `SOONEST_MS` longer."""
    loop = asyncio.get_running_loop()
    due = loop.call_later(seconds, wake.set)
    try:
        await wake.wait()
        if loop.time() < due.when() - _TICK_S:
            await asyncio.sleep(SOONEST_MS / 1000)
    finally:
        due.cancel()
    wake.clear()
