"""`LabEngine`, which performs the operations of commands as lab steps."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from kvctl.bench.runner import BenchReport, aggregate
from kvctl.bench.worker import WorkerConfig
from kvctl.client import GetResult, KeyValueClient
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.cluster.monitoring.wait import parse_condition
from kvctl.cluster.repair import hints_document
from kvctl.engine import roles
from kvctl.engine.capabilities import Capability
from kvctl.engine.faults import FaultOptions, Healed, Injected, require_supported
from kvctl.engine.key_copies import KeyCopies
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.node_selectors import node_groups
from kvctl.engine.operator_events import OPERATOR
from kvctl.engine.protocols import LineSource, Membership, NodeLogs, Ring
from kvctl.engine.reports import (
    DEAD,
    PAUSED,
    ClusterStatus,
    NodeStatus,
    Rows,
    build_node_status,
    responding_state,
)
from kvctl.errors import WaitTimeoutError
from kvctl.extensions.lab.engine.client import LabClient
from kvctl.extensions.lab.engine.membership import LabMembership
from kvctl.extensions.lab.engine.step_driver import StepDriver
from kvctl.extensions.lab.steps.admin_client import read_copies
from kvctl.extensions.lab.steps.record_text import format_record
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.simulated_cluster.hosts import Host
from kvctl.schemas.replication import HintsDocument
from kvctl_node.causality.dvvset import is_deleted
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.protocol.admin_messages import (
    GOSSIP,
    HINTS,
    REPAIR_STATUS,
    ComparisonRow,
    NoArguments,
    SessionsRequest,
)
from kvctl_node.protocol.link_fault import CLIENT, Link, LinkFault
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot

WAIT_S_MIN = 120.0
"""The shortest timeout of a wait. Simulated time is cheap, and steps make the nodes slower."""


class LabEngine(
    roles.NodeControl,
    roles.MembershipControl,
    roles.NetworkFaults,
    roles.HintControl,
    roles.Repair,
    roles.Copies,
    roles.Events,
):
    """An `Engine` that operates on a lab run.

    A UI can pass its own `take` function to execute and display the steps.
    """

    label = "the lab"
    capabilities = frozenset(
        {
            Capability.SIBLINGS,
            Capability.EXPIRY,
            Capability.REVISIONS,
            Capability.DATA_TYPES,
            Capability.QUORUM_MODES,
            Capability.READ_REPAIR_MODES,
            Capability.LOAD,
            Capability.BENCH,
            Capability.CAPACITIES,
            Capability.MESSAGE_FAULTS,
        }
    )

    def __init__(self, run: Run, take: Callable[[str], object] | None = None) -> None:
        self._driver = StepDriver(run, take)

    @property
    def name(self) -> str:
        return "lab"

    @property
    def config(self) -> ClusterConfig:
        return self._driver.cluster.config

    # ------------------------------------------------------------ data

    def connect(
        self,
        *,
        timeout_s: float,
        dc: str | None = None,
        level: str | None = None,
        allow_stale: bool | None = False,
    ) -> KeyValueClient:
        return LabClient(self._driver, dc=dc, level=level)

    def explain_read(self, result: GetResult) -> Sequence[str]:
        """Describe the record that each responding node holds."""
        sentences = []
        for name in result.replied:
            content = self._driver.cluster.stored_content(name, result.key)
            record = "a tombstone" if content and is_deleted(content) else format_record(content)
            sentences.append(f"{name} holds {record}.")
        return [*sentences, "The storage path is unknown: simulated nodes have no SSTables."]

    def bench(
        self, worker: WorkerConfig, *, clients: int, baseline: bool, keep: bool
    ) -> BenchReport:
        load = worker.options
        if clients > 1 or baseline or keep or load.rate or load.verify or load.interval_s:
            raise self.unsupported("--clients, --yardstick, --keep, --rate, --verify or --interval")
        options = {"--workload": load.workload, "--in-flight": load.in_flight, "--keys": load.keys}
        self._driver.step("bench", options={**options, "--time": f"{load.seconds:g}s"})
        measured = self._driver.cluster.last_bench
        assert measured is not None, "the step stores its measurements"
        return aggregate(*measured)

    # ------------------------------------------------------------ inspection

    def status(self, *, timeout_s: float) -> ClusterStatus:
        cluster = self._driver.cluster
        snapshots = self._driver.admin.connections.query_status(self.config.names, timeout_s=0)
        nodes = tuple(
            _node_status(spec, snapshots.get(spec.name), cluster.hosts[spec.name])
            for spec in self.config.nodes
        )
        status = ClusterStatus(
            cluster=self.name,
            quorum=cluster.quorum,
            epoch=cluster.ring.epoch,
            nodes=nodes,
            linearizable=self.config.linearizable,
        )
        return status.with_details(self.faults(), ())

    def ring(self, *, timeout_s: float) -> Ring:
        return PartitionedRing(self.config, self._driver.cluster.ring)

    def inspect(self, key: bytes, *, timeout_s: float) -> KeyCopies:
        return read_copies(self._driver.cluster, key)

    def gossip(self, *, timeout_s: float | None = None) -> Mapping[str, Mapping[str, MemberBelief]]:
        return self._driver.admin.query_all(GOSSIP, NoArguments())

    def wait(self, condition: str, *, timeout_s: float = WAIT_S_MIN) -> float:
        """Deliver messages and advance the clock until the condition holds."""
        driver, began_s = self._driver, self._driver.cluster.time_s
        find_missing = parse_condition(condition, self.config.names)
        while missing := find_missing(driver.admin):
            if driver.cluster.time_s - began_s > max(timeout_s, WAIT_S_MIN):
                raise WaitTimeoutError(f"timed out waiting for {condition}: {missing.reason}")
            driver.settle()
        return driver.cluster.time_s - began_s

    def events(self, *nodes: str) -> NodeLogs:
        selected = self._driver.select(nodes) if nodes else self._driver.cluster.hosts
        logs = {name: _Lines([]) for name in selected}
        for event in self._driver.cluster.node_events:
            if event.node in logs:
                logs[event.node].unread.append(msgspec.json.encode(event.to_document()))
        return _EventLogs(logs)

    def events_and_actions(self, *nodes: str) -> NodeLogs:
        actions = _Lines([event.to_line() for event in self._driver.cluster.operator_events])
        return _EventLogs({**self.events(*nodes).by_name, OPERATOR: actions})

    def running_nodes(self) -> Collection[str]:
        return self._driver.cluster.running()

    # ------------------------------------------------------------ nodes

    def start(self, *nodes: str, wait: bool = True) -> tuple[str, ...]:
        """Start nodes and wait until they are ready. Skip the wait if other nodes remain down."""
        running = self.running_nodes()
        started = self._each("restart", nodes, lambda name: name not in running)
        if wait and len(self.running_nodes()) < len(self.config.names):
            self._driver.settle()
        elif wait:
            self.wait("ready")
        return started

    def stop(self, *nodes: str, for_s: float | None = None, grace_s: float) -> tuple[str, ...]:
        return self.kill(*nodes)

    def restart(self, *nodes: str, wait: bool = True, rolling: bool = False) -> tuple[str, ...]:
        self.kill(*nodes)
        return self.start(*nodes, wait=wait)

    def kill(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        return self._each("crash", nodes, self.running_nodes().__contains__)

    def pause(self, *nodes: str, for_s: float | None = None) -> tuple[str, ...]:
        return self._each("pause", nodes, self._driver.cluster.responsive_nodes().__contains__)

    def resume(self, *nodes: str) -> tuple[str, ...]:
        paused = {*self.running_nodes()} - {*self._driver.cluster.responsive_nodes()}
        return self._each("resume", nodes, paused.__contains__)

    def wipe(self, *nodes: str, wait: bool = True, force: bool = False) -> tuple[str, ...]:
        killed = self.kill(*nodes)
        wiped = self._each("wipe", nodes, lambda _: True)
        if killed:
            self.start(*killed, wait=wait)
        return wiped

    def members(self) -> Membership:
        return LabMembership(self._driver)

    def _each(
        self, step: str, selectors: Iterable[str], applies: Callable[[str], bool]
    ) -> tuple[str, ...]:
        """Take `step` on each selected node that satisfies `applies`, and return those nodes."""
        names = tuple(filter(applies, self._driver.select(selectors)))
        for name in names:
            self._driver.step(step, name)
        return names

    # ------------------------------------------------------------ network faults

    def check_fault(self, links: Sequence[Link], options: FaultOptions) -> None:
        if any(CLIENT in link for link in links):
            raise self.unsupported("faults on client links")
        hint = "use --drop or --loss 100% to drop all messages on the link"
        require_supported(options, ("drop", "loss", "messages"), self.label, hint)
        if not (options.drop or options.loss == 1):
            error = self.unsupported("dropping only some messages")
            error.advice = hint
            raise error

    def inject_fault(self, links: LinkSelector, options: FaultOptions) -> Injected:
        pairs = links.resolve(self.config.names, node_groups(self.config))
        self.check_fault(pairs, options)
        words = (f"{sender}>{receiver}" for sender, receiver in pairs)
        self._driver.step("cut", *words, options={"--kind": options.messages})
        return Injected(replace(self.faults()[-1], kind=links.kind), self.config.names, ())

    def faults(self) -> tuple[LinkFault, ...]:
        return tuple(self._driver.cluster.faults)

    def heal(self, fault_id: str = "") -> Healed:
        healed = [fault for fault in self.faults() if fault_id in ("", fault.id)]
        if healed:
            self._driver.step("heal", *filter(None, [fault_id]))
        return Healed(healed, ())

    # ------------------------------------------------------------ replication

    def hints(self, *, timeout_s: float | None = None) -> HintsDocument:
        nodes = self._driver.admin
        return hints_document(self, nodes.query_all(HINTS, NoArguments()), nodes.names)

    def hold_hints(self, held: bool) -> HintsDocument:
        self._driver.step("hints", "hold" if held else "release")
        return self.hints()

    def deliver_hints(self, *nodes: str, timeout_s: float) -> HintsDocument:
        raise self.unsupported("delivering hints on demand")

    def compare(
        self, one: str, other: str, partition: int | None, *, timeout_s: float
    ) -> ComparisonRow | None:
        if partition is not None:
            raise self.unsupported("comparing a single token range")
        return self._exchange("merkle", one, other)

    def repair(
        self, *nodes: str, dc: str, timeout_s: float | None, on_progress: Callable[[Rows], None]
    ) -> tuple[ComparisonRow, ...]:
        if dc:
            raise self.unsupported("repairing a data center")
        self._driver.cluster.require_any_running()
        rows: Rows = {}
        running = self.running_nodes()
        for name in self._driver.select(nodes) if nodes else running:
            for peer in running:
                if peer != name and (peer, name) not in rows:
                    if row := self._exchange("repair", name, peer):
                        rows[name, peer] = row
                    on_progress(rows)
        return tuple(rows.values())

    def _exchange(self, step: str, name: str, peer: str) -> ComparisonRow | None:
        """Run an anti-entropy exchange to its end. Return None if the nodes share no ranges."""
        self._driver.step(step, name, peer)
        while True:
            self._driver.settle("1s")
            pairs = self._driver.admin.query_one(name, REPAIR_STATUS, SessionsRequest()).pairs
            row = next((pair for pair in pairs if pair.b == peer), None)
            if row is None or row.finished:
                return row


class _Lines(NamedTuple):
    """A `LineSource` in memory."""

    unread: list[bytes]

    def new_lines(self) -> list[bytes]:
        lines, self.unread[:] = self.unread[:], []
        return lines


class _EventLogs(NamedTuple):
    """The `NodeLogs` for the events that the nodes have emitted so far."""

    by_name: Mapping[str, LineSource]

    def refresh_nodes(self) -> None:
        """Do nothing, because the cluster cannot change while a command reads its events."""

    def close(self) -> None:
        """Do nothing, because no files are open."""


def _node_status(spec: NodeSpec, snapshot: NodeSnapshot | None, host: Host) -> NodeStatus:
    """Build a node's status from its snapshot.

    If the node did not respond, use the state of its simulated host instead.
    """
    state = DEAD if host.node is None else PAUSED
    if snapshot is not None:
        state = responding_state(snapshot)
    return build_node_status(spec, state, snapshot)
