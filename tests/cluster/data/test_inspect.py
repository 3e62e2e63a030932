"""Tests for `kvctl inspect` and `Cluster.inspect` on real nodes."""

import random
from collections.abc import Iterator
from contextlib import suppress
from unittest import mock

import pytest
from msgspec.structs import replace

import kvctl
from kvctl.engine.up_options import UpOptions
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config import RepairConfig
from kvctl_node.core.admin.records import PAGE_RECORDS_MAX
from kvctl_node.errors import IndeterminateError, UnavailableError
from kvctl_node.storage.damaged_store import DamagedStore
from kvctl_node.storage.offline_store import OfflineStore
from tests.cli.cli_run import Command
from tests.cluster.fast_timing import fast_config
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow
KEYS = (*(f"k{number}" for number in range(20)), "counter", "set")

Holdings = dict[tuple[str, str], tuple[list[tuple[str | None, int | None]], list[str]]]
"""Each version's value and expiry, and the hint targets, by node and key."""


def command_for(cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch) -> Command:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
    return Command(monkeypatch)


@pytest.fixture(scope="module")
def cluster() -> Iterator[kvctl.Cluster]:
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as running:
        yield running


@pytest.fixture
def run(cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch) -> Command:
    cluster.wait("ready")
    return command_for(cluster, monkeypatch)


@pytest.mark.ci
def test_a_dead_node_is_read_from_its_files_once(cluster: kvctl.Cluster, run: Command) -> None:
    run("put", "cart", "a\tb", "-w", "all", "--via", "n1")
    engine = cluster._builtin()
    with cluster.kill("n3"):
        run("put", "cart", "bread", "--via", "n1")
        assert "n3\treplica, dead\tn1:1\ta\\tb\tcommit log\t" in run("inspect", "cart").text
        assert "n3 is stale" in run("why", "cart").text
        assert run("inspect", "never").code == 1
        with mock.patch.object(OfflineStore, "open", wraps=OfflineStore.open) as opened:
            for _ in range(2):
                assert not engine.inspect(b"cart", timeout_s=30).document.converged
        assert opened.call_count == 1
    wait_until(lambda: cluster.inspect("cart").converged)
    with cluster.kill("n3"):
        assert engine.inspect(b"cart", timeout_s=30).document.nodes["n3"].values == (b"bread",)


@pytest.mark.ci
def test_a_paused_node_gives_no_answer(cluster: kvctl.Cluster, run: Command) -> None:
    with cluster.pause("n2"):
        outcome = run("inspect", "never", "-o", "json")
        assert (outcome.code, outcome.document["nodes"]["n2"]["result"]) == (3, "no answer")
        assert run("inspect", "--node", "n2").code == 3


@pytest.mark.ci
def test_a_listing_continues_from_the_files_of_a_node_that_dies(
    cluster: kvctl.Cluster, run: Command
) -> None:
    keys = [b"page:%05d" % number for number in range(2 * PAGE_RECORDS_MAX + 1)]
    with cluster.client() as client, client.batch() as batch:
        batch.put_all((key, "v") for key in (*keys, b"other"))
    cluster.wait("converged")
    pages = cluster._builtin().node_records("n1", b"page:", timeout_s=30)
    first = next(pages)
    with cluster.kill("n1"):
        assert sorted(key for page in (first, *pages) for key in page.keys) == keys


def test_invalid_arguments_are_usage_errors(run: Command) -> None:
    for words in ([], [""], ["--node", "n9"], ["k", "--node", "n1"], ["k", "--prefix", "k"]):
        assert run("inspect", *words).code == 2, words


def write_randomly(cluster: kvctl.Cluster, nodes: list[str], rng: random.Random) -> None:
    with cluster.client(timeout_s=1) as client:
        for number in range(40):
            key, options = rng.choice(KEYS), {"via": rng.choice(nodes), "w": 1}
            with suppress(UnavailableError, IndeterminateError):
                if key == "counter":
                    client.increment(key, number, **options)
                elif key == "set":
                    client.set_add(key, str(number), **options)
                elif rng.random() < 0.25:
                    client.delete(key, **options)
                else:
                    ttl_s = rng.choice([None, 0.2, 3600])
                    client.put(key, str(number), ttl_s=ttl_s, blind=number % 2 == 0, **options)


