"""A simulated cluster whose network and clock are controlled by lab steps.

The clock is stopped between steps. Each step advances it by two milliseconds, during which nodes do
their immediate work and automatically delivered messages arrive.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from copy import copy
from functools import partial

from msgspec.structs import asdict, replace

from kvctl.analysis.cluster_view.snapshot import StateChange
from kvctl.bench.workload import KEY_PREFIX, WorkloadClient, WorkloadOptions
from kvctl.cluster.membership.finalize import removable_nodes
from kvctl.cluster.membership.restore_votes import are_disks_known, forced_admission_request
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.config_diff import with_capacities
from kvctl.engine.node_selectors import check_names
from kvctl.engine.operator_events import OperatorAction
from kvctl.extensions.lab.steps.admin_client import LabAdminClient
from kvctl.extensions.lab.steps.args import StepError
from kvctl.extensions.lab.steps.event_log import EntryKind, JournalEntry
from kvctl.extensions.lab.steps.in_flight import InFlightMessage
from kvctl.extensions.lab.steps.message_labels import GOSSIP
from kvctl.extensions.lab.steps.record_text import describe_request, format_bytes, join_names
from kvctl.extensions.lab.steps.traced_cluster import CRASH_POINTS, TracedCluster
from kvctl.extensions.simulated_cluster.client import SimulatedClient
from kvctl.extensions.simulated_cluster.hosts import WALL_START_MS, CrashMoment
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize
from kvctl_node.config import NodeSpec
from kvctl_node.coordinator.base import RequestCoordinator
from kvctl_node.coordinator.update import UpdateCoordinator
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.protocol.admin_messages import CANCEL, CHANGE, CHANGES, LOST, NoArguments
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientReply, PutDone, PutKind
from kvctl_node.protocol.link_fault import Link, LinkFault
from kvctl_node.protocol.peer_frames import decode_peer_frame
from kvctl_node.protocol.peer_messages import (
    ReplicaGetReply,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaRefused,
    ReplicaSame,
)
from kvctl_node.protocol.register_messages import KeyAccepted, KeyPromise, KeyState

STEP_S = 0.002
"""The simulated duration of one step."""
WAIT_MAX_S = 6.0
"""How far `time` advances in search of an event. It exceeds a node's default timeouts."""
SETTLE_ROUNDS_MAX = 1000
FILL_S_MAX = 10.0
CONSENSUS_TIMEOUT_S = 10.0
"""Enough time for a majority of members to reach consensus, if consensus is possible."""
DECOMMISSION_POLL_S = 0.5
"""The interval between checks of whether a leaving node can be stopped."""
REPLICA_RESPONSES = (ReplicaPutAck, ReplicaPutReport, ReplicaSame, ReplicaGetReply, ReplicaRefused)
PAXOS_RESPONSES: dict[type, str] = {
    KeyState: "response",
    KeyPromise: "promise",
    KeyAccepted: "vote",
}
"""The replies that count toward a round of a linearizable key, and the noun for each."""


