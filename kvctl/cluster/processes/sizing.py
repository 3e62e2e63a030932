"""The default timing of a large cluster, and the check that a cluster fits on this machine.

Every node connects to every other node and gossips about all of them, so a cluster's memory and
CPU time both have a quadratic term. The estimates are fitted to the results of
`python -m tests.benchmarks.scale`. Machines differ, so they cause only warnings.
"""

import math
import os
from pathlib import Path
from typing import NamedTuple

import psutil
from msgspec.structs import replace

from kvctl.text.plural import pluralize
from kvctl_node.config import ClusterConfig

NODES_PER_INTERVAL = 50
"""A new cluster's gossip interval grows by one default interval per group of this size."""
_NODE_MIB, _PEER_MIB = 10.0, 0.11
"""The memory of an empty node, and the additional memory for each of its peers."""
_NODE_CORES = 0.0012
"""The CPU use of an idle node, apart from gossip."""
_ROUND_CPU_S, _PEER_CPU_S = 0.006, 0.00003
"""The CPU time of one node's gossip round, and the additional time for each of its peers."""
_IDLE_SHARE_MAX = 0.5
"""The share of the cores that idle nodes may use. Requests and recovery need the rest."""
_LINK_CPU_S = 0.0026
"""The CPU time to establish one link at startup, at both of its ends."""
_STARTUP_MAX_S = 60.0
_CGROUP = Path("/sys/fs/cgroup")


class Machine(NamedTuple):
    """The resources that new processes can use."""

    memory_mib: float
    cores: float


def with_scaled_timing(config: ClusterConfig) -> tuple[ClusterConfig, tuple[str, ...]]:
    """Slow down the gossip of a large new cluster. Return it with any message for the user."""
    factor = math.ceil(len(config.nodes) / NODES_PER_INTERVAL)
    if factor == 1:
        return config, ()
    timing = replace(
        config.timing,
        gossip_interval_ms=config.timing.gossip_interval_ms * factor,
        suspect_after_ms=config.timing.suspect_after_ms * factor,
        link_dead_after_ms=config.timing.link_dead_after_ms * factor,
    )
    message = (
        f"using a gossip interval of {timing.gossip_interval_ms / 1000:g}s for {len(config.nodes)} "
        f"nodes, so failure detection takes {factor} times as long (see `kvctl help performance`)"
    )
    return replace(config, timing=timing), (message,)


def inspect_machine(cgroup: Path = _CGROUP) -> Machine:
    """Return the available memory and cores, within a container's cgroup v2 limits."""
    memory_bytes = min([psutil.virtual_memory().available, *_read_limit(cgroup / "memory.max")])
    cores: float = os.process_cpu_count() or 1
    match _read_limit(cgroup / "cpu.max"):
        case [quota, period]:
            cores = min(cores, quota / period)
    return Machine(memory_bytes / 2**20, cores)


def _read_limit(path: Path) -> list[int]:
    """Return the numbers in a cgroup file, or none if it is missing or says `max`."""
    try:
        return [int(word) for word in path.read_text().split()]
    except OSError, ValueError:
        return []


def shortage_warning(config: ClusterConfig, running: int, machine: Machine) -> str:
    """Return a warning if the cluster does not fit, given that `running` nodes are already up."""
    nodes, interval_s = len(config.nodes), config.timing.gossip_interval_ms / 1000
    available_mib = machine.memory_mib + _memory_mib(nodes) * running / nodes
    needs = []
    if _memory_mib(nodes) > available_mib:
        needs.append(
            f"about {_memory_mib(nodes):,.0f} MiB of memory ({available_mib:,.0f} MiB available)"
        )
    if _cores(nodes, interval_s) > machine.cores:
        cores = pluralize(math.ceil(_cores(nodes, interval_s)), "CPU core")
        needs.append(f"about {cores} ({machine.cores:g} available)")
    if not needs:
        return ""

    def fits(count: int) -> bool:
        new_interval_s = min(interval_s, math.ceil(count / NODES_PER_INTERVAL))
        return (
            _memory_mib(count) <= available_mib and _cores(count, new_interval_s) <= machine.cores
        )

    fitting = max(filter(fits, range(1, nodes)), default=0)
    return (
        f"a cluster of {pluralize(nodes, 'node')} needs {' and '.join(needs)}; "
        f"this machine has room for about {pluralize(fitting, 'node')}"
    )


def _memory_mib(nodes: int) -> float:
    return nodes * (_NODE_MIB + _PEER_MIB * (nodes - 1))


def _cores(nodes: int, interval_s: float) -> float:
    """Return the cores that a cluster needs to start in time, and to have capacity left."""
    idle = nodes * (_NODE_CORES + (_ROUND_CPU_S + _PEER_CPU_S * (nodes - 1)) / interval_s)
    return max(idle / _IDLE_SHARE_MAX, nodes * (nodes - 1) * _LINK_CPU_S / _STARTUP_MAX_S)