def stored(cluster: kvctl.Cluster) -> Holdings:
    """Read every node's files with the salvage code, which `inspect` does not use."""
    holdings = {}
    for node in cluster.nodes:
        with DamagedStore(cluster.directory.node(node)) as store:
            for _, key, record in store.records():
                siblings = decode_object(record.content).siblings
                holdings[node, key.decode()] = (
                    [(item.value and item.value.decode(), item.expires_ms) for item in siblings],
                    sorted(hint.target for hint in record.hints),
                )
    return holdings


def inspected(cluster: kvctl.Cluster, run: Command) -> list[Holdings]:
    """Return the holdings as `inspect KEY` reports them, and as `inspect --node` does."""
    by_key = {
        (copy["node"], key): copy
        for key in KEYS
        for copy in run("inspect", key, "-o", "jsonl").lines
        if copy["result"] != "no copy"
    }
    by_node = {
        (node, record["key"]): record
        for node in cluster.nodes
        for record in run("inspect", "--node", node, "-o", "jsonl").lines
    }
    return [
        {
            place: (
                [(item["value"], item["expires_ms"]) for item in copy["versions"]],
                copy["hints"],
            )
            for place, copy in copies.items()
        }
        for copies in (by_key, by_node)
    ]


def assert_matches_storage(cluster: kvctl.Cluster, run: Command) -> None:
    """Compare `inspect` with the files, once those stay the same throughout a comparison."""

    def compare_if_quiet() -> bool:
        before, reported = stored(cluster), inspected(cluster, run)
        if stored(cluster) != before:
            return False
        assert reported == [before, before]
        return True

    wait_until(compare_if_quiet)


