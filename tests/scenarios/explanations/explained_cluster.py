"""A simulated cluster that explains the real client's requests, and records what happened."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import msgspec

from kvctl.cli.render.trace import RequestTrace
from kvctl.cli.request_explanation.evidence import Evidence, Operation
from kvctl.cli.request_explanation.text import explain_request
from kvctl.client.client import Client
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.hosts import Host
from kvctl_node.causality.dvvset import EMPTY_OBJECT, StoredObject, decode_object
from kvctl_node.core.node import Node
from kvctl_node.errors import CorruptRecordError, StoreError
from kvctl_node.ports import Arrivals
from kvctl_node.protocol.admin_messages import AdminCommand
from kvctl_node.protocol.client_messages import ClientGet, Failed, GetDone, PutDone
from kvctl_node.protocol.peer_messages import ForwardReply, RelayedPut
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from tests.support.held_change import hold_change

KEY = b"k"
TIMEOUT_S = 5.0
LATE_REPLIES_S = 2.5
"""How long to run on after a request, as `--explain` does while it waits for late replies."""
_ROW = re.compile(r"  (n\d) +(yes|no|R and W|R only|W only)  +(.*)")


@dataclass
class Turn:
    """One turn of a node: its messages, and its record of the key before and after."""

    node: str
    time_s: float
    received: list[tuple[str, Any]]
    before: StoredObject
    topology: ClusterMap | None
    """The newest topology in the node's consensus log at the start of the turn."""
    own_clock_ms: int
    """The time on the host's own clock, which can be wrong."""
    after: StoredObject = EMPTY_OBJECT
    sent: list[tuple[str, Any]] = field(default_factory=list)
    responses: list[PutDone | GetDone | Failed] = field(default_factory=list)
    """The responses to clients, including those sent through a forwarding node.

    Responses to the client's health checks are left out.
    """


class Explained(NamedTuple):
    """A finished request, its explanation, and the turns of all nodes in the meantime."""

    evidence: Evidence
    lines: list[str]
    turns: list[Turn]

    @property
    def rows(self) -> dict[str, tuple[str, str]]:
        """The printed rows: whether each node counted, and what it did."""
        matches = filter(None, map(_ROW.fullmatch, self.lines))
        return {match[1]: (match[2], match[3]) for match in matches}

    @property
    def prose(self) -> str:
        """The printed sentences, without the rows."""
        return " ".join(line for line in self.lines if not line.startswith("  "))


class ExplainedCluster(SimulatedCluster):
    """The cluster, which also acts as the `AdminClient` of a `RequestTrace`."""

    _turns: list[Turn] | None = None

    def __init__(self, *arguments: Any, seed: int = 0, **options: Any) -> None:
        self._health_checks: set[int] = set()
        super().__init__(*arguments, seed=seed, **options)
        self.driver = Driver(self, seed)
        self.client = self.driver.client("client", timeout_s=TIMEOUT_S)
        self.client.describe()

    @property
    def names(self) -> list[str]:
        return list(self.hosts)

    def query(
        self, arguments: Mapping[str, Any], command: AdminCommand[Any, Any], *, may_refuse: bool
    ) -> dict[str, Any]:
        return {
            name: self.command(name, command, **msgspec.structs.asdict(request))
            for name, request in arguments.items()
            if name in self.running() and not self.hosts[name].paused
        }

    def topology_of(self, name: str) -> ClusterMap | None:
        node = self.hosts[name].node
        return None if node is None else node.parts.consensus.topology_log.newest

    def hold_change(self, phase: Phase, **change: object) -> None:
        """Start a change that stops at `phase`, and let the client learn the new ring."""
        hold_change(self, phase, **change)
        self.client.describe()

    def record(self, name: str) -> StoredObject:
        """Return the node's record of the key, which is empty if it is missing or corrupt."""
        try:
            record = self.hosts[name].storage.get(partition_of(KEY, self.config.partitions), KEY)
        except CorruptRecordError:
            return EMPTY_OBJECT
        return EMPTY_OBJECT if record is None else decode_object(record.content)

    def explain(self, operation: Operation, request: Callable[[Client], Any]) -> Explained:
        """Make a request as a command does with `--explain`."""
        traced = RequestTrace(self.client, self, 0.0, TIMEOUT_S)
        self._turns = turns = []
        try:
            outcome = request(self.client)
        except StoreError as error:
            outcome = error
        self.run_for(LATE_REPLIES_S)
        spans = traced.spans(wait=True)
        evidence = Evidence(operation, outcome, spans, traced.attempts(), traced.redirects())
        self._turns = None
        traced.release()
        return Explained(evidence, list(explain_request(evidence)), turns)

    def read(self, via: str, **options: Any) -> Explained:
        return self.explain(
            "read", lambda client: client.get(KEY, via=via, explain=True, **options)
        )

    def write(self, via: str, value: str, **options: Any) -> Explained:
        return self.explain("write", lambda client: client.put(KEY, value, via=via, **options))

    def _turn(self, host: Host, arrivals: Arrivals) -> None:
        self._health_checks.update(
            request.id
            for _, requests in arrivals.requests
            for request in requests
            if isinstance(request, ClientGet) and request.key != KEY
        )
        if self._turns is None:
            super()._turn(host, arrivals)
            return
        received = [
            (message.origin, message.put)
            if isinstance(message, RelayedPut)
            else (frame.sender, message)
            for frame in arrivals.frames
            for message in frame.messages
        ]
        topology, clock_ms = self.topology_of(host.name), self.host_time(host).wall_ms
        turn = Turn(host.name, self.time_s, received, self.record(host.name), topology, clock_ms)
        self._turns.append(turn)
        super()._turn(host, arrivals)
        turn.after = self.record(host.name)

    def send_to_peers(self, node: Node, queues) -> None:
        if self._turns:
            turn = self._turns[-1]
            for peer, messages in queues.items():
                for message in messages:
                    if isinstance(message, RelayedPut):
                        turn.sent += [(target, message.put) for target in (peer, *message.onward)]
                    elif isinstance(message, ForwardReply):
                        turn.responses.append(message.reply)
                    else:
                        turn.sent.append((peer, message))
        super().send_to_peers(node, queues)

    def flush(self, host: Host, node: Node, destinations_max: int | None = None) -> None:
        if self._turns:
            self._turns[-1].responses += [
                reply
                for replies in node.outbox.to_clients.values()
                for reply in replies
                if isinstance(reply, PutDone | GetDone | Failed)
                and reply.id not in self._health_checks
            ]
        super().flush(host, node, destinations_max)
