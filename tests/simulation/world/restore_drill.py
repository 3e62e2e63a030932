"""The drill of the `restore` focus, in which old copies of disks meet a second event.

    write ─▶ back up ─▶ change members? ─▶ delete, overwrite ─▶ reap ─▶ second events ─▶ restore

The second events are drawn independently: intact disks are suspected, a record is corrupt, a round
of clock GC stops halfway, a node joins during the check, and a witness is slow. Afterward the
cluster must hold what it held before the restore. Only a key whose replicas were all restored may
differ, or a deleted key whose range is corrupt on the only replica that was not restored.

Some seeds then wipe all replicas of a key together, and restore their backups one at a time.
"""

import random
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from kvctl.extensions.simulated_cluster.memory_storage import DiskImage
from kvctl_node.protocol import repair_messages as repairs
from kvctl_node.protocol.admin_messages import SALVAGE
from kvctl_node.protocol.client_messages import ClientAdmin
from kvctl_node.protocol.peer_messages import PeerMessage, ReplicaPut, ReplicaPuts
from kvctl_node.ring.partitioner import partition_of
from tests.simulation.world.client_oracle import OUTAGES
from tests.simulation.world.keys import Kind
from tests.simulation.world.sole_user import SoleUser
from tests.simulation.world.transfers import Dump, dump_of
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

KEYS = 8
CORRUPT_KEY, LONG_KEY, LOST_KEY, REAPED_KEY = map(Kind.MIXED.key, range(200, 204))
REAPED_S_MAX = 60.0
CHECK_DELAY_S = 4.0
REPAIRS = (repairs.MerkleQuery, repairs.MerkleKeys, repairs.RepairKeys)
WRITES = (ReplicaPut, ReplicaPuts, repairs.HandoffPut, repairs.HomeCopies)


