"""Programs written against 0.8.0: simulated threads and data types, transports and `salvage`."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis

import kvctl

pytestmark = pytest.mark.long


def test_a_lost_update_of_a_sorted_set_is_found(port):
    @kvctl.simulate(redis=True, faults=[], network="deny")
    def search(sim):
        board = redis.Redis("127.0.0.1", port)

        def score():
            board.zadd("scores", {"red": (board.zscore("scores", "red") or 0) + 1})

        sim.run(score, score)
        assert board.zscore("scores", "red") == 2

    with pytest.raises(AssertionError):
        search()


@kvctl.simulate(redis=True, runs=10, faults=[], network="deny")
def test_a_blocking_pop_receives_a_later_push(sim, port):
    queue = redis.Redis("127.0.0.1", port)
    consumer, _ = sim.run(lambda: queue.brpop("jobs", 60), lambda: queue.lpush("jobs", "a"))
    assert consumer.value == (b"jobs", b"a")


@kvctl.simulate(redis=True, runs=10, faults=[], network="deny")
def test_a_lock_serializes_the_threads_of_a_pool(sim, port):
    cache, lock = redis.Redis("127.0.0.1", port), threading.Lock()

    def add(_):
        with lock:
            cache.set("n", int(cache.get("n") or 0) + 1)

    def add_three():
        with ThreadPoolExecutor(3) as pool:
            list(pool.map(add, range(3)))

    sim.run(add_three)
    assert cache.get("n") == b"3"


@kvctl.simulate(redis="gateway", runs=2, faults=[], network="deny")
def test_the_gateway_serves_the_simulated_cluster(sim, port):
    sim.run(lambda: redis.Redis("127.0.0.1", port).set("color", "red"))
    assert sim.client().get("color").value == b"red"


def test_both_transports_and_a_salvage_of_an_intact_node(shell):
    shell("""
        kvctl up -n 1
        KVCTL_TRANSPORT=tcp kvctl put color red
        kvctl flush
        kvctl salvage n1
        prints red kvctl get color
        KVCTL_TRANSPORT=tcp prints red kvctl get color
    """)
