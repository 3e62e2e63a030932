"""What the tools say about late peers, given the snapshots of simulated nodes."""

from itertools import permutations

import msgspec
import pytest

from kvctl.analysis.cluster_view.observation import NodeResponse
from kvctl.analysis.cluster_view.verdict import verdict
from kvctl.dashboard.model.ring_walk import walk_key
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl.health.assessment import assess
from kvctl.health.availability import cluster_outlook, ring_availability
from kvctl.health.evidence import Evidence, Layout
from kvctl.health.lateness import describe_lateness, find_lateness
from kvctl.schemas.cluster import BeliefDocument
from kvctl_node.protocol.link_fault import LinkFault
from tests.scenarios.repair.helpers import events
from tests.scenarios.requests.test_late_peers import LateCluster
from tests.simulation.slow_nodes.answers import Stage, apply_stage, between
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    cluster_observation,
    view_after,
)

pytestmark = pytest.mark.slow


def snapshots_of(cluster):
    return {name: cluster.node(name).snapshot(cluster.now) for name in cluster.running()}


def view_of(cluster, faults=()):
    responses = (
        NodeResponse(BEGAN_MS + 1, name, 1.0, snapshot, faults=faults)
        for name, snapshot in snapshots_of(cluster).items()
    )
    return view_after(cluster_observation(), *responses)


def headline(view):
    sides = {"": ring_availability(view.assessment.model)}
    return verdict(view, sides).texts[0]


def cluster_with_slow_links(mode, victims, others, *, hidden=False):
    """Return a cluster that has noticed slow links between two groups, and its model."""
    cluster = LateCluster(mode=mode)
    links = between(victims, others, 1.2) | between(others, victims, 1.2)
    apply_stage(cluster, Stage(0, links))
    cluster.run_for(10)
    fault = {"id": "f1", "kind": "link", "links": [*links], "delay_ms": 1200}
    faults = [msgspec.convert(fault, LinkFault)]
    snapshots, layout = snapshots_of(cluster), Layout(cluster.ring, cluster.config.quorum)
    evidence = Evidence(dict.fromkeys(snapshots, "up"), snapshots, 2000, () if hidden else faults)
    return cluster, assess(evidence._replace(layout=layout)).model


def link_fault(*victims, **effect):
    links = [link for link in permutations(NAMES, 2) if {*link} & {*victims}]
    return msgspec.convert({"id": "f1", "kind": "link", "links": links, **effect}, LinkFault)


@pytest.mark.parametrize(
    ("nodes", "dead", "kind", "victims"),
    [
        (3, [], "link", ["n2"]),
        (3, [], "disk", ["n1", "n2"]),
        (5, [], "link", ["n1", "n2"]),
        (5, ["n5"], "link", ["n1", "n2"]),
    ],
)
def test_only_the_slow_nodes_are_blamed(nodes, dead, kind, victims):
    cluster = LateCluster(nodes)
    for name in dead:
        cluster.kill(name)
    cluster.slow_down(kind, 0.7, *victims)
    lateness = find_lateness(snapshots_of(cluster), 2000)
    assert [*lateness.nodes] == victims and not lateness.links


def test_node_that_misses_the_poll_is_late_by_its_peers_reports():
    cluster = LateCluster()
    cluster.slow_down("disk", 1.5, "n2")
    snapshots = snapshots_of(cluster)
    expected = ["n2 is too late: its disk is slow (commits take 1.5s)"]
    assert [*describe_lateness(find_lateness(snapshots, 2000), 5)] == expected
    del snapshots["n2"]
    assert [*describe_lateness(find_lateness(snapshots, 2000), 5)] == expected


def test_late_majority_is_described_in_one_sentence():
    cluster = LateCluster()
    cluster.slow_down("link", 0.7, "n1", "n2", "n3")
    [sentence] = describe_lateness(find_lateness(snapshots_of(cluster), 2000), 5)
    assert sentence.startswith("3 of 5 nodes are late (n1, n2, n3)")


@pytest.mark.parametrize(
    "links", [[("n1", "n2")], [("n1", "n2"), ("n1", "n3"), ("n2", "n3")]], ids=["one", "all"]
)
def test_links_are_blamed_if_no_node_stands_out(links):
    cluster = LateCluster(3)
    cluster.network.quality.update(dict.fromkeys(links, LinkQuality(delay_s=1.0)))
    cluster.run_for(10)
    lateness = find_lateness(snapshots_of(cluster), 2000)
    assert not lateness.nodes and [*lateness.links] == links


