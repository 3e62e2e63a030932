"""Which requests a slow node redirects, and where a node forwards a request beside a slow one."""

import pytest
from msgspec.structs import asdict, replace

from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig, QuorumMode
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientUpdate, Failed, PutKind
from kvctl_node.protocol.peer_messages import Forward
from tests.scenarios.repair.helpers import watch
from tests.scenarios.requests import pinned_paces
from tests.scenarios.requests.test_late_peers import LateCluster
from tests.simulation.slow_nodes.answers import TOO_LATE_S, Stage, apply_stage, between, names

pytestmark = pytest.mark.slow

LATE_S = 0.5
"""A one-way delay that makes a peer late, but not too late."""
BLIND = {"kind": PutKind.BLIND}
STRICT = {"mode": int(QuorumMode.STRICT)}


def make_config(*, r=2, w=2):
    return ClusterConfig(
        nodes=tuple(map(NodeSpec, names(5))),
        quorum=QuorumConfig(3, r, w, "sloppy"),
        partitions=64,
        cluster_id="virtual",
        linearizable=("lin:",),
    )


def slow_cluster(links, **quorum):
    cluster = LateCluster(config=make_config(**quorum))
    apply_stage(cluster, Stage(0, links))
    cluster.run_for(10)
    return cluster


def key_with(cluster, primaries, prefix=""):
    ring = cluster.ring
    keys = (f"{prefix}{number}" for number in range(1000))
    return next(key for key in keys if {*ring.owners[ring.partition_of(key.encode())]} == primaries)


def is_redirected(cluster, operation, key, **fields):
    """Send a request that may be redirected to n1, and return whether it is."""
    if operation == "get":
        request = cluster.get_request(key)
    else:
        request = cluster.put_request(key, "v", expires_ms=fields.pop("expires_ms", None))
    cluster.send("n1", replace(request, **{"may_redirect": True, **fields}))
    cluster.run_until(lambda: request.id in cluster.replies, 0.1)
    reply = cluster.replies.get(request.id)
    if isinstance(reply, Failed) and reply.redirect:
        assert reply.kind == FailureKind.UNAVAILABLE
        return True
    return False


@pytest.fixture(scope="module")
def late_node():
    return slow_cluster(between(["n1"], names(5), LATE_S))


@pytest.fixture(scope="module")
def too_late_node():
    return slow_cluster(between(["n1"], names(5), TOO_LATE_S))


@pytest.mark.parametrize(
    ("operation", "fields", "redirected"),
    [
        ("get", {}, True),
        ("get", {"may_redirect": False}, False),
        ("get", {"r": 1}, False),
        ("get", {"r": 1, **STRICT}, False),
        ("get", {"r": 9}, False),
        ("put", {}, True),
        ("put", {"expires_ms": 2**42}, True),
        ("put", {"w": 1}, True),
        ("put", BLIND, True),
        ("put", {"w": 1, **BLIND}, False),
        ("put", {"w": 1, **BLIND, **STRICT}, False),
    ],
)
def test_request_is_redirected_if_it_needs_a_late_peer(
    late_node, too_late_node, operation, fields, redirected
):
    key = key_with(late_node, {"n1", "n2", "n3"})
    assert is_redirected(late_node, operation, key, **fields) == redirected
    assert is_redirected(too_late_node, operation, key, **fields) == redirected


@pytest.mark.parametrize("prefix", ["", "lin:"])
@pytest.mark.parametrize(
    "primaries", [{"n1", "n2", "n3"}, {"n2", "n3", "n4"}], ids=["own", "foreign"]
)
def test_late_node_redirects_what_it_would_coordinate_or_forward(late_node, prefix, primaries):
    assert is_redirected(late_node, "get", key_with(late_node, primaries, prefix))


def test_reads_and_writes_have_their_own_default_quorum():
    cluster = slow_cluster(between(["n1"], names(5), LATE_S), r=1, w=3)
    key = key_with(cluster, {"n1", "n2", "n3"})
    assert is_redirected(cluster, "put", key, **BLIND)
    assert not is_redirected(cluster, "get", key)


@pytest.mark.parametrize("prefix", ["", "lin:"])
def test_one_late_peer_causes_a_redirect_only_if_the_quorum_needs_it(prefix):
    cluster = slow_cluster(between(["n1"], ["n2"], LATE_S))
    key = key_with(cluster, {"n1", "n2", "n3"}, prefix)
    assert not is_redirected(cluster, "get", key)
    assert is_redirected(cluster, "get", key, r=3)
    assert not is_redirected(cluster, "get", key_with(cluster, {"n2", "n3", "n4"}, prefix))


@pytest.mark.parametrize("prefix", ["", "lin:"])
def test_nothing_is_redirected_without_a_better_connected_node(prefix):
    cluster = slow_cluster(between(names(5), names(5), LATE_S))
    assert not is_redirected(cluster, "get", key_with(cluster, {"n1", "n2", "n3"}, prefix))


def test_request_without_a_quorum_is_rejected_instead_of_redirected():
    cluster = slow_cluster(between(["n1"], names(5), LATE_S))
    cluster.kill("n2")
    cluster.run_for(0.1)
    key = key_with(cluster, {"n1", "n2", "n3"})
    assert not is_redirected(cluster, "get", key, r=3, **STRICT)


def test_only_a_late_disk_redirects_the_check_of_a_client(late_node):
    assert not is_redirected(late_node, "get", "")
    cluster = slow_cluster({})
    cluster.slow_down("disk", LATE_S, "n1")
    assert cluster.run_until(lambda: is_redirected(cluster, "get", ""), 3)


