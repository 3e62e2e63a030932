"""Commands and dashboard views that only observe leave a stale replica stale, on real nodes."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import NamedTuple

import pytest

import kvctl
from kvctl.cli.watch.feed import ChangeFeed
from kvctl.cli.watch.registration import notify_nodes
from kvctl.dashboard.key_browser.requests import KeyStore
from kvctl.dashboard.node_queries import Lookups
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, RepairConfig
from kvctl_node.errors import UnavailableError
from tests.cli.cli_run import Command
from tests.cluster.data.test_lost_found_checks import Site, value
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow
KEYS = ("plain", "siblings")


class StaleCluster(NamedTuple):
    """A cluster in which n3 has missed the last write of each of `KEYS`."""

    cluster: kvctl.Cluster
    client: kvctl.Client
    position: str
    """The position from which `watch` reports those writes."""

    def stale_replicas(self, key: str, via: str = "n1") -> list[str] | None:
        """Return the replicas that lack a version of the key, or None if one is unreachable."""
        try:
            read = self.client.get(key, r="all", repair="none", explain=True, via=via)
        except UnavailableError:
            return None
        answers = read.explanation["answers"]
        return [node for node, answer in answers.items() if not answer["current"]]


@pytest.fixture(scope="module")
def stale() -> Iterator[StaleCluster]:
    config = ClusterConfig(
        nodes=tuple(NodeSpec(f"n{number}") for number in range(1, 4)),
        quorum=QuorumConfig(3, 2, 2),
        partitions=16,
        repair=RepairConfig(compare_interval_ms=0),
    )
    with kvctl.Cluster(config=config) as cluster, cluster.client() as client:
        for key in KEYS:
            client.put(key, "old", w="all")
        with closing(ChangeFeed(cluster.directory, None)) as feed:
            stale = StaleCluster(cluster, client, feed.position)
        cluster.replicas.hold_hints(True)
        cluster.isolate("n3")
        client.put("plain", "new", via="n1")
        client.put("siblings", "new", via="n1", blind=True)
        cluster.heal()
        wait_until(lambda: all(stale.stale_replicas("plain", via) for via in cluster.nodes))
        yield stale


@pytest.fixture
def run(stale: StaleCluster, monkeypatch: pytest.MonkeyPatch) -> Command:
    monkeypatch.setenv("KVCTL_HOME", str(stale.cluster.home))
    monkeypatch.setenv("KVCTL_CLUSTER", stale.cluster.name)
    return Command(monkeypatch)


def why(stale: StaleCluster, run: Command) -> None:
    assert "one version" in run("why", "plain").text
    assert "2 siblings" in run("why", "siblings", "--diagram").text
    for key in KEYS:
        text = run("why", key).text
        assert text.count("is stale") == 1 and "n3 is stale" in text and "may hold" not in text


def inspect(stale: StaleCluster, run: Command) -> None:
    assert [run("inspect", key).code for key in KEYS] == [0, 0]
    assert run("inspect", "--node", "n3").text.count("\told") == 2


def watch(stale: StaleCluster, run: Command) -> None:
    assert run("watch", "--after", stale.position, "--limit", "2").text.count("new") == 2


def conflicts(stale: StaleCluster, run: Command) -> None:
    assert run("conflicts").text.startswith("siblings")


def resolve_without_a_choice(stale: StaleCluster, run: Command) -> None:
    assert [run("resolve", key).code for key in KEYS] == [0, 6]


def scan_and_dump(stale: StaleCluster, run: Command) -> None:
    assert "plain" in run("scan").text and "plain" in run("dump").text


def get_without_repair(stale: StaleCluster, run: Command) -> None:
    explanation = run("get", *KEYS, "-r", "all", "--repair", "none", "--explain").stderr
    assert "which is stale" in explanation and "lacks part of the result" in explanation


def doctor_and_dry_run(stale: StaleCluster, run: Command) -> None:
    Site(stale.cluster, stale.client, run).entry({key: value() for key in KEYS})
    assert "lost+found" in run("doctor").text
    assert "siblings" in run("recover", "--dry-run", "-o", "json").text


def async_conflict_scan(stale: StaleCluster, run: Command) -> None:
    async def scan() -> list[str]:
        async with stale.cluster.async_client() as client:
            return [result.text async for result in client.scan(conflicts_only=True)]

    assert asyncio.run(scan()) == ["siblings"]


def conflicts_page(stale: StaleCluster, run: Command) -> None:
    [conflict] = Lookups(stale.cluster._builtin()).conflicts().keys
    assert conflict.key == "siblings"


def key_browser(stale: StaleCluster, run: Command) -> None:
    with closing(KeyStore(stale.cluster._builtin)) as store:
        assert [len(store.details(key).result.siblings) for key in KEYS] == [1, 2]


@pytest.mark.parametrize(
    "observe",
    [
        why,
        inspect,
        watch,
        conflicts,
        resolve_without_a_choice,
        scan_and_dump,
        get_without_repair,
        doctor_and_dry_run,
        async_conflict_scan,
        conflicts_page,
        key_browser,
    ],
)
def test_observer_leaves_a_stale_replica_stale(
    stale: StaleCluster, run: Command, observe: Callable[[StaleCluster, Command], None]
) -> None:
    observe(stale, run)
    # Each node has handled the observer's earlier messages by the time that it responds to these.
    for via in stale.cluster.nodes:
        assert [stale.stale_replicas(key, via) for key in KEYS] == [["n3"], ["n3"]]


def test_why_shows_the_current_state_of_a_key_whose_write_was_not_logged(
    stale: StaleCluster, run: Command
) -> None:
    assert "incomplete" not in run("why", "plain").stderr
    notify_nodes(stale.cluster.directory, "", DEADLINE_S)  # An earlier test ran a watch.
    keys = [f"k{number}" for number in range(300)]
    with stale.client.batch() as batch:
        batch.put_all((key, "loaded") for key in keys)
    unlogged = next(key for key in reversed(keys) if run("why", key, "-o", "json").code)
    document = run("why", unlogged, "-o", "json").document
    assert (document["writes"], [clock["version"] for clock in document["clocks"]]) == ([], [None])
    result = run("why", unlogged)
    assert result.code == 1 and "= loaded" in result.text
    assert "incomplete" in result.stderr and "never" not in result.stderr
