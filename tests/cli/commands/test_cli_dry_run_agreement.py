"""Tests that each cell of a dry run's table matches the requests that follow the real fault.

A case previews its last fault while the others are in force, and then injects it. With each row's
settings, it gets and puts one existing key in every token range, so the shares must match exactly.
It then writes and reads through each side, which must give no stale read where the table says so.
Where the dry run says that a client may give up before it finds the right node, the clients do not.
"""

import math
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, NamedTuple, Protocol
from unittest import mock

import pytest
from msgspec.structs import replace

from kvctl import Client, Cluster, GetResult
from kvctl.client import routing
from kvctl.client.routing import REJECTIONS_MAX
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.errors import StoreError
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.topology.initial import initial_topology
from tests.cli.cli_run import Command
from tests.support.faulty_store import faulty_store, plain_config

pytestmark = pytest.mark.slow

RANGES = 8
PREVIEWED = (
    *("kill {0}", "kill {0} {1}", "pause {0}", "pause {0} {1}"),
    *("isolate {0}", "isolate {0} {1}", "isolate {0} --in", "isolate {0} --out"),
    *("partition {0},{1}", "partition {0},{1}", "partition {0} {1},{2}"),
)
IN_FORCE = (*PREVIEWED, "disk {0} --full", "link {0}>{1} --drop")
Row = dict[str, Any]


class Case(NamedTuple):
    config: ClusterConfig
    faults: Sequence[str]
    """The commands to run. The last one is previewed first."""


def draw_case(seed: int) -> Case:
    rng = Random(f"dry run {seed}")
    n = rng.choice([1, 2, 3, 3, 3, 3, 4, 5])
    dcs, level = [""] * max(4, n + rng.randint(0, 3)), "quorum"
    if rng.random() < 0.2:
        n, dcs, level = 6, [*"aaaabbb"], rng.choice(["local", "quorum", "each"])
    r, w = (majority(n), majority(n)) if rng.random() < 0.5 else rng.choices(range(1, n + 1), k=2)
    config = replace(
        plain_config(0),
        nodes=tuple(NodeSpec(f"n{number}", dc=dc) for number, dc in enumerate(dcs, 1)),
        quorum=QuorumConfig(n, r, w, rng.choice(["sloppy", "strict"])),
        replicas=dict.fromkeys(filter(None, dcs), 3),
        level=level,
        partitions=RANGES,
        allow_stale=rng.random() < 0.2,
    )
    templates = [*rng.choices(IN_FORCE, k=rng.choice([0, 1, 1])), rng.choice(PREVIEWED)]
    return Case(config, [template.format(*rng.sample(config.names, 3)) for template in templates])


class Subject(Protocol):
    """A running cluster. Each method returns once the nodes have noticed the change."""

    def connect(self) -> Client: ...
    def inject(self, verb: str, *arguments: str) -> None: ...
    def set_quorum(self, quorum: QuorumConfig) -> None: ...
    def recover_without_repair(self) -> None: ...


class RealSubject:
    """Real processes, which the commands themselves act on."""

    def __init__(self, cluster: Cluster, kvctl: Command) -> None:
        self.connect, self._kvctl = cluster.client, kvctl

    def _run(self, *words: str) -> None:
        outcome = self._kvctl(*words)
        assert outcome.code == 0, outcome.stderr

    def inject(self, verb: str, *arguments: str) -> None:
        self._run(verb, *arguments)
        self._run("wait", "noticed")

    def set_quorum(self, quorum: QuorumConfig) -> None:
        self._run("config", "set", f"r={quorum.r}", f"w={quorum.w}", f"mode={quorum.mode}")

    def recover_without_repair(self) -> None:
        self._run("hints", "hold")
        for words in ("heal",), ("resume", "--all"), ("start", "--all"):
            self._run(*words)


