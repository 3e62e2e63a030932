"""Anti-entropy repair and Merkle tree comparison, through `nodetool repair`.

nodetool reports only overall progress. The differences between each pair of replicas come from the
log of the node that coordinates the repair. Cassandra compares token ranges and never counts keys.
"""

import re
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from itertools import combinations

from kvctl.engine.node_selectors import DC_PREFIX, select_nodes
from kvctl.engine.reports import Rows
from kvctl.errors import KvctlError, WaitTimeoutError
from kvctl.extensions.cassandra.local.cluster_directory import HOST, LocalCluster
from kvctl.extensions.cassandra.local.keyspace import serving_nodes
from kvctl.extensions.cassandra.local.node_log import current_run
from kvctl.extensions.cassandra.local.nodetool import Deadline, require_running, run_nodetool
from kvctl.extensions.cassandra.local.processes import node_processes
from kvctl.extensions.cassandra.local.replication import (
    Keyspace,
    range_replicas,
    record_repair,
    user_keyspaces,
)
from kvctl.processes.discovery import running_nodes
from kvctl.schemas.replication import RangeComparison
from kvctl_node.advice import Advice, Hint
from kvctl_node.config.data_centers import unknown_dc_error
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import ComparisonRow

Pair = tuple[str, str]
Placement = Mapping[str, Sequence[frozenset[str]]]
"""The replicas of each token range, by keyspace."""
_OUT_OF_SYNC = re.compile(r"Endpoints \S*:(\d+) and \S*:(\d+) have (\d+) range\(s\) out of sync")
_RECHECK_INTERVAL_S = 2.0
_PROGRESS = re.compile(r"\(progress: (\d+%)\)")


def compare_nodes(
    cluster: LocalCluster, one: str, other: str, *, timeout_s: float | None
) -> ComparisonRow | None:
    """Compare two nodes with a preview repair. Return None if they share no ranges."""
    if one == other:
        raise InvalidRequestError(f"cannot compare {one} with itself", hint="name two nodes")
    deadline = Deadline(timeout_s)
    require_running(cluster, one, other)
    return _compare(cluster, _placement(cluster, user_keyspaces(cluster)), one, other, deadline)


def _compare(
    cluster: LocalCluster, placement: Placement, one: str, other: str, deadline: Deadline
) -> ComparisonRow | None:
    pair, count = _pair(one, other), 0
    shared = _shared_ranges(placement)[pair]
    if not shared:
        return None
    for keyspace, ranges in placement.items():
        if any({one, other} <= replicas for replicas in ranges):
            names = _participants(cluster, ranges, one, other)
            require_running(cluster, *names)
            hosts = ",".join(f"{HOST}:{cluster.config.node(name).peer_port}" for name in names)
            options = ("--preview", "--in-hosts", hosts, keyspace)
            count += _run_repair(cluster, one, options, deadline, names)[pair]
    state = "different" if count else "equal"
    return RangeComparison(
        a=one, b=other, trigger="command", partitions=shared, leaves_differing=count, state=state
    )


def _participants(
    cluster: LocalCluster, ranges: Sequence[frozenset[str]], one: str, other: str
) -> list[str]:
    """Return two nodes, and enough others that `one` has a peer for each of its ranges.

    Cassandra rejects a repair if it has no second replica for one of the coordinator's ranges.
    """
    names, running = [one, other], running_nodes(node_processes(cluster.directory))
    for replicas in ranges:
        if one in replicas and replicas.isdisjoint(names[1:]):
            names.append(min(replicas - {one}, key=lambda name: (name not in running, name)))
    return names


def wait_until_equal(cluster: LocalCluster, left_s: Callable[[], float]) -> None:
    """Compare each pair of nodes until it is equal. Raises `WaitTimeoutError` if time runs out."""
    started_ms, keyspaces = int(time.time() * 1000), user_keyspaces(cluster)
    placement = _placement(cluster, keyspaces)
    for one, other in sorted(_shared_ranges(placement)):
        obstacle = f"the comparison of {one} and {other} did not finish"
        hint: Hint = "increase --timeout; each pair of nodes takes a few seconds to compare"
        is_equal = False
        with suppress(WaitTimeoutError):
            while not is_equal:
                row = _compare(cluster, placement, one, other, Deadline(left_s()))
                is_equal = row is None or not row.leaves_differing
                if not is_equal:
                    obstacle = f"{one} and {other} have different data"
                    hint = Advice(
                        "run {}; Cassandra does not repair in the background", ("repair",)
                    )
                    if left_s() <= _RECHECK_INTERVAL_S:
                        break
                    time.sleep(_RECHECK_INTERVAL_S)
        if not is_equal:
            raise WaitTimeoutError(f"timed out waiting for 'converged': {obstacle}", hint=hint)
    record_repair(cluster, keyspaces, started_ms)


