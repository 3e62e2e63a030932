"""The checkers for one scan or backup.

A scan is not a snapshot, so it is bound only by what held before it started: the keys that then
stayed unchanged, and the writes that had been acknowledged. If the records stay unchanged and the
nodes that respond are known, `MergeOracle` can check the exact result.
"""

from collections.abc import Collection, Iterable, Sequence
from functools import reduce
from typing import TYPE_CHECKING

from kvctl.extensions.simulated_cluster.network import PERFECT
from kvctl_node.causality.dvvset import EMPTY_OBJECT, merge_objects
from tests.simulation.world.history import KeyHistory, PutState, Write
from tests.simulation.world.oracle import decode_cached, sibling_dots_of
from tests.simulation.world.quorums import QuorumRequirement
from tests.simulation.world.violation import Violation

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation


class ScanOracle:
    """The state of the cluster at the start of a scan."""

    def __init__(
        self, world: Simulation, r: int, prefix: bytes = b"", *, is_backup: bool = False
    ) -> None:
        self._world, self._oracle = world, world.oracle
        self._r, self._is_backup = r, is_backup
        self._started_s = world.time.time_s
        self._quorum = world.config.quorum
        self._started_healthy = self._is_every_node_reachable()
        self._before = {
            key: self._agreed_content(key) for key in world.all_keys() if key.startswith(prefix)
        }

    def check(self, entries: Sequence[tuple[bytes, bytes]], gaps: Collection[int] = ()) -> None:
        """Check the (key, content) pairs of a finished scan, except in the ranges `gaps`."""
        found = dict(entries)
        if len(found) < len(entries):
            raise Violation(33, b"", f"a scan returned {[key for key, _ in entries]}")
        for key, before in self._before.items():
            if self._world.partition_of(key) in gaps:
                continue
            if before and before == self._agreed_content(key):
                values = [item for item in decode_cached(before).siblings if item.value is not None]
                if key not in found and any(item.expires_ms is None for item in values):
                    raise Violation(33, key, f"the scan at {self._started_s:.3f} omitted it")
                if key in found and not values:
                    raise Violation(8, key, f"the scan at {self._started_s:.3f} returned it")
            if key in self._oracle.keys:
                self._check_freshness(self._oracle.keys[key], found.get(key, b""))

    def _agreed_content(self, key: bytes) -> bytes:
        """Return the content that all replicas hold, or b"" if any node holds anything else."""
        replicas = {name for row in self._world.replica_sets_of(key) for name in row}
        # A force-removed node that is cut off still serves reads that need no current replica.
        world, partition = self._world, self._world.partition_of(key)
        unaware = {name for name in world.running() if world.ring_at(name).owns(partition)}
        unaware &= self._oracle.destroyed - replicas
        if len(unaware) >= self._r:
            replicas |= unaware
        contents = {
            content
            for name in self._oracle.disks
            if (content := self._world.content_at(name, key)) or name in replicas
        }
        return contents.pop() if len(contents) == 1 else b""

    def _check_freshness(self, history: KeyHistory, content: bytes) -> None:
        """Check that each write is in the result, or that a delete or an expiry can explain it."""
        times = self._oracle.times
        hidden = {
            dot
            for dot, version in history.versions.items()
            if (version.write.value is None and not content)
            or (
                version.write.expires_ms
                and times.first_reached_s(version.write.expires_ms, self._started_s)
            )
        }
        known = history.accounted_for(sibling_dots_of(content) | hidden)
        for write in history.writes.values():
            if not known & write.dots and self._must_see(history, write):
                raise Violation(
                    34 if self._is_backup else 10,
                    history.key,
                    f"{write} was acknowledged at {write.ended_s:.3f} with W={write.w}, but the "
                    f"scan that began at {self._started_s:.3f} with R={self._r} missed it",
                )

    def _must_see(self, history: KeyHistory, write: Write) -> bool:
        if write.outcome is not PutState.ACKED or write.ended_s >= self._started_s:
            return False
        quorums, quorum = self._oracle.quorums, self._quorum
        if write.strict:
            needed = quorums.for_write(write.w, write.coordinator)
            return quorums.must_overlap(needed, QuorumRequirement(self._r))
        if not self._is_backup or write.w < quorum.w:
            return False
        was_disturbed = any(at_s >= self._started_s for at_s, _ in self._world.nemesis.attempts)
        if self._started_healthy and not was_disturbed and self._is_every_node_reachable():
            return True
        is_default = not self._oracle.has_mixed_quorums and quorum.mode == "sloppy"
        holders = {name for dot in write.dots for name in history.versions[dot].holders}
        lost_a_copy = history.has_data_loss and holders & self._oracle.destroyed
        return is_default and not lost_a_copy

    def _is_every_node_reachable(self) -> bool:
        """Return whether all nodes respond promptly, and none of them suspects a member."""
        network, members = self._world.network, set(self._world.members())
        if network.cut or network.quality or network.default_quality != PERFECT:
            return False
        return all(
            host.node is not None
            and not (host.paused or host.turn_s)
            and members - {host.name} <= host.node.parts.membership.liveness.reachable
            for host in self._world.hosts.values()
            if not host.retired
        )


class MergeOracle:
    """Every node's records of some plain keys, at the start of a scan that all nodes respond to.

    The `faulty` nodes are the exception, and may respond to some pages or none.
    """

    def __init__(self, world: Simulation, keys: Sequence[bytes], faulty: Collection[str]) -> None:
        self._world, self._faulty = world, faulty
        self._before = {key: self._contents(key) for key in keys}

    def check(self, entries: Sequence[tuple[bytes, bytes]]) -> None:
        """Check the (key, content) pairs of a finished scan, except for keys that have changed."""
        found = dict(entries)
        if len(found) < len(entries):
            raise Violation(33, b"", f"a scan returned {[key for key, _ in entries]}")
        for key, contents in self._before.items():
            healthy = [content for name, content in contents.items() if name not in self._faulty]
            allowed = _merged_values(healthy), _merged_values(contents.values())
            values = _merged_values([found.get(key, b"")])
            if values not in allowed and contents == self._contents(key):
                raise Violation(45, key, f"the scan returned {values} instead of {allowed[0]}")

    def _contents(self, key: bytes) -> dict[str, bytes]:
        return {name: self._world.content_at(name, key) for name in self._world.members()}


def _merged_values(contents: Iterable[bytes]) -> set[bytes]:
    merged = reduce(merge_objects, map(decode_cached, filter(None, contents)), EMPTY_OBJECT)
    return {sibling.value for sibling in merged.siblings if sibling.value is not None}
