"""Drills that end a run: a restore, transfers from bad disks, a clock jump and a power failure.

A drill starts from a converged cluster, so it can exceed the fault budget and still know what must
survive. It inherits whatever the run has left behind, such as watermarks and pruned clocks.
"""

import random
from contextlib import suppress
from itertools import count
from typing import TYPE_CHECKING

import pytest

from kvctl.transfer.restore import Restorer
from tests.simulation.options import Fault, Transfer
from tests.simulation.world.client_oracle import OUTAGES
from tests.simulation.world.keys import Kind
from tests.simulation.world.sole_user import SoleUser
from tests.simulation.world.transfers import Dump, dump_of
from tests.simulation.world.violation import Violation
from tests.support.simulated_disks import fail_reads

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

NEW_KEYS = 5
FAULT_S = 3.0
TRANSFER_S_MAX = 30.0


class Drills:
    """The drills of one run."""

    def __init__(self, world: Simulation, user: SoleUser, rng: random.Random) -> None:
        self._world, self._user, self._rng = world, user, rng
        self._key_numbers = count(100)

    def play(self) -> None:
        """Run the drills for the run's faults and transfers. Raise `Violation` if one fails."""
        options = self._world.options
        if Transfer.RESTORE in options.transfers:
            self._restore_backup()
        if options.focus == "streaming":
            self._rebuild_from_unreadable_disk()
        if Fault.DISK_FULL in options.faults and self._rng.random() < 0.3:
            self._transfer_from_full_disk()
        if Fault.CLOCK_JUMP in options.faults:
            self._jump_clocks()
        if options.faults.keys() & {Fault.POWER_FAILURE, Fault.FALSE_ALARM}:
            self._cut_power()

    def _dump(self) -> Dump:
        """Wait for convergence, and return the data on the disks."""
        world = self._world
        world.converge()
        keys = world.all_keys()
        return dump_of((key, world.content_at(world.replicas_of(key)[0], key)) for key in keys)

    def _expect(self, invariant: int, expected: Dump, uncertain: Dump) -> None:
        """Check that the data is `expected`, plus any of the keys in `uncertain`."""
        found = self._dump()
        for key in sorted(found.keys() | expected.keys()):
            if found.get(key) != expected.get(key, uncertain.get(key)):
                detail = f"the key holds {found.get(key)} instead of {expected.get(key)}"
                raise Violation(invariant, key, detail)

    def _write_new_keys(self, kind: Kind = Kind.MIXED) -> tuple[Dump, Dump]:
        """Return the acknowledged writes, and all the attempted ones."""
        world, acknowledged, attempted = self._world, {}, {}
        kinds = [kind, Kind.REGISTER] if world.options.linearizable else [kind]
        for _ in range(NEW_KEYS):
            key, value = (
                self._rng.choice(kinds).key(next(self._key_numbers)),
                next(self._user.values),
            )
            world.extra_keys.append(key)
            attempted[key] = {("value", value, None)}
            with suppress(*OUTAGES):
                self._user.client.put(key, value, via=self._rng.choice(world.running()))
                acknowledged[key] = attempted[key]
        return acknowledged, attempted

    def _restore_backup(self) -> None:
        """Restore one of the run's backups, and compare the cluster with what the backup read."""
        world, client = self._world, self._user.client
        if not world.backups:
            return
        directory, rejections = self._rng.choice(list(world.backups)), []
        world.record_step("# restore")
        world.converge()
        with pytest.MonkeyPatch.context() as patch:
            if "requests_in_flight_max" in world.options.limits:  # A real batch fits the limit.
                patch.setattr("kvctl.client.batch.default_in_flight", lambda nodes: 1)
            restorer = Restorer(client, lambda *rejection: rejections.append(rejection))
            restorer.restore(directory, replace=True)
        if rejections:
            raise Violation(39, b"", f"a healthy cluster rejected {rejections}")
        self._expect(39, world.backups[directory], {})

    def _rebuild_from_unreadable_disk(self) -> None:
        """Wipe a node while one of its peers has missed writes and another has read errors."""
        world, quorum = self._world, self._world.oracle.quorums.config.quorum
        if quorum.mode != "strict" or quorum.w < 2 or world.config.quorum.n < 3:
            return
        before = self._dump()
        behind, unreadable, wiped = self._rng.sample(world.members(), 3)
        if unreadable in world.options.expendable:
            return  # A write could replace its unreadable records, which would be a second loss.
        world.nemesis.stop(behind)
        acknowledged, attempted = self._write_new_keys(Kind.PLAIN)
        world.record_step(f"# read errors on {unreadable}")
        fail_reads(world.hosts[unreadable].storage)
        world.kill(wiped)
        world.wipe(wiped)
        world.start(behind)
        world.run_for(FAULT_S)
        world.nemesis.heal()
        self._expect(1, before | acknowledged, attempted)

    def _transfer_from_full_disk(self) -> None:
        """Decommission a node whose disk stays full, or rebuild another node from it."""
        world, operator = self._world, self._world.nemesis.members
        before, (full, *others) = (
            self._dump(),
            self._rng.sample(world.members(), len(world.members())),
        )
        if not others:
            return
        world.set_full(full, True)
        acknowledged, attempted = self._write_new_keys()
        if world.can_decide():
            operator.leave(full)
        if not operator.is_idle:
            is_done = world.time.run_until(lambda: world.hosts[full].retired, TRANSFER_S_MAX)
        else:
            wiped, acknowledged = (
                others[0],
                acknowledged if others[0] in world.options.expendable else {},
            )
            world.nemesis.stop(wiped)
            world.wipe(wiped)
            world.start(wiped)
            authority = world.node(wiped).parts.authority
            is_done = world.time.run_until(lambda: authority.data_loss is None, TRANSFER_S_MAX)
        if not is_done:
            raise Violation(42, b"", f"a transfer from {full} is stalled")
        world.nemesis.heal()
        self._expect(1, before | acknowledged, attempted)

    def _jump_clocks(self) -> None:
        """Move most clocks ahead and back, while no other fault keeps GC from running."""
        world, before = self._world, self._dump()
        world.nemesis.jump_clocks()
        world.run_for(FAULT_S)
        world.nemesis.heal()
        world.run_for(FAULT_S)
        self._expect(1, before, {})

    def _cut_power(self) -> None:
        """Write while a node may be down, and cut the power. Some disks are taken for old copies.

        Without `fsync`, every disk may lose its last commits, and only the writes that are left on
        a disk must survive.
        """
        world, rng = self._world, self._rng
        before, members = self._dump(), world.members()
        if len(members) > 1 and rng.random() < 0.7:
            world.nemesis.stop(rng.choice(members))
            world.run_for(0.1)
        if loses_commits := world.options.durability == "os":
            for name in members:
                world.hosts[name].storage.unsynced = []
        surviving, attempted = self._write_new_keys()
        stopped = [name for name in members if name not in world.running()]
        world.cut_power(rng)
        if loses_commits:
            on_disk = [key for key in attempted if any(world.content_at(n, key) for n in members)]
            surviving = {key: attempted[key] for key in on_disk}
        if Fault.FALSE_ALARM in world.options.faults:
            some = rng.sample(members, rng.randint(1, len(members)))
            for name in rng.choice([some, [name for name in members if name not in stopped]]):
                world.mistake_for_copy(name)
        for name in stopped:
            world.start(name)
        self._expect(43, before | surviving, attempted)
        for key in attempted:  # The oracle checks that these do not reuse a lost write's dot.
            self._user.put(key)
