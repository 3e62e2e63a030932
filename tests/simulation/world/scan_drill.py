"""A drill in which scans compare replicas by hash, while they differ, restart or fall silent.

Replication is suspended, so the records stay as they are and the result of each scan is known.
"""

import random
from collections.abc import Collection
from contextlib import suppress
from typing import TYPE_CHECKING

import pytest

from kvctl.client.scans import pages_of
from kvctl_node.errors import StoreError
from kvctl_node.protocol.peer_messages import (
    PeerMessage,
    RelayedPut,
    ReplicaPut,
    ReplicaPuts,
    ReplicaScan,
)
from kvctl_node.protocol.repair_messages import RepairMessage
from kvctl_node.protocol.trace_messages import ROUND_BITS
from kvctl_node.replication.replica.merkle_tree import MerkleTree
from tests.simulation.tiny_limits import patched_constants
from tests.simulation.world.client_oracle import OUTAGES
from tests.simulation.world.keys import Kind
from tests.simulation.world.scan_oracle import MergeOracle
from tests.simulation.world.sole_user import SoleUser
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

SHARE = 0.6
"""The share of runs that have this drill, among those with more than one replica."""
FIRST_KEY = 200
KEYS = 4
RECONNECT_S_MAX = 5.0


class ScanDrill:
    """Scans of a converged cluster, and then of one whose replicas differ."""

    def __init__(self, world: Simulation, user: SoleUser) -> None:
        self._world, self._user = world, user
        self._rng = random.Random(f"{world.options.seed} scan drill")
        self._keys = [Kind.PLAIN.key(FIRST_KEY + number) for number in range(KEYS)]
        self._crashes_in_second_round = ""

    def play(self) -> None:
        """Run the drill if the seed has it. Raise `Violation` if a scan is wrong."""
        world, rng = self._world, self._rng
        if rng.random() >= SHARE or world.config.quorum.n < 2:
            return
        world.record_step("# scan drill")
        world.converge()
        world.extra_keys += self._keys
        contexts = {key: self._user.put(key).context for key in self._keys[: KEYS // 2]}
        world.nemesis.is_lost = self._is_lost
        constants = {"DIGEST_PAUSE_MAX_S": 0, "SCAN_PAGE_KEYS": 1}
        constants["BULK_PAGE_FACTOR_MIN"] = rng.choice([2, 8])
        with patched_constants(constants):  # Only the pages after the first use digests.
            self._scan()
            for key in rng.sample(self._keys, rng.randint(1, KEYS)):
                self._write_to_one_replica(key, contexts.get(key))
            self._scan()
            fault = rng.choice([self._restart, self._crash_between_rounds, self._pause])
            fault()
        world.nemesis.heal()
        world.converge()
        world.check_final_state()

    def _is_lost(self, _: str, receiver: str, message: PeerMessage) -> bool:
        is_second_round = isinstance(message, ReplicaScan) and message.id & ROUND_BITS
        if is_second_round and receiver == self._crashes_in_second_round:
            self._crashes_in_second_round = ""
            self._world.time.after(0, lambda: self._kill_and_start(receiver))
        return isinstance(message, ReplicaPut | ReplicaPuts | RelayedPut | RepairMessage)

    def _write_to_one_replica(self, key: bytes, context: str | None) -> None:
        """Add a sibling, or replace or delete the version that has this context."""
        user, rng = self._user, self._rng
        options = {"via": rng.choice(self._world.replicas_of(key)), "w": 1}
        with suppress(*OUTAGES):
            if context is None or rng.random() < 0.3:
                user.client.put(key, next(user.values), blind=True, **options)
            elif rng.random() < 0.5:
                user.client.put(key, next(user.values), context=context, **options)
            else:
                user.client.delete(key, context=context, **options)
        user.report()

    def _restart(self) -> None:
        """Scan before some nodes have rebuilt their Merkle trees, which is slow in a big store."""
        world, members = self._world, self._world.members()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(MerkleTree, "build_slice", lambda *_: ())
            for name in self._rng.sample(members, self._rng.randint(1, len(members))):
                self._kill_and_start(name)
            world.run_for(0.1)
            if world.time.run_until(self._is_connected, RECONNECT_S_MAX):
                self._scan()

    def _crash_between_rounds(self) -> None:
        self._crashes_in_second_round = victim = self._pick_replica()
        self._scan({victim})
        self._crashes_in_second_round = ""

    def _pause(self) -> None:
        """Scan before the other nodes have noticed that a replica is paused."""
        self._world.pause(victim := self._pick_replica())
        self._scan({victim})

    def _pick_replica(self) -> str:
        return self._rng.choice(self._world.replicas_of(self._rng.choice(self._keys)))

    def _kill_and_start(self, name: str) -> None:
        self._world.nemesis.stop(name)
        self._world.start(name)

    def _is_connected(self) -> bool:
        world, members = self._world, self._world.members()
        return all(world.can_reach(name, peer) for name in members for peer in members)

    def _scan(self, faulty: Collection[str] = ()) -> None:
        """Run a scan for which the nodes that are not `faulty` suffice, and check its result."""
        world, rng = self._world, self._rng
        via = rng.choice([name for name in world.members() if name not in faulty])
        r = rng.randint(1, world.config.quorum.n - 1)
        world.record_step(f"# scan -r {r} --via {via}")
        oracle = MergeOracle(world, self._keys, faulty)
        try:
            results = self._user.client.scan(rng.choice([b"", Kind.PLAIN.value]), r=r, via=via)
            found = [result for page in pages_of(results) for result in page]
        except StoreError as error:
            raise Violation(35, b"", f"a scan with a quorum failed: {error!r}") from error
        oracle.check([(result.key, result._content) for result in found])