def test_observers_of_an_older_release_are_no_majority():
    cluster = LateCluster()
    cluster.slow_down("link", 0.7, "n2")
    snapshots = snapshots_of(cluster)
    for name in ("n4", "n5"):
        peers = {peer: {"reachable": True} for peer in snapshots[name].peers}
        snapshots[name] = msgspec.convert({"peers": peers}, type(snapshots[name]))
    lateness = find_lateness(snapshots, 2000)
    assert not lateness.nodes and all("n2" in link for link in lateness.links)


def test_gossip_document_has_a_pace_only_for_a_late_peer():
    cluster = LateCluster(3)
    cluster.slow_down("link", 0.7, "n2")
    members = snapshots_of(cluster)["n1"].members
    late, prompt = (
        msgspec.to_builtins(BeliefDocument.from_liveness(members[name])) for name in ("n2", "n3")
    )
    assert (late["state"], late["pace"]) == ("up", "late") and 1400 <= late["round_trip_ms"] < 1500
    assert not prompt.keys() & {"pace", "round_trip_ms"}


def test_dashboard_names_the_late_node_and_keeps_it_in_the_walk():
    cluster = LateCluster()
    cluster.slow_down("link", 1.5, "n2")
    view = view_of(cluster)
    assert headline(view).startswith("n2 is late (3")
    key = next(key for key in "abcdefgh" if "n2" in walk_key(view, key).primaries)
    assert not any(slot.hinted for slot in walk_key(view, key).slots)


def test_a_short_header_does_not_count_the_fault_as_a_second_problem():
    cluster = LateCluster()
    cluster.slow_down("link", 0.7, "n2")
    view = view_of(cluster, faults=(link_fault("n2", delay_ms=700),))
    sides = {"": ring_availability(view.assessment.model)}
    longest, *_, shortest = verdict(view, sides).texts
    assert "f1 delays messages" in longest
    assert shortest.startswith("n2 is late") and "more" not in shortest


def test_dashboard_promises_nothing_under_random_loss():
    view = view_of(LateCluster(), faults=(link_fault("n2", loss=0.3),))
    assert headline(view) == "f1 loses some messages; requests may fail"


@pytest.mark.parametrize("mode", ["sloppy", "strict"])
@pytest.mark.parametrize(
    ("victims", "others", "is_retried"),
    [(NAMES[:2], NAMES[2:], True), (NAMES[:1], NAMES, False), (NAMES[:1], NAMES[2:], False)],
    ids=["two groups", "one node", "some links"],
)
def test_puts_need_a_retry_only_if_no_redirect_avoids_it(mode, victims, others, is_retried):
    cluster, _ = cluster_with_slow_links(mode, victims, others)
    with cluster.client.batch(raise_errors=False) as batch:
        puts = [batch.put(f"k{number}", "v") for number in range(200)]
    assert not any(put.error for put in puts)
    assert any(put.attempts.unfinished for put in puts) == is_retried


def test_write_event_lists_only_the_unreachable_primary_as_away():
    cluster = LateCluster()
    key = cluster.key_on("n1", "n2")
    cluster.kill("n1")
    cluster.slow_down("link", 1.5, "n2")
    cluster.client.put(key, "v", blind=True)
    [fields] = events(cluster, "key_written")
    assert fields["away"] == ("n1",)


@pytest.mark.parametrize("mode", ["sloppy", "strict"])
@pytest.mark.parametrize(
    ("victims", "others"),
    [(NAMES[:2], NAMES), (NAMES[:3], NAMES), (NAMES[:1], NAMES[2:]), (NAMES[:2], NAMES[2:])],
    ids=["two nodes", "three nodes", "some links", "two groups"],
)
@pytest.mark.parametrize("hidden", [False, True])
def test_prediction_matches_the_requests(mode, victims, others, hidden):
    cluster, model = cluster_with_slow_links(mode, victims, others, hidden=hidden)
    outlook = cluster_outlook(model)
    keys = {cluster.ring.partition_of(key): key for key in (b"k%d" % n for n in range(2000))}
    assert len(keys) == outlook.partitions
    with cluster.client.batch(raise_errors=False) as batch:
        gets = [batch.get(key) for key in keys.values()]
    with cluster.client.batch(raise_errors=False) as batch:
        puts = [batch.put(key, "v") for key in keys.values()]
    failed = [sum(request.error is not None for request in requests) for requests in (gets, puts)]
    assert failed == [outlook.no_read, outlook.no_write]
