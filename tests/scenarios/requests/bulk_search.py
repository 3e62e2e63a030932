"""A search of loads, restores and bulk deletes during which nodes have backlogs and also fail.

Exit code 0 must mean that each key ends as the input says, and a backlog alone must not fail a load
or a restore. To search further seeds, run
`python -m tests.scenarios.requests.bulk_search FIRST COUNT`.
"""

import random
import sys
import traceback
from collections import Counter
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple
from unittest.mock import Mock

import pytest

from kvctl.cli.commands.delete_prefix import PrefixDeletion
from kvctl.cli.render.load_summary import load_exit_code
from kvctl.client.results import stored_object
from kvctl.errors import ExitCode, exit_code_of
from kvctl.transfer.backup import write_backup
from kvctl.transfer.restore import Restorer
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import StoreError
from tests.scenarios.requests.slow_disks import SlowDisks, contents, draw_records, plain_records

RECORDS = 30
FAULTS = ("none", "down", "kill", "kill", "pause", "partition")
"""A node that is "down" has failed well before the command starts."""


class Layout(NamedTuple):
    """A cluster, and the quorum at which the command writes to it."""

    nodes: int
    quorum: tuple[int, int, int]
    """N, R and W."""
    replicas: dict[str, int] | None = None
    w: int | str | None = None
    level: str | None = None
    down: tuple[str, ...] = ()
    """The nodes that have failed well before the command starts."""
    has_spare: bool = True
    """Whether the command can succeed without one more node."""
    needs_sloppy_puts: bool = False
    """Whether there is no read quorum, so that only plain values can be loaded."""


TWO_DCS, DC_A, DC_B = {"a": 3, "b": 3}, ("n1", "n3", "n5"), ("n2", "n4", "n6")
_PUTS_ONLY = {"has_spare": False, "needs_sloppy_puts": True}
LAYOUTS = {
    "3 nodes": Layout(3, (3, 2, 2)),
    "5 nodes": Layout(5, (3, 2, 2)),
    "N=5": Layout(5, (5, 3, 3)),
    "R=1 W=3": Layout(3, (3, 1, 3), has_spare=False),
    "R=3 W=1": Layout(3, (3, 3, 1), has_spare=False),
    "-w all": Layout(3, (3, 2, 2), w="all", has_spare=False),
    "R=1 W=1, one node left": Layout(3, (3, 1, 1), down=("n2", "n3"), has_spare=False),
    "N=4, two nodes left": Layout(4, (4, 2, 2), down=("n3", "n4"), has_spare=False),
    "-w 1, one node left": Layout(3, (3, 2, 2), w=1, down=("n2", "n3"), **_PUTS_ONLY),
    "-w one, one node left": Layout(3, (3, 2, 2), w="one", down=("n1", "n2"), **_PUTS_ONLY),
    "fallback nodes": Layout(5, (3, 2, 2), down=("n1", "n2", "n3"), **_PUTS_ONLY),
    "quorum": Layout(6, (6, 4, 4), TWO_DCS),
    "each": Layout(6, (6, 4, 4), TWO_DCS, level="each"),
    "local": Layout(6, (6, 4, 4), TWO_DCS, level="local"),
    "local, other DC down": Layout(6, (6, 4, 4), TWO_DCS, level="local", down=DC_B),
    "local, own DC down": Layout(6, (6, 4, 4), TWO_DCS, level="local", down=DC_A),
    "local, two replicas left": Layout(
        4, (4, 3, 3), {"a": 2, "b": 2}, level="local", down=("n2", "n4"), has_spare=False
    ),
}
USUAL_LAYOUTS = ("3 nodes", "3 nodes", "5 nodes")


class Case(NamedTuple):
    command: str
    fault: str
    layout: str
    mode: str
    is_stale: bool = False
    """Whether n1 has missed the earlier contents, and gets no hints until the command ends."""


