"""The last act of a run: one user alone on a healed cluster.

Reads, modifies and writes each key, overwrites it; overwrites or deletes it while a node is down;
writes it once more, deletes every other one; then all processes die and start again. One user never
meets a sibling, and what was deleted stays so.

Where tombstones are reaped and disks put back, one more thing happens in between: the tombstones
are forgotten, and then a disk goes back to a backup in which those keys were alive. Where members
change, one leaves before that, and others take its place.
"""

from __future__ import annotations

import random
from typing import TYPE_CHECKING

from kvctl.sim.memory_storage import DiskImage
from kvctl.sim.network import LinkQuality
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.context_token import encode_token
from kvctl_node.causality.dvvset import decode_context, decode_object, encode_context
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    GetDone,
    PutDone,
    PutKind,
)
from tests.simulation.options import Fault
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

ASK_TIMEOUT_S = 2.0
REAPED_S_MAX = 60.0
READ_ATTEMPTS = 5
HOPS_MAX = 8
"""So many messages, one after the other, fit into the time that a coordinator has. A put that reads
first, and is passed on in another data center, needs five."""


class Epilogue:
    """One user alone on a healed cluster."""

    CLIENT = 99

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._rng = random.Random(f"{simulation.options.seed} epilogue")
        self._sequence = 0

    def play(self) -> None:
        """Raises `Violation`."""
        simulation = self._simulation
        least_s, most_s = simulation.network.latency_s
        hop_s = simulation.options.timing.replica_timeout_ms / 1000 / HOPS_MAX
        simulation.network.latency_s = least_s, min(most_s, hop_s)
        keys = sorted(simulation.oracle.keys)
        simulation.oracle.owners_only = simulation.oracle.is_calm = True
        for key in keys:
            self._modify_twice(key)
        self._write_beside_a_stopped_node(keys)
        deleted = [key for key in keys if self._rng.random() < 0.5]
        backup = self._back_up()
        for key in deleted:
            self._delete(key)
        simulation.converge()
        if backup is not None:
            self._put_back(*backup, deleted)
        for name in simulation.running():
            simulation.kill(name)
        members = len(simulation.members())
        simulation.time.run_until(lambda: len(simulation.running()) == members, 5)
        for key in keys:
            values = self._values(key)
            if key in deleted and values:
                raise Violation(8, key, f"{values} came back after a delete and a restart.")
            if key not in deleted and len(values) != 1:
                raise Violation(6, key, f"one user's last put reads as {values}.")
        simulation.judge_settled()

    def _back_up(self) -> tuple[str, DiskImage] | None:
        """The disk that will go back, as it is before the deletes.

        Where clocks were ahead by hours, tombstones stay for as long: then none goes back.
        """
        options = self._simulation.options
        if Fault.RESTORE not in options.faults or not options.repair.reap_interval_ms:
            return None
        if Fault.CLOCK in options.faults:
            return None
        members = self._simulation.members()
        expendable = [one for one in options.expendable if one in members]
        if not expendable:
            return None
        name = self._rng.choice(expendable)
        return name, self._simulation.snapshot_disk(name)

    def _put_back(self, name: str, image: DiskImage, deleted: list[bytes]) -> None:
        """Wait until the tombstones are forgotten, and give the node its old disk."""
        simulation = self._simulation

        def forgotten() -> bool:
            return not any(simulation.copy_of(name, key) for key in deleted)

        if not simulation.time.run_until(forgotten, REAPED_S_MAX):
            raise Violation(17, b"", f"tombstones are there {REAPED_S_MAX} s after the deletes.")
        simulation.time.run_until(lambda: False, 1)
        if Fault.LEAVE in simulation.options.faults:
            simulation.nemesis.members.leave(self._somebody_besides(name))
            simulation.converge()
        # Whoever answers first must not decide alone if it was no owner at the time.
        slow = self._somebody_besides(name)
        simulation.network.quality[slow, name] = LinkQuality(delay_s=0.3)
        simulation.kill(name)
        simulation.restore(name, image)

        def is_screened() -> bool:
            node = simulation.hosts[name].node
            return node is not None and not node.parts.authority.needs_scrub

        simulation.time.run_until(is_screened, 5)
        simulation.network.quality.clear()
        simulation.converge()

    def _via(self) -> str:
        running = self._simulation.running()
        return self._rng.choice([one for one in self._simulation.members() if one in running])

    def _somebody_besides(self, name: str) -> str:
        return self._rng.choice([one for one in self._simulation.members() if one != name])

    def _read(self, key: bytes) -> bytes:
        """R = N; the first attempts may find damaged records, which are repaired by that."""
        simulation, n = self._simulation, self._simulation.config.quorum.n
        for _ in range(READ_ATTEMPTS):
            request = ClientGet(simulation.next_id(), key, self._deadline_ms(), r=n)
            reply = simulation.ask(self._via(), request)
            if isinstance(reply, GetDone):
                return reply.content
            simulation.time.run_until(lambda: False, 1.0)
        raise Violation(17, key, f"a healed cluster does not answer a get: {reply}.")

    def _values(self, key: bytes) -> list[bytes]:
        content = self._read(key)
        siblings = decode_object(content).siblings if content else ()
        return [one.value for one in siblings if one.value is not None]

    def _deadline_ms(self) -> int:
        return self._simulation.wall_ms + int(ASK_TIMEOUT_S * 1000)

    def _put(self, key: bytes, value: bytes | None, kind: PutKind = PutKind.OVERWRITE) -> PutDone:
        """W = N, and nothing in the way."""
        reply = self._try_to_put(key, value, kind, w=self._simulation.config.quorum.n)
        if not isinstance(reply, PutDone):
            raise Violation(17, key, f"a healed cluster does not take a put: {reply}.")
        return reply

    def _try_to_put(
        self, key: bytes, value: bytes | None, kind: PutKind = PutKind.OVERWRITE, *, w: int
    ) -> ClientReply | None:
        """One with a context has that of a read."""
        simulation = self._simulation
        self._sequence += 1
        seen = self._read(key) if kind is PutKind.CONTEXT else b""
        context = decode_object(seen).context if seen else EMPTY_CONTEXT
        request = ClientPut(
            simulation.next_id(),
            key,
            value,
            kind,
            self._deadline_ms(),
            self.CLIENT,
            self._sequence,
            self._simulation.wall_ms,
            context=encode_token(encode_context(context), cluster_id="simulation", key=key),
            w=w,
        )
        return simulation.ask(self._via(), request)

    def _modify_twice(self, key: bytes) -> None:
        """Read, modify, write; overwrite; each leaves exactly one value."""
        for value, kind in ((b"modified", PutKind.CONTEXT), (b"overwritten", PutKind.OVERWRITE)):
            done = self._put(key, value, kind)
            decode_context(done.context).check_invariants()
            if done.siblings != 1:
                raise Violation(6, key, f"{done.siblings} siblings where one user has {value!r}.")

    def _write_beside_a_stopped_node(self, keys: list[bytes]) -> None:
        """Whatever is acknowledged has taken the place of what all owners held."""
        simulation, quorum = self._simulation, self._simulation.config.quorum
        stopped = self._rng.choice(simulation.members())
        simulation.nemesis.stop(stopped)
        simulation.oracle.owners_only = quorum.mode == "strict"
        simulation.time.run_until(lambda: False, 0.1)
        for key in keys:
            value = self._rng.choice([None, b"written beside a stopped node"])
            self._try_to_put(key, value, w=quorum.w)
        simulation.start(stopped)
        simulation.converge()
        simulation.judge_settled()
        simulation.oracle.owners_only = True
        for key in keys:
            self._put(key, b"written again")

    def _delete(self, key: bytes) -> None:
        self._put(key, None)
        if self._values(key):
            raise Violation(8, key, "a deleted key is read.")
