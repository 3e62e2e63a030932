"""The check that the documented commands restore a cluster that cannot recover on its own.

Once the replicas have converged, any N - 1 disks can be lost without losing data, which is more
than the fault budget allows while clients write. The voters may then have no quorum left.
"""

import random
from collections import Counter
from typing import TYPE_CHECKING

from kvctl_node.config.data_centers import DEFAULT_DC_REPLICAS_MAX

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation


def check_recovery(world: Simulation, rng: random.Random) -> None:
    """Destroy, wipe or restore up to N - 1 nodes of a converged cluster, and recover it."""
    operator = world.nemesis.members
    first, *others = rng.sample(world.members(), rng.randint(1, world.config.quorum.n - 1))
    dead = [first]
    for name in others:
        if rng.random() < 0.3 and _can_remove(world, [*dead, name]):
            dead.append(name)
            continue
        world.kill(name)
        if rng.random() < 0.7:
            world.wipe(name)
        else:
            world.restore(name, world.snapshot_disk(name))
    for name in dead:
        operator.destroy(name)
    operator.recover(may_shrink=_can_remove(world, dead) and (len(dead) > 1 or rng.random() < 0.5))
    world.converge()
    world.oracle.allow_quorum(world.config.quorum)


def _can_remove(world: Simulation, names: list[str]) -> bool:
    """Return whether the other nodes suffice, given that N shrinks with a small cluster."""
    config, members = world.config, world.members()
    if not config.replicas and config.quorum.n == min(DEFAULT_DC_REPLICAS_MAX, len(members)):
        return True
    left = Counter(world.dc_of(name) for name in members if name not in names)
    return all(left[dc] >= n for dc, n in (config.replicas or {"": config.quorum.n}).items())