def repair_nodes(
    cluster: LocalCluster,
    selectors: Sequence[str],
    *,
    dc: str,
    timeout_s: float | None,
    on_progress: Callable[[Rows], None],
) -> tuple[ComparisonRow, ...]:
    """Run a full repair of every user keyspace on the selected nodes, one node at a time."""
    if dc and selectors:
        raise InvalidRequestError("--dc cannot be used together with node names")
    if dc and dc not in cluster.config.replicas:
        raise unknown_dc_error(dc, cluster.config.replicas)
    names = select_nodes(cluster.config, [f"{DC_PREFIX}{dc}"] if dc else selectors)
    started_ms, keyspaces = int(time.time() * 1000), user_keyspaces(cluster)
    placement = _placement(cluster, keyspaces)
    shared = {
        pair: count for pair, count in _shared_ranges(placement).items() if {*pair} & {*names}
    }
    deadline, replicas = Deadline(timeout_s), sorted({name for pair in shared for name in pair})
    require_running(cluster, *replicas)
    # When all nodes take part, their primary ranges cover the ring exactly once.
    scope = ["--partitioner-range"] if len(names) == len(cluster.config.names) else []
    differing: Counter[Pair] = Counter()

    def report(state: str | None, level: str, reason: str = "") -> tuple[ComparisonRow, ...]:
        rows = tuple(
            RangeComparison(
                a=a,
                b=b,
                trigger="command",
                partitions=count,
                level=level,
                leaves_differing=differing[a, b],
                state=state or ("repaired" if differing[a, b] else "equal"),
                finished=state != "repairing",
                reason=reason,
            )
            for (a, b), count in sorted(shared.items())
        )
        on_progress({(row.a, row.b): row for row in rows})
        return rows

    steps = _repair_steps(placement, names)
    for done, (name, keyspace) in enumerate(steps):

        def show(percent: int, done: int = done) -> None:
            report("repairing", f"{(100 * done + percent) // len(steps)}%")

        show(0)
        try:
            options = (*scope, keyspace)
            differing.update(_run_repair(cluster, name, options, deadline, replicas, show))
        except WaitTimeoutError:
            raise
        except KvctlError as error:
            return report("interrupted", "", error.message)
    if not any(nodes.isdisjoint(names) for ranges in placement.values() for nodes in ranges):
        record_repair(cluster, keyspaces, started_ms)
    return report(None, "done")


def _repair_steps(placement: Placement, names: Sequence[str]) -> list[tuple[str, str]]:
    """Return each of the nodes with each keyspace that it replicates."""
    return [
        (name, keyspace)
        for keyspace, ranges in placement.items()
        for name in names
        if any(name in replicas for replicas in ranges)
    ]


def _run_repair(
    cluster: LocalCluster,
    name: str,
    options: Sequence[str],
    deadline: Deadline,
    replicas: Sequence[str],
    on_percent: Callable[[int], None] = lambda percent: None,
) -> Counter[Pair]:
    """Run a full repair on a node, and return the number of differing leaves for each pair."""

    def on_line(line: str) -> None:
        if match := _PROGRESS.search(line):
            on_percent(min(int(match[1].rstrip("%")), 100))

    log = cluster.directory.log_path(name)
    offset = len(current_run(log))
    arguments = ("repair", "--full", *options)
    run_nodetool(cluster, name, *arguments, deadline=deadline, needs=replicas, on_line=on_line)
    names = {str(spec.peer_port): spec.name for spec in cluster.config.nodes}
    differing: Counter[Pair] = Counter()
    for one, other, count in _OUT_OF_SYNC.findall(current_run(log)[offset:]):
        differing[_pair(names[one], names[other])] += int(count)
    return differing


def _placement(cluster: LocalCluster, keyspaces: Sequence[Keyspace]) -> Placement:
    """Locate the keyspaces that have several replicas.

    Raises `ClusterUnreachableError` if no node accepts clients.
    """
    serving_nodes(cluster)
    placement = {
        keyspace.name: range_replicas(cluster, keyspace.replication) for keyspace in keyspaces
    }
    return {name: ranges for name, ranges in placement.items() if len(ranges[0]) > 1}


def _shared_ranges(placement: Placement) -> Counter[Pair]:
    """Return the number of token ranges that each pair of nodes replicates in any keyspace."""
    shared: Counter[Pair] = Counter()
    for by_keyspace in zip(*placement.values(), strict=True):
        shared.update({pair for nodes in by_keyspace for pair in combinations(sorted(nodes), 2)})
    return shared


def _pair(one: str, other: str) -> Pair:
    return min(one, other), max(one, other)
