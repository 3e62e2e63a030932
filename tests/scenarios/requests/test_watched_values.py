"""Tests for the values that `watch` reads, and its lines for failed and stale reads."""

import json

import pytest

from kvctl.cli.watch import values
from kvctl.cli.watch.lines import Change, show_change
from kvctl.cli.watch.values import lacks_write, read_values
from kvctl.terminal.output import Output, OutputFormat
from tests.scenarios.requests.test_key_events import key_events
from tests.scenarios.requests.test_reads_without_repair import StaleCluster


@pytest.fixture
def cluster():
    return StaleCluster()


def last_write(cluster, key):
    return [event for event in key_events(cluster, key) if event.kind == "key_written"][-1]


def test_large_values_are_read_in_groups_and_in_order(cluster, monkeypatch):
    monkeypatch.setattr(values, "HELD_BYTES_MAX", 1500)
    for key in "abcde":
        cluster.client.put(key, key * 1000)
    groups = read_values(cluster.client, list("abacdea"))
    assert [bytes(read.value[0] for read in group) for group in groups] == [b"aba", b"cd", b"ea"]


def test_batched_reads_leave_a_stale_replica_stale(cluster):
    [reads] = read_values(cluster.client, ["k", *map(str, range(100))])
    assert set(reads[0].values) == {b"a", b"b"}
    assert not cluster.is_repaired()


def test_a_read_lacks_only_later_writes_even_across_actor_epochs(cluster):
    client, reads, writes = cluster.client, [], []
    for _ in range(3):
        client.put("k", "v", via=cluster.current)
        reads.append(client.get("k"))
        writes.append(last_write(cluster, "k"))
        cluster.kill(cluster.current)
        cluster.wipe(cluster.current)  # A restart alone keeps the epoch.
        cluster.start(cluster.current)
        cluster.run_for(2)
    for index, read in enumerate(reads):
        assert [write for write in writes if lacks_write(read, write)] == writes[index + 1 :]


def test_a_delete_needs_no_tombstone(cluster):
    without_tombstone = cluster.client.get("d")
    cluster.client.put("d", "a")
    cluster.client.delete("d")
    assert not lacks_write(without_tombstone, last_write(cluster, "d"))


def test_a_delete_that_leaves_a_sibling_causes_a_warning(cluster, capsys):
    client = cluster.client
    context = client.put("d", "a").context
    client.put("d", "b")
    client.delete("d", context=context)
    show_change(Output(None), Change(last_write(cluster, "d"), ""), client.get("d"))
    assert "still exists" in capsys.readouterr().err


def test_an_unknown_value_differs_from_an_empty_one(cluster, capsys):
    def show(outcome, format=OutputFormat.PLAIN):
        show_change(Output(format), Change(last_write(cluster, "e"), ""), outcome)
        printed = capsys.readouterr()
        return printed.out, "warning" in printed.err

    client = cluster.client
    absent = client.get("e")
    client.put("e", "old")
    stale = client.get("e")
    client.put("e", "")
    assert show(client.get("e")) == ("put\te\t\n", False)
    assert show(stale) == ("put\te\told\n", True)
    assert show(absent) == ("unknown\te\t\n", True)

    for node in ("n1", "n2", "n3"):
        cluster.kill(node)
    [[failure]] = read_values(client, ["e"])
    assert show(failure) == ("unknown\te\t\n", True)
    line = json.loads(show(failure, OutputFormat.JSONL)[0])
    assert (line["op"], line["now"]) == ("put", None)
