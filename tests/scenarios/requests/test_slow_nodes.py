"""Tests of how a client routes around a slow node and hedges reads. All times are simulated."""

from contextlib import ExitStack
from itertools import count, islice

import pytest
from msgspec.structs import replace

from kvctl.client import hedging
from kvctl.client.operations import GET
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.config import LimitsConfig, QuorumConfig
from kvctl_node.protocol.client_messages import HEALTH_CHECK_PREFIX, TRACED, ClientGet, ClientScan

DETECTION_S = 0.3
RECOVERY_S = 0.5


class App:
    """A client that is connected to every node, and a log of the requests that reach them."""

    def __init__(self, driver, cluster):
        self.driver, self.cluster = driver, cluster
        self.client = driver.client("app")
        self.batch = self.client.batch(1024)
        for node in cluster.hosts:
            self.client.status(node)
        self.received = []
        driver.links.on_request = lambda _, node, request: self.received.append((node, request))
        self._numbers = count()

    def key_on(self, node, prefix="k"):
        """Return a new key whose first replica is `node`."""
        keys = (f"{prefix}{number}" for number in self._numbers)
        return next(key for key in keys if self.replicas(key)[0] == node)

    def replicas(self, key):
        ring = self.cluster.ring
        return ring.owners_of(ring.partition_of(key.encode()))

    def run_for(self, seconds):
        """Keep the client's loop running, as an event loop or a busy application does."""
        end_s = self.cluster.time_s + seconds
        while (left_s := end_s - self.cluster.time_s) > 0.001:
            self.client._loop.turn_for(left_s)

    def stall_put_on(self, node, **options):
        """Send a put that `node` is expected to keep waiting, and give the client time to react."""
        put = self.batch.put(self.key_on(node), "v", **options)
        self.run_for(DETECTION_S)
        assert not put.done
        return put

    def first_choice(self, key, **options):
        """Submit a put, and return the node that it was queued for."""
        return self.batch.put(key, "v", **options).node

    def readers_of(self, key):
        """Return the nodes that have received a get of `key`."""
        return [
            node
            for node, request in self.received
            if isinstance(request, ClientGet) and request.key == key.encode()
        ]

    def count_health_checks(self):
        return sum(
            isinstance(request, ClientGet) and request.key.startswith(HEALTH_CHECK_PREFIX)
            for _, request in self.received
        )

    def drop_replies(self, *nodes):
        self.driver.links.faults.update({(node, "app"): StreamFault(drop=True) for node in nodes})


@pytest.fixture
def start():
    with ExitStack() as stack:

        def start(nodes=5, **options):
            cluster = SimulatedCluster(nodes, mode="sloppy", **options)
            return App(stack.enter_context(Driver(cluster, seed=0)), cluster)

        yield start


@pytest.fixture
def app(start):
    return start()


FAULTS = {
    "pause": lambda app: app.cluster.pause("n2"),
    "slow disk": lambda app: setattr(app.cluster.hosts["n2"], "turn_s", 1.0),
    "isolate": lambda app: app.cluster.isolate(["n2"]),
    "lost replies": lambda app: app.drop_replies("n2"),
}


def latency_s(request):
    return request.finished_at - request.started_at


@pytest.mark.slow
@pytest.mark.parametrize("fault", FAULTS)
def test_steady_load_barely_notices_a_stalled_node(app, fault):
    FAULTS[fault](app)
    puts, gets = [], [app.batch.get(app.key_on("n2")) for _ in range(12)]
    assert "n2" in {get.node for get in gets}
    for number in range(150):
        puts.append(app.batch.put(f"put{number}", "v"))
        gets.append(app.batch.get(f"get{number}"))
        app.run_for(0.01)
    app.batch.wait()
    assert 0 < sum(put.error is not None or latency_s(put) > 0.5 for put in puts) <= 10
    assert all(get.error is None and latency_s(get) < 0.5 for get in gets)


def test_isolated_node_gets_a_detour_until_it_can_coordinate_again(app):
    app.cluster.isolate(["n2"])
    app.stall_put_on("n2")
    app.run_for(5)  # By now, n2 rejects every request at once.
    assert app.first_choice(app.key_on("n2")) != "n2"
    app.cluster.heal()
    assert app.cluster.can_reach("n2", "n1") is False
    while not all(app.cluster.can_reach("n2", peer) for peer in ("n1", "n3", "n4", "n5")):
        app.run_for(0.05)
    app.run_for(RECOVERY_S)
    assert app.first_choice(app.key_on("n2")) == "n2"