@pytest.mark.parametrize("prefix", ["", "lin:"])
def test_request_is_forwarded_to_the_prompt_primary(prefix):
    cluster = slow_cluster(between(["n1"], ["n2", "n3"], LATE_S))
    seen = watch(cluster, Forward)
    for _ in range(8):
        cluster.get("n1", key_with(cluster, {"n2", "n3", "n4"}, prefix))
    assert {target for _, target, _ in seen} == {"n4"}


def pinned_cluster(*late_peers, **options):
    """Return a cluster in which n1 finds these peers late, and all of them better connected."""
    cluster = pinned_paces.PinnedCluster(**options)
    cluster.report(*late_peers, round_trip_s=pinned_paces.LATE_S)
    return cluster


def increment(cluster, key, **fields):
    fields = asdict(cluster.put_request(key, "", kind=PutKind.UPDATE)) | fields
    return ClientUpdate(**fields, by=1)


def test_update_is_redirected_only_to_another_primary_and_only_if_its_read_is_delayed():
    cluster = pinned_cluster("n4", "n5")
    cluster.report("n2", "n3", round_trip_s=pinned_paces.TOO_LATE_S, fast_peers=0)
    key = next(cluster.keys_on("n1", "n2", "n3"))
    assert cluster.ask(increment(cluster, key, may_redirect=True)).coordinator == "n1"
    cluster = pinned_cluster("n2", "n3")
    assert cluster.ask(increment(cluster, key, may_redirect=True, w=1)).redirect


def test_update_is_forwarded_to_the_last_primary_instead_of_a_fallback():
    cluster = pinned_cluster()
    key = next(cluster.keys_on("n2", "n3", "n4"))
    cluster.stop("n2", "n3")
    assert cluster.ask(increment(cluster, key)).coordinator == "n4"


def test_slow_disk_redirects_a_request_that_needs_no_peer():
    cluster = pinned_cluster()
    cluster.report("n2")
    cluster.hosts["n1"].storage.commit_durations_s = (0.5, 0.5)
    assert cluster.run_until(lambda: bool(cluster.liveness.late), 2)
    assert is_redirected(cluster, "get", next(cluster.keys_on("n1", "n2")), r=1)


@pytest.mark.parametrize(
    ("level", "late_peers", "redirected"),
    [
        (ConsistencyLevel.LOCAL, ("n2", "n3"), ["get", "put"]),
        (ConsistencyLevel.LOCAL, ("n4", "n5"), []),
        (ConsistencyLevel.EACH, ("n4", "n5"), ["put"]),
        (ConsistencyLevel.QUORUM, ("n4", "n5"), []),
        (ConsistencyLevel.QUORUM, ("n3", "n4", "n5"), ["get", "put"]),
    ],
)
def test_level_decides_which_late_peers_delay_a_request(level, late_peers, redirected):
    cluster = pinned_cluster(*late_peers, dc="aaabbb")
    cluster.report(*{"n2"}.difference(late_peers))
    fields = {"get": {"r": int(level)}, "put": {"w": int(level), **BLIND}}
    assert [op for op in fields if is_redirected(cluster, op, "k", **fields[op])] == redirected


def test_client_is_not_redirected_to_another_data_center():
    cluster = pinned_cluster("n4", "n5", "n6", dc="aaabbb")
    cluster.report("n2", "n3", fast_peers=2)
    assert not is_redirected(cluster, "get", "k")


def test_redirect_is_not_counted_as_a_request():
    cluster = pinned_cluster("n2", "n3")
    before = cluster.node("n1").meter.snapshot()
    assert is_redirected(cluster, "get", next(cluster.keys_on("n1", "n2", "n3")))
    assert cluster.node("n1").meter.snapshot() == before


@pytest.mark.parametrize(
    ("fields", "redirected"),
    [({}, True), ({"may_redirect": False}, False), ({"w": 1, **BLIND}, False)],
)
def test_fallback_does_not_make_up_for_a_late_primary_that_reaches_the_third(fields, redirected):
    cluster = LateCluster(config=make_config())
    cluster.cut.add(("n1", "n2"))
    apply_stage(cluster, Stage(0, between(["n1"], ["n3"], LATE_S)))
    cluster.run_for(10)
    key = key_with(cluster, {"n1", "n2", "n3"})
    assert is_redirected(cluster, "put", key, **fields) == redirected


@pytest.mark.parametrize(
    ("prefix", "fields", "redirected"), [("", {}, False), ("", STRICT, True), ("lin:", {}, True)]
)
def test_only_a_sloppy_request_stays_with_a_late_primary_if_the_third_is_down(
    prefix, fields, redirected
):
    cluster = pinned_cluster("n3", config=make_config())
    cluster.stop("n2")
    cluster.liveness.health["n3"].unusable = ("n2",)
    key = key_with(cluster, {"n1", "n2", "n3"}, prefix)
    assert is_redirected(cluster, "put", key, **fields) == redirected


def test_slow_disk_passes_the_check_of_a_client_if_no_peer_is_better():
    cluster = pinned_cluster()
    cluster.report(*cluster.liveness.peers, fast_peers=0)
    cluster.hosts["n1"].storage.commit_durations_s = (0.5, 0.5)
    assert cluster.run_until(lambda: bool(cluster.liveness.late), 2)
    assert not is_redirected(cluster, "get", "")


@pytest.mark.parametrize("prefix", ["", "lin:"])
def test_request_is_forwarded_although_every_primary_is_late(prefix):
    cluster = pinned_cluster("n2", "n3", "n4", config=make_config())
    key = key_with(cluster, {"n2", "n3", "n4"}, prefix)
    assert not isinstance(cluster.get("n1", key), Failed)
