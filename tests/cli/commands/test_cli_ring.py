"""Tests for `kvctl ring` and `kvctl where`, computed from the cluster's configuration."""

from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kvctl.client.client import fetch_description
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.errors import ClusterUnreachableError
from kvctl.terminal.output import escape_line
from kvctl_node.config import NodeSpec, QuorumConfig
from kvctl_node.topology.cluster_map import Phase
from tests.cli.cli_run import Command
from tests.cli.hostile_keys import ESCAPES, NEW_LINE, assert_harmless
from tests.cli.stopped_cluster import make_cluster
from tests.scenarios.explanations.explained_cluster import ExplainedCluster


@pytest.fixture(autouse=True)
def unanswering(shop: object, monkeypatch: pytest.MonkeyPatch) -> None:
    """Provide a five-node cluster in which no node responds."""
    error = ClusterUnreachableError("no node answers.")
    monkeypatch.setattr("kvctl.client.connect", Mock(side_effect=error))


def test_ring_shares_add_up_and_meet_their_targets(kvctl: Command) -> None:
    outcome = kvctl("ring", "-o", "json")
    assert outcome.code == 0
    assert "computed from the configuration" in outcome.stderr
    document = outcome.document
    assert sum(owner["replicas"] for owner in document["owners"]) == 3 * document["partitions"]
    for owner in document["owners"]:
        assert owner["share"] == pytest.approx(owner["target"], abs=0.001)


def test_where_lists_primary_replicas_and_fallback_nodes(kvctl: Command) -> None:
    document = kvctl("where", "user:1", "-o", "json").document
    assert set(document) == {"key", "partition", "primaries", "fallbacks"}
    assert len(document["primaries"]) == 3
    all_nodes = {*document["primaries"], *document["fallbacks"]}
    assert all_nodes == {"n1", "n2", "n3", "n4", "n5"}


def test_without_assigns_a_fallback_node_to_the_missing_replica(kvctl: Command) -> None:
    plain = kvctl("where", "user:1", "-o", "json").document
    missing, second, last = plain["primaries"]
    first_fallback = plain["fallbacks"][0]
    document = kvctl("where", "user:1", "--without", f"{missing},n9"[:2], "-o", "json").document
    assert document["slots"] == [
        {"primary": missing, "node": first_fallback},
        {"primary": second, "node": second},
        {"primary": last, "node": last},
    ]
    text = kvctl("where", "user:1", "--without", missing).text
    assert text.rstrip().endswith(f"{first_fallback} (for {missing}),{second},{last}")
    table = kvctl("where", "user:1", "--without", missing, "-o", "table").text
    assert table.rstrip().endswith(f"{first_fallback} (for {missing}), {second}, {last}")


def test_where_prints_one_escaped_line_per_key(kvctl: Command) -> None:
    keys = [NEW_LINE, ESCAPES]
    assert [line["key"] for line in kvctl("where", *keys, "-o", "jsonl").lines] == keys
    for terminal in (False, True):
        outcome = kvctl("where", *keys, "--no-color", terminal=terminal)
        assert_harmless(outcome)
        first, second = outcome.text.splitlines()[1 if terminal else 0 :]
        assert first.startswith(escape_line(NEW_LINE.encode()))
        assert second.startswith(escape_line(ESCAPES.encode()))


def test_unknown_node_is_rejected(kvctl: Command) -> None:
    outcome = kvctl("where", "a", "--without", "n9")
    assert outcome.code == 2
    assert outcome.stderr.endswith("hint: valid nodes: n1, n2, n3, n4, n5\n")


def test_where_explains_the_preference_list(kvctl: Command) -> None:
    document = kvctl("where", "user:1", "-o", "json").document
    stderr = kvctl("where", "user:1", "--explain").stderr
    fallbacks = ", ".join(document["fallbacks"])
    _, answer, token, *_ = stderr.splitlines()  # The first line says that no node is running.
    assert answer == "Key 'user:1' belongs on {}, {} and {}.".format(*document["primaries"])
    assert "token 0x" in token and f"range {document['partition']} " in token
    assert f"clockwise: {fallbacks}." in stderr and "Dynamo takes the next N nodes" in stderr


def test_where_states_the_theory_once_for_several_keys(kvctl: Command) -> None:
    stderr = kvctl("where", "a", "b", "--explain").stderr
    assert (stderr.count("hashes to"), stderr.count("Dynamo")) == (2, 1)


def test_where_explains_what_requests_for_this_key_wait_for(kvctl: Command) -> None:
    directory = make_cluster("fast", QuorumConfig(3, 3, 1, "strict"))
    directory.save(replace(directory.load(), linearizable=("lock:",)))
    plain = kvctl("-c", "fast", "where", "user:1", "--explain").stderr
    assert "a write for 3 because it also reads, or for 1 with `--context`" in plain
    linearizable = kvctl("-c", "fast", "where", "lock:1", "--explain").stderr
    assert "a majority of its primary replicas (2)" in linearizable
    assert "a write for" not in linearizable
    notes = kvctl("-c", "fast", "where", "user:1", "--without", "n1", "-o", "table").stderr
    assert "only a request with `--mode sloppy` uses fallback nodes" in notes


def test_where_lists_a_joining_node_as_incoming_and_not_as_a_fallback(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = ExplainedCluster(5, mode="sloppy")
    cluster.hold_change(Phase.PENDING, add=[cluster.add_host("n6")])
    ring = PartitionedRing.from_description(cluster.config, fetch_description(cluster.client))
    monkeypatch.setattr(BuiltinEngine, "ring", lambda *_, **__: ring)
    places = kvctl("where", *map(str, range(20)), "-o", "jsonl").lines
    assert not any("n6" in place["fallbacks"] for place in places)
    moving = next(place for place in places if "moving" in place)
    assert moving["moving"]["old"] == moving["primaries"] and "n6" in moving["moving"]["new"]
    shown = kvctl("where", moving["key"], "--explain", "-o", "table", "-q")
    assert "n6 incoming" in shown.text
    assert "2 of the old replicas" in shown.stderr and "2 of the new" in shown.stderr
    assert kvctl("where", moving["key"]).text.count("\t") == 3, "scripts get no extra column"


@pytest.mark.parametrize(
    ("level", "sizes"),
    [("quorum", "R=3 W=3 sloppy"), ("local", "R=2 W=2 local"), ("each", "R=2 W=2+2 each")],
)
def test_status_shows_the_quorums_of_the_default_level(
    kvctl: Command, level: str, sizes: str
) -> None:
    directory = make_cluster("far", QuorumConfig(5, 3, 3, "sloppy"), dc="aaabb")
    directory.save(replace(directory.load(), level=level))
    assert f"N=5 {sizes}" in kvctl("status", "-c", "far", "-o", "table").text
    document = kvctl("status", "-c", "far", "-o", "json").document
    assert (document["level"], document["quorum"]["r"]) == (level, 3)


def test_the_ring_table_lists_n2_before_n10(kvctl: Command) -> None:
    directory = make_cluster("large")
    nodes = tuple(NodeSpec(f"n{number}", client_port=7000 + number) for number in range(1, 12))
    directory.save(replace(directory.load(), nodes=nodes))
    rows = kvctl("-c", "large", "ring").text.splitlines()
    assert [row.split()[0] for row in rows] == [f"n{number}" for number in range(1, 12)]