class SteppedCluster(TracedCluster):
    """A cluster with a method for each step. The methods record their effects in the journal."""

    _cuts = 0
    fill_replies: tuple[ClientReply | None, ...] = ()
    """The reply to each write of the latest `fill`, or None if it got no reply."""
    _shares_before_change: Mapping[str, float] = {}
    _before_change: tuple[NodeSpec, ...] = ()
    """The node specs from before the most recent membership change."""

    # ------------------------------------------------------------ node lookup

    def require_node(self, name: str) -> str:
        """Return `name`, or raise `StoreError` if the node does not exist."""
        check_names(self.config.names, [name])
        return name

    def require_running(self, name: str) -> str:
        """Return `name`, or raise `StepError` if the node is down."""
        if self.hosts[self.require_node(name)].node is None:
            raise StepError(f"{name} is down", hint=f"start it with `restart {name}`")
        return name

    def require_stopped(self, name: str) -> str:
        """Return `name`, or raise `StepError` if the node is running."""
        if self.hosts[self.require_node(name)].node is not None:
            raise StepError(f"{name} is still running", hint=f"stop it first with `crash {name}`")
        return name

    def require_any_running(self) -> str:
        """Return the name of a running node, or raise `StepError` if all nodes are down."""
        for name in self.running():
            return name
        raise StepError("no nodes are running", hint="start a node with `restart NODE`")

    def pick_coordinator(self, key: bytes, via: str) -> str:
        """Return the node that should receive a client's request for `key`.

        Use `via` if it is set. Otherwise prefer a running primary replica, as the real client does.
        """
        if via:
            return self.require_running(via)
        any_node = self.require_any_running()
        primaries = self.ring.owners_of(self.ring.partition_of(key))
        return next((name for name in primaries if name in self.running()), any_node)

    # ------------------------------------------------------------ clients

    def submit(
        self, client: str, via: str, request: ClientPut | ClientGet, *, defer: bool = False
    ) -> None:
        """Send a client's request to a node.

        If `defer` is set, hold the request back and send it in the same frame as the next request
        to that node.
        """
        op, argument = describe_request(request)
        text = format_bytes(request.key)
        if op == "put":
            text += f" = {argument}"
        elif argument:
            text += f" {argument}"
        if isinstance(request, ClientPut):
            request = replace(
                request, client=self.client_ids.setdefault(client, len(self.client_ids) + 1)
            )
        self.pending_requests[request.id] = (client, request)
        self.requested_keys.pop(request.key, None)
        self.requested_keys[request.key] = None
        self.journal.append(JournalEntry(EntryKind.ASKED, via, text, client, op))
        batch = self.deferred_requests.setdefault(via, [])
        batch.append(request)
        if not defer:
            self.send(via, *self.deferred_requests.pop(via))

    def await_reply(self, request_id: int, seconds: float = 10.0) -> ClientReply:
        """Wait for the reply to a request. Raise `StepError` on timeout."""
        if not self.run_until(lambda: request_id in self.replies, seconds):
            raise StepError(
                "a node required for this step is paused or too slow to respond",
                hint="use `resume NODE` to resume the node, or `slow NODE` to reset its speed",
            )
        return self.replies[request_id]

    def wait_out_forwarded_write(self, client: str) -> None:
        """Wait until the client's last overwrite can no longer be applied.

        The wait is needed only if a node may have forwarded that write before crashing. The
        forwarded write could then still arrive and replace a later one. The real client waits in
        the same way.
        """
        logged = self.log.last_request(client)
        if logged is None or logged.request.id in self.log.replies:
            return
        request, host = logged.request, self.hosts[logged.node]
        is_overwrite = isinstance(request, ClientPut) and request.kind == PutKind.OVERWRITE
        is_primary = host.name in self.ring.owners_of(self.ring.partition_of(request.key))
        has_died = WALL_START_MS + host.ended_s * 1000 >= logged.at_ms
        left_ms = request.deadline_ms + self.config.timing.clock_skew_ms - self.wall_ms
        if is_overwrite and not is_primary and has_died and left_ms > 0:
            self.note("", f"{client} waited for any write forwarded by {host.name} to expire")
            self.advance_time(left_ms / 1000)

    def build_retry(self, client: str) -> ClientPut | ClientGet | None:
        """Return a retry of the client's last request, or None if the client has sent none.

        Only a rejected write is certain not to have been applied. In every other case the attempt
        number is incremented, so that nodes can deduplicate the write.
        """
        logged = self.log.last_request(client)
        if logged is None:
            return None
        request, reply = logged.request, self.log.replies.get(logged.request.id)
        if isinstance(request, ClientPut) and not (reply and reply.is_rejection):
            request = replace(request, attempt=request.attempt + 1)
        fresh = self.get_request("")
        return replace(request, id=fresh.id, deadline_ms=fresh.deadline_ms)

    @contextmanager
    def _auto_deliver(self) -> Iterator[None]:
        """Deliver new messages automatically for the duration of a `with` block.

        Journal entries made inside the block are discarded.
        """
        interceptor, self.network.intercept = self.network.intercept, None
        journal_start = len(self.journal)
        try:
            yield
            self.run_for(STEP_S)
        finally:
            self.network.intercept = interceptor
        del self.journal[journal_start:]

    def fill(self, count: int, key: str, value: str) -> None:
        """Write `count` keys, delivering the resulting messages automatically.

        `$n` in the key or value is replaced by a counter that starts at 1.
        """
        requests = [
            self.put_request(key.replace("$n", str(number)), value.replace("$n", str(number)))
            for number in range(1, count + 1)
        ]
        by_coordinator: dict[str, list[ClientPut]] = {}
        for request in requests:
            batch = by_coordinator.setdefault(self.pick_coordinator(request.key, ""), [])
            batch.append(replace(request, needs_primaries=True))
        with self._auto_deliver():
            for via, batch in by_coordinator.items():
                self.send(via, *batch)
            self.run_until(lambda: all(put.id in self.replies for put in requests), FILL_S_MAX)
        first, last = key.replace("$n", "1"), key.replace("$n", str(count))
        keys = first if first == last else f"{first} to {last}"
        self.fill_replies = tuple(self.replies.get(put.id) for put in requests)
        stored = sum(isinstance(reply, PutDone) for reply in self.fill_replies)
        if stored == count:
            self.note("", f"wrote {pluralize(count, 'key')} ({keys})")
        else:
            self.note("", f"wrote only {stored:,} of {pluralize(count, 'key')} ({keys})")

    def bench(self, options: WorkloadOptions) -> None:
        """Run a workload, verify every response, and then delete the workload's keys.

        Messages are delivered automatically while the workload runs.
        """
        with self._auto_deliver():
            client = SimulatedClient(self)
            load = WorkloadClient(client, options, 1, clock=lambda: self.time_s)
            load.preload(retry=False)
            measurement = load.run()
            self.last_bench = options, [measurement]
            with client.batch(raise_errors=False) as batch:
                for key in list(client.keys(f"{KEY_PREFIX}{options.run:x}/", partial=True)):
                    batch.delete(key)
        requests, errors = (
            pluralize(measurement.ops, "request"),
            pluralize(measurement.errors, "error"),
        )
        self.note("", f"the benchmark completed {requests} with {errors}")
        if measurement.errors:
            self.note("", f"first error: {measurement.samples[0]}")
        if batch.failed:
            self.note("", f"could not delete {pluralize(batch.failed, 'benchmark key')}")

    def list_keys(self, prefix: str) -> None:
        """Find the keys that start with `prefix`, and store them in `scanned_keys`.

        The scan's messages are delivered automatically.
        """
        with self._auto_deliver():
            self.scanned_keys = list(SimulatedClient(self).keys(prefix))
        self.note("", f"the scan returned {pluralize(len(self.scanned_keys), 'key')}")

    # ------------------------------------------------------------ messages

    def deliver(self, flights: Iterable[InFlightMessage]) -> None:
        """Deliver the messages in order. A message to a node that is down is lost."""
        for flight in flights:
            self.in_flight.flights.remove(flight)
            if self.hosts[flight.receiver].node is None:
                self.note_message(EntryKind.LOST, flight)
                continue
            self.note_message(EntryKind.ARRIVED, flight)
            request, heartbeats_before = (
                self._awaiting_coordinator(flight),
                self._receiver_heartbeats(flight),
            )
            journal_start = len(self.journal)
            # A reply that completes a Paxos round starts the next one, which has a new tally.
            quorum = None if request is None else request.current_quorum
            self.arrive(flight.receiver, decode_peer_frame(flight.data))
            if request is not None and type(flight.message) not in PAXOS_RESPONSES:
                quorum = request.current_quorum
            if quorum is not None:
                count = sum(
                    min(group.count_members(quorum.acked), group.needed) for group in quorum.groups
                )
                noun = PAXOS_RESPONSES.get(type(flight.message), "response")
                required = pluralize(quorum.needed, f"required {noun}")
                text = f"has {count} of {required}"
                if request is not None and quorum.is_reached and request.awaits_primary(quorum):
                    text += ", but waits for a primary replica"
                self._insert_receipt(journal_start, flight, text)
            heartbeats = self._receiver_heartbeats(flight)
            newer = [
                name for name in heartbeats if heartbeats[name] > heartbeats_before.get(name, 0)
            ]
            if newer:
                self._insert_receipt(
                    journal_start, flight, f"received newer heartbeats for {join_names(newer)}"
                )

    def _insert_receipt(self, index: int, flight: InFlightMessage, text: str) -> None:
        """Insert a journal entry that describes what a delivered message contained.

        The entry goes before those that describe how the receiver reacted.
        """
        self.journal.insert(index, JournalEntry(EntryKind.HAPPENED, flight.receiver, text))

    def _receiver_heartbeats(self, flight: InFlightMessage) -> dict[str, int]:
        """Return the heartbeats that the receiver of a gossip message currently knows.

        Return {} if the message is not gossip.
        """
        if flight.label.kind.group != GOSSIP:
            return {}
        host = self.hosts[flight.receiver]
        liveness = self.node(host.name).liveness_view(self.host_time(host))
        return {name: peer.heartbeat for name, peer in liveness.items() if name != host.name}

    def _awaiting_coordinator(self, flight: InFlightMessage) -> RequestCoordinator | None:
        """Return the receiver's unfinished request that is waiting for this response, if any."""
        in_flight = self.node(flight.receiver).parts.requests.in_flight
        request = in_flight.coordinated.get(getattr(flight.message, "id", 0))
        is_read_response = isinstance(flight.message, ReplicaSame | ReplicaGetReply)
        if isinstance(request, UpdateCoordinator) and is_read_response:
            return None  # Its tally counts only the acknowledgments of the write that follows.
        if (
            isinstance(flight.message, (*REPLICA_RESPONSES, *PAXOS_RESPONSES))
            and request is not None
            and not request.answered
        ):
            return request
        return None

    def drop(self, flights: Iterable[InFlightMessage]) -> None:
        """Drop the messages."""
        for flight in flights:
            self.in_flight.flights.remove(flight)
            self.note_message(EntryKind.LOST, flight)

    def duplicate(self, flights: Iterable[InFlightMessage]) -> None:
        """Insert a duplicate immediately after each message."""
        for flight in flights:
            index = self.in_flight.flights.index(flight)
            self.in_flight.flights.insert(index + 1, copy(flight))
            self.note("", f"{flight.name} was duplicated")

    def delay(self, flights: Iterable[InFlightMessage], seconds: float) -> None:
        """Schedule the messages for automatic delivery after `seconds`."""
        arrives_s = self.time_s + seconds
        for flight in flights:
            flight.arrives_s = arrives_s
            self.time.at(arrives_s, partial(self._deliver_delayed, flight, arrives_s))
            self.note("", f"{flight.name} will arrive in {format_duration(seconds)}")

    def _deliver_delayed(self, flight: InFlightMessage, arrives_s: float) -> None:
        if flight in self.in_flight.flights and flight.arrives_s == arrives_s:
            self.deliver([flight])

    def settle(self, seconds: float = 0.0) -> None:
        """Deliver messages until none are in flight and at least `seconds` have elapsed."""
        if not (self.in_flight.flights or seconds):
            self.note("", "no messages are in flight")
        end_s = self.time_s + seconds
        for _ in range(SETTLE_ROUNDS_MAX):
            if not self.in_flight.flights:
                self.run_until(lambda: bool(self.in_flight.flights), max(0.0, end_s - self.time_s))
            if not self.in_flight.flights:
                return
            self.deliver(list(self.in_flight.flights))
            self.run_for(STEP_S)

    def set_auto_delivery(self, groups: Collection[str], *, enabled: bool) -> None:
        """Switch the message groups between automatic and manual delivery."""
        update = self.auto_groups.update if enabled else self.auto_groups.difference_update
        update(groups)
        if enabled:
            self.deliver(
                [flight for flight in self.in_flight.flights if flight.label.kind.group in groups]
            )
        mode = "delivered automatically" if enabled else "held for manual delivery"
        for group in groups:
            self.note("", f"messages in the `{group}` group will be {mode}")

    # ------------------------------------------------------------ time

    def advance_time(self, seconds: float) -> None:
        """Advance the clock. Messages that await manual delivery stay in flight."""
        self.note("", f"time advanced by {format_duration(seconds)}", waited_s=seconds)
        self.run_for(seconds)

    def advance_to_next_event(self) -> None:
        """Advance the clock to the next journal entry, by at most `WAIT_MAX_S`."""
        began_s, journal_start = self.time_s, len(self.journal)
        has_event = self.run_until(lambda: len(self.journal) > journal_start, WAIT_MAX_S)
        waited_s = self.time_s - began_s
        text = f"time advanced by {format_duration(waited_s)}"
        if not has_event:
            text += " with no events"
        entry = JournalEntry(EntryKind.HAPPENED, "", text, waited_s=waited_s)
        self.journal.insert(journal_start, entry)

    # ------------------------------------------------------------ hosts and links

    def crash(self, name: str) -> None:
        """Kill a node immediately, as with SIGKILL."""
        self.log_action(OperatorAction.KILL, name)
        self.kill(name, "crashed with its disk intact")

    def crash_during_write(self, name: str, step: CrashMoment) -> None:
        """Make a node crash at the given point in its next turn that writes a record."""
        self.hosts[name].crash_point = step
        self.note(name, f"will crash during its next write, {CRASH_POINTS[step]}")

    def restart(self, name: str) -> None:
        """Start a node on its existing disk, stopping it first if it is running."""
        if self.hosts[name].node is not None:
            self.log_action(OperatorAction.STOP, name)
            self.kill(name, "stopped")
        self.log_action(OperatorAction.START, name)
        self.start(name)

    def reboot(self, name: str) -> None:
        """Simulate a power failure, then start the node.

        A power failure can lose recent commits, so the node versions later writes as a new actor.
        """
        if self.hosts[name].node is not None:
            self.log_action(OperatorAction.KILL, name)
        self.power_off(name)
        self.log_action(OperatorAction.START, name)
        self.start(name)

    def cut_links(self, links: Collection[Link], kind: str = "") -> None:
        """Drop all future messages on the links, or only messages of the given kind."""
        labels = [
            f"{sender}<>{receiver}" for sender, receiver in sorted(links) if sender < receiver
        ]
        labels = [label for label in labels if tuple(reversed(label.split("<>"))) in links]
        labels += [
            f"{sender}>{receiver}"
            for sender, receiver in sorted(links)
            if (receiver, sender) not in links
        ]
        options = {"loss": 1.0, "messages": kind} if kind else {"drop": True}
        fault = LinkFault(
            id=f"f{self._cuts + 1}", kind="link", links=tuple(sorted(links)), **options
        )
        fault.validate()
        self._cuts += 1
        self.faults.append(fault)
        description = f"{'link' if len(labels) == 1 else 'links'} {join_names(labels)}"
        text = (
            f"`{kind}` messages will be dropped on {description}" if kind else f"cut {description}"
        )
        self.note("", f"{text} (fault {fault.id})")
        label = "cut links" if fault.cuts else "link fault"
        self.state_changes.append(StateChange(self.wall_ms, "", label))

    def heal_links(self, fault_id: str = "") -> None:
        """Heal one fault, or all faults if `fault_id` is empty."""
        self.faults = [fault for fault in self.faults if fault_id not in ("", fault.id)]
        active = join_names(fault.id for fault in self.faults)
        text = f"healed fault {fault_id} (still active: {active})"
        self.note("", text if self.faults else "healed all links")
        self.state_changes.append(StateChange(self.wall_ms, "", "heal"))

    def backup(self, name: str) -> None:
        """Save a snapshot of a node's disk."""
        self.backups[name] = self.snapshot_disk(name)
        self.note(name, "was backed up")

    # ------------------------------------------------------------ operator commands

    def purge_tombstone(self, name: str, key: bytes) -> None:
        """Purge a key's tombstone from one node.

        Real tombstone GC does this only after all members agree.
        """
        self.node(name).parts.replica.drop(self.ring.partition_of(key), key)
        self._take_turn(self.hosts[name])

    def change_membership(self, change: MembershipChange) -> None:
        """Start a membership change that adds nodes, removes nodes or changes their capacity.

        Raise `StoreError` if the cluster rejects the change.
        """
        self._admit_new_disks()
        self.plan(change)
        self._before_change = self.config.nodes
        via = self._remaining_member(change)
        self._shares_before_change = self.node(via).parts.consensus.topology_log.newest.shares
        if change.gives_up:
            self._mark_lost(via, change.leaving)
        new = [self.add_host(spec.name, spec.dc) for spec in change.joining]
        self.change_members(via, add=new, remove=change.leaving, capacities=change.capacities)
        self.config = with_capacities(self.config, change.capacities)
        if change.leaving:
            self._retire_when_drained(change.leaving)

    def cancel_change(self) -> None:
        """Roll back the membership change in progress. Raise `StoreError` if that is rejected."""
        via = self.require_any_running()
        topology = self.node(via).parts.consensus.topology_log.newest
        if topology.is_changing and topology.shares != self._shares_before_change:
            raise InvalidRequestError(
                "cannot cancel the membership change: its first step has already completed",
                hint="let the change finish, then make the opposite change",
            )
        self.command(via, CANCEL)
        before = {spec.name: spec for spec in self._before_change}
        nodes = tuple(before.get(spec.name, spec) for spec in self.config.nodes)
        self.config = replace(self.config, nodes=nodes)
        self._retire_when_drained([name for name in self.config.names if name not in before])

    def plan(self, change: MembershipChange) -> None:
        """Compute what a membership change would move, and store the result in `last_plan`."""
        self.last_plan = self.command(
            self._remaining_member(change), CHANGE, **asdict(change.request())
        )

    def _remaining_member(self, change: MembershipChange) -> str:
        """Return a responsive member that the change does not remove."""
        for name in self.responsive_nodes():
            if name in self.ring.members and name not in change.leaving:
                return name
        raise InvalidRequestError(
            "the membership change requires a running node that will remain in the cluster"
        )

    def _admit_new_disks(self) -> None:
        """Force the admission of new disks if too few members are left to vote.

        `kvctl node` does the same on a real cluster.
        """
        nodes = LabAdminClient(self)
        if forced := forced_admission_request(nodes):
            via, request = forced
            self.note(
                "",
                "wiped nodes rejoined without consensus because too many nodes lost their disks",
            )
            self.command(via, LOST, **asdict(request))
            self.run_until(lambda: are_disks_known(nodes.broadcast(CHANGES)), CONSENSUS_TIMEOUT_S)

    def _mark_lost(self, via: str, names: Collection[str]) -> None:
        """Reach consensus that the nodes' disks are permanently lost."""
        self.command(via, LOST, names=names)

        def is_agreed() -> bool:
            status = LabAdminClient(self).query_one(via, CHANGES, NoArguments())
            return set(names) <= set(status.lost)

        if not self.run_until(is_agreed, CONSENSUS_TIMEOUT_S):
            raise UnavailableError(f"cannot reach consensus on force-removing {join_names(names)}")

    def _retire_when_drained(self, names: Collection[str]) -> None:
        """Stop each departing node that the cluster has finished with.

        If any departing nodes remain, check them again later.
        """
        for name in removable_nodes(tuple(names), LabAdminClient(self).broadcast(CHANGES)):
            if self.hosts[name].node is not None:
                self.kill(name, "left the cluster and stopped")
            self.hosts[name].retired = True
            nodes = tuple(spec for spec in self.config.nodes if spec.name != name)
            self.config = replace(self.config, nodes=nodes)
        remaining = [name for name in names if name in self.config.names]
        if remaining:
            self.time.after(DECOMMISSION_POLL_S, partial(self._retire_when_drained, remaining))