@pytest.mark.parametrize(
    "seed", [pytest.param(1, marks=pytest.mark.ci), pytest.param(2, marks=pytest.mark.long)]
)
def test_inspect_matches_the_storage_of_every_node(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng = random.Random(seed)
    config = fast_config(UpOptions(dc={"a": 3, "b": 2}, dc_replicas={"a": 2, "b": 2}))
    config = replace(config, repair=RepairConfig(compare_interval_ms=0))
    with kvctl.Cluster(config=config) as cluster:
        run, nodes = command_for(cluster, monkeypatch), list(cluster.nodes)
        write_randomly(cluster, nodes, rng)
        cluster.flush(*rng.sample(nodes, 3))

        # Without Merkle messages, the new node cannot finish streaming, so its ranges keep moving.
        cluster.link("*<>*", drop=True, kind="merkle")
        assert run("node", "add", "--dc", "a", "--no-wait").code == 0
        wait_until(lambda: any(cluster.where(key).moving for key in KEYS))
        moving = next(place for place in map(cluster.where, KEYS) if place.moving)

        rng.shuffle(nodes)
        cluster.partition(nodes[:2], nodes[2:])
        cluster.wait("noticed")
        write_randomly(cluster, nodes, rng)
        cluster.flush(*rng.sample(nodes, 2))
        cluster.kill(nodes.pop())
        write_randomly(cluster, nodes, rng)
        assert_matches_storage(cluster, run)
        copies = [copy for key in KEYS for copy in cluster.inspect(key).nodes.values()]
        assert any(copy.hints for copy in copies) and any(copy.superseded for copy in copies)
        assert {copy.dc for copy in copies} == {"a", "b"}
        versions = [version for copy in copies for version in copy.versions]
        assert any(item.deleted for item in versions) and any(item.expired for item in versions)

        cluster.stop()
        assert_matches_storage(cluster, run)
        roles = {node: copy.role for node, copy in cluster.inspect(moving.key).nodes.items()}
        expected = dict.fromkeys(moving.moving.new, "pending")
        assert roles.items() >= (expected | dict.fromkeys(moving.moving.old, "replica")).items()


@pytest.mark.ci
def test_a_wiped_node_and_its_renumbered_write_are_explained(
    cluster: kvctl.Cluster, run: Command
) -> None:
    run("put", "wiped", "old", "--via", "n2", "-w", "all")
    with cluster.isolate("n2"):
        run("put", "wiped", "lost", "--via", "n2", "-w", "1", "--blind")
        run("stop", "n2")
        run("wipe", "n2")
        assert "wiped" in (cluster.inspect("wiped").nodes["n2"].rebuilding or "")
        run("start", "n2", "--no-wait")
        wait_until(
            lambda: run("put", "wiped", "new", "--via", "n2", "-w", "1", "--blind").code == 0
        )
        document = cluster.inspect("wiped")
        assert [node for node, copy in document.nodes.items() if copy.rebuilding] == ["n2"]
        assert (document.verdict, document.nodes["n2"].versions[0].dot) == ("concurrent", ("n2", 2))
        assert "n2:2 is called n2:1 on n2" in run("inspect", "wiped").stderr
        text = run("why", "wiped").text
        assert text.startswith("Key 'wiped' lost acknowledged write n2:2: ")
        assert "It has 2 concurrent versions: " in text and "stale" not in text
        assert "its disk was wiped" in text and "n2:2 is write n2:3" in text
        assert "n2 had no record of its earlier writes, so it reported n2:1." in text
        assert "#" not in run("why", "wiped", "--diagram").text
    cluster.wait("converged")
    assert not any(copy.rebuilding for copy in cluster.inspect("wiped").nodes.values())
    assert "2 siblings" in run("why", "wiped").text


def test_why_says_that_a_sibling_has_expired(run: Command) -> None:
    assert run("put", "brief", "a", "--blind", "--via", "n1").code == 0
    assert run("put", "brief", "b", "--blind", "--via", "n2", "--ttl", "1s").code == 0
    wait_until(lambda: "one version" in run("why", "brief").text)
    assert run("why", "brief").text.splitlines()[:2] == [
        "Key 'brief' has one version, n1:1 = a.",
        "n2:1 has expired.",
    ]


def test_each_sibling_is_shown_with_its_own_clock(run: Command) -> None:
    run("put", "textbook", "D1", "--via", "n1", "-w", "all")
    written = run("put", "textbook", "D2", "--via", "n1", "-w", "all", "-o", "json").document
    for value, via in (("D3", "n2"), ("D4", "n3")):
        run("put", "textbook", value, "--via", via, "-w", "all", "--context", written["context"])
    answer = [
        "Key 'textbook' has 2 siblings: n3:1 had not seen n2:1, because the client's context "
        "lacked it.",
        *("n2:1 n3:1", "n1 2 ■■ 2 ■■", "n2 1 ◆ 0 ·", "n3 0 · 1 ◆"),
    ]
    for text in (run("why", "textbook").text, run("conflicts", "textbook", "--explain").stderr):
        assert [" ".join(line.split()) for line in text.splitlines()[:5]] == answer
        facts = ("had not seen", "{n1:2, n2:1}", "{n1:2, n3:1}")
        assert [text.count(fact) for fact in facts] == [1, 1, 1]
    elsewhere = run("conflicts", "other:", "--explain").stderr
    assert elsewhere == "No keys with prefix 'other:' have siblings.\n"
    topic = run("why", "textbook", "-o", "table").stderr.split("`")[1].split()[1:]
    assert "writes" in run(*topic).text and "skew" not in run(*topic).text
    clocks = [
        {"dot": [node, 1], "version": [["n1", 2], [node, 1]], "unseen": []} for node in ("n2", "n3")
    ]
    assert run("why", "textbook", "-o", "json").document["clocks"] == clocks
    assert run("conflicts", "textbook", "--explain", "-o", "jsonl").document["clocks"] == clocks
    assert "clocks" not in run("conflicts", "textbook", "-o", "jsonl").document


def test_a_write_that_only_a_wiped_node_had_is_reported_as_lost(
    cluster: kvctl.Cluster, run: Command
) -> None:
    def lost_in_timeline() -> list[str]:
        incidents = run("timeline", "-o", "json").document["incidents"]
        return [write["key"] for write in incidents[-1]["lost_writes"]]

    run("put", "spread", "v", "--via", "n1", "-w", "1")
    cluster.wait("converged")
    with cluster.isolate("n1"):
        run("put", "gone", "v", "--via", "n1", "-w", "1", "--blind")
        run("put", "expired", "v", "--via", "n1", "-w", "1", "--blind", "--ttl", "1s")
        wait_until(lambda: run("get", "expired", "--via", "n1", "-r", "1").code == 1)
        run("wipe", "n1", "--force")
        with cluster.pause("n3"):
            assert "lost" not in run("why", "gone").text and not lost_in_timeline()
    cluster.wait("converged")
    assert run("why", "gone").text.startswith("Key 'gone' lost acknowledged write n1:1: only n1 ")
    assert [write["lost"] for write in run("why", "gone", "-o", "json").document["writes"]] == [
        True
    ]
    assert "lost" not in run("why", "spread").text
    assert lost_in_timeline() == ["gone"]
