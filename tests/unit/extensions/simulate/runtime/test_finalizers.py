"""The finalizers of simulated code, next to a listening socket that stands for the real server."""

import _thread
import gc
import socket
import subprocess
import sys
import time
import weakref
from contextlib import suppress

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

import kvctl
from tests.support.simulated import simulate

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("error"),
    pytest.mark.usefixtures("no_earlier_garbage"),
]


class RealHost:
    def __init__(self, listener):
        self._listener, self.url = listener, f"redis://127.0.0.1:{listener.getsockname()[1]}"

    def connect(self, *, has_pool=True):
        retry = Retry(NoBackoff(), 1)
        pool = redis.ConnectionPool.from_url(self.url, socket_timeout=0.05, retry=retry)
        return redis.Redis(connection_pool=pool, single_connection_client=not has_pool)

    def was_reached(self):
        with suppress(BlockingIOError):
            self._listener.accept()[0].close()
            return True
        return False


@pytest.fixture
def host():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        yield RealHost(listener)


def release(client, replies):
    try:
        replies.append(client.delete("lease"))
    except redis.RedisError as error:
        replies.append(str(error))


class Lease:
    def __init__(self, client, replies):
        client.set("lease", 1)
        self.arguments, self.cycle = (client, replies), self

    def __del__(self):
        release(*self.arguments)


@pytest.mark.sample("dropped-True", "in a traceback-gateway")
@pytest.mark.parametrize("server", [True, "gateway"])
@pytest.mark.parametrize("fate", ["dropped", "returned", "in a traceback", "in a closure"])
def test_the_garbage_of_a_run_is_finalized_on_its_own_server(host, server, fate):
    client, replies = host.connect(), []

    @kvctl.simulate(redis=server, runs=2, faults=[])
    def test(sim):
        shared = Lease(client, replies) if fate == "in a closure" else None

        def work():
            lease = shared or Lease(client, replies)
            if fate == "in a traceback":
                raise redis.ConnectionError
            return fate == "returned" and lease

        sim.run(work, lambda: client.get("k"))
        assert client.exists("lease")

    if fate == "in a traceback":
        with pytest.raises(kvctl.SimulationError, match="work never returned"):
            test()
    else:
        test()
    gc.collect()
    assert (replies, host.was_reached()) == ([1, 1, 1], False)


def with_weakref(client, replies):
    client.ping()
    weakref.finalize(owner := set(), release, client, replies)
    return owner


def with_generator(client, replies):
    def hold():
        try:
            yield client.ping()
        finally:
            release(client, replies)

    cycle = [hold()]
    cycle += [next(cycle[0]), cycle]
    return cycle


@pytest.mark.sample("Lease-True", "with_generator-False")
@pytest.mark.parametrize("has_pool", [True, False])
@pytest.mark.parametrize("create", [Lease, with_weakref, with_generator])
def test_an_object_that_outlives_the_search_cannot_reach_the_real_host(host, create, has_pool):
    replies = []

    def work():
        return create(host.connect(has_pool=has_pool), replies)

    outcomes = simulate(work, redis=True, faults=[])
    assert not replies
    outcomes.clear()
    gc.collect()
    assert not host.was_reached()
    assert [reply[:38] for reply in replies] == ["a finalizer cannot reach a real server"] * 2


@pytest.mark.long
def test_an_exit_handler_cannot_reach_the_real_host(host):
    code = f"""if True:
        import atexit, kvctl, redis
        client = redis.from_url("{host.url}", socket_timeout=0.05)
        atexit.register(client.delete, "lease")
        kvctl.simulate(redis=True, runs=1)(lambda sim: sim.run(lambda: client.get("lease")))()
    """
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert "a finalizer cannot reach a real server" in done.stderr
    assert not host.was_reached()


def test_other_code_can_still_use_the_client_afterward(host):
    client = host.connect()
    simulate(lambda: client.get("k"), redis=True)
    with pytest.raises(redis.TimeoutError):
        client.get("k")
    assert host.was_reached()


class Interrupter:
    """Garbage that presses Ctrl-C while it is collected, without running any Python code."""

    __del__ = _thread.interrupt_main

    def __init__(self):
        self.cycle = self


def test_ctrl_c_during_a_collection_gets_through(host):
    def collect():
        Interrupter()
        gc.collect()
        time.sleep(0)  # The interpreter handles a pending signal here at the latest.

    client = host.connect()
    simulate(lambda: client.get("k"), redis=True)
    gc.collect()
    callbacks = list(gc.callbacks)
    # Hypothesis has a callback that would swallow the interrupt too.
    gc.callbacks[:] = [call for call in callbacks if "gc_cumulative_time" not in repr(call)]
    try:
        with pytest.raises(KeyboardInterrupt):
            collect()
    finally:
        gc.callbacks[:] = callbacks
    with pytest.raises(redis.TimeoutError):  # The guard knows that the collection has ended.
        client.get("k")


def test_ctrl_c_in_a_finalizer_between_two_runs_ends_the_search(host):
    class Interrupted:
        def __del__(self):
            raise KeyboardInterrupt

    def test(sim):
        sim.run(host.connect().ping)
        if not runs:
            sim.garbage = Interrupted()
            sim.cycle = sim
        runs.append(None)

    runs = []
    with pytest.raises(KeyboardInterrupt):
        kvctl.simulate(runs=50, faults=[], redis=True)(test)()
    assert len(runs) < 50