def test_silent_node_waits_for_its_health_check_even_if_it_is_no_longer_slow(app):
    app.drop_replies("n2")
    app.stall_put_on("n2").wait()
    app.run_for(0.1)  # The first health check is lost too.
    app.driver.links.faults.clear()
    app.run_for(RECOVERY_S)
    assert not app.client._loop.router.write_order.is_pinning
    assert app.first_choice(app.key_on("n2")) != "n2"
    app.run_for(1)
    assert app.first_choice(app.key_on("n2")) == "n2"


def test_sent_write_is_not_resent_before_its_attempt_has_expired(app):
    app.drop_replies("n2")
    put = app.stall_put_on("n2")
    put.wait()
    assert put.error is None and latency_s(put) > 2.5
    attempts = [request.attempt for _, request in app.received if request.id == put.request.id]
    assert attempts == [0, 1]


def test_key_with_an_unanswered_write_stays_with_the_slow_node(app):
    app.cluster.pause("n2")
    key = app.stall_put_on("n2").key.decode()
    assert app.first_choice(app.key_on("n2")) != "n2"
    assert app.first_choice(key) == "n2"
    assert app.batch.get(key).node != "n2"
    app.cluster.resume("n2")
    app.batch.wait()
    assert len(app.client.get(key, r=3).values) == 1


def test_key_with_an_unanswered_write_stays_with_the_substitute(app):
    app.cluster.pause("n2")
    app.stall_put_on("n2")
    key = app.key_on("n2")
    moved = app.batch.put(key, "v", w=3)  # It has to wait for n2, and then its reply is delayed.
    substitute = moved.node
    app.run_for(0.01)
    app.driver.links.faults[substitute, "app"] = StreamFault(delay_s=1.5)
    app.cluster.resume("n2")
    app.run_for(0.01)
    app.driver.links.faults.clear()
    app.run_for(RECOVERY_S)
    assert not moved.done and app.first_choice(app.key_on("n2")) == "n2"
    assert app.first_choice(key) == substitute != "n2"
    app.batch.wait()
    assert app.first_choice(key) == "n2"


def slow_down_peer_links(app):
    app.cluster.network.default_quality = LinkQuality(delay_s=0.3)


def slow_down_client_links(app):
    for node in app.cluster.hosts:
        app.driver.links.faults[node, "app"] = StreamFault(delay_s=0.3)


def slow_down_hosts(app):
    for host in app.cluster.hosts.values():
        host.turn_s = 0.15


@pytest.mark.slow
@pytest.mark.parametrize(
    "slow_down", [slow_down_peer_links, slow_down_client_links, slow_down_hosts]
)
def test_nothing_moves_if_all_nodes_are_slow(app, slow_down):
    slow_down(app)
    for number in range(100):
        assert app.first_choice(f"put{number}") == app.replicas(f"put{number}")[0]
        app.batch.get(f"get{number}")
        app.run_for(0.03)
    app.batch.wait()
    assert all(len(app.readers_of(f"get{number}")) == 1 for number in range(100))
    assert app.count_health_checks() < 400


def test_health_checks_do_not_fill_a_small_request_limit(start):
    app = start(limits=LimitsConfig(requests_in_flight_max=2))
    app.cluster.pause("n2")
    app.stall_put_on("n2")
    assert app.count_health_checks() == 0


def test_slow_node_is_used_again_if_the_others_become_slow_too(app):
    app.driver.links.faults["n2", "app"] = StreamFault(delay_s=0.4)
    app.stall_put_on("n2")
    assert app.first_choice(app.key_on("n2")) != "n2"
    slow_down_client_links(app)
    app.run_for(2.5)
    assert app.first_choice(app.key_on("n2")) == "n2"


def test_node_is_not_blamed_for_a_replica_that_every_coordinator_needs(start):
    app = start(3)
    app.cluster.pause("n3")
    app.stall_put_on("n2", w=3)
    assert app.first_choice(app.key_on("n2")) == "n2"


