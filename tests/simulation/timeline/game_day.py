"""A seeded game day (`fault_schedule`), under two kinds of clients.

Real nodes run on the simulator and log their own events, and kvctl's real ledger writes the
cluster's log. This module adds what the runtime would record of the faults, and the rows of a
measured client. Another client writes to all replicas and reports nothing, like a shell loop of
`kvctl put -w all`.
"""

import random
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import product
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import Observation, ProcessStatus
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.happened_before import EventKey, event_key
from kvctl.cluster.history.ledger import Ledger
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.event_parsing import read_event
from kvctl.engine.operator_events import OPERATOR, NodeCrashed, OperatorAction
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.hosts import CrashMoment, ExitReason, Host
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl.health.lateness import Lateness, find_lateness
from kvctl.processes.client_load import ClientLoad, Outcomes
from kvctl_node.config import NodeSpec
from kvctl_node.core.node import Node
from kvctl_node.errors import StoreError
from kvctl_node.membership.failure_detector import Liveness
from kvctl_node.membership.pace import Pace
from kvctl_node.ports import Arrivals, Instant
from kvctl_node.protocol.admin_messages import CHANGES, LOST, ChangesAnswer, NewMember
from kvctl_node.protocol.client_messages import Failed
from kvctl_node.protocol.events import KEY_EVENTS, FaultLifted, FaultSet, NodeEvent
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.peer_messages import PeerFrame
from tests.simulation.timeline.fault_schedule import (
    CHANGE_KINDS,
    PROCESS_FAULTS,
    Fault,
    draw_faults,
)
from tests.unit.analysis.cluster_view.scripted_cluster import (
    cluster_observation,
    no_response,
    node_response,
)

SETTLED_S = 14
"""How long after an action the nodes may take to measure its effect."""
CLIENT_TIMEOUT_S = 5
_CHANGE_ATTEMPTS = 6
_TOPICS = {
    **dict.fromkeys(("member_alive", "member_suspected", "member_down", "member_refuted"), "state"),
    **dict.fromkeys(("peer_late", "peer_prompt"), "pace"),
    **dict.fromkeys(("peer_reachable", "peer_unreachable"), "link"),
}
"""The kinds of events that can reverse each other within one turn, whose end alone is visible."""


class Cause(NamedTuple):
    """Something that was done to the cluster, or happened to it."""

    at_ms: int
    what: str
    """`inject`, `heal`, `crash`, a kind of change, its outcome, or the verb of an action."""
    nodes: frozenset[str]
    fault: Fault | None
    found_recovered: bool
    """Whether the cluster had recovered from everything before."""


class Observed(NamedTuple):
    """The true state of a node at the end of the turn in which it logged an event about a peer."""

    belief: str
    is_reachable: bool
    is_late: bool
    hints: Mapping[str, int]
    """The number of hints for the peer on each running node."""


class Health(NamedTuple):
    """The true state of the running nodes at the end of a second."""

    suspected: frozenset[str]
    marked_down: frozenset[str]
    is_repairing: bool
    """Whether any hints or rebuilds are pending."""
    is_hung: bool

    @property
    def is_recovering(self) -> bool:
        return bool(self.suspected) or self.is_repairing