@dataclass
class Trial:
    """The requests with the settings of one row, for keys of their own."""

    row: Row
    ring: PartitionMap
    written: list[bytes] = field(default_factory=list)
    stale_reads: int = 0
    short_of_primaries: int = 0
    """The number of requests that succeeded without a quorum of primary replicas."""

    @property
    def quorum(self) -> QuorumConfig:
        return QuorumConfig(*(self.row[name] for name in ("n", "r", "w", "mode")))

    def get(self, client: Client, key: bytes, **options: Any) -> GetResult | None:
        try:
            result = client.get(key, level=self.row["level"], **options)
        except StoreError:
            return None
        self.stale_reads += key in self.written and b"new" not in result.values
        self.short_of_primaries += result.possibly_stale
        return result

    def put(self, client: Client, key: bytes, **options: Any) -> None:
        with suppress(StoreError):
            acked = client.put(key, b"new", level=self.row["level"], **options).acked
            self.written.append(key)
            primaries = {*self.ring.owners_of(self.ring.partition_of(key))}
            self.short_of_primaries += len(primaries.intersection(acked)) < self.row["w"]

    def run(self, connect: Callable[[], Client], keys: Sequence[bytes]) -> dict[str, float]:
        """Get, put and reread each key, with a new client for each request as in the CLI."""
        found, written = 0, len(self.written)
        for key in keys:
            with connect() as client:
                result = self.get(client, key)
            found += result is not None and result.values == (b"old",)
            with connect() as client:
                self.put(client, key)
            with connect() as client:
                self.get(client, key, repair="none")
        return {"get": found / RANGES, "put": (len(self.written) - written) / RANGES}

    def run_on_each_side(self, client: Client, keys: Sequence[bytes], nodes: Sequence[str]) -> None:
        """Put each key through the first of `nodes` that accepts it, and read it through all."""
        for key in keys:
            for node in nodes:
                if key not in self.written:
                    self.put(client, key, via=node)
            for node in nodes:
                self.get(client, key, via=node, repair="none")

    def reread(self, connect: Callable[[], Client]) -> None:
        with connect() as client:
            for key in self.written:
                self.get(client, key, repair="none")

    def reread_on_each_primary(self, client: Client) -> None:
        for key in self.written:
            for node in self.ring.owners_of(self.ring.partition_of(key)):
                self.get(client, key, via=node, repair="none")


def keys_by_range(ring: PartitionMap, prefix: int) -> list[bytes]:
    keys: dict[int, bytes] = {}
    for key in (b"%d/%d" % (prefix, number) for number in count()):
        keys.setdefault(ring.partition_of(key), key)
        if len(keys) == RANGES:
            break
    return list(keys.values())


def check_case(case: Case, subject: Subject, kvctl: Command) -> None:
    print(case.config.quorum, case.config.level, case.config.allow_stale, case.faults)
    ring, rows_max = initial_topology(case.config).ring, 9
    keys = [keys_by_range(ring, prefix) for prefix in range(3 * rows_max)]
    with subject.connect() as client, client.batch() as batch:
        batch.put_all({key: b"old" for row_keys in keys for key in row_keys}, w="all")
    *in_force, previewed = (fault.split() for fault in case.faults)
    for words in in_force:
        subject.inject(*words)
    dry_run = kvctl(*previewed, "--dry-run", "-o", "json")
    if "not running" in dry_run.stderr:  # `pause` refuses a dead node.
        return
    smallest_first = [side["through"][0] for side in reversed(dry_run.document["sides"])]
    may_give_up = "more requests can fail" in dry_run.stderr
    is_upper_bound = bool(dry_run.document["caveats"])
    trials = [Trial(row, ring) for row in dry_run.document["quorums"]]
    for trial in trials if in_force else ():
        subject.set_quorum(trial.quorum)
        with subject.connect() as client:
            for key in keys.pop():
                trial.put(client, key)

    subject.inject(*previewed)
    for trial in trials:
        subject.set_quorum(trial.quorum)
        trial.reread(subject.connect)
        with mock.patch.object(
            routing, "REJECTIONS_MAX", math.inf if may_give_up else REJECTIONS_MAX
        ):
            shares = trial.run(subject.connect, keys.pop())
        if is_upper_bound:
            shares["put"] = max(shares["put"], trial.row["put"])
        assert trial.row == trial.row | shares
        if len(smallest_first) > 1:
            with subject.connect() as client:
                trial.run_on_each_side(client, keys.pop(), smallest_first)
    subject.recover_without_repair()
    for trial in trials:
        subject.set_quorum(trial.quorum)
        with subject.connect() as client:
            trial.reread_on_each_primary(client)
        if not trial.row["stale"]:
            assert not trial.stale_reads, trial
        elif trial.row["stale_cause"] in ("fallback_nodes", "allow_stale") and not is_upper_bound:
            assert trial.short_of_primaries, trial


@pytest.mark.sample(every=50, ci=[str(seed) for seed in range(1, 6)])
@pytest.mark.parametrize("seed", range(150))
def test_the_table_matches_simulated_requests(kvctl: Command, home: Path, seed: int) -> None:
    case = draw_case(seed)
    with faulty_store(home, case.config) as store:
        check_case(case, store, kvctl)


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["partition n1,n2,n3,n4,n5,n6", "isolate n1,n2,n3,n4,n5,n6"])
def test_the_table_matches_the_requests_of_a_larger_cluster(
    kvctl: Command, home: Path, fault: str
) -> None:
    case = Case(plain_config(12, partitions=RANGES), [fault])
    with faulty_store(home, case.config) as store:
        check_case(case, store, kvctl)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
def test_the_table_matches_real_requests(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    case = draw_case(seed)
    with Cluster(config=replace(case.config, name="", cluster_id="")) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        check_case(case._replace(config=cluster.config), RealSubject(cluster, kvctl), kvctl)
