"""Tests that no interruption of a membership command leaves the cluster stuck or split."""

from itertools import combinations, count

import pytest

from kvctl.cluster.membership.finalize import finalize_change
from kvctl.engine.change_request import (
    bootstrap_request,
    decommission_request,
    replacement_request,
    reweight_request,
)
from kvctl_node.protocol.repair_messages import MerkleQuery
from tests.simulation.operator.interruptions import InterruptibleCluster

pytestmark = pytest.mark.slow


def commands(nodes):
    """Yield every kind of command that a cluster of this size accepts."""
    yield from ("add", "set n1", "cancel")
    for name in ("n1", f"n{nodes}"):  # The first node has the casting vote.
        for verb in ("rm", "replace"):
            yield f"{verb} {name}"
            yield f"{verb} {name} --lost"
    if nodes > 2:
        yield "rm n1 n2 --lost"
        yield f"rm n{nodes - 1} n{nodes} --lost"
    if nodes > 4:
        yield "rm n1 n2 n3 --lost"


def prepare(cluster, line):
    """Kill the nodes that a command gives up on, and return the command as a function."""
    verb, *names = line.removesuffix("--lost").split()
    config, is_lost = cluster.config, line.endswith("--lost")
    options = {"gives_up": is_lost, "by_force": is_lost}
    if is_lost:
        cluster.run_only(set(config.names) - set(names))
    match verb:
        case "add":
            change = bootstrap_request(config)
        case "set":
            change = reweight_request(config, {names[0]: 3.0})
        case "rm":
            change = decommission_request(config, names, **options)
        case "replace":
            change = replacement_request(config, names[0], **options)
        case "cancel":
            cluster.tap = lambda _, __, message: not isinstance(message, MerkleQuery)
            cluster.members.begin(bootstrap_request(config))
            return cluster.members.cancel
    return lambda: cluster.change(change)


def check_each_step(nodes, play):
    """Call `play(cluster, step)` on a new cluster for each step, until it returns False."""
    for step in count(1):
        cluster = InterruptibleCluster(nodes, seed=step)
        with cluster.driver:
            print(f"interrupting after step {step}")
            was_interrupted = play(cluster, step)
            cluster.tap = None
            cluster.check_recovery()
            assert not cluster.missing_keys()
        if not was_interrupted:
            assert step > 1
            return


def use_each_subset(cluster, line):
    """Start each subset of the nodes in turn, and read, write and take locks there.

    The nodes that the command names go first, and the subsets that mix both sides go last, because
    the sides reconcile once they meet.
    """
    names, named = cluster.config.names, set(line.split())
    subsets = [group for size in range(len(names)) for group in combinations(names, size + 1)]
    subsets.sort(key=lambda group: (not named.issuperset(group), not named.isdisjoint(group)))
    for number, subset in enumerate(subsets):
        cluster.start_only(subset)
        if named.issuperset(subset):
            finalize_change(cluster.deployment)  # as `up` does before it starts the other nodes
        if not (running := cluster.running()):
            continue
        via = running[number % len(running)]
        cluster.write(via, f"subset {number} ", count=1)
        for key in list(cluster.locks)[-2:]:
            cluster.get(via, key)
            assert not cluster.take_lock(via, key.removeprefix("lock/")), (key, subset)
        cluster.take_lock(via, str(number))


@pytest.mark.sample(
    "3-rm n1 n2 --lost-kill", ci=["2-replace n1 --lost-ctrl-c", "3-rm n1 n2 --lost-power failure"]
)
@pytest.mark.parametrize("signal", ["ctrl-c", "kill", "power failure"])
@pytest.mark.parametrize(
    ("nodes", "line"), [(nodes, line) for nodes in range(2, 6) for line in commands(nodes)]
)
def test_cluster_recovers_from_an_interruption_after_any_step(nodes, line, signal):
    def play(cluster, step):
        command = prepare(cluster, line)
        was_interrupted = cluster.interrupt(command, step, is_fatal=signal != "ctrl-c")
        if signal == "power failure":
            cluster.run_only(())
            # Larger clusters have many subsets, which matter only if the removed nodes can meet.
            if nodes <= 3 or len(line.split()) > 3:
                use_each_subset(cluster, line)
        return was_interrupted

    check_each_step(nodes, play)


OPPOSING = [
    (2, "rm n1 --lost", "rm n2 --lost"),
    (2, "rm n2 --lost", "rm n1 --lost"),
    (3, "rm n2 n3 --lost", "rm n1 n3 --lost"),
    (3, "rm n2 n3 --lost", "replace n1 --lost"),
    (3, "rm n1 --lost", "rm n2 n3 --lost"),
    (4, "rm n1 n2 --lost", "rm n3 n4 --lost"),
    (5, "rm n1 n2 n3 --lost", "rm n4 n5 --lost"),
]


@pytest.mark.long
@pytest.mark.parametrize("first_step", range(3, 14))
@pytest.mark.parametrize(("nodes", "first", "second"), OPPOSING)
def test_cluster_recovers_from_two_sides_removing_each_other(nodes, first, second, first_step):
    def write(cluster, prefix):
        """Write with W=1 once this side has taken over, and with the default W until then."""
        via = cluster.running()[0]
        cluster.write(via, prefix, w=1 if cluster.topology(via).lost else 0)
        cluster.take_lock(via, "contested")

    def play(cluster, step):
        names = cluster.config.names
        cluster.interrupt(prepare(cluster, first), first_step, is_fatal=True)
        if cluster.config.names != names:
            pytest.skip("the first removal is complete")
        # Without a split, force-removing W nodes may lose their writes, as the command warns.
        if cluster.topology(cluster.running()[0]).lost:
            write(cluster, "first")
        was_interrupted = cluster.interrupt(prepare(cluster, second), step, is_fatal=True)
        write(cluster, "second")
        return was_interrupted

    check_each_step(nodes, play)