class GameDay(SimulatedCluster):
    """A run, with the dashboard's view of it and the facts that the view must match."""

    checks_invariants = False

    def __init__(self, seed: int) -> None:
        self.draw = random.Random(seed)
        self.logged: list[NodeEvent] = []
        self.failed_requests: list[tuple[int, int]] = []
        """The end of each second in which the measured client had failures, and their number."""
        self.client_rows: list[ClientLoad] = []
        self.health: dict[int, Health] = {}
        self.hung: set[str] = set()
        self.causes: list[Cause] = []
        self.observed: dict[EventKey, Observed] = {}
        self.unnoticed: dict[str, NodeCrashed] = {}
        """The crashes that no command has seen yet, by node."""
        self.verdicts: list[Lateness] = []
        """What `kvctl status` would have said in each of the latest seconds without an action."""
        self.view = ClusterView()
        self._counts = Counter[tuple[str, int]]()
        self._unseen: list[Observation] = []
        self._active: dict[Fault, LinkFault] = {}
        self._ledger = Ledger()
        self._latest: dict[tuple[object, ...], EventKey] = {}
        self._change: Iterator[None] = iter(())
        self._sent_s: dict[int, int] = {}
        self._turn_ms: dict[str, int] = {}
        """When each node began the turn that it has yet to finish."""
        super().__init__(self.draw.choice((3, 4, 5)), mode="sloppy", seed=seed, partitions=8)
        self.names = list(self.hosts)
        self.faults = draw_faults(self.draw, self.names)
        self._unseen.insert(0, cluster_observation(tuple(self.names), at_ms=self.wall_ms))
        self.length_s = SETTLED_S + max(fault.ended_s or fault.began_s for fault in self.faults)
        self.has_loop = self.draw.random() < 0.7
        ends_s = self.draw.choice((self.draw.randint(10, 30), 999, 999))
        self.bench_s = range(self.draw.choice((1, 1, 12, 999)), ends_s)

    def play(self) -> Iterator[int]:
        """Run, and yield the second of a few moments at which the view is up to date."""
        moments_s = {*self.draw.sample(range(5, self.length_s), 3), self.length_s}
        for second in range(1, self.length_s + 1):
            self._send_requests(second)
            self.run_for(second - 0.5 - self.time_s)
            self._act(second)
            next(self._change, None)
            if self.draw.random() < 0.15 or second == self.length_s:
                self._notice_crashes()
            self._send_requests(second)
            self.run_for(second - self.time_s)
            self._publish(second)
            self.health[self.wall_ms] = self._health()
            if self.causes and self.wall_ms - self.causes[-1].at_ms > 1000 * (SETTLED_S - 5):
                self.verdicts.append(self._status())
            if second in moments_s:
                self._observe()
                yield second

    # ------------------------------------------------------------ logs

    def _turn(self, host: Host, arrivals: Arrivals) -> None:
        self._turn_ms[host.name] = self.wall_ms
        super()._turn(host, arrivals)

    def on_event(self, name: str, event: NodeEvent) -> None:
        """Log an event after its turn's commit, with the time of the turn's start, as nodes do."""
        if event.kind in KEY_EVENTS:
            return
        self._log(name, event, at_ms=self._turn_ms.get(name))
        if event.kind == "node_started":
            for fault in self._active.values():
                if fault.touches(name) and not fault.hidden:
                    self._log(name, FaultSet(fault.at(name)))
        elif event.subject in self.node(name).parts.membership.detector.members:
            self._observe_reporter(self.logged[-1])

    def on_exit(self, name: str, reason: ExitReason) -> None:
        super().on_exit(name, reason)
        self._turn_ms.pop(name, None)

    def _observe_reporter(self, event: NodeEvent) -> None:
        """Record the true state behind an event, and forget that of any which it supersedes."""
        self.observed[event_key(event)] = self._state(event.node, event.subject)
        topic = event.node, event.subject, event.at_ms, _TOPICS.get(event.kind)
        if topic[-1] and (earlier := self._latest.get(topic)):
            del self.observed[earlier]
        self._latest[topic] = event_key(event)

    def _state(self, name: str, peer: str) -> Observed:
        membership = self.node(name).parts.membership
        hints = {
            holder: queue.count
            for holder in self.running()
            for queue in self.node(holder).parts.handoff.summary(self.now)
            if queue.target == peer
        }
        return Observed(
            membership.detector.members[peer].belief.name.lower(),
            peer in membership.liveness.reachable,
            membership.liveness.health[peer].pace is not Pace.PROMPT,
            hints,
        )

    def _end_turn(
        self, host: Host, node: Node, now: Instant, crash_point: CrashMoment | None
    ) -> None:
        super()._end_turn(host, node, now, crash_point)
        self._turn_ms.pop(host.name, None)

    def _log(self, name: str, *events: NodeEvent, at_ms: int | None = None) -> None:
        at_ms = at_ms or self.wall_ms
        generation = 0 if name == OPERATOR else self.node(name).identity.generation
        for event in events:
            self._counts[name, generation] += 1
            seq = self._counts[name, generation]
            stamped = replace(event, at_ms=at_ms, node=name, generation=generation, seq=seq)
            self.logged.append(read_event(stamped.to_line()))
            self._unseen.append(self.logged[-1])

    def _begin(self, what: str, nodes: Iterable[str], fault: Fault | None = None) -> None:
        self.run_for(0.002)
        self.verdicts.clear()
        is_recovered = not self._health().is_recovering
        self.causes.append(Cause(self.wall_ms, what, frozenset(nodes), fault, is_recovered))

    # ------------------------------------------------------------ faults

    def arrive(self, receiver: str, frame: PeerFrame) -> None:
        """Drop a dead node's delayed messages, which a real node holds until they are due."""
        if self.hosts[frame.sender].node is not None:
            super().arrive(receiver, frame)

    def _act(self, second: int) -> None:
        for fault in self.faults:
            if second not in (fault.began_s, fault.ended_s):
                continue
            is_end = second == fault.ended_s
            if fault.kind in CHANGE_KINDS:
                self._change = self._change_members(fault)
            elif fault.kind in PROCESS_FAULTS:
                (self._revive if is_end else self._halt)(fault)
            elif is_end:
                self._lift(fault)
            elif fault.node in self.names:
                self._inject(fault)

    def _operate(self, action: OperatorAction, names: Sequence[str]) -> None:
        if names:
            self._notice_crashes()
            self._begin(action.name.lower(), names)
            self._log(OPERATOR, *map(action.event, names))
            for name in names if action is not OperatorAction.REMOVE else ():
                getattr(self, action.name.lower())(name)

    def _halt(self, fault: Fault) -> None:
        names = [
            name for name in self.running() if fault.kind == "total crash" or name == fault.node
        ]
        if fault.kind in ("pause", "hang"):
            # A simulated host would finish its commit and log events, which no stopped process can.
            names = [name for name in names if not self.hosts[name].is_committing]
        if fault.kind == "hang":
            self.hung.update(names)
            for name in names:
                self.pause(name)
        elif "crash" not in fault.kind:
            self._operate(OperatorAction[fault.kind.upper()], names)
        elif names:
            self._begin("crash", names, fault)
            for name in names:
                last_seen_ms = max(event.at_ms for event in self.logged if event.node == name)
                self.unnoticed[name] = NodeCrashed(name, "", last_seen_ms)
                self.kill(name)

    def _revive(self, fault: Fault) -> None:
        names = [name for name in self.names if fault.kind == "total crash" or name == fault.node]
        if fault.kind == "hang":
            for name in self.hung.intersection(names):
                self.hung.remove(name)
                self.resume(name)
        elif fault.kind == "pause":
            self._operate(
                OperatorAction.RESUME, [name for name in names if self.hosts[name].paused]
            )
        else:
            down = [name for name in names if name not in self.running()]
            self._operate(OperatorAction.START, [n for n in down if not self.hosts[n].retired])

    def _notice_crashes(self) -> None:
        """Look at the processes, as `kvctl status` does."""
        crashes = {f"{name} {self.wall_ms}": crash for name, crash in self.unnoticed.items()}
        self._log(OPERATOR, *self._ledger.notice_crashes(crashes))
        self.unnoticed.clear()

    def _inject(self, fault: Fault) -> None:
        self._begin("inject", {fault.node}.union(*fault.links), fault)
        injected = self._active[fault] = fault.injected(self.wall_ms)
        self._log(OPERATOR, *self._ledger.inject(injected))
        for name in () if fault.is_hidden else filter(injected.touches, self.running()):
            self._log(name, FaultSet(injected.at(name)))
        self._apply_faults()

    def _lift(self, fault: Fault) -> None:
        if (injected := self._active.pop(fault, None)) is None:
            return
        self._begin("heal", {fault.node}.union(*fault.links), fault)
        self._log(OPERATOR, *self._ledger.heal(fault.id, [injected]))
        for name in filter(injected.touches, self.running()):
            if fault.is_hidden:
                self._log(name, FaultSet(injected.at(name)))
            self._log(name, FaultLifted(fault=fault.id, fault_kind=injected.kind, by="command"))
        self._apply_faults()

    def _apply_faults(self) -> None:
        delays_ms = Counter[object]()
        self.heal()
        for fault in self._active:
            if fault.cuts:
                self.cut.update(fault.links)
            else:
                delays_ms.update(dict.fromkeys(fault.links or [fault.node], fault.delay_ms))
        for link in product(self.names, repeat=2):
            self.network.quality[link] = LinkQuality(delay_s=delays_ms[link] / 1000)
        for name, host in self.hosts.items():
            host.storage.commit_delay_s = delays_ms[name] / 1000
            host.wall_ahead_ms = sum(fault.skew_ms for fault in self._active if fault.node == name)

    # ------------------------------------------------------------ membership changes

    def _change_members(self, fault: Fault) -> Iterator[None]:
        """Take one step of a change in each second, as `kvctl node` would."""
        leaving = () if fault.kind == "add" else (fault.node,)
        joining = () if fault.kind == "remove" else (f"n{len(self.names) + 1}",)
        if is_lost := fault.kind == "replace":
            self._operate(OperatorAction.KILL, [name for name in leaving if name in self.running()])
            self.hosts[fault.node].retired = True
            yield
        change = MembershipChange(tuple(map(NodeSpec, joining)), leaving, gives_up=is_lost)
        self._begin(fault.kind, (*joining, *leaving), fault)
        self._log(OPERATOR, *self._ledger.request_change(change, "kvctl node"))
        added = list(map(self._start_joiner, joining))
        for _ in range(_CHANGE_ATTEMPTS):
            if (epoch := self._propose(added, change)) is not None:
                break
            yield
        else:
            self._begin("failed", joining)
            self._log(OPERATOR, *self._ledger.end_change("failed"))
            self._discard(joining)
            return
        while (newest := self._stable_topology(after=epoch)) is None:
            yield
        is_complete = newest.members.keys() == set(self.names) - set(leaving)
        self._begin("completed" if is_complete else "rolled back", ())
        self._log(OPERATOR, *self._ledger.settle_change(newest.capacities, is_partway=False))
        self._discard([name for name in self.names if name not in newest.members])

    def _start_joiner(self, name: str) -> NewMember:
        self._notice_crashes()
        self._begin("start", [name])
        self._log(OPERATOR, OperatorAction.START.event(name))
        self._set_names([*self.names, name])
        return self.add_host(name)

    def _prompt_nodes(self) -> list[str]:
        """Return the nodes that answer a command at once, so that no second is skipped."""
        hosts = (self.hosts[name] for name in self._responding())
        return [
            host.name for host in hosts if not (host.is_committing or host.storage.commit_delay_s)
        ]

    def _propose(self, added: Sequence[NewMember], change: MembershipChange) -> int | None:
        """Return the epoch of the plan if a member has proposed the change."""
        changing = {*change.leaving, *(member.name for member in added)}
        via = next((name for name in self._prompt_nodes() if name not in changing), None)
        if via is None:
            return None
        try:
            if not set(change.lost) <= set(self.command(via, CHANGES).lost):
                self.command(via, LOST, names=change.lost)
                return None
            return self.change_members(via, add=added, remove=change.leaving).epoch
        except StoreError:
            return None

    def _stable_topology(self, *, after: int) -> ChangesAnswer | None:
        answers = [self.command(name, CHANGES) for name in self._prompt_nodes()]
        newest = max(answers, key=lambda answer: answer.epoch, default=None)
        return newest if newest and newest.epoch > after and not newest.pending else None

    def _discard(self, names: Sequence[str]) -> None:
        for name in names:
            self._operate(OperatorAction.KILL, [name] if name in self.running() else [])
            self.hosts[name].retired = True
            for fault in [item for item in self._active if item.node == name and not item.links]:
                self._begin("removal", [name], fault)
                self._log(OPERATOR, *self._ledger.end_with_node([self._active.pop(fault)]))
            self._operate(OperatorAction.REMOVE, [name])
            self._set_names([other for other in self.names if other != name])

    def _set_names(self, names: list[str]) -> None:
        self.names = names
        self._unseen.append(cluster_observation(tuple(names), at_ms=self.wall_ms))

    # ------------------------------------------------------------ clients and observers

    def _send_requests(self, second: int) -> None:
        key, via = f"k{self.draw.randrange(1000)}", self.draw.choice(self.running() or self.names)
        if self.has_loop:
            self.send(via, self.put_request(f"loop{key}", "v", w=3))
        if second in self.bench_s:
            request = self.put_request(key, "v", client=2)
            self._sent_s[request.id] = second
            self.send(via, request)

    def _publish(self, second: int) -> None:
        if second not in self.bench_s:
            return
        ok = failed = 0
        for request_id, sent_s in list(self._sent_s.items()):
            reply = self.replies.get(request_id)
            if reply is not None or second - sent_s >= CLIENT_TIMEOUT_S:
                is_ok = reply is not None and not isinstance(reply, Failed)
                ok, failed = ok + is_ok, failed + (not is_ok)
                del self._sent_s[request_id]
        if failed:
            self.failed_requests.append((self.wall_ms, failed))
        is_last = second == self.bench_s[-1]
        row = ClientLoad(self.wall_ms, 1000, "a", "bench", True, is_last, ok=ok, unknown=failed)
        row = replace(row, reads=Outcomes(0, 0), writes=Outcomes(ok, failed), stale=0)
        self.client_rows.append(row)
        self._unseen.append(row)

    def _health(self) -> Health:
        paused = set(self.running()) - set(self._responding()) - self.hung
        nodes = [self.node(name) for name in self.running() if name not in paused]
        beliefs = {
            (peer, member.belief)
            for node in nodes
            for peer, member in node.parts.membership.detector.members.items()
            if peer in self.names
        }
        snapshots = [node.snapshot(self.now) for node in nodes]
        return Health(
            suspected=frozenset(peer for peer, belief in beliefs if belief is not Liveness.UP),
            marked_down=frozenset(peer for peer, belief in beliefs if belief is Liveness.DOWN),
            is_repairing=any(item.hints or item.rebuilding for item in snapshots),
            is_hung=bool(self.hung.intersection(self.running())),
        )

    def unreachable_nodes(self) -> set[str]:
        """Return the responding nodes that an active fault or outage cuts off from all peers."""
        names = self._responding()
        return {
            name
            for name in names
            if all(peer == name or {(peer, name), (name, peer)} & self.cut for peer in names)
        }

    def _responding(self) -> list[str]:
        return [name for name in self.running() if not self.hosts[name].paused]

    def _status(self) -> Lateness:
        snapshots = {name: self.node(name).snapshot(self.now) for name in self._responding()}
        return find_lateness(snapshots, self.config.timing.replica_timeout_ms)

    def _observe(self) -> None:
        for name in self.names:
            process = ProcessStatus.PAUSED if self.hosts[name].paused else ProcessStatus.DEAD
            self._unseen.append(
                node_response(name, self.wall_ms)
                if name in self._responding()
                else no_response(name, self.wall_ms, process)
            )
        for observation in self._unseen:
            self.view = reduce(self.view, observation)
        self._unseen.clear()