@pytest.mark.slow
def test_partition_moves_no_write_but_reads_are_hedged(app):
    app.cluster.isolate(["n1", "n2"])
    gets = []
    for number in range(150):
        assert app.first_choice(f"put{number}") == app.replicas(f"put{number}")[0]
        gets.append(app.batch.get(f"get{number}"))
        app.run_for(0.01)
    app.batch.wait()
    assert all(get.error is None for get in gets)
    assert 0.2 < max(map(latency_s, gets)) < 0.5


def test_node_that_is_working_through_a_queue_is_not_slow(app):
    app.driver.links.faults["n2", "app"] = StreamFault(delay_s=0.16)
    for _ in range(50):
        assert app.first_choice(app.key_on("n2")) == "n2"
        app.run_for(0.02)
    assert app.count_health_checks() <= 8  # Only the first request waits without any progress.


def test_time_for_which_the_client_was_paused_does_not_count(app):
    app.cluster.pause("n2")
    app.batch.put(app.key_on("n2"), "v")
    app.run_for(0.14)  # The comparison has begun.
    app.driver.sleep(1)
    app.run_for(0.01)
    assert app.first_choice(app.key_on("n2")) == "n2"


def test_requests_that_need_a_particular_node_keep_it(start):
    config = replace(SimulatedCluster(3).config, linearizable=("lock",), quorum=QuorumConfig())
    app = start(config=config)
    node = app.replicas("")[0]
    app.drop_replies(node)
    app.stall_put_on(node)
    assert app.first_choice(app.key_on(node)) != node
    assert app.first_choice(app.key_on(node), via=node) == node
    lock = app.key_on(node, "lock")
    assert app.first_choice(lock) == node
    app.batch.get(lock)
    app.batch.get("k", via=node)
    pages = [app.batch.scan((0, b""), limit=1) for _ in range(40)]
    assert node in {page.node for page in pages}
    app.run_for(1)
    assert app.readers_of(lock) == app.readers_of("k") == [node]
    assert sum(isinstance(request, ClientScan) for _, request in app.received) == len(pages)


def test_slow_node_is_not_replaced_by_one_in_another_data_center(start):
    app = start(dc="abb", replicas={"a": 1, "b": 2})
    app.drop_replies("n1")
    app.batch.get("k")
    app.stall_put_on("n1")
    assert app.first_choice(app.key_on("n1")) == "n1"
    assert app.readers_of("k") == ["n1"]


def test_detour_stays_in_the_data_center(start):
    app = start(dc="aaabbb")
    app.cluster.pause("n2")
    app.stall_put_on("n2")
    assert {app.first_choice(app.key_on("n2")) for _ in range(9)} <= {"n1", "n3"}


# ---------------------------------------------------------------- hedged reads


def stall_get(app, key):
    """Submit a get, and lose every reply from the node that it goes to."""
    get = app.batch.get(key)
    app.drop_replies(get.node)
    return get, get.node


def test_hedge_completes_a_read_and_the_first_node_still_times_out(app):
    app.client.put("k", "v")
    get, first = stall_get(app, "k")
    assert get.result().value == b"v" and 0.2 <= latency_s(get) < 0.3
    assert app.readers_of("k") == [first, get.result().coordinator]
    assert get.reply.id == get.request.id
    attempt = app.client._loop._in_flight[get.request.id]
    assert (attempt.driver, attempt.key, attempt.via) == (get.driver, b"k", first)
    assert attempt.started_at == get.started_at
    connection = app.client._loop.router.connections[first]
    assert not connection.silent
    app.run_for(2.5)
    assert connection.silent


def test_first_node_can_still_win(app):
    get = app.batch.get("k")
    first = get.node
    app.driver.links.faults[first, "app"] = StreamFault(delay_s=0.4)
    app.run_for(0.19)
    app.drop_replies(*(node for node in app.cluster.hosts if node != first))
    assert get.result().coordinator == first and len(app.readers_of("k")) == 2
    app.driver.links.faults.clear()
    app.run_for(3)
    assert not any(pending.key for pending in app.client._loop._in_flight.values())


def test_read_of_a_large_value_also_leaves_a_stalled_node(app):
    app.client.put("k", b"v" * 100_000, w=3)
    get, _ = stall_get(app, "k")
    assert len(get.result().value) == 100_000 and latency_s(get) < 0.5


def test_new_client_hedges_its_first_read(app):
    def lose_first_reply(_, node, request):
        app.driver.links.faults[node, "new"] = StreamFault(drop=True)
        app.driver.links.on_request = None

    app.driver.links.on_request = lose_first_reply
    started_s = app.cluster.time_s
    assert not app.driver.client("new").get("k").found
    assert 0.2 < app.cluster.time_s - started_s < 0.5


