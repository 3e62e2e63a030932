"""Sequential clients that keep writing while faults begin, last and end.

Each client has keys of its own. It overwrites or deletes one, reads it back, and goes on to the
next. The clients are long-lived, or new for each request as in a script or the CLI. A partition may
grow in steps, so that the nodes notice one lost peer before another. These properties must hold:

1. Under one partition or isolation, a write whose key has a quorum of primary replicas on one side
   never has an unknown outcome, and is never left on the other side. A moving range needs a quorum
   of both of its replica sets.
2. A read returns the client's last write, or is marked as possibly stale.
3. After the heal, a key whose writes all succeeded has its last value: it has no sibling, and does
   not return if it was deleted.

The exceptions are those of `kvctl help guarantees`. The first property leaves out a client whose
round trip exceeds `ROUND_TRIP_MAX_S`, and a write through a node that has missed the previous one
because it can only send. The others leave out a key that fallback nodes have accepted a write for.
"""

import random
from collections.abc import Iterator
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import partial

import pytest
from msgspec.structs import replace

from kvctl.client import Client, Pending, PutResult
from kvctl.client.client import DEFAULT_TIMEOUT_S, prefer_first_replica
from kvctl.client.replies import ReplyHandler
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.coordinator import put, unfinished_put
from kvctl_node.coordinator.fanout import fan_out
from kvctl_node.errors import IndeterminateError, StoreError
from kvctl_node.protocol.client_messages import Failed, PutDone
from kvctl_node.topology.cluster_map import Phase
from tests.simulation.primary_quorums.faults import Faults, draw_scenario
from tests.support.held_change import hold_change

CLIENT_KINDS = ("long-lived", "script", "cli") * 2
KEYS_PER_CLIENT = 3
HEALTHY_S, FAULT_S, HEALED_S = 1.0, 7.0, 3.0
RECOVERY_S = 8
BUSY_S = 2.5
"""The time for which a busy client writes without a pause. It includes the start of the fault."""
ROUND_TRIP_MAX_S = 0.5


@dataclass
class Start:
    """A cluster with majority quorums, the faults that hit it, and the speed of its clients."""

    seed: int
    nodes: int
    n: int
    faults: Faults
    is_one_partition: bool = True
    leaving: str = ""
    """A node whose removal is in progress throughout the run."""
    round_trip_s: float = 0.0
    first_step: Faults | None = None
    """Some of the cuts, which begin `step_s` before the others."""
    step_s: float = 0.0
    dc: str = ""
    """The data center of each node, if there are several."""
    has_busy_key: bool = False
    """Whether one more client writes a single key so often that its request IDs are evicted."""

    @property
    def quorum(self) -> int:
        return self.n // 2 + 1


