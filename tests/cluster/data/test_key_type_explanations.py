"""Tests for how commands explain counters, sets and linearizable keys, on real nodes."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.analysis.event_format import describe_events
from kvctl.api import Cluster
from kvctl.engine.event_parsing import read_event
from tests.cli.cli_run import Command


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, linearizable=["lock"]) as running, running.client() as client:
        client.put("lock", "alice")
        client.put("lock", "bob")
        client.increment("hits", 7, via="n1")
        client.increment("hits", -2, via="n2")
        client.set_add("tags", "blue", "red", via="n3")
        client.set_remove("tags", "blue", via="n3")
        yield running


@pytest.fixture
def run(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> Command:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
    return Command(monkeypatch)


@pytest.mark.parametrize(
    ("key", "facts"),
    [
        ("lock", ["a majority, 2 of 3", "ballot", "returned revision"]),
        ("lock:missing", ["its revision is 0"]),
        ("hits", ["subtotal of n1: 7", "subtotal of n2: -2", "a counter with total 5"]),
        ("tags", ["red (dot n3:2)"]),
    ],
)
def test_a_read_is_explained_in_the_terms_of_its_key(
    run: Command, key: str, facts: list[str]
) -> None:
    text = run("get", key, "--explain").stderr
    assert [fact for fact in facts if fact not in text] == []
    assert "sibling" not in text
    assert not (key.startswith("lock") and "R+W" in text)


def test_why_describes_revisions_and_updates(run: Command) -> None:
    first, second = run("why", "lock", "-o", "json").document["writes"]
    assert (second["how"], second["replaced"]) == ("paxos", [first["dot"]])
    assert b"has revision %d = bob" % second["dot"][1] in run("why", "lock").stdout
    assert b"a counter with total 5" in run("why", "hits").stdout
    assert b"n3 removed from the set as n3:3" in run("why", "tags").stdout


def test_events_name_the_update_and_the_revision(run: Command) -> None:
    lines = run("events", "--kind", "key_written", "-o", "jsonl").stdout.splitlines()
    sentences = {describe_events([read_event(line)]).partition(" ")[2] for line in lines}
    assert sentences >= {
        "coordinated a put of lock at revision 1",
        "coordinated an increment of hits",
        "coordinated an add to the set tags",
        "coordinated a remove from the set tags",
    }


def test_watch_shows_totals_elements_and_revisions(run: Command) -> None:
    event = json.loads(run("events", "--node", "n1", "-o", "jsonl").stdout.splitlines()[0])
    after = ("--after", f"n1:{event['generation']}:{event['seq']}", "--limit", "1")
    assert run("watch", "hits", *after).stdout == b"put\thits\t5\n"
    assert run("watch", "tags", *after).stdout == b"put\ttags\t{red}\n"
    assert run("watch", "lock", *after, "-o", "json").document["revision"] == 1


def test_a_trace_has_both_paxos_rounds(run: Command, tmp_path: Path) -> None:
    assert run("put", "lock:traced", "v", "--trace", str(tmp_path / "trace")).code == 0
    resources = json.loads((tmp_path / "trace").read_text())["resourceSpans"]
    spans = [span for item in resources for scope in item["scopeSpans"] for span in scope["spans"]]
    assert {span["name"] for span in spans} == {"put", "coordinate put", "prepare", "accept"}


@pytest.mark.parametrize(
    ("command", "steps"),
    [
        ("incr traced:n", {"read copy", "store copy", "commit"}),
        ("set add traced:s a", {"read copy", "store copy", "commit"}),
        ("set rm traced:s a", {"read copy"}),
        ("del traced:k", {"store copy", "commit"}),
        ("incr lock:n", {"prepare", "accept"}),
    ],
)
def test_every_write_can_be_traced(run: Command, tmp_path: Path, command, steps) -> None:
    assert run(*command.split(), "--trace", str(tmp_path / "trace")).code == 0
    resources = json.loads((tmp_path / "trace").read_text())["resourceSpans"]
    spans = [span for item in resources for scope in item["scopeSpans"] for span in scope["spans"]]
    op = "del" if command.startswith("del") else "put"
    assert {span["name"] for span in spans} >= {op, f"coordinate {op}", *steps}


@pytest.mark.ci
def test_config_explain_covers_the_linearizable_prefixes(run: Command) -> None:
    for settings, holds in ((), True), (("n=5",), False):
        guarantees = run("config", "explain", *settings, "-o", "json").document["guarantees"]
        assert {item["name"]: item["holds"] for item in guarantees}["linearizable_keys"] == holds