def draw_case(rng, layouts=(*LAYOUTS, *USUAL_LAYOUTS * 3)):
    command, fault = rng.choice(["load", "load", "restore", "delete"]), rng.choice(FAULTS)
    name, mode = rng.choice(layouts), rng.choice(["strict", "sloppy"])
    if LAYOUTS[name].needs_sloppy_puts:
        command, mode = "load", "sloppy"
    elif LAYOUTS[name].w and command == "restore":  # `restore` has no -w.
        command = "load"
    return Case(command, fault, name, mode)


def draw_input(rng, layout):
    """Return records of the kinds that the layout's running nodes can store."""
    kinds = ("plain", "siblings")
    if not layout.needs_sloppy_puts:
        kinds += ("counter",) if layout.down else ("counter", "lock")
    return [record for record in draw_records(rng, RECORDS) if record.key.startswith(kinds)]


def expected_after(records):
    return {record.key: sorted(record.versions) for record in records}


def prepare_load(disks, rng, layout, directory):
    """Return a function that runs the command, and the contents that exit code 0 promises."""
    records = draw_input(rng, layout)
    earlier = rng.choice([[], records, draw_input(rng, layout)])
    if layout.needs_sloppy_puts and layout.nodes > layout.quorum[0]:
        earlier = []  # Fallback nodes cannot replace what only the primaries hold.
    disks.load(earlier)

    def run():
        loader = disks.loader()
        disks.load(records, loader)
        return load_exit_code(loader.tally)

    return run, expected_after(earlier + records)


def back_up_other_cluster(records, directory):
    with pytest.MonkeyPatch.context() as patch:
        source = SlowDisks(patch)
        with source.driver:
            source.load(records)
            write_backup(source.client, "source", directory, r="all")


def prepare_restore(disks, rng, layout, directory):
    records = draw_input(rng, layout)
    back_up_other_cluster(records, directory)
    saved = expected_after(records)
    existing = [record for record in draw_input(rng, layout) if record.key in saved]
    disks.load(rng.choice([[], existing + plain_records(8)]))

    def run():
        restorer = Restorer(disks.client, Mock(), disks.backpressure())
        restorer.restore(directory, replace=True)
        return load_exit_code(restorer.tally)

    return run, saved


def prepare_delete(disks, rng, layout, directory):
    # An indeterminate delete of a lock is not repeated, so few seeds with locks would succeed.
    has_locks = rng.random() < 0.2
    disks.load(
        [record for record in draw_input(rng, layout) if has_locks or "lock" not in record.key]
    )

    def run():
        deletion = PrefixDeletion(
            disks.client, {"w": layout.w}, disks.backpressure(), has_contexts=True
        )
        deletion.run(disks.client.scan(keys_only=True), Mock())
        return ExitCode.DONE if deletion.error is None else exit_code_of(deletion.error)

    return run, {}


COMMANDS = {"load": prepare_load, "restore": prepare_restore, "delete": prepare_delete}


def schedule_fault(disks, rng, fault):
    """Make one node fail. Return functions that cancel a future fault, and end an active one."""
    cluster, name = disks.cluster, rng.choice(sorted(disks.cluster.running()))
    begin, end = {
        "none": (Mock(), Mock()),
        "down": (cluster.kill, cluster.start),
        "kill": (cluster.kill, cluster.start),
        "pause": (cluster.pause, cluster.resume),
        "partition": (lambda name: cluster.isolate([name]), lambda name: cluster.heal()),
    }[fault]
    steps = [end, begin]

    def advance_to(remaining):
        while len(steps) > remaining:
            steps.pop()(name)

    def cancel():
        if len(steps) == 2:
            steps.clear()

    if fault == "down":
        advance_to(1)
        cluster.run_for(6)
    else:
        after_s = rng.uniform(0, rng.choice([0.02, 0.3]))
        cluster.time.after(after_s, lambda: advance_to(1))
        cluster.time.after(after_s + rng.choice([0.05, 3, 1000]), lambda: advance_to(0))
    return cancel, lambda: advance_to(0)