def test_hedges_stay_within_their_budget(app, monkeypatch):
    monkeypatch.setattr(hedging, "BUDGET_MAX", 5)
    app.cluster.pause("n2")
    keys = list(islice(iter(lambda: app.key_on("n2"), None), 60))
    assert sum(app.batch.get(key).node == "n2" for key in keys) > 10
    app.run_for(1)
    assert 5 <= sum(len(app.readers_of(key)) - 1 for key in keys) <= 6


def test_traced_read_is_not_hedged(app):
    app.client.set_next_request_id(TRACED)
    get = app.batch.get("k")
    first = get.node
    app.driver.links.faults[first, "app"] = StreamFault(delay_s=0.6)
    assert get.result().coordinator == first and app.readers_of("k") == [first]


def test_requests_earn_hedges_up_to_the_budget(app, monkeypatch):
    def count_hedges():
        keys = [app.key_on("n2") for _ in range(30)]
        assert sum(app.batch.get(key).node == "n2" for key in keys) > 6
        app.drop_replies("n2")
        app.run_for(0.5)
        app.driver.links.faults.clear()
        hedges = sum(len(app.readers_of(key)) - 1 for key in keys)
        app.batch.wait()
        app.run_for(1.5)
        return hedges

    monkeypatch.setattr(hedging, "BUDGET_MAX", 3)
    monkeypatch.setattr(hedging, "BUDGET_SHARE", 0.001)
    assert count_hedges() == 3
    assert count_hedges() == 0
    app.client.set_next_request_id(2600)
    assert count_hedges() == 2


def test_last_hedge_of_the_budget_can_be_spent(app, monkeypatch):
    monkeypatch.setattr(hedging, "BUDGET_MAX", 1)
    get, first = stall_get(app, "k")
    assert get.result().coordinator != first and latency_s(get) < 0.3


def test_read_is_not_hedged_without_a_second_node():
    with Driver(SimulatedCluster(1, r=1, w=1), seed=0) as driver:
        driver.links.faults["n1", "app"] = StreamFault(delay_s=0.6)
        received = []
        driver.links.on_request = lambda _, node, request: received.append(request)
        assert not driver.client("app").get("k").found and len(received) == 1


def test_read_is_not_hedged_to_a_silent_node(app):
    get, first = stall_get(app, "k")
    app.run_for(0.19)
    for name, connection in app.client._loop.router.connections.items():
        if name != first:
            connection.mark_silent()
            connection.checked_at = app.cluster.time_s
    app.run_for(0.2)
    assert not get.done and app.readers_of("k") == [first]


def test_read_survives_the_death_of_the_node_that_has_its_hedge(app):
    get = app.batch.get("k")
    first = get.node
    app.driver.links.faults[first, "app"] = StreamFault(delay_s=0.6)
    app.run_for(0.19)
    app.drop_replies(*(node for node in app.cluster.hosts if node != first))
    app.run_for(0.1)
    app.cluster.kill(app.readers_of("k")[1])
    assert get.result().coordinator == first and len(app.readers_of("k")) == 2


def test_read_is_hedged_once_and_a_failed_hedge_changes_nothing(app):
    def reject_hedge(_, node, request):
        if getattr(request, "key", b"") == b"k":
            hedges.append(node)
            app.cluster.isolate([node])

    hedges = []
    get = app.batch.get("k")
    first = get.node
    app.driver.links.faults[first, "app"] = StreamFault(delay_s=2.4)
    app.run_for(0.19)
    app.driver.links.on_request = reject_hedge
    assert get.result().coordinator == first and len(hedges) == 1


def test_read_is_not_hedged_for_time_that_the_client_was_paused(app):
    def lose_first_reply(_, node, request):
        app.driver.links.faults[node, "new"] = StreamFault(drop=True)
        app.driver.links.on_request = None

    app.driver.links.on_request = lose_first_reply
    loop = (client := app.driver.client("new"))._loop
    get = client._send(client._builder.build, GET, "k", None, {})
    while app.driver.links.on_request is not None:
        loop.turn_for(0.01)
    app.driver.sleep(1)
    resumed_s = app.cluster.time_s
    assert not get.result().found and 0.2 < get.finished_at - resumed_s < 0.3
