"""Options for simulating multiple data centers: `python -m tests.simulation --dc`.

The seed's options are kept where they are compatible. Nodes are divided among two or three data
centers, clients use all consistency levels, and entire data centers are partitioned.
"""

from __future__ import annotations

import random
from collections import Counter
from dataclasses import replace

from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import majority
from tests.simulation.options import DESTRUCTIVE, Fault, Options


def with_data_centers(options: Options) -> Options:
    """Adapt a seed's options to a cluster with multiple data centers."""
    rng = random.Random(f"{options.seed} centers")
    sizes = rng.choice([(3, 3), (3, 3), (2, 3), (4, 2), (3, 1), (2, 2, 2), (3, 2, 2)])
    centers = "".join(name * size for name, size in zip("abc", sizes, strict=False))
    replicas = {name: rng.randint(1, min(3, size)) for name, size in Counter(centers).items()}
    n = sum(replicas.values())
    quorum = QuorumConfig(n, majority(n), majority(n), options.quorum.mode)
    # A data center must lose fewer disks than its local write quorum, or writes that only it
    # acknowledged could be lost.
    spare = min(majority(factor) for factor in replicas.values()) - 1
    names = [f"n{number}" for number in range(1, len(centers) + 1)]
    expendable = tuple(rng.sample(names, spare)) if options.expendable else ()
    faults = {
        fault: weight
        for fault, weight in options.faults.items()
        if expendable or fault not in DESTRUCTIVE
    }
    if rng.random() < 0.7:
        faults[Fault.DC_OUTAGE] = 2
    changed = replace(
        options,
        nodes=len(centers),
        centers=centers,
        replicas=replicas,
        quorum=quorum,
        expendable=expendable,
        faults=faults,
        clock_entries=2 * n + 4 if options.clock_entries < 100 else 100,
    )
    contact_points = rng.sample(names, min(len(options.contact_points), len(names)))
    return replace(changed, contact_points=tuple(contact_points))
