"""The applications that the search drives, and the states in which their clusters start."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple
from unittest import mock

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.api import Cluster
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.cli import create_live_app
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.feeds.recording import Recording
from kvctl.dashboard.feeds.replay import ReplayFeed
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.extensions.lab.tui.cluster_view import build_view, cluster_observation, node_observations
from kvctl.extensions.lab.tui.lookups import LabLookups
from kvctl.processes.client_load import ClientLoad
from kvctl_node.errors import IndeterminateError, InvalidRequestError, UnavailableError
from tests.dashboard.search.sample_keys import (
    LINEARIZABLE_PREFIX,
    SampleKey,
    lab_steps,
    write_sample,
)

CLUSTER = "stage"
"""The name of a persistent cluster. A shell would not select it by default."""
JOIN_ROUNDS = 10
"""The simulated seconds in which a node finishes joining."""
RECOVERY_ROUNDS = 4


class Start(NamedTuple):
    """A cluster's initial state."""

    nodes: int = 3
    dcs: str = ""
    """A letter for each node's data center."""
    has_keys: bool = True
    dead: tuple[str, ...] = ()
    sides: tuple[str, ...] = ()
    """The sides of a network partition."""
    added: tuple[str, ...] = ()
    """The names of further nodes, which join before any key is written."""
    missed_writes: int = 0
    """If set, the dead nodes miss this many more writes, and then restart and catch up."""

    @property
    def has_fault(self) -> bool:
        return bool(self.dead or self.sides)


STARTS = {
    "healthy": Start(),
    "empty": Start(has_keys=False),
    "one-node": Start(nodes=1),
    "dead-nodes": Start(nodes=4, dead=("n1",)),
    "no-quorum": Start(dead=("n1", "n3")),
    "partition": Start(nodes=5, sides=("n1,n2", "n3,n4,n5")),
    "two-dcs": Start(nodes=4, dcs="aabb"),
    "long-names": Start(dead=("n3",), added=("storage-node-in-frankfurt-123456",)),
    "recovery": Start(dead=("n3",), missed_writes=120),
}
Target = Callable[[Start, Sequence[SampleKey]], AbstractContextManager[KvctlApp]]
"""A function that creates a cluster with the given keys, and an application that shows it."""


def _lab_run(start: Start) -> Run:
    settings = [f"nodes={start.nodes}", f"linearizable={LINEARIZABLE_PREFIX}"]
    return Run(parse_settings([*settings, f"dc={start.dcs}"] if start.dcs else settings))


def _setup_steps(start: Start, samples: Sequence[SampleKey]) -> Iterator[str]:
    """Yield steps that write half of the samples before the fault, and half during it."""
    samples = [sample for sample in samples if sample.is_text and start.has_keys]
    for name in start.added:
        yield f"add {name}"
        yield from ("settle", "time 1s") * JOIN_ROUNDS
    for sample in samples[1::2]:
        yield from lab_steps(sample)
    yield from (f"crash {node}" for node in start.dead)
    if start.sides:
        yield f"cut {' '.join(start.sides)}"
    if start.has_fault:
        yield "time 6s"
    for sample in samples[::2]:
        yield from lab_steps(sample)
    if start.missed_writes:
        for number in range(start.missed_writes):
            yield from (f"put missed:{number} value --via n1", "settle")
        yield "time 1s"
        yield from (f"restart {node}" for node in start.dead)
        yield from ("settle", "time 1s") * RECOVERY_ROUNDS


@contextmanager
def lab(start: Start, samples: Sequence[SampleKey]) -> Iterator[KvctlApp]:
    run = _lab_run(start)
    for line in _setup_steps(start, samples):
        run.take(line)
    # The undo states would be computed whenever a step is slow, which only wastes time here.
    with mock.patch.object(run, "prepare_undo", return_value=False):
        yield LabApp(run, paints_per_s=0)


def _record(start: Start, samples: Sequence[SampleKey]) -> tuple[int, list[Observation]]:
    """Return the time at which a simulated cluster started, and its observations in order."""
    run = _lab_run(start)
    began_ms = run.cluster.wall_ms
    observations: list[Observation] = [cluster_observation(run.cluster)]
    for line in (*_setup_steps(start, samples), "time 1s"):
        run.take(line)
        if line.startswith("time"):
            observations += (cluster_observation(run.cluster), *node_observations(run.cluster))
    observations += (*run.cluster.node_events, *build_view(run).operations)
    observations.append(LabLookups(run).conflicts())
    observations += _client_rows(began_ms, run.cluster.wall_ms)
    return began_ms, sorted(observations, key=lambda item: item.at_ms)


