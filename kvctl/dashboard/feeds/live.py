"""The live feed, which polls every node for its status and follows the nodes' events.

Each node is polled by its own coroutine, so a hung node does not delay the others. All requests of
a poll share one frame and one deadline. If a node does not respond, a thread looks up its process.
The process of a responsive node is also looked up once per generation, because only its command
line reveals its version.

The problems that `kvctl status` would report come from the same replies. A thread adds what only
the host knows, such as why a process exited and whether the gateways work.

An event about a node's state triggers an immediate poll of that node. Otherwise, `polling_rate`
sets the schedule.

The feed never modifies the cluster. All of its sockets are opened and closed inside `run`.
"""

import asyncio
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple

import zmq.asyncio
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import NodeResponse, NodeSilent, ProcessStatus
from kvctl.client.sockets import NodeSockets, Socket
from kvctl.dashboard.feeds.base import Clock, FeedError, FeedKind, Sink
from kvctl.dashboard.feeds.cluster_reporter import ClusterReporter
from kvctl.dashboard.feeds.deadline import PollDeadline
from kvctl.dashboard.feeds.divergence_checks import DivergenceChecks
from kvctl.dashboard.feeds.divergent_key_checks import DivergentKeyChecks
from kvctl.dashboard.feeds.event_reader import EventReader, subscribe
from kvctl.dashboard.feeds.poll_connection import PollConnection
from kvctl.dashboard.feeds.polling_rate import STATE_EVENTS, PollSchedule
from kvctl.engine.problems import Problem
from kvctl.engine.reports import NodeReply
from kvctl.paths import ClusterDirectory, cluster_directory
from kvctl.processes.client_load import parse_rows
from kvctl.processes.log_tail import LogTail
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import ProtocolError, StoreError
from kvctl_node.protocol.admin_messages import (
    CHANGES,
    FAULTS,
    HINTS,
    MERKLE_ROOTS,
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
from kvctl_node.protocol.codec import decode_expanded_replies, encode_frame
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.runtime.fd_limits import client_fd_budget, ensure_fd_limit

CONFIG_POLL_INTERVAL_S = 1.0
"""Time between checks for a changed configuration."""
DEADLINE_S = 0.7
"""How long a node has to respond before it is reported as silent."""
FOLLOW_INTERVAL_S = 0.25
PROBLEMS_INTERVAL_S = 5.0
_TICK_S = 0.001
"""How early a timer may fire."""
_POLLED_COMMANDS: tuple[AdminCommand[Any, Any], ...] = (
    HINTS,
    REPAIR_STATUS,
    FAULTS,
    OPERATIONS,
    CHANGES,
    MERKLE_ROOTS,
)
_IDS_PER_POLL = len(_POLLED_COMMANDS) + 2
"""The number of request IDs reserved per poll, so that late replies can be recognized."""


class ProcessInfo(NamedTuple):
    """The state of a node's process according to the operating system."""

    state: ProcessStatus
    version: str = ""
    """The kvctl version that the process runs, or "" if it matches this version."""
    faults: tuple[LinkFault, ...] | None = None
    """The faults in the node's directory, or None if they are unknown."""


ProcessLookup = Callable[[str], ProcessInfo]
"""A function that looks up a node's process. It is called in a worker thread."""


class LiveFeed:
    """A feed that observes one of the current user's running clusters."""

    kind = FeedKind.LIVE

    def __init__(
        self, name: str, *, clock: Clock, look_up: ProcessLookup, home: Path | None = None
    ) -> None:
        """Create the feed. No files or sockets are opened until `run` is called."""
        self._directory: ClusterDirectory = cluster_directory(name, home)
        self._home, self._clock, self._look_up = home, clock, look_up
        self._reporter = ClusterReporter(clock)
        self._schedule = PollSchedule(clock())
        self._wake: dict[str, asyncio.Event] = {}
        self._last_operation: dict[str, int] = {}
        """The sequence number of the last operation that each node reported."""
        self._replies: dict[str, NodeReply | None] = {}
        """Each node's reply to its latest poll, or None if it did not respond."""
        self._client_load = LogTail(self.client_load_path)
        self._resets = 0
        self._roots_changed = asyncio.Event()

    @property
    def client_load_path(self) -> Path:
        """The log from which the feed reads the reports of kvctl's own load generators."""
        return self._directory.client_load_path

    async def run(self, sink: Sink) -> None:
        """Observe the cluster until canceled. Raise `FeedError` if it does not exist."""
        try:
            while True:
                with closing(EventReader(self._directory)) as events, closing(self._client_load):
                    config = first = self._directory.load()
                    self._last_operation = {}
                    while config.cluster_id == first.cluster_id and not events.was_reset:
                        self._reporter.on_config(sink, config, self._resets)
                        await self._observe(config, events, sink)
                        config = self._directory.load()
                    if events.was_reset:
                        self._resets += 1
        except StoreError as error:
            raise FeedError(error.message, error.advice) from error

    async def _observe(self, config: ClusterConfig, events: EventReader, sink: Sink) -> None:
        """Observe the nodes in `config` until they change or the cluster is reset."""
        remote = () if config.made_at else config.nodes  # all nodes, on a second host
        # Each node needs two connections and an open event file.
        ensure_fd_limit(client_fd_budget(3 * len(config.nodes) + len(remote)), "the dashboard")
        sockets = NodeSockets(self._directory.keys, is_exempt=True)
        connections = [PollConnection(sockets, node) for node in config.nodes]
        subscriptions = {node.name: subscribe(sockets, node) for node in remote}
        events.follow(config.names)
        self._replies = {}
        self._schedule = PollSchedule(self._clock(), len(config.nodes))
        self._wake = {spec.name: asyncio.Event() for spec in config.nodes}
        self._roots_changed = asyncio.Event()
        self._roots_changed.set()
        checks = DivergenceChecks(self._directory, config, self._clock)
        key_checks = DivergentKeyChecks(self._directory, config, self._clock)
        tasks = [
            asyncio.ensure_future(self._follow_config(config, sink)),
            asyncio.ensure_future(self._follow_events(events, subscriptions, sink)),
            asyncio.ensure_future(self._follow_problems(sink)),
            asyncio.ensure_future(self._follow_client_load(sink)),
            asyncio.ensure_future(checks.run(sink, self._roots_changed)),
            asyncio.ensure_future(key_checks.run(sink)),
            *(
                asyncio.ensure_future(self._poll_forever(spec, connection, sink))
                for spec, connection in zip(config.nodes, connections, strict=True)
            ),
        ]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
            sockets.close_all()

    async def _follow_config(self, config: ClusterConfig, sink: Sink) -> None:
        """Report changed settings, until the node list or the cluster ID changes."""
        while True:
            await asyncio.sleep(CONFIG_POLL_INTERVAL_S)
            latest = self._directory.load()
            if (latest.nodes, latest.cluster_id) != (config.nodes, config.cluster_id):
                return
            if latest != config:
                config = latest
                self._reporter.on_config(sink, config, self._resets)

    async def _follow_client_load(self, sink: Sink) -> None:
        while True:
            await asyncio.sleep(FOLLOW_INTERVAL_S)
            self._report_client_load(sink)

    def _report_client_load(self, sink: Sink) -> None:
        """Deliver the rows that kvctl's own load generators have logged since the previous call."""
        for row in parse_rows(self._client_load.new_lines()):
            sink.observe(row)

    async def _follow_problems(self, sink: Sink) -> None:
        """Run the checks of `kvctl status` every few seconds, and when a node changes state."""
        checked_states = None
        due_ms = 0.0
        while True:
            await asyncio.sleep(2 * FOLLOW_INTERVAL_S * self._schedule.slowdown)
            if self._replies.keys() != self._wake.keys():
                continue  # A node that has not been polled yet would seem unresponsive.
            replies = {name: reply for name, reply in self._replies.items() if reply}
            nodes = sink.view.nodes.values()
            states = [(node.process, node.answers, node.snapshot.state) for node in nodes]
            if states != checked_states or self._clock() >= due_ms:
                problems = await asyncio.to_thread(self._check_problems, replies)
                self._reporter.update(sink, problems=problems)
                checked_states = states
                due_ms = self._clock() + 1000 * PROBLEMS_INTERVAL_S * self._schedule.slowdown

    def _check_problems(self, replies: Mapping[str, NodeReply]) -> tuple[Problem, ...]:
        from kvctl.cluster.problem_check import check_problems  # noqa: PLC0415 - fast startup

        return check_problems(self._directory.name, self._home, replies)

    # ------------------------------------------------------------ polling

    async def _poll_forever(self, spec: NodeSpec, connection: PollConnection, sink: Sink) -> None:
        name, wake = spec.name, self._wake[spec.name]
        described_hash = ""
        first_id = 0
        is_first = True
        was_running = False
        nonce = version = ""
        while True:
            first_id += _IDS_PER_POLL
            socket = connection.current_socket()
            deadline = PollDeadline(DEADLINE_S * self._schedule.slowdown)
            replies = await self._poll(
                socket, first_id, name, deadline=deadline, describe=not described_hash
            )
            if not is_first:  # After a stall of the dashboard, a run would otherwise seem silent.
                self._report_client_load(sink)
            status = replies.get(0)
            if not isinstance(status, StatusDone):
                process = await asyncio.to_thread(self._look_up, name)
                is_running = process.state is ProcessStatus.RUNNING
                is_new = is_running and not was_running
                was_running = is_running
                if is_new:
                    # The poll may have begun before the process started or was connected, so poll
                    # again before reporting the node as silent.
                    continue
                self._replies[name] = None
                sink.observe(NodeSilent(self._clock(), name, *process))
            else:
                snapshot = status.snapshot
                now_ms = self._clock()
                was_running = True
                for reply in replies.values():
                    if isinstance(reply, Description):
                        self._reporter.on_description(sink, reply)
                        described_hash = snapshot.ring_hash
                if snapshot.ring_hash != described_hash:
                    described_hash = ""  # the ring changed, so fetch it in the next poll
                if nonce != snapshot.nonce and not is_first:  # do not delay the first frame
                    nonce = snapshot.nonce
                    version = (await asyncio.to_thread(self._look_up, name)).version
                topology = _admin_response(replies, CHANGES)
                self._replies[name] = NodeReply(snapshot, topology, connection.transport)
                response = NodeResponse(now_ms, name, deadline.rtt_ms, snapshot, version=version)
                self._report_response(sink, _with_admin_results(response, replies))
            is_first = False
            delay_s = self._schedule.next_poll_delay_s(self._clock())
            await _wait_for_next_poll(wake, delay_s, self._schedule.gap_min_s)

    def _report_response(self, sink: Sink, response: NodeResponse) -> None:
        before = sink.view.nodes[response.node]
        if not before.answers or before.answer.roots != response.roots:
            self._roots_changed.set()
        self._schedule.on_response(response, response.at_ms)
        sink.observe(response)

    async def _poll(
        self,
        socket: zmq.asyncio.Socket,
        first_id: int,
        node: str,
        *,
        deadline: PollDeadline,
        describe: bool,
    ) -> dict[int, ClientReply]:
        """Send one frame of requests, and return the replies keyed by request index.

        These requests also keep operation tracing enabled, because a node traces only while it is
        polled.
        """
        cursor = {"after": self._last_operation.get(node, 0)}
        requests: list[Any] = [
            ClientStatus(first_id),
            *(
                ClientAdmin(first_id + index, command.name, cursor if command is OPERATIONS else {})
                for index, command in enumerate(_POLLED_COMMANDS, 1)
            ),
            *([ClientDescribe(first_id + _IDS_PER_POLL - 1)] if describe else []),
        ]
        replies: dict[int, ClientReply] = {}
        try:
            async with deadline:
                # The send blocks while there is no connection, so requests do not pile up for a
                # node that is down.
                await socket.send(encode_frame(requests))
                while len(replies) < len(requests):
                    parts = await socket.recv_multipart()
                    for reply in _decode_replies(parts[-1]):
                        if first_id <= reply.id < first_id + _IDS_PER_POLL:
                            replies[reply.id - first_id] = reply
        except TimeoutError:
            return {}  # a missing reply would be taken for no hints, or no faults
        traced = _admin_response(replies, OPERATIONS)
        if traced is not None:
            self._last_operation[node] = traced.last
        return replies

    # ------------------------------------------------------------ events

    async def _follow_events(
        self, reader: EventReader, subscriptions: Mapping[str, Socket], sink: Sink
    ) -> None:
        """Deliver recent and new events, until they reveal that the cluster was reset."""
        await asyncio.sleep(FOLLOW_INTERVAL_S)
        # The first read uses a thread because the files may be long. Later reads are cheaper than
        # the thread would be.
        first_read = asyncio.ensure_future(asyncio.to_thread(reader.read, {}))
        try:
            await asyncio.shield(first_read)
        finally:
            # Deliver these events even if this task is canceled. The reader outlives the task, and
            # would not return them again.
            self._report_events(sink, reader, await first_read)
        while not reader.was_reset:
            await asyncio.sleep(FOLLOW_INTERVAL_S)
            self._report_events(sink, reader, reader.read(subscriptions))

    def _report_events(self, sink: Sink, reader: EventReader, events: list[NodeEvent]) -> None:
        if reader.saw_writes and self._schedule.on_activity(self._clock()):
            for wake in self._wake.values():
                wake.set()
        for event in events:
            self._wake_pollers(event)
            sink.observe(event)

    def _wake_pollers(self, event: NodeEvent) -> None:
        """Trigger an immediate poll of the nodes that `event` mentions.

        If the event ends an idle period, poll all nodes.
        """
        was_idle = self._schedule.on_event(event, self._clock())
        involved = (event.node, event.subject)
        for name, wake in self._wake.items():
            if was_idle or (name in involved and isinstance(event, STATE_EVENTS)):
                wake.set()


def _with_admin_results(response: NodeResponse, replies: Mapping[int, ClientReply]) -> NodeResponse:
    hints = _admin_response(replies, HINTS)
    repair = _admin_response(replies, REPAIR_STATUS)
    faults = _admin_response(replies, FAULTS)
    changes = _admin_response(replies, CHANGES)
    traced = _admin_response(replies, OPERATIONS)
    roots = _admin_response(replies, MERKLE_ROOTS)
    return replace(
        response,
        hints=hints.queues if hints else (),
        hints_dropped=hints.dropped if hints else None,
        repair=repair.pairs if repair else (),
        faults=tuple(fault.redacted() for fault in faults.including_hidden) if faults else (),
        operations=traced.operations if traced else (),
        answered=traced.answered if traced else 0,
        changes=changes if changes and changes.pending else None,
        roots=roots.roots if roots else None,
    )


def _decode_replies(frame: bytes) -> list[ClientReply]:
    try:
        return decode_expanded_replies(frame)
    except ProtocolError:
        return []  # the peer speaks a different protocol version


def _admin_response[Response](
    replies: Mapping[int, ClientReply], command: AdminCommand[Any, Response]
) -> Response | None:
    """Return the response to `command`, or None if it is missing or malformed."""
    reply = replies.get(1 + _POLLED_COMMANDS.index(command))
    if not isinstance(reply, AdminDone):
        return None
    try:
        return command.read_answer(reply.result)
    except ProtocolError:
        return None


async def _wait_for_next_poll(wake: asyncio.Event, seconds: float, gap_s: float) -> None:
    """Sleep until the next poll is due, which is normally after `seconds`.

    If `wake` is set during the sleep, return after a further `gap_s` instead.
    """
    loop = asyncio.get_running_loop()
    due = loop.call_later(seconds, wake.set)
    try:
        await wake.wait()
        if loop.time() < due.when() - _TICK_S:
            await asyncio.sleep(gap_s)
    finally:
        due.cancel()
    wake.clear()
