"""The last phase of a run, in which a single client uses the healed cluster.

The client performs a read-modify-write and an overwrite on each key, and runs the checks in
`progress`. It then deletes about half of the keys, and all processes crash and restart. The client
must never see siblings, and deleted keys must stay deleted.

Runs with both tombstone GC and disk restores take an extra step before the restart: after the
tombstones are reaped, a disk is restored from a backup in which the deleted keys are live. Before
the restore, some of those keys are recreated with a causal context that predates the backup. In
runs with membership changes, a member also leaves, so that other nodes take over its ranges.
"""

import random
from typing import TYPE_CHECKING

from kvctl.extensions.simulated_cluster.memory_storage import DiskImage
from kvctl.extensions.simulated_cluster.network import LinkQuality
from tests.simulation.operator.recovery import check_recovery
from tests.simulation.options import CLOCK_FAULTS, Fault
from tests.simulation.world.drills import Drills
from tests.simulation.world.keys import Kind, kind_of
from tests.simulation.world.progress import check_lasting_fault, check_records_shrink
from tests.simulation.world.scan_drill import ScanDrill
from tests.simulation.world.sole_user import SoleUser
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

KEYS_MAX = 3
REAPED_S_MAX = 60.0


class Epilogue:
    """A single client's workload on a healed cluster."""

    def __init__(self, world: Simulation) -> None:
        self._world, self._options = world, world.options
        self._rng = random.Random(f"{world.options.seed} epilogue")
        self._user = SoleUser(world, self._rng)
        self._old_contexts: dict[bytes, str] = {}
        """The context that the client received for an early write of each key."""

    def play(self) -> None:
        """Run the workload. Raise `Violation` if an invariant fails."""
        world, user, rng = self._world, self._user, self._rng
        world.network.latency_s = self._options.healthy_latency_s
        world.oracle.primaries_only = world.oracle.is_calm = True
        world.client_oracle.is_fault_free = False
        kinds = (Kind.PLAIN, Kind.MIXED, Kind.REGISTER)
        keys = [key for key in world.all_keys() if kind_of(key) in kinds]
        keys = rng.sample(keys, min(len(keys), KEYS_MAX))
        for key in keys:
            self._modify_twice(key)
        check_records_shrink(world, user, keys, rng)
        if rng.random() < 0.5:
            check_lasting_fault(world, user, keys, rng)
            for key in keys:
                user.put(key)
        deleted = self._delete_some(keys)
        if rng.random() < 0.5:
            for name in world.running():
                world.kill(name)
        world.converge()
        if Fault.LEAVE in self._options.faults and rng.random() < 0.6:
            check_recovery(world, rng)
        for key in keys:
            values = user.get(key).values
            if key in deleted and values:
                raise Violation(8, key, f"{values} reappeared after a delete")
            if key not in deleted and len(values) != 1:
                raise Violation(6, key, f"a single client's last put reads back as {values}")
        world.check_final_state()
        Drills(world, user, rng).play()
        ScanDrill(world, user).play()

    def _modify_twice(self, key: bytes) -> None:
        """Check that a read-modify-write and an overwrite each leave exactly one value."""
        for context in (self._user.get(key).context, None):
            if kind_of(key) is Kind.REGISTER and context and self._options.ttl_share:
                continue  # The value could expire between the read and the write.
            done = self._user.put(key, context=context)
            self._old_contexts[key] = done.context
            if done.siblings != 1:
                raise Violation(6, key, f"a single client's put left {done.siblings} siblings")

    def _delete_some(self, keys: list[bytes]) -> list[bytes]:
        """Delete about half of the keys, and return those that must stay deleted."""
        deleted = [key for key in keys if self._rng.random() < 0.5]
        backup = self._back_up()
        for key in deleted:
            if self._rng.random() < self._options.ttl_share:
                self._user.put(key, expires_ms=1)
            else:
                self._user.delete(key)
            if self._user.get(key).found:
                raise Violation(8, key, "a deleted key is still readable")
        if backup is not None:
            self._await_reap(backup[0], deleted)
            deleted = [key for key in deleted if not self._maybe_recreate(key)]
            self._restore(*backup)
        return deleted

    def _back_up(self) -> tuple[str, DiskImage] | None:
        """Back up an expendable disk before the deletes, or return None to skip the restore.

        Runs with clock faults skip it, because a clock that was hours ahead delays tombstone GC
        equally long.
        """
        options = self._options
        if Fault.RESTORE not in options.faults or not options.repair.reap_interval_ms:
            return None
        expendable = [name for name in options.expendable if name in self._world.members()]
        if not expendable or CLOCK_FAULTS & options.faults.keys():
            return None
        name = self._rng.choice(expendable)
        return name, self._world.snapshot_disk(name)

    def _await_reap(self, name: str, deleted: list[bytes]) -> None:
        """Wait until the node has reaped the tombstones, and the other replicas have too."""
        world = self._world
        world.converge()

        def are_reaped() -> bool:
            return not any(world.content_at(name, key) for key in deleted)

        if not world.time.run_until(are_reaped, REAPED_S_MAX):
            raise Violation(17, b"", f"tombstones remain {REAPED_S_MAX} s after the deletes")
        world.run_for(1)

    def _maybe_recreate(self, key: bytes) -> bool:
        """Write about half of the reaped keys with an old context. Return True if `key` is one."""
        is_reaped = not any(self._world.content_at(name, key) for name in self._world.members())
        if not is_reaped or self._rng.random() < 0.5:
            return False
        if kind_of(key) is Kind.REGISTER:
            self._user.put(key, if_absent=True)
        else:
            self._user.put(key, context=self._old_contexts[key])
        return True

    def _restore(self, name: str, image: DiskImage) -> None:
        """Restore the node's disk from the backup, and wait until the cluster converges."""
        world = self._world
        if Fault.LEAVE in self._options.faults:
            world.nemesis.members.leave(self._pick_member_except(name))
            world.converge()
        # The first node to respond must not decide alone if it was not a replica at the time of the
        # reap.
        slow = self._pick_member_except(name)
        world.network.quality[slow, name] = LinkQuality(delay_s=0.3)
        world.kill(name)
        world.restore(name, image)

        def is_checked() -> bool:
            node = world.hosts[name].node
            return node is not None and not node.parts.authority.needs_disk_check

        world.time.run_until(is_checked, 5)
        world.network.quality.clear()
        world.converge()

    def _pick_member_except(self, name: str) -> str:
        return self._rng.choice([member for member in self._world.members() if member != name])