class RestoreDrill:
    """One restore of a converged cluster."""

    def __init__(self, world: Simulation) -> None:
        self._world, self._operator = world, world.nemesis.members
        self._rng = random.Random(f"{world.options.seed} restore")
        self._user = SoleUser(world, self._rng)
        self._images: dict[str, DiskImage] = {}
        self._suspects: set[str] = set()
        self._expected: Dump = {}
        self._unchecked: set[bytes] = set()

    def play(self) -> None:
        """Run the drill. Raise `Violation` if a deleted key returns or a write is lost."""
        world, rng = self._world, self._rng
        world.network.latency_s = world.options.healthy_latency_s
        world.oracle.is_calm = True
        self._age_backups()
        self._expected = self._dump()
        if world.options.clock_entries < world.config.quorum.n and rng.random() < 0.6:
            self._interrupt_clock_gc()
        elif rng.random() < 0.3:
            self._begin_join()
        if rng.random() < 0.4:
            members = world.members()
            self._suspects.update(rng.sample(members, rng.choice([1, len(members)])))
        self._excuse_lost_keys()
        for name in self._images:
            world.nemesis.stop(name)
        if rng.random() < 0.4:
            self._corrupt_a_record()
        self._restore()
        self._check()
        if rng.random() < 0.3:
            self._lose_and_restore_in_turn()

    def _dump(self) -> Dump:
        world = self._world
        world.converge()
        keys = world.all_keys()
        return dump_of((key, world.content_at(world.replicas_of(key)[0], key)) for key in keys)

    def _lose(self, is_lost: Callable[[str, str, PeerMessage], object]) -> None:
        """Drop the matching messages, until the next call or until the faults are healed."""
        self._world.nemesis.is_lost = is_lost

    # ------------------------------------------------------------ Before the restore

    def _age_backups(self) -> None:
        """Back up one disk or two, and then delete keys and wait until they are reaped."""
        world, user, rng = self._world, self._user, self._rng
        kinds = [Kind.MIXED, Kind.REGISTER] if world.options.linearizable else [Kind.MIXED]
        keys = [rng.choice(kinds).key(100 + number) for number in range(KEYS)]
        world.extra_keys += [*keys, CORRUPT_KEY, LONG_KEY]
        for key in (*keys, CORRUPT_KEY):
            user.put(key)
        count = 2 if world.config.quorum.n >= 3 and rng.random() < 0.4 else 1
        self._images = {
            name: world.snapshot_disk(name) for name in rng.sample(world.members(), count)
        }
        for _ in range(rng.choice([0, 0, 1] if world.config.quorum.n > 1 else [1, 1, 2])):
            others = [name for name in world.members() if name not in self._images]
            if len(world.members()) > 3 and rng.random() < 0.5:
                self._operator.leave(rng.choice(others))
            else:
                self._operator.add()
            world.converge()
        deleted = [key for key in keys if rng.random() < 0.7]
        for key in keys:
            if key in deleted:
                user.delete(key)
            elif rng.random() < 0.5:
                user.put(key)
        self._await_reap(deleted)

    def _await_reap(self, deleted: list[bytes]) -> None:
        world = self._world

        def are_reaped() -> bool:
            return not any(
                world.content_at(name, key) for key in deleted for name in world.members()
            )

        world.run_for(world.config.repair.reap_grace_ms / 1000)
        if not world.time.run_until(are_reaped, REAPED_S_MAX):
            raise Violation(17, b"", f"tombstones remain {REAPED_S_MAX} s after the deletes")

    def _interrupt_clock_gc(self) -> None:
        """Let replicas miss each other's writes for good, while no clock GC can finish."""
        world, user, rng = self._world, self._user, self._rng
        behind, *holders = rng.sample(world.replicas_of(LONG_KEY), world.config.quorum.n)
        reached = rng.sample(world.members(), rng.randint(0, 1))

        def is_second_query(sender: str, receiver: str, message: PeerMessage) -> bool:
            if type(message) is not repairs.PruneQuery:
                return False
            return receiver not in reached if message.is_final else sender != behind

        world.record_step(f"# clock GC cannot finish, and {behind} misses a write")
        self._lose(is_second_query)
        for name in (behind, *holders):
            user.put(LONG_KEY, via=name)
        self._lose(
            lambda sender, receiver, message: (
                is_second_query(sender, receiver, message)
                or isinstance(message, REPAIRS)
                or (behind in (sender, receiver) and isinstance(message, WRITES))
            )
        )
        self._unchecked.add(LONG_KEY)
        with suppress(*OUTAGES):
            value = next(user.values)
            user.client.put(LONG_KEY, value, via=holders[-1], w=len(holders))
            written = {("value", value, None)}
            if rng.random() < 0.7:
                user.client.put(LONG_KEY, value := next(user.values), via=behind, w=1, blind=True)
                written.add(("value", value, None))
            if {*holders} - self._images.keys() and behind not in self._images:
                self._expected[LONG_KEY] = written
                self._unchecked.remove(LONG_KEY)
        world.run_for(rng.uniform(4.0, 8.0))
        self._suspects.update(holders)

    def _begin_join(self) -> None:
        """Start a join, which cannot finish before the restore."""
        world = self._world
        self._lose(lambda sender, receiver, message: isinstance(message, REPAIRS))
        self._operator.add()
        world.time.run_until(lambda: any(world.ring_at(n).pending for n in world.running()), 5.0)
        world.run_for(0.5)

    def _corrupt_a_record(self) -> None:
        """Corrupt a live key on a disk that is not restored, and perhaps replace the record."""
        world, rng = self._world, self._rng
        holders = [name for name in world.running() if world.content_at(name, CORRUPT_KEY)]
        if not holders:
            return
        name, is_only_copy = rng.choice(holders), world.ring_at(holders[0]).map.n == 1
        self._unchecked.add(CORRUPT_KEY)
        if holders == [name]:
            self._excuse_deleted_keys_beside(CORRUPT_KEY)
        world.corrupt_record(name, CORRUPT_KEY)
        if rng.random() < 0.7:
            with suppress(*OUTAGES):
                self._user.client.put(CORRUPT_KEY, b"replaced", via=name, w=1, blind=True)
        if is_only_copy:
            world.record_step(f"# salvage {name}")
            world.send(name, ClientAdmin(0, SALVAGE.name))
            world.run_for(0.1)

    # ------------------------------------------------------------ The restore

    def _restore(self) -> None:
        """Restore the backups and raise the false alarms, and delay some of the checks' queries."""
        world, rng = self._world, self._rng
        slow = rng.choice(world.members())
        delays_records = not self._operator.is_idle or rng.random() < 0.3

        def is_delayed(sender: str, receiver: str, message: PeerMessage) -> bool:
            if type(message) is not repairs.WitnessQuery:
                return False
            return bool(message.records) if delays_records else receiver == slow

        self._lose(is_delayed)
        for name in sorted(self._suspects - self._images.keys()):
            world.nemesis.stop(name)
            world.mistake_for_copy(name)
        for name, image in self._images.items():
            world.restore(name, image)
        stopped = [name for name in world.members() if name not in world.running()]
        for name in rng.sample(stopped, len(stopped)):
            world.start(name)
            world.run_for(rng.choice([0.0, 0.0, 0.5]))
        world.run_for(CHECK_DELAY_S * (delays_records or rng.random() < 0.5))
        world.nemesis.heal()

    def _excuse_lost_keys(self) -> None:
        world = self._world
        self._unchecked.update(
            key
            for key in world.all_keys()
            if any(self._images.keys() >= set(row) for row in world.replica_sets_of(key))
        )

    def _excuse_deleted_keys_beside(self, corrupt_key: bytes) -> None:
        """Let the deleted keys of a range return, because no witness has the complete range."""
        partitions = self._world.config.partitions
        self._unchecked.update(
            key
            for key in self._world.all_keys()
            if key not in self._expected
            and partition_of(key, partitions) == partition_of(corrupt_key, partitions)
        )

    def _check(self) -> None:
        found = self._dump()
        for key in sorted((found.keys() | self._expected.keys()) - self._unchecked):
            expected = self._expected.get(key)
            if found.get(key) != expected:
                detail = f"the key holds {found.get(key)} instead of {expected} after a restore"
                raise Violation(1 if expected else 8, key, detail)

    # ------------------------------------------------------------ After the restore

    def _lose_and_restore_in_turn(self) -> None:
        """Check that replicas which rebuilt from nothing do not make a backup drop its keys."""
        world, user = self._world, self._user
        replicas = world.replicas_of(LOST_KEY)
        if len(replicas) == len(world.members()) and world.config.members_changed:
            return  # No disk would know the topology.
        world.extra_keys += [LOST_KEY, REAPED_KEY]
        user.put(LOST_KEY)
        expected = self._dump()[LOST_KEY]
        images = {name: world.snapshot_disk(name) for name in replicas}
        world.oracle.has_lost_all_replicas = True
        for name in replicas:
            world.nemesis.stop(name)
            world.wipe(name)
        world.nemesis.heal()
        world.converge()
        user.delete(REAPED_KEY)
        self._await_reap([REAPED_KEY])
        for name in self._rng.sample(replicas, len(replicas)):
            world.nemesis.stop(name)
            world.restore(name, images[name])
            world.nemesis.heal()
            world.converge()
        if (found := self._dump().get(LOST_KEY)) != expected:
            raise Violation(1, LOST_KEY, f"the key holds {found} although all backups had it")
