"""A simulated cluster whose network and clock are controlled by lab steps.

The clock is stopped between steps. Each step advances it by two milliseconds, during which nodes do
their immediate work and automatically delivered messages arrive.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from copy import copy
from functools import partial

from msgspec.structs import asdict, replace

from kvctl.bench.workload import KEY_PREFIX, WorkloadClient, WorkloadOptions
from kvctl.cluster.config.diff import with_capacities
from kvctl.cluster.membership.change_request import WantedChange
from kvctl.cluster.membership.finalize import dispensable
from kvctl.cluster.membership.readmit import are_disks_known, forced_admission
from kvctl.cluster.node_selectors import check_names
from kvctl.lab.steps.admin_client import LabNodes
from kvctl.lab.steps.args import StepError
from kvctl.lab.steps.in_flight import Flight
from kvctl.lab.steps.journal import Entry, EntryKind
from kvctl.lab.steps.message_labels import GOSSIP, listed, text_of
from kvctl.lab.steps.traced_cluster import CRASH_POINTS, WatchedCluster
from kvctl.sim.client import VirtualClient
from kvctl.sim.hosts import WALL_START_MS, DeathStep
from kvctl.text.durations import format_duration
from kvctl.text.plural import counted
from kvctl_node.config import NodeSpec
from kvctl_node.coordinator.base import RequestCoordinator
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

STEP_S = 0.002
"""The simulated duration of one step."""
WAIT_MAX_S = 6.0
"""How far `time` advances in search of an event. It exceeds a node's default timeouts."""
SETTLE_ROUNDS_MAX = 1000
FILL_S_MAX = 10.0
AGREEING_S = 10.0
"""Enough time for a majority of members to reach consensus, if consensus is possible."""
LOOK_S = 0.5
"""The interval between checks of whether a leaving node can be stopped."""
ANSWERS = (ReplicaPutAck, ReplicaPutReport, ReplicaSame, ReplicaGetReply, ReplicaRefused)