@contextmanager
def replay(start: Start, samples: Sequence[SampleKey]) -> Iterator[KvctlApp]:
    """Record a simulated cluster, and replay it from the end. The position moves only on a seek."""
    recording = Recording(*_record(start, samples))
    feed = ReplayFeed(recording, clock=lambda: 0)
    feed.seek(recording.ended_ms)
    yield KvctlApp(feed, clock=lambda: 0, paints_per_s=0)


class _RewoundFeed:
    """A live feed that delivers all of its observations at once, and then rewinds by a step."""

    kind = FeedKind.LIVE

    def __init__(self, began_ms: int, observations: Sequence[Observation]) -> None:
        self.now_ms = began_ms
        self._observations = observations

    async def run(self, monitor: FeedMonitor) -> None:
        for observation in self._observations:
            self.now_ms = max(self.now_ms, observation.at_ms)
            monitor.observe(observation)
        monitor.toggle_freeze()
        monitor.step(-1)


@contextmanager
def rewound(start: Start, samples: Sequence[SampleKey]) -> Iterator[KvctlApp]:
    """Show a simulated cluster as if it were live, and start in the past. It has no engine."""
    feed = _RewoundFeed(*_record(start, samples))
    app = KvctlApp(feed, clock=lambda: feed.now_ms, paints_per_s=0)
    app.monitor._can_rewind = True
    yield app


def _client_rows(began_ms: int, ended_ms: int) -> Iterator[ClientLoad]:
    """Yield the rows of a benchmark that is slow and then fails, and of traffic that is killed."""
    yield ClientLoad(began_ms, 1000, "killed", "T", is_workload=True, ok=20, p99_ms=2)
    for second, at_ms in enumerate(range(began_ms, ended_ms + 1, 1000)):
        failed = {"rejected": 123_456, "unknown": 7890, "wrong": 1} if second > 3 else {}
        yield ClientLoad(at_ms, 1000, "failing", "bench", True, ok=12_345, p99_ms=812.5, **failed)


@contextmanager
def live(start: Start, samples: Sequence[SampleKey]) -> Iterator[KvctlApp]:
    with _persistent(start, linearizable=[LINEARIZABLE_PREFIX]) as cluster:
        yield _prepare(cluster, start, samples)


@contextmanager
def cassandra(start: Start, samples: Sequence[SampleKey]) -> Iterator[KvctlApp]:
    with _persistent(start, engine="cassandra", timeout_s=300) as cluster:
        yield _prepare(cluster, start, samples)


@contextmanager
def temporary(start: Start, samples: Sequence[SampleKey]) -> Iterator[KvctlApp]:
    """Show a cluster like that of a demo, which has a home directory of its own."""
    with _running(start, linearizable=[LINEARIZABLE_PREFIX]) as cluster:
        yield _prepare(cluster, start, samples)


@contextmanager
def _persistent(start: Start, **options: object) -> Iterator[Cluster]:
    with TemporaryDirectory() as home:
        try:
            with _running(start, name=CLUSTER, home=Path(home), **options) as cluster:
                yield cluster
        finally:
            Cluster(name=CLUSTER, home=Path(home)).down(purge=True)


@contextmanager
def _running(start: Start, **options: object) -> Iterator[Cluster]:
    dcs = {name: start.dcs.count(name) for name in start.dcs}
    with (
        Cluster(None if dcs else start.nodes, dc=dcs, **options) as cluster,
        mock.patch.dict("os.environ", KVCTL_HOME=str(cluster.home)),
    ):
        yield cluster


def _prepare(cluster: Cluster, start: Start, samples: Sequence[SampleKey]) -> KvctlApp:
    for name in start.added:
        cluster.add_node(name)
    with cluster.client() as client:
        for sample in samples if start.has_keys else ():
            with suppress(InvalidRequestError):  # Cassandra lacks some kinds.
                write_sample(client, sample)
        if start.dead:
            cluster.kill(*start.dead)
            for sample in samples:  # Leave hints.
                with suppress(InvalidRequestError, UnavailableError, IndeterminateError):
                    write_sample(client, sample)
        for number in range(start.missed_writes):
            client.put(f"missed:{number}", b"value", via="n1")
    if start.missed_writes:
        cluster.start(*start.dead, wait=False)
    if start.sides:
        cluster.partition(*start.sides)
    return create_live_app(cluster.name, paints_per_s=0)


TARGETS: dict[str, Target] = {
    "lab": lab,
    "replay": replay,
    "rewound": rewound,
    "live": live,
    "temporary": temporary,
    "cassandra": cassandra,
}
SIMULATED_TARGETS = ("lab", "replay", "rewound")
"""The targets on which the same steps always have the same result."""
PERSISTENT_TARGETS = ("live", "cassandra")
"""The targets whose cluster a shell can reach, with `-c CLUSTER`."""