def may_miss_a_version(disks, layout, fault):
    """Return whether an exception in `guarantees` applies, as it would to any client's requests.

    These are a failover between running data centers, and a sloppy overwrite for which a fault
    has left fewer than R primaries. Neither matters if the other nodes are down throughout.
    """
    quorum, requests = disks.cluster.config.quorum, disks.client.remembered
    if layout.down:
        return False
    if layout.replicas:  # These layouts have no fallback nodes.
        return any(request.failover_dc for request in requests)
    return quorum.mode == "sloppy" and quorum.r == quorum.n and fault != "none"


def run_case(case, rng, monkeypatch, directory):
    """Run and check one case. Return the exit code, and the cluster for further checks."""
    layout = LAYOUTS[case.layout]
    quorum = QuorumConfig(*layout.quorum, case.mode)
    disks = SlowDisks(
        monkeypatch, layout.nodes, quorum, replicas=layout.replicas, w=layout.w, level=layout.level
    )
    cluster = disks.cluster
    if not case.is_stale:
        cluster.rules.clear()  # Deliver hints.
    with disks.driver:
        cluster.hosts["n1"].storage.full = case.is_stale
        run, expected = COMMANDS[case.command](disks, rng, layout, directory)
        cluster.hosts["n1"].storage.full = False
        if layout.down:
            cluster.run_for(1)  # Replicate the earlier contents.
            for name in layout.down:
                cluster.kill(name)
            cluster.run_for(6)
        running = sorted(cluster.running())
        cancel_fault, end_fault = schedule_fault(disks, rng, case.fault)
        disks.add_backlog(rng.sample(running, max(1, len(running) - 1)), 0, rng.random() / 4)
        disks.add_random_backlogs(rng)
        disks.client.remember(100_000)
        try:
            code = run()
        except StoreError as error:
            code = exit_code_of(error)
        cluster.rules.clear()
        if code == ExitCode.DONE and not may_miss_a_version(disks, layout, case.fault):
            cancel_fault()
            if layout.has_spare and case.fault in ("none", "down", "kill"):
                assert contents_without_a_node(disks, rng, running) == expected
            end_fault()
            for name in layout.down:
                cluster.start(name)
            assert contents(disks.settled_results()) == expected
            if case.fault in ("none", "down"):
                assert not keys_with_concurrent_tombstones(disks)
    has_quorum = case.fault == "none" or (case.fault == "down" and layout.has_spare)
    if has_quorum and case.command != "delete":
        assert code == ExitCode.DONE, "no node has failed during the command"
    return code, disks


def keys_with_concurrent_tombstones(disks):
    """Return the keys for which a write can miss a tombstone, and then conflict with it."""
    keys = {record.key for record in disks.written if "lock" not in record.key}
    stored = {key: stored_object(disks.client.get(key, r="all")) for key in sorted(keys)}
    return [key for key in stored if stored[key].deleted and len(stored[key].siblings) > 1]


def contents_without_a_node(disks, rng, running):
    """Return the contents as seen without the node that failed, or else without a random one."""
    cluster = disks.cluster
    if len(cluster.running()) < len(running):
        return contents(disks.client.scan())
    cluster.kill(name := rng.choice(cluster.running()))
    seen = contents(disks.client.scan())
    cluster.start(name)
    return seen


def search(seeds):
    """Run the seeds, print those that fail and a count of each outcome, and return an exit code."""
    outcomes, has_failed = Counter(), False
    for seed in seeds:
        rng = random.Random(seed)
        case = draw_case(rng)
        with pytest.MonkeyPatch.context() as patch, TemporaryDirectory() as scratch:
            try:
                code, _ = run_case(case, rng, patch, Path(scratch))
                outcomes[case.command, case.fault, int(code)] += 1
            except AssertionError, StoreError:
                has_failed = True
                print(f"seed {seed}, {case}: {traceback.format_exc(limit=-1)}", flush=True)
    for (command, fault, code), count in sorted(outcomes.items()):
        print(f"{command}, fault {fault}, exit code {code}: {count}")
    return int(has_failed)


if __name__ == "__main__":
    first, count = map(int, sys.argv[1:])
    sys.exit(search(range(first, first + count)))