def draw_edge(seed: int) -> Start:
    """Return a partition that the nodes notice piecemeal, or that defeats a simple retry."""
    rng = random.Random(f"fault edges {seed}")
    kind = rng.choice(["large", "steps", "steps", "one-way", "data centers"])
    dc = rng.choice(["aaabbb", "aaaabbbb"]) if kind == "data centers" else ""
    count = len(dc) or (rng.randint(11, 13) if kind == "large" else rng.randint(5, 7))
    nodes = rng.sample([f"n{number + 1}" for number in range(count)], count)
    size = {"one-way": 1, "data centers": 2, "large": count // 2}.get(
        kind, rng.randint(2, count // 2)
    )
    minority, majority = nodes[:size], nodes[size:]
    start = Start(seed, count, 6 if dc else 3, Faults().partition(minority, majority), dc=dc)
    start.round_trip_s = rng.choice([0, 0, 0, 0.1, 0.4])
    start.has_busy_key = not start.round_trip_s and rng.random() < 0.4
    if kind == "one-way":
        end = rng.randrange(2)
        start.faults.cuts = {link for link in start.faults.cuts if link[end] in minority}
    elif kind == "steps":
        start.first_step = Faults().partition(
            minority, majority[: rng.randint(1, len(majority) - 1)]
        )
        start.step_s = rng.uniform(0.3, 3)
    return start


def draw_start(seed: int) -> Start:
    """Return a partition or an isolation for most seeds, and overlapping faults for the others."""
    rng = random.Random(f"fault starts {seed}")
    round_trip_s = rng.choice([0, 0, 0, 0.1, 0.4, 1.2])
    if rng.random() < 0.25:
        other = draw_scenario(seed)
        return Start(seed, other.nodes, other.n, other.faults, False, "", round_trip_s)
    n, count = rng.choice([(3, 4), (3, 5), (3, 5), (3, 5), (3, 7), (5, 6)])
    nodes = rng.sample([f"n{number + 1}" for number in range(count)], count)
    size = rng.randint(1, count // 2)
    leaving = f"n{rng.randint(2, count)}" if rng.random() < 0.3 else ""
    faults = Faults().partition(nodes[:size], nodes[size:])
    return Start(seed, count, n, faults, True, leaving, round_trip_s)


@dataclass
class Outcome:
    violations: list[str] = field(default_factory=list)
    finished_writes: int = 0
    """The number of writes that succeeded only on their retry."""
    judged_keys: int = 0


@dataclass
class _Key:
    name: bytes
    replica_sets: list[set[str]]
    values: tuple[bytes, ...] = ()
    """What a read must return."""
    missed_by: set[str] = field(default_factory=set)
    """The replicas that the coordinator of the last write could not send to."""
    is_judged: bool = True
    """False once a write has had an unknown outcome, or has needed a fallback node."""


class _Run:
    def __init__(self, start: Start) -> None:
        self.start, self.outcome = start, Outcome()
        quorum = {"n": start.n, "r": start.quorum, "w": start.quorum, "dc": start.dc}
        self.cluster = SimulatedCluster(start.nodes, mode="sloppy", seed=start.seed, **quorum)
        if start.leaving:
            hold_change(self.cluster, Phase.PENDING, remove=[start.leaving])
        self.driver = Driver(self.cluster, start.seed)
        self.keys: list[_Key] = []
        self.is_running = True

    def run(self) -> Outcome:
        cluster, faults = self.cluster, self.start.faults
        with self.driver as driver:
            tasks = [
                driver.spawn(kind, partial(self._work, f"{kind} {number}"))
                for number, kind in enumerate(CLIENT_KINDS)
            ]
            if self.start.has_busy_key:
                tasks.append(driver.spawn("cli", partial(self._work, "cli busy", is_busy=True)))
            self._slow_down_clients()
            cluster.run_for(HEALTHY_S + random.Random(self.start.seed).random())
            if self.start.first_step is not None:
                self.start.first_step.inject(cluster, driver)
                cluster.run_for(self.start.step_s)
            faults.inject(cluster, driver)
            cluster.run_for(FAULT_S)
            faults.heal(cluster, driver)
            self._slow_down_clients()
            cluster.run_for(HEALED_S)
            self.is_running = False
            assert driver.wait_until(lambda: all(task.done for task in tasks), 60)
            for task in tasks:
                if task.error is not None:
                    raise task.error
            cluster.run_for(RECOVERY_S)
            self._check_final_values()
        return self.outcome

    def _slow_down_clients(self) -> None:
        if delay_s := self.start.round_trip_s / 2:
            for number, kind in enumerate(CLIENT_KINDS):
                for node in self.cluster.hosts:
                    for link in ((f"{kind} {number}", node), (node, f"{kind} {number}")):
                        self.driver.links.faults[link] = StreamFault(delay_s=delay_s)

    def _work(self, name: str, *, is_busy: bool = False) -> None:
        rng = random.Random(f"{self.start.seed} {name}")
        numbers = [rng.randrange(100)] if is_busy else range(KEYS_PER_CLIENT)
        keys = [self._new_key(f"{name}/{number}") for number in numbers]
        busy_until_s = self.cluster.time_s + BUSY_S * is_busy
        connections = self._connections(name)
        while self.is_running:
            key, value = rng.choice(keys), rng.choice([None, b"%d" % rng.getrandbits(32)])
            with next(connections) as client:
                if name.startswith("cli"):
                    prefer_first_replica(client, key.name, DEFAULT_TIMEOUT_S)
                self._write(client, key, value)
            if self.cluster.time_s < busy_until_s:
                continue
            if rng.random() < 0.3:
                with next(connections) as client:
                    self._read(client, key)
            self.driver.sleep(rng.uniform(0, 0.6))

    def _connections(self, name: str) -> Iterator[AbstractContextManager[Client]]:
        shared = nullcontext(self.driver.client(name))
        while True:
            yield shared if name.startswith("long-lived") else self.driver.client(name)

    def _new_key(self, name: str) -> _Key:
        ring = self.cluster.node("n1").parts.ring
        partition = ring.map.partition_of(name.encode())
        replica_sets = [{*ring.client_map.owners[partition]}]
        if partition in ring.moving:
            replica_sets.append({*ring.moving[partition]})
        self.keys.append(_Key(name.encode(), replica_sets))
        return self.keys[-1]

    def _has_quorum(self, key: _Key) -> bool:
        """Return whether one side of the partition has a quorum of each of the key's sets."""
        return any(self._reaches_quorum(node, key) for node in key.replica_sets[0])

    def _reaches_quorum(self, node: str, key: _Key) -> bool:
        reaches, needed = self.start.faults.reaches, self.start.quorum
        return all(
            sum(reaches(node, other) for other in each) >= needed for each in key.replica_sets
        )

    def _report(self, key: _Key, problem: str) -> None:
        where = " and ".join(str(sorted(replicas)) for replicas in key.replica_sets)
        time_s = self.cluster.time_s
        self.outcome.violations.append(f"{time_s:.2f} s: {key.name!r} on {where} {problem}")

    def _write(self, client: Client, key: _Key, value: bytes | None) -> None:
        client.remember(64)
        start = self.start
        is_prompt = start.round_trip_s <= ROUND_TRIP_MAX_S
        is_guaranteed = start.is_one_partition and is_prompt and self._has_quorum(key)
        try:
            result = client.delete(key.name) if value is None else client.put(key.name, value)
        except IndeterminateError as error:
            key.is_judged = False
            if is_guaranteed and not self._began_on_a_deaf_node(client, key):
                self._report(key, f"has an unknown outcome: {error.message}")
        except StoreError:
            pass  # The write was not applied, so the key must keep its value.
        else:
            key.values = () if value is None else (value,)
            key.missed_by = {to for by, to in self.cluster.cut if by == result.coordinator}
            # In a very short attempt, a fallback node can respond just before a reachable primary.
            is_sent_to_quorum = is_guaranteed and self._reaches_quorum(result.coordinator, key)
            if not (is_sent_to_quorum or self._has_primary_quorum(key, result)):
                key.is_judged = False
                if is_guaranteed:
                    self._report(key, f"was left to fallback nodes: {result.acked}")
            retried = [sent for sent in client.remembered if sent.attempts.unfinished is not None]
            self.outcome.finished_writes += len(retried)

    def _began_on_a_deaf_node(self, client: Client, key: _Key) -> bool:
        """Return whether the last write's first coordinator can send, but missed the one before."""
        senders = key.missed_by - {
            by for by, to in self.start.faults.cuts if to not in key.missed_by
        }
        write = next(sent for sent in reversed(client.remembered) if sent.writes)
        return (
            write.attempts.unfinished is not None
            and write.attempts.unfinished.coordinator in senders
        )

    def _has_primary_quorum(self, key: _Key, result: PutResult) -> bool:
        return len(key.replica_sets[0].intersection(result.acked)) >= self.start.quorum

    def _read(self, client: Client, key: _Key) -> None:
        try:
            result = client.get(key.name)
        except StoreError:
            return  # Only a wrong answer is a violation.
        if key.is_judged and not result.possibly_stale and result.values != key.values:
            self._report(key, f"is {result.values} instead of {key.values}")

    def _check_final_values(self) -> None:
        client = self.driver.client("judge")
        for key in self.keys:
            if key.is_judged:
                self.outcome.judged_keys += 1
                if (found := client.get(key.name, r=self.start.n).values) != key.values:
                    self._report(key, f"is {found} instead of {key.values} after the heal")


def run_start(start: Start) -> Outcome:
    return _Run(start).run()


def never_finish_a_write(patch: pytest.MonkeyPatch) -> None:
    """Make the client report a write that missed its quorum, without a retry."""
    patch.setattr(ReplyHandler, "_may_finish_elsewhere", lambda *_: False)


def finish_as_a_new_write(patch: pytest.MonkeyPatch) -> None:
    """Give the retry another request ID, so that nothing ties the first attempt's copy to it."""
    leave_unfinished = Pending.leave_unfinished

    def change_id(pending: Pending, reply: Failed | PutDone) -> None:
        leave_unfinished(pending, reply)
        pending.request = replace(pending.request, client=pending.request.client ^ 1)

    patch.setattr(Pending, "leave_unfinished", change_id)


def leave_a_write_to_fallback_nodes(patch: pytest.MonkeyPatch) -> None:
    """Make a coordinator offer a retry only if the put has failed."""
    is_unfinished = unfinished_put._is_unfinished
    patch.setattr(
        unfinished_put,
        "_is_unfinished",
        lambda request, tally, reply: (
            type(reply) is Failed and is_unfinished(request, tally, reply)
        ),
    )


def relay_a_retry(patch: pytest.MonkeyPatch) -> None:
    """Send a retry to another data center through one relay, like a first attempt."""
    patch.setattr(put, "fan_out", lambda here, plan, message, _: fan_out(here, plan, message))


def forget_when_a_write_was_stored(patch: pytest.MonkeyPatch) -> None:
    """Make a retry allow for clock skew when it looks for the first attempt."""
    patch.setattr(unfinished_put, "_find_stored_as", lambda *_: None)
