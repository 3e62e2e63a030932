"""Tests of `allow_stale`: the real client falls back on the primaries of a simulated cluster."""

from itertools import combinations, count

import pytest
from msgspec.structs import replace

from kvctl.client.client import Client
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import InvalidRequestError, UnavailableError

pytestmark = pytest.mark.slow

NODES = ("n1", "n2", "n3", "n4", "n5")
DETECTION_S = 8


class Store:
    """Five nodes, and a key whose primary replicas are n1, n2 and n3."""

    def __init__(self, *, allow_stale: bool = True, linearizable=(), **options) -> None:
        config = SimulatedCluster(nodes=5, **{"mode": "sloppy", **options}).config
        config = replace(config, allow_stale=allow_stale, linearizable=linearizable)
        self.cluster = SimulatedCluster(config=config)
        self.driver = Driver(self.cluster, 0)
        self.client = self.new_client()
        owners_of = self.client.describe().owners_of
        keys = (f"k{number}" for number in count())
        self.key = next(key for key in keys if set(owners_of(key.encode())) == set(NODES[:3]))
        self.client.put(self.key, "old", w="all")

    def new_client(self, **options) -> Client:
        return self.driver.client("client", **options)

    def kill(self, *names: str) -> None:
        for name in names:
            self.cluster.kill(name)
        self.cluster.run_for(DETECTION_S)

    def isolate(self, *groups: list[str]) -> None:
        for group in groups:
            self.cluster.isolate(group)
        self.cluster.run_for(DETECTION_S)

    def failure(self, **options) -> UnavailableError:
        with pytest.raises(UnavailableError) as caught:
            self.client.get(self.key, **options)
        return caught.value


@pytest.mark.ci
@pytest.mark.parametrize("killed", list(combinations(NODES, 2)), ids="-".join)
def test_every_key_is_readable_with_any_two_nodes_killed(killed) -> None:
    store = Store()
    keys = [f"key{number}" for number in range(30)]
    for key in keys:
        store.client.put(key, key, w="all")
    owners_of = store.client.describe().owners_of
    store.kill(*killed)
    with store.client.batch() as batch:
        reads = {key: batch.get(key) for key in keys}
    for key in keys:
        has_quorum = not set(killed) <= set(owners_of(key.encode()))
        for result in (reads[key].result(), store.new_client().get(key)):
            assert (result.value, result.possibly_stale) == (key.encode(), not has_quorum)
            assert result.missing_primaries == (() if has_quorum else killed)


def test_only_a_stale_result_is_marked() -> None:
    store = Store()
    store.kill("n1")
    fresh = store.client.get(store.key).to_json()
    assert fresh["degraded"] and not {"possibly_stale", "missing_primaries"} & fresh.keys()
    store.kill("n2")
    stale = store.client.get(store.key).to_json()
    assert stale["possibly_stale"]
    assert (stale["missing_primaries"], stale["replied"]) == (["n1", "n2"], ["n3"])


def test_the_minority_side_never_answers_before_the_majority_was_tried() -> None:
    store = Store()
    store.isolate(["n3", "n4"])
    store.client.put(store.key, "new", via="n1")
    # A new client picks its first node at random, and one with the topology rotates.
    for client in [*(store.new_client() for _ in range(20)), *[store.client] * 20]:
        result = client.get(store.key)
        assert (result.value, result.possibly_stale) == (b"new", False)


def test_a_quorum_that_arrives_just_in_time_beats_the_stale_value() -> None:
    store = Store()
    store.isolate(["n3", "n4"])
    store.client.put(store.key, "new", via="n1")
    store.cluster.pause("n1")
    store.cluster.pause("n2")
    with store.client.batch() as batch:
        read = batch.get(store.key, timeout_s=10)
        while not read.done and store.cluster.time_s < read.started_at + 9.5:
            batch.wait(0.05)
        assert not read.done
        store.cluster.resume("n1")
        store.cluster.resume("n2")
    assert (read.result().value, read.result().possibly_stale) == (b"new", False)


@pytest.mark.parametrize("timeout_s", [0.5, 5])
def test_paused_primaries_do_not_use_up_the_last_resort(timeout_s) -> None:
    store = Store()
    store.cluster.pause("n1")
    store.cluster.pause("n2")
    started_s = store.cluster.time_s
    result = store.client.get(store.key, timeout_s=timeout_s)
    assert (result.value, result.missing_primaries) == (b"old", ("n1", "n2"))
    assert store.cluster.time_s - started_s < timeout_s * 1.02 + 0.06


@pytest.mark.parametrize("state", ["deleted", "expired", "never written"])
def test_a_primary_without_a_live_value_does_not_prove_absence(state) -> None:
    store = Store()
    if state == "deleted":
        store.client.delete(store.key, w="all")
    elif state == "expired":
        store.client.put(store.key, "brief", ttl_s=1, w="all")
    else:
        owners_of = store.client.describe().owners_of
        keys = (f"other{number}" for number in count())
        store.key = next(key for key in keys if {"n1", "n2"} < set(owners_of(key.encode())))
    store.kill("n1", "n2")
    assert "a stale read found no value" in store.failure().message