class SteppedCluster(WatchedCluster):
    """A cluster with a method for each step. The methods record their effects in the journal."""

    _cuts = 0
    _before_change: tuple[NodeSpec, ...] = ()
    """The node specs from before the most recent membership change."""

    # ------------------------------------------------------------ node lookup

    def existing(self, name: str) -> str:
        """Return `name`, or raise `StoreError` if the node does not exist."""
        check_names(self.config.names, [name])
        return name

    def started(self, name: str) -> str:
        """Return `name`, or raise `StepError` if the node is down."""
        if self.hosts[self.existing(name)].node is None:
            raise StepError(f"{name} is down", hint=f"start it with `restart {name}`")
        return name

    def stopped(self, name: str) -> str:
        """Return `name`, or raise `StepError` if the node is running."""
        if self.hosts[self.existing(name)].node is not None:
            raise StepError(f"{name} is still running", hint=f"stop it first with `crash {name}`")
        return name

    def somebody(self) -> str:
        """Return the name of a running node, or raise `StepError` if all nodes are down."""
        for name in self.running():
            return name
        raise StepError("no nodes are running", hint="start one with `restart NODE`")

    def door(self, key: bytes, named: str) -> str:
        """Return the node that should receive a client's request for `key`.

        Use `via` if it is set. Otherwise prefer a running primary replica, as the real client does.
        """
        if named:
            return self.started(named)
        any_node = self.somebody()
        primaries = self.ring.owners_of(self.ring.partition_of(key))
        return next((name for name in primaries if name in self.running()), any_node)

    # ------------------------------------------------------------ clients

    def ask(
        self, client: str, via: str, request: ClientPut | ClientGet, *, waits: bool = False
    ) -> None:
        """Send a client's request to a node.

        If `defer` is set, hold the request so that it shares a frame with the next one to that
        node.
        """
        op, text = "get", text_of(request.key)
        if isinstance(request, ClientPut):
            request = replace(
                request, client=self.writers.setdefault(client, len(self.writers) + 1)
            )
            op = "del" if request.value is None else "put"
            text += "" if request.value is None else f" = {text_of(request.value)}"
        self.asked[request.id] = (client, request.key)
        self.keys_asked.pop(request.key, None)
        self.keys_asked[request.key] = None
        self.journal.append(Entry(EntryKind.ASKED, via, text, client, op))
        batch = self.waiting.setdefault(via, [])
        batch.append(request)
        if not waits:
            self.send(via, *self.waiting.pop(via))

    def answer(self, request_id: int, seconds: float = 10.0) -> ClientReply:
        """Wait for the reply to a request. Raise `StepError` on timeout."""
        if not self.run_until(lambda: request_id in self.replies, seconds):
            raise StepError(
                "a node required for this step is paused or too slow to respond",
                hint="use `resume NODE` to unpause it, or `slow NODE` to reset its speed",
            )
        return self.replies[request_id]

    def outwait_forwarder(self, client: str) -> None:
        """Wait for the client's last overwrite to expire if a crashed node may have forwarded it.

        The real client does the same, because the forwarded write could still arrive and replace a
        later one.
        """
        logged = self.log.last_of(client)
        if logged is None or logged.request.id in self.log.replies:
            return
        request, host = logged.request, self.hosts[logged.node]
        is_overwrite = isinstance(request, ClientPut) and request.kind == PutKind.OVERWRITE
        is_primary = host.name in self.ring.owners_of(self.ring.partition_of(request.key))
        has_died = WALL_START_MS + host.ended_s * 1000 >= logged.at_ms
        left_ms = request.deadline_ms + self.config.timing.clock_skew_ms - self.wall_ms
        if is_overwrite and not is_primary and has_died and left_ms > 0:
            self.note("", f"{client} waited for any write forwarded by {host.name} to expire")
            self.pass_time(left_ms / 1000)

    def again(self, client: str) -> ClientPut | ClientGet | None:
        """Return a retry of the client's last request, or None if the client has sent none.

        Only a rejected write is certain not to have been applied. In every other case the attempt
        number is incremented, so that nodes can deduplicate the write.
        """
        logged = self.log.last_of(client)
        if logged is None:
            return None
        request, reply = logged.request, self.log.replies.get(logged.request.id)
        if isinstance(request, ClientPut) and not (reply and reply.is_refusal):
            request = replace(request, attempt=request.attempt + 1)
        fresh = self.get_request("")
        return replace(request, id=fresh.id, deadline_ms=fresh.deadline_ms)

    @contextmanager
    def _past_the_air(self) -> Iterator[None]:
        """Deliver new messages automatically within the block, and discard its journal entries."""
        interceptor, self.network.keep = self.network.keep, None
        journal_start = len(self.journal)
        try:
            yield
            self.run_for(STEP_S)
        finally:
            self.network.keep = interceptor
        del self.journal[journal_start:]

    def fill(self, count: int, key: str, value: str) -> None:
        """Write `count` keys with automatic delivery. `$n` in the key or value counts from 1."""
        requests = [
            self.put_request(key.replace("$n", str(number)), value.replace("$n", str(number)))
            for number in range(1, count + 1)
        ]
        by_coordinator: dict[str, list[ClientPut]] = {}
        for request in requests:
            by_coordinator.setdefault(self.door(request.key, ""), []).append(request)
        with self._past_the_air():
            for via, batch in by_coordinator.items():
                self.send(via, *batch)
            self.run_until(lambda: all(put.id in self.replies for put in requests), FILL_S_MAX)
        first, last = key.replace("$n", "1"), key.replace("$n", str(count))
        keys = first if first == last else f"{first} to {last}"
        stored = sum(isinstance(self.replies.get(put.id), PutDone) for put in requests)
        if stored == count:
            self.note("", f"wrote {counted(count, 'key')} ({keys})")
        else:
            self.note("", f"wrote only {stored:,} of {counted(count, 'key')} ({keys})")

    def bench(self, options: WorkloadOptions) -> None:
        """Run a workload with automatic delivery, verify every response, and delete its keys."""
        with self._past_the_air():
            client = VirtualClient(self)
            load = WorkloadClient(client, options, 1, clock=lambda: self.time_s)  # type: ignore[arg-type]
            load.preload()
            measurement = load.run()
            self.measured = options, [measurement]
            with client.batch() as batch:
                for key in list(client.keys(f"{KEY_PREFIX}{options.run:x}/")):
                    batch.put(key, None)
        requests, errors = counted(measurement.ops, "request"), counted(measurement.errors, "error")
        self.note("", f"the benchmark completed {requests} with {errors}")
        if measurement.errors:
            self.note("", f"first error: {measurement.samples[0]}")

    def list_keys(self, prefix: str) -> None:
        """Scan for keys with automatic delivery, and store them in `scanned_keys`."""
        with self._past_the_air():
            self.listed = list(VirtualClient(self).keys(prefix))
        self.note("", f"the scan returned {counted(len(self.listed), 'key')}")

    # ------------------------------------------------------------ messages

    def deliver(self, flights: Iterable[Flight]) -> None:
        """Deliver the messages in order. A message to a node that is down is lost."""
        for flight in flights:
            self.air.flights.remove(flight)
            if self.hosts[flight.receiver].node is None:
                self.tell_of(EntryKind.LOST, flight)
                continue
            self.tell_of(EntryKind.ARRIVED, flight)
            request, heartbeats_before = self._waiting_for(flight), self._heartbeats_at(flight)
            journal_start = len(self.journal)
            self.arrive(flight.receiver, decode_peer_frame(flight.data))
            quorum = None if request is None else request.counted
            if quorum is not None:
                count = sum(min(group.among(quorum.acked), group.needed) for group in quorum.groups)
                self._tell_first(
                    journal_start,
                    flight,
                    f"has {count} of {counted(quorum.needed, 'required response')}",
                )
            heartbeats = self._heartbeats_at(flight)
            newer = [
                name for name in heartbeats if heartbeats[name] > heartbeats_before.get(name, 0)
            ]
            if newer:
                self._tell_first(
                    journal_start, flight, f"received newer heartbeats for {listed(newer)}"
                )

    def _tell_first(self, place: int, flight: Flight, text: str) -> None:
        """Journal what a message conveyed, ahead of the entries for the receiver's reaction."""
        self.journal.insert(place, Entry(EntryKind.HAPPENED, flight.receiver, text))

    def _heartbeats_at(self, flight: Flight) -> dict[str, int]:
        """Return the heartbeats that a gossip message's receiver knows, or {} for other kinds."""
        if flight.told.kind.group != GOSSIP:
            return {}
        host = self.hosts[flight.receiver]
        liveness = self.node(host.name).beliefs(self.now_of(host))
        return {name: peer.heartbeat for name, peer in liveness.items() if name != host.name}

    def _waiting_for(self, flight: Flight) -> RequestCoordinator | None:
        """Return the receiver's unfinished request that is waiting for this response, if any."""
        in_flight = self.node(flight.receiver).parts.requests.in_flight
        request = in_flight.coordinated.get(getattr(flight.message, "id", 0))
        if isinstance(flight.message, ANSWERS) and request is not None and not request.answered:
            return request
        return None

    def drop(self, flights: Iterable[Flight]) -> None:
        """Drop the messages."""
        for flight in flights:
            self.air.flights.remove(flight)
            self.tell_of(EntryKind.LOST, flight)

    def duplicate(self, flights: Iterable[Flight]) -> None:
        """Insert a duplicate immediately after each message."""
        for flight in flights:
            index = self.air.flights.index(flight)
            self.air.flights.insert(index + 1, copy(flight))
            self.note("", f"{flight.name} was duplicated")

    def delay(self, flights: Iterable[Flight], seconds: float) -> None:
        """Schedule the messages for automatic delivery after `seconds`."""
        arrives_s = self.time_s + seconds
        for flight in flights:
            flight.arrives_s = arrives_s
            self.time.at(arrives_s, partial(self._arrive_late, flight, arrives_s))
            self.note("", f"{flight.name} will arrive in {format_duration(seconds)}")

    def _arrive_late(self, flight: Flight, arrives_s: float) -> None:
        if flight in self.air.flights and flight.arrives_s == arrives_s:
            self.deliver([flight])

    def settle(self, seconds: float = 0.0) -> None:
        """Deliver messages until none are in flight and at least `seconds` have elapsed."""
        if not (self.air.flights or seconds):
            self.note("", "no messages are in flight")
        end_s = self.time_s + seconds
        for _ in range(SETTLE_ROUNDS_MAX):
            if not self.air.flights:
                self.run_until(lambda: bool(self.air.flights), max(0.0, end_s - self.time_s))
            if not self.air.flights:
                return
            self.deliver(list(self.air.flights))
            self.run_for(STEP_S)

    def let_pass(self, groups: Collection[str], *, passes: bool) -> None:
        """Switch the message groups between automatic and manual delivery."""
        update = self.passing.update if passes else self.passing.difference_update
        update(groups)
        if passes:
            self.deliver(
                [flight for flight in self.air.flights if flight.told.kind.group in groups]
            )
        mode = "delivered automatically" if passes else "held for manual delivery"
        for group in groups:
            self.note("", f"messages in the `{group}` group will be {mode}")

    # ------------------------------------------------------------ time

    def pass_time(self, seconds: float) -> None:
        """Advance the clock. Messages that await manual delivery stay in flight."""
        self.note("", f"time advanced by {format_duration(seconds)}")
        self.run_for(seconds)

    def wait(self) -> None:
        """Advance the clock to the next journal entry, by at most `WAIT_MAX_S`."""
        began_s, journal_start = self.time_s, len(self.journal)
        has_event = self.run_until(lambda: len(self.journal) > journal_start, WAIT_MAX_S)
        text = f"time advanced by {format_duration(self.time_s - began_s)}"
        if not has_event:
            text += " with no events"
        self.journal.insert(journal_start, Entry(EntryKind.HAPPENED, "", text))

    # ------------------------------------------------------------ hosts and links

    def crash(self, name: str) -> None:
        """Kill a node immediately, as with SIGKILL."""
        self.kill(name, "crashed with its disk intact")

    def crash_storing(self, name: str, step: DeathStep) -> None:
        """Make a node crash at the given point in its next turn that writes a record."""
        self.hosts[name].dies_at = step
        self.note(name, f"will crash during its next write, {CRASH_POINTS[step]}")

    def restart(self, name: str) -> None:
        """Start a node on its existing disk, stopping it first if it is running."""
        if self.hosts[name].node is not None:
            self.kill(name, "stopped")
        self.start(name)

    def reboot(self, name: str) -> None:
        """Simulate a power failure, then start the node.

        A power failure can lose recent commits, so the node versions later writes as a new actor.
        """
        if self.hosts[name].node is not None:
            self.kill(name, "lost power")
        self.hosts[name].boots += 1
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
        description = f"{'link' if len(labels) == 1 else 'links'} {listed(labels)}"
        text = (
            f"`{kind}` messages will be dropped on {description}" if kind else f"cut {description}"
        )
        self.note("", f"{text} (fault {fault.id})")

    def heal_links(self, fault_id: str = "") -> None:
        """Heal one fault, or all faults if `fault_id` is empty."""
        self.faults = [fault for fault in self.faults if fault_id not in ("", fault.id)]
        active = listed(fault.id for fault in self.faults)
        text = f"healed fault {fault_id} (still active: {active})"
        self.note("", text if self.faults else "healed all links")

    def backup(self, name: str) -> None:
        """Save a snapshot of a node's disk."""
        self.backups[name] = self.copy_disk(name)
        self.note(name, "was backed up")

    # ------------------------------------------------------------ operator commands

    def forget(self, name: str, key: bytes) -> None:
        """Purge a key's tombstone from one node.

        Real tombstone GC does this only after all members agree.
        """
        self.node(name).parts.replica.forget(self.ring.partition_of(key), key)
        self._take_turn(self.hosts[name])

    def change(self, wanted: WantedChange) -> None:
        """Start a membership change that adds nodes, removes nodes or changes their capacity.

        Raise `StoreError` if the cluster rejects the change.
        """
        self._admit_new_disks()
        self.plan(wanted)
        self._before_change = self.config.nodes
        via = self._stays(wanted)
        if wanted.gives_up:
            self._give_up(via, wanted.leaving)
        new = [self.add_machine(spec.name, spec.dc) for spec in wanted.joining]
        self.change_members(via, add=new, remove=wanted.leaving, capacities=wanted.capacities)
        self.config = with_capacities(self.config, wanted.capacities)
        if wanted.leaving:
            self._part_from(wanted.leaving)

    def cancel_change(self) -> None:
        """Roll back the membership change in progress. Raise `StoreError` if that is rejected."""
        self.command(self.somebody(), CANCEL)
        before = {spec.name: spec for spec in self._before_change}
        nodes = tuple(before.get(spec.name, spec) for spec in self.config.nodes)
        self.config = replace(self.config, nodes=nodes)
        self._part_from([name for name in self.config.names if name not in before])

    def plan(self, wanted: WantedChange) -> None:
        """Compute what a membership change would move, and store the result in `last_plan`."""
        self.planned = self.command(self._stays(wanted), CHANGE, **asdict(wanted.request()))

    def _stays(self, wanted: WantedChange) -> str:
        """Return a responsive member that the change does not remove."""
        for name in self.awake():
            if name in self.ring.members and name not in wanted.leaving:
                return name
        raise InvalidRequestError(
            "the change requires a running node that will remain in the cluster"
        )

    def _admit_new_disks(self) -> None:
        """Force the admission of new disks if too few members are left to vote, as `kvctl node`
        does.
        """
        nodes = LabNodes(self)
        if forced := forced_admission(nodes):
            via, request = forced
            self.note(
                "", "new disks were admitted without consensus because too many nodes lost theirs"
            )
            self.command(via, LOST, **asdict(request))
            self.run_until(lambda: are_disks_known(nodes.told(CHANGES)), AGREEING_S)

    def _give_up(self, via: str, names: Collection[str]) -> None:
        """Reach consensus that the nodes' disks are permanently lost."""
        self.command(via, LOST, names=names)

        def is_agreed() -> bool:
            status = LabNodes(self).ask_one(via, CHANGES, NoArguments())
            return set(names) <= set(status.lost)

        if not self.run_until(is_agreed, AGREEING_S):
            raise UnavailableError(f"cannot reach consensus on force-removing {listed(names)}")

    def _part_from(self, names: Collection[str]) -> None:
        """Stop the leaving nodes that the cluster can do without, and poll again for the rest."""
        for name in dispensable(tuple(names), LabNodes(self).told(CHANGES)):
            if self.hosts[name].node is not None:
                self.kill(name, "left the cluster and stopped")
            self.hosts[name].retired = True
            nodes = tuple(spec for spec in self.config.nodes if spec.name != name)
            self.config = replace(self.config, nodes=nodes)
        remaining = [name for name in names if name in self.config.names]
        if remaining:
            self.time.after(LOOK_S, partial(self._part_from, remaining))
