"""A cluster whose network and clock are in a person's hands: what each step does.

The clock stands still between steps. Each step takes two milliseconds, in which nodes do what they
do at once, and messages that pass by themselves arrive.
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
"""How long a step takes."""
WAIT_MAX_S = 6.0
"""How far the clock goes to find something that happens: past the usual timeouts of a node."""
SETTLE_ROUNDS_MAX = 1000
FILL_S_MAX = 10.0
AGREEING_S = 10.0
"""In this time most members agree, if they can."""
LOOK_S = 0.5
"""So often somebody looks whether a node that leaves is still needed."""
ANSWERS = (ReplicaPutAck, ReplicaPutReport, ReplicaSame, ReplicaGetReply, ReplicaRefused)


class SteppedCluster(WatchedCluster):
    """The steps as methods. What they change is written to the journal."""

    _cuts = 0
    _before_change: tuple[NodeSpec, ...] = ()
    """The nodes as they were before the last change of the members."""

    # ------------------------------------------------------------ who is there

    def existing(self, name: str) -> str:
        """This node. Raises `StoreError` if there is none."""
        check_names(self.config.names, [name])
        return name

    def started(self, name: str) -> str:
        """This node, which has to run."""
        if self.hosts[self.existing(name)].node is None:
            raise StepError(f"{name} is down", hint=f"start it with `restart {name}`")
        return name

    def stopped(self, name: str) -> str:
        """This node, which has to be down."""
        if self.hosts[self.existing(name)].node is not None:
            raise StepError(f"{name} is still running", hint=f"stop it first with `crash {name}`")
        return name

    def somebody(self) -> str:
        """A node that is running."""
        for name in self.running():
            return name
        raise StepError("no nodes are running", hint="start one with `restart NODE`")

    def door(self, key: bytes, named: str) -> str:
        """The node that a client asks: this one, or, as the real client does, an owner that is
        there."""
        if named:
            return self.started(named)
        somebody = self.somebody()
        owners = self.ring.owners_of(self.ring.partition_of(key))
        return next((name for name in owners if name in self.running()), somebody)

    # ------------------------------------------------------------ clients

    def ask(
        self, client: str, via: str, request: ClientPut | ClientGet, *, waits: bool = False
    ) -> None:
        """Hand a node the request of a client. One that waits shares its frame with the next."""
        op, said = "get", text_of(request.key)
        if isinstance(request, ClientPut):
            request = replace(
                request, client=self.writers.setdefault(client, len(self.writers) + 1)
            )
            op = "del" if request.value is None else "put"
            said += "" if request.value is None else f" = {text_of(request.value)}"
        self.asked[request.id] = (client, request.key)
        self.keys_asked.pop(request.key, None)
        self.keys_asked[request.key] = None
        self.journal.append(Entry(EntryKind.ASKED, via, said, client, op))
        together = self.waiting.setdefault(via, [])
        together.append(request)
        if not waits:
            self.send(via, *self.waiting.pop(via))

    def answer(self, request_id: int, seconds: float = 10.0) -> ClientReply:
        """Wait for the answer to a step. Raises `StepError` if none comes."""
        if not self.run_until(lambda: request_id in self.replies, seconds):
            raise StepError(
                "a node required for this step is paused or too slow to respond",
                hint="use `resume NODE` to unpause it, or `slow NODE` to reset its speed",
            )
        return self.replies[request_id]

    def outwait_forwarder(self, client: str) -> None:
        """If a node died that may have passed an overwrite on, wait until that has expired, as the
        real client does: it could still arrive, and replace what is written next."""
        asked = self.log.last_of(client)
        if asked is None or asked.request.id in self.log.replies:
            return
        request, host = asked.request, self.hosts[asked.node]
        is_overwrite = isinstance(request, ClientPut) and request.kind == PutKind.OVERWRITE
        is_owner = host.name in self.ring.owners_of(self.ring.partition_of(request.key))
        has_died = WALL_START_MS + host.ended_s * 1000 >= asked.at_ms
        left_ms = request.deadline_ms + self.config.timing.clock_skew_ms - self.wall_ms
        if is_overwrite and not is_owner and has_died and left_ms > 0:
            self.note("", f"{client} waited for any write forwarded by {host.name} to expire")
            self.pass_time(left_ms / 1000)

    def again(self, client: str) -> ClientPut | ClientGet | None:
        """The last request of a client, to be sent again; None if there was none.

        Only a refusal is certain not to have been applied. After anything else it is another
        attempt, and nodes take care that it is not applied twice.
        """
        asked = self.log.last_of(client)
        if asked is None:
            return None
        request, answer = asked.request, self.log.replies.get(asked.request.id)
        if isinstance(request, ClientPut) and not (answer and answer.is_refusal):
            request = replace(request, attempt=request.attempt + 1)
        now = self.get_request("")
        return replace(request, id=now.id, deadline_ms=now.deadline_ms)

    @contextmanager
    def _past_the_air(self) -> Iterator[None]:
        """Meanwhile all messages pass by themselves, and nobody tells of single ones."""
        kept, self.network.keep = self.network.keep, None
        told = len(self.journal)
        try:
            yield
            self.run_for(STEP_S)
        finally:
            self.network.keep = kept
        del self.journal[told:]

    def fill(self, count: int, key: str, value: str) -> None:
        """Store many keys, past the air. `$n` in keys and values counts from 1."""
        requests = [
            self.put_request(key.replace("$n", str(number)), value.replace("$n", str(number)))
            for number in range(1, count + 1)
        ]
        by_door: dict[str, list[ClientPut]] = {}
        for request in requests:
            by_door.setdefault(self.door(request.key, ""), []).append(request)
        with self._past_the_air():
            for via, together in by_door.items():
                self.send(via, *together)
            self.run_until(lambda: all(one.id in self.replies for one in requests), FILL_S_MAX)
        first, last = key.replace("$n", "1"), key.replace("$n", str(count))
        keys = first if first == last else f"{first} to {last}"
        stored = sum(isinstance(self.replies.get(one.id), PutDone) for one in requests)
        if stored == count:
            self.note("", f"wrote {counted(count, 'key')} ({keys})")
        else:
            self.note("", f"wrote only {stored:,} of {counted(count, 'key')} ({keys})")

    def bench(self, options: WorkloadOptions) -> None:
        """Let a client write and read, and check every answer, past the air."""
        with self._past_the_air():
            client = VirtualClient(self)
            load = WorkloadClient(client, options, 1, clock=lambda: self.time_s)  # type: ignore[arg-type]
            load.preload()
            found = load.run()
            self.measured = options, [found]
            with client.batch() as batch:
                for key in list(client.keys(f"{KEY_PREFIX}{options.run:x}/")):
                    batch.put(key, None)
        requests, errors = counted(found.ops, "request"), counted(found.errors, "error")
        self.note("", f"the benchmark completed {requests} with {errors}")
        if found.errors:
            self.note("", f"first error: {found.samples[0]}")

    def list_keys(self, prefix: str) -> None:
        """Let a client list keys, past the air."""
        with self._past_the_air():
            self.listed = list(VirtualClient(self).keys(prefix))
        self.note("", f"the scan returned {counted(len(self.listed), 'key')}")

    # ------------------------------------------------------------ messages

    def deliver(self, flights: Iterable[Flight]) -> None:
        """Let these messages arrive, in this order."""
        for flight in flights:
            self.air.flights.remove(flight)
            if self.hosts[flight.receiver].node is None:
                self.tell_of(EntryKind.LOST, flight)
                continue
            self.tell_of(EntryKind.ARRIVED, flight)
            request, heard = self._waiting_for(flight), self._heartbeats_at(flight)
            told = len(self.journal)
            self.arrive(flight.receiver, decode_peer_frame(flight.data))
            quorum = None if request is None else request.counted
            if quorum is not None:
                count = sum(min(one.among(quorum.acked), one.needed) for one in quorum.groups)
                self._tell_first(
                    told, flight, f"has {count} of {counted(quorum.needed, 'required response')}"
                )
            now = self._heartbeats_at(flight)
            newer = [name for name in now if now[name] > heard.get(name, 0)]
            if newer:
                self._tell_first(told, flight, f"received newer heartbeats for {listed(newer)}")

    def _tell_first(self, place: int, flight: Flight, text: str) -> None:
        """What a message brought comes before what the receiver does about it."""
        self.journal.insert(place, Entry(EntryKind.HAPPENED, flight.receiver, text))

    def _heartbeats_at(self, flight: Flight) -> dict[str, int]:
        """The newest heartbeats that the receiver knows, if the message is about them."""
        if flight.told.kind.group != GOSSIP:
            return {}
        host = self.hosts[flight.receiver]
        beliefs = self.node(host.name).beliefs(self.now_of(host))
        return {name: one.heartbeat for name, one in beliefs.items() if name != host.name}

    def _waiting_for(self, flight: Flight) -> RequestCoordinator | None:
        """The request at the receiver that waits for this answer."""
        in_flight = self.node(flight.receiver).parts.requests.in_flight
        request = in_flight.coordinated.get(getattr(flight.message, "id", 0))
        if isinstance(flight.message, ANSWERS) and request is not None and not request.answered:
            return request
        return None

    def drop(self, flights: Iterable[Flight]) -> None:
        """Lose these messages."""
        for flight in flights:
            self.air.flights.remove(flight)
            self.tell_of(EntryKind.LOST, flight)

    def duplicate(self, flights: Iterable[Flight]) -> None:
        """Put a second copy of each message behind it."""
        for flight in flights:
            place = self.air.flights.index(flight)
            self.air.flights.insert(place + 1, copy(flight))
            self.note("", f"{flight.name} was duplicated")

    def delay(self, flights: Iterable[Flight], seconds: float) -> None:
        """Let each message arrive by itself when so much time has passed."""
        arrives_s = self.time_s + seconds
        for flight in flights:
            flight.arrives_s = arrives_s
            self.time.at(arrives_s, partial(self._arrive_late, flight, arrives_s))
            self.note("", f"{flight.name} will arrive in {format_duration(seconds)}")

    def _arrive_late(self, flight: Flight, arrives_s: float) -> None:
        if flight in self.air.flights and flight.arrives_s == arrives_s:
            self.deliver([flight])

    def settle(self, seconds: float = 0.0) -> None:
        """Deliver what is under way, and what follows from it in so much time, until nothing is."""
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
        """Let messages of these groups pass by themselves from now on, or keep them in the air."""
        change = self.passing.update if passes else self.passing.difference_update
        change(groups)
        if passes:
            self.deliver([one for one in self.air.flights if one.told.kind.group in groups])
        how = "delivered automatically" if passes else "held for manual delivery"
        for group in groups:
            self.note("", f"messages in the `{group}` group will be {how}")

    # ------------------------------------------------------------ time

    def pass_time(self, seconds: float) -> None:
        """Let time pass. Messages in the air stay there."""
        self.note("", f"time advanced by {format_duration(seconds)}")
        self.run_for(seconds)

    def wait(self) -> None:
        """Let time pass until something happens."""
        began_s, told = self.time_s, len(self.journal)
        happens = self.run_until(lambda: len(self.journal) > told, WAIT_MAX_S)
        passed = f"time advanced by {format_duration(self.time_s - began_s)}"
        if not happens:
            passed += " with no events"
        self.journal.insert(told, Entry(EntryKind.HAPPENED, "", passed))

    # ------------------------------------------------------------ machines and links

    def crash(self, name: str) -> None:
        """kill -9, now."""
        self.kill(name, "crashed with its disk intact")

    def crash_storing(self, name: str, step: DeathStep) -> None:
        """Let a node die in the next turn in which it stores something."""
        self.hosts[name].dies_at = step
        self.note(name, f"will crash during its next write, {CRASH_POINTS[step]}")

    def restart(self, name: str) -> None:
        """Start the node on the disk that it had; if it runs, end it first."""
        if self.hosts[name].node is not None:
            self.kill(name, "stopped")
        self.start(name)

    def reboot(self, name: str) -> None:
        """The machine loses its power, and with it perhaps the last commits: from then on the node
        numbers its versions anew."""
        if self.hosts[name].node is not None:
            self.kill(name, "lost power")
        self.hosts[name].boots += 1
        self.start(name)

    def cut_links(self, links: Collection[Link], kind: str = "") -> None:
        """Lose all that is sent on these links from now on, or all messages of a kind."""
        ways = [f"{one}<>{other}" for one, other in sorted(links) if one < other]
        ways = [way for way in ways if tuple(reversed(way.split("<>"))) in links]
        ways += [f"{one}>{other}" for one, other in sorted(links) if (other, one) not in links]
        what = {"loss": 1.0, "messages": kind} if kind else {"drop": True}
        fault = LinkFault(id=f"f{self._cuts + 1}", kind="link", links=tuple(sorted(links)), **what)
        fault.validate()
        self._cuts += 1
        self.faults.append(fault)
        named = f"{'link' if len(ways) == 1 else 'links'} {listed(ways)}"
        told = f"`{kind}` messages will be dropped on {named}" if kind else f"cut {named}"
        self.note("", f"{told} (fault {fault.id})")

    def heal_links(self, fault_id: str = "") -> None:
        """Lift one fault, or all."""
        self.faults = [one for one in self.faults if fault_id not in ("", one.id)]
        active = listed(fault.id for fault in self.faults)
        told = f"healed fault {fault_id} (still active: {active})"
        self.note("", told if self.faults else "healed all links")

    def backup(self, name: str) -> None:
        """Keep a copy of a disk."""
        self.backups[name] = self.copy_disk(name)
        self.note(name, "was backed up")

    # ------------------------------------------------------------ operators

    def forget(self, name: str, key: bytes) -> None:
        """Let a node drop its copy of a deleted key, which the real one does only when all members
        agree."""
        self.node(name).parts.replica.forget(self.ring.partition_of(key), key)
        self._take_turn(self.hosts[name])

    def change(self, wanted: WantedChange) -> None:
        """Start new machines, let members hand over what they have and leave, or own more or less.

        Raises what the members refuse with.
        """
        self._admit_new_disks()
        self.plan(wanted)
        self._before_change = self.config.nodes
        via = self._stays(wanted)
        if wanted.gives_up:
            self._give_up(via, wanted.leaving)
        new = [self.add_machine(one.name, one.dc) for one in wanted.joining]
        self.change_members(via, add=new, remove=wanted.leaving, capacities=wanted.capacities)
        self.config = with_capacities(self.config, wanted.capacities)
        if wanted.leaving:
            self._part_from(wanted.leaving)

    def cancel_change(self) -> None:
        """Take back the change that is under way. Raises what the members refuse with."""
        self.command(self.somebody(), CANCEL)
        before = {one.name: one for one in self._before_change}
        nodes = tuple(before.get(one.name, one) for one in self.config.nodes)
        self.config = replace(self.config, nodes=nodes)
        self._part_from([name for name in self.config.names if name not in before])

    def plan(self, wanted: WantedChange) -> None:
        """Find out what a change would move."""
        self.planned = self.command(self._stays(wanted), CHANGE, **asdict(wanted.request()))

    def _stays(self, wanted: WantedChange) -> str:
        """A running member that does not leave."""
        for name in self.awake():
            if name in self.ring.members and name not in wanted.leaving:
                return name
        raise InvalidRequestError(
            "the change requires a running node that will remain in the cluster"
        )

    def _admit_new_disks(self) -> None:
        """Admit new disks without a vote if they are too many for one, as `kvctl node` does."""
        nodes = LabNodes(self)
        if forced := forced_admission(nodes):
            via, request = forced
            self.note(
                "", "new disks were admitted without consensus because too many nodes lost theirs"
            )
            self.command(via, LOST, **asdict(request))
            self.run_until(lambda: are_disks_known(nodes.told(CHANGES)), AGREEING_S)

    def _give_up(self, via: str, names: Collection[str]) -> None:
        """Let the members agree that these disks never return."""
        self.command(via, LOST, names=names)

        def is_agreed() -> bool:
            said = LabNodes(self).ask_one(via, CHANGES, NoArguments())
            return set(names) <= set(said.lost)

        if not self.run_until(is_agreed, AGREEING_S):
            raise UnavailableError(f"cannot reach consensus on force-removing {listed(names)}")

    def _part_from(self, names: Collection[str]) -> None:
        """End nodes that have left, as soon as nobody needs them any more."""
        for name in dispensable(tuple(names), LabNodes(self).told(CHANGES)):
            if self.hosts[name].node is not None:
                self.kill(name, "left the cluster and stopped")
            self.hosts[name].retired = True
            nodes = tuple(one for one in self.config.nodes if one.name != name)
            self.config = replace(self.config, nodes=nodes)
        left = [name for name in names if name in self.config.names]
        if left:
            self.time.after(LOOK_S, partial(self._part_from, left))