def test_a_get_keeps_its_own_error_if_the_last_resort_times_out() -> None:
    store = Store()
    store.isolate(*([name] for name in NODES[:4]))
    replies = []
    store.driver.links.on_reply = lambda _, __, reply: replies.append(reply)

    def lose_own_reads(client, node, request) -> None:
        if getattr(request, "r", 0) == 1:
            store.driver.links.faults[node, client] = StreamFault(drop=True)

    store.driver.links.on_request = lose_own_reads
    started_s = store.cluster.time_s
    message = store.failure(timeout_s=1).message
    *_, earlier, last = [reply.message for reply in replies if getattr(reply, "message", "")]
    assert earlier != last
    assert message.startswith(f"{last}; ")
    assert 1 <= store.cluster.time_s - started_s < 1.1


def test_a_forked_child_leaves_a_stale_read_to_its_parent() -> None:
    store = Store()
    store.kill("n1", "n2")
    asked, done = [], []
    store.driver.links.on_request = lambda *event: asked.append(getattr(event[2], "r", 0))
    store.driver.links.faults["n3", "client"] = StreamFault(delay_s=0.15)
    with store.client.batch(on_done=done.append) as batch:
        read = batch.get(store.key)
        while 1 not in asked:
            batch.wait(0.01)
        store.client.reset_after_fork()
    assert "fork" in read.error.message
    assert store.client.get(store.key).possibly_stale
    assert done == [read]


def test_a_fallback_node_is_not_a_source() -> None:
    store = Store()
    store.kill("n1", "n2", "n3")
    store.client.put(store.key, "hinted", blind=True)
    store.kill("n5")
    store.failure()


def test_the_records_of_all_reachable_primaries_are_merged() -> None:
    store = Store()
    store.isolate(*([name] for name in NODES[:4]))
    context = store.client.get(store.key).context
    store.client.delete(store.key, context=context, via="n2", w=1)
    store.failure()  # n1 and n3 still have the value that the tombstone supersedes.
    store.client.put(store.key, "a", context=context, via="n1", w=1)
    store.client.put(store.key, "c", context=context, via="n3", w=1)
    result = store.client.get(store.key)
    assert (set(result.values), result.possibly_stale) == ({b"a", None, b"c"}, True)


@pytest.mark.parametrize(
    "options",
    [{"mode": "strict"}, {"r": 3}, {"r": "all"}, {"via": "n3"}, {"repair": "blocking"}],
    ids=str,
)
@pytest.mark.parametrize("allow_stale", [True, None])
def test_a_get_that_asks_for_more_is_neither_stale_nor_told_to_be(options, allow_stale) -> None:
    store = Store(allow_stale=False)
    store.kill("n1", "n2")
    assert "allow_stale" not in store.failure(allow_stale=allow_stale, **options).hint


@pytest.mark.parametrize(
    "settings", [{"mode": "strict"}, {"r": 3}, {"linearizable": ("k",)}], ids=str
)
def test_the_defaults_of_the_cluster_can_rule_out_a_stale_read(settings) -> None:
    store = Store(**settings)
    store.kill("n1", "n2")
    store.failure()


def test_a_mode_that_only_the_nodes_know_rules_out_a_stale_read() -> None:
    store = Store()
    store.client.set_quorum(r=2, w=2, mode="strict")
    store.kill("n1", "n2")
    store.client = store.new_client()
    store.failure()


def test_scans_and_listings_are_never_stale() -> None:
    store = Store()
    store.kill("n1", "n2")
    with pytest.raises(UnavailableError):
        list(store.client.scan())
    with store.client.batch(raise_errors=False) as batch:
        listed = batch.get(store.key, lists=True)
    assert isinstance(listed.error, UnavailableError)


@pytest.mark.parametrize("of_cluster", [False, True])
def test_a_get_overrides_its_client_which_overrides_the_cluster(of_cluster) -> None:
    store = Store(allow_stale=of_cluster)
    store.kill("n1", "n2")
    for of_client, of_get, expected in [
        (None, None, of_cluster),
        (True, None, True),
        (False, None, False),
        (False, True, True),
        (True, False, False),
    ]:
        store.client = store.new_client(allow_stale=of_client)
        if expected:
            assert store.client.get(store.key, allow_stale=of_get).possibly_stale
        else:
            store.failure(allow_stale=of_get)


def test_the_hint_names_the_option_only_if_it_would_help() -> None:
    store = Store(allow_stale=False)
    store.kill("n1", "n2")
    assert "`allow_stale=True`" in store.failure().hint
    assert "allow_stale" not in store.failure(allow_stale=False).hint
    store.kill("n3")
    assert "allow_stale" not in store.failure().hint


def test_a_value_that_is_not_a_boolean_is_rejected() -> None:
    store = Store()
    with pytest.raises(InvalidRequestError, match="True, False or None"):
        store.client.get("k", allow_stale="false")
    with pytest.raises(InvalidRequestError, match="True, False or None"):
        store.new_client(allow_stale="false")
