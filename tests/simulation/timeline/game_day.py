"""A seeded game day: two to four faults that overlap or repeat, under two kinds of clients.

Real nodes run on the simulator and log their own events. This module adds what the runtime and
kvctl would record: the faults, the operator's actions, and the rows of a measured client. Another
client writes to all replicas and reports nothing, like a shell loop of `kvctl put -w all`.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator
from itertools import product
from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import Observation, ProcessStatus
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.engine.operator_events import OPERATOR, OperatorAction
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl.health.lateness import Lateness, find_lateness
from kvctl.processes.client_load import ClientLoad
from kvctl_node.protocol.client_messages import Failed
from kvctl_node.protocol.events import KEY_EVENTS, NodeEvent
from tests.support.events import typed_event
from tests.unit.analysis.cluster_view.scripted_cluster import (
    cluster_observation,
    no_response,
    node_response,
)

SETTLED_S = 14
"""How long after an action the nodes may take to measure its effect."""
CLIENT_TIMEOUT_S = 5
_KINDS = ("kill", "pause", "pause", "isolate", "slow node", "slow link", "slow disk", "slow disk")
_ACTIONS = {
    "kill": (OperatorAction.KILL, OperatorAction.START),
    "pause": (OperatorAction.PAUSE, OperatorAction.RESUME),
}


class Fault(NamedTuple):
    id: str
    kind: str
    node: str
    links: tuple[tuple[str, str], ...]
    delay_ms: int
    began_s: int
    ended_s: int | None


def draw_faults(rng: random.Random, names: list[str]) -> list[Fault]:
    faults: list[Fault] = []
    free_s = dict.fromkeys(names, 0)
    kind, node, count = rng.choice(_KINDS), rng.choice(names), rng.randint(2, 4)
    for number in range(1, count + 1):
        kind = kind if rng.random() < 0.4 else rng.choice(_KINDS)
        node = node if rng.random() < 0.4 else rng.choice(names)
        began_s, length_s = rng.randint(3, 14), rng.randint(3, 15)
        is_lasting = rng.random() < 0.4
        if kind in _ACTIONS:  # A process has one state at a time.
            began_s = max(began_s, free_s[node] + rng.randint(1, 4))
            free_s[node], is_lasting = began_s + length_s, is_lasting and number == count
        peers = [name for name in names if name != node]
        peers = {"isolate": peers, "slow node": peers, "slow link": [rng.choice(peers)]}.get(kind)
        links = (*product([node], peers or ()), *product(peers or (), [node]))
        delay_ms = rng.choice((600, 1200) if links else (600, 1200, 3000))
        ended_s = None if is_lasting else began_s + length_s
        faults.append(Fault(f"f{number}", kind, node, links, delay_ms, began_s, ended_s))
    return faults


class GameDay(SimulatedCluster):
    """A run, with the dashboard's view of it and the facts that the view must match."""

    checks_invariants = False

    def __init__(self, seed: int) -> None:
        self.draw = random.Random(seed)
        self.logged: list[NodeEvent] = []
        self.failed_requests: list[tuple[int, int]] = []
        """The end of each second in which the measured client had failures, and their number."""
        self.actions: list[tuple[int, set[str]]] = []
        """The time of each action, and the nodes that it affected."""
        self.verdicts: list[Lateness] = []
        """What `kvctl status` would have said in each of the latest seconds without an action."""
        self.view = ClusterView()
        self._counts = Counter[tuple[str, int]]()
        self._unseen: list[Observation] = []
        self._active: list[Fault] = []
        self._sent_s: dict[int, int] = {}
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
            self._send_requests(second)
            self.run_for(second - self.time_s)
            self._publish(second)
            if self.actions and self.wall_ms - self.actions[-1][0] > 1000 * (SETTLED_S - 5):
                self.verdicts.append(self._status())
            if second in moments_s:
                self._observe()
                yield second

    def on_event(self, name: str, event: NodeEvent) -> None:
        if event.kind not in KEY_EVENTS:
            self._log(name, event.kind, event.details())
        if event.kind == "node_started":
            for fault in self._active:
                self._log_fault(fault, "fault_set", [name])

    def _log(self, name: str, kind: str, fields: dict[str, object]) -> None:
        generation = 0 if name == OPERATOR else self.node(name).identity.generation
        self._counts[name, generation] += 1
        seq = self._counts[name, generation]
        self.logged.append(typed_event(self.wall_ms, name, generation, seq, kind, fields))
        self._unseen.append(self.logged[-1])

    def _log_fault(self, fault: Fault, kind: str, names: list[str]) -> None:
        fault_kind = {"isolate": "isolate", "slow disk": "disk"}.get(fault.kind, "link")
        effect = {"isolate": {"drop": True}, "disk": {"disk_delay_ms": fault.delay_ms}}
        fields = {"fault": fault.id, "fault_kind": fault_kind}
        fields |= effect.get(fault_kind, {"delay_ms": fault.delay_ms})
        for name in names:
            links = [">".join(link) for link in fault.links if name in link]
            if links or name == fault.node:
                self._log(name, kind, {**fields, "links": links})

    def _act(self, second: int) -> None:
        for fault in self.faults:
            if second not in (fault.began_s, fault.ended_s):
                continue
            is_end = second == fault.ended_s
            self.run_for(0.002)
            self.verdicts.clear()
            logged_before = len(self.logged)
            if fault.kind in _ACTIONS:
                action = _ACTIONS[fault.kind][is_end]
                self._log(OPERATOR, action.value, {"member": fault.node})
                getattr(self, action.name.lower())(fault.node)
            else:
                (self._active.remove if is_end else self._active.append)(fault)
                self._log_fault(fault, "fault_lifted" if is_end else "fault_set", self.running())
                self._apply_faults()
            # A fault that involves only stopped nodes is not logged until one of them starts.
            affected = {fault.node}.union(*fault.links) if self.logged[logged_before:] else set()
            self.actions.append((self.wall_ms, affected))

    def _apply_faults(self) -> None:
        delays_ms = Counter[object]()
        self.heal()
        for fault in self._active:
            if fault.kind == "isolate":
                self.cut.update(fault.links)
            else:
                delays_ms.update(dict.fromkeys(fault.links or [fault.node], fault.delay_ms))
        for link in product(self.names, repeat=2):
            self.network.quality[link] = LinkQuality(delay_s=delays_ms[link] / 1000)
        for name, host in self.hosts.items():
            host.storage.commit_delay_s = delays_ms[name] / 1000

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
        self._unseen.append(
            ClientLoad(self.wall_ms, 1000, "a", "bench", True, is_last, ok=ok, unknown=failed)
        )

    def unreachable_nodes(self) -> set[str]:
        """Return the responding nodes that an active fault or outage cuts off from all peers."""
        names = self._responding()
        return {
            name
            for name in names
            if all(peer == name or (peer, name) in self.cut for peer in names)
        }

    def _responding(self) -> list[str]:
        return [name for name in self.running() if not self.hosts[name].paused]

    def _status(self) -> Lateness:
        snapshots = {name: self.node(name).snapshot(self.now) for name in self._responding()}
        return find_lateness(snapshots, self.config.timing.replica_timeout_ms)

    def _observe(self) -> None:
        for name, host in self.hosts.items():
            process = ProcessStatus.PAUSED if host.paused else ProcessStatus.DEAD
            self._unseen.append(
                node_response(name, self.wall_ms)
                if name in self._responding()
                else no_response(name, self.wall_ms, process)
            )
        for observation in self._unseen:
            self.view = reduce(self.view, observation)
        self._unseen.clear()
