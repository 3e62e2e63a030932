"""Work that a function hands to another thread, which is created in it, in the test or before."""

import asyncio
import logging
import queue
import socket
import sys
import threading
import time
from collections import deque
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, nullcontext, suppress
from functools import partial
from logging.handlers import QueueHandler, QueueListener
from types import ModuleType, SimpleNamespace

import pytest
import redis
import redis.asyncio

import kvctl
from kvctl.extensions.simulate import notes
from tests.support.redis_stand_in import redis_stand_in
from tests.support.simulated import simulate, write

pytest.importorskip("fakeredis")
pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("error"),
    pytest.mark.usefixtures("no_earlier_garbage"),
]
FOUND, UNTESTED, REFUSED = "found", "warned", "refused"


@pytest.fixture
def server():
    with redis_stand_in() as stand_in:
        yield stand_in


@pytest.fixture(autouse=True)
def patient_simulator(monkeypatch):
    """Let a real thread take longer than usual, as it can on a busy host."""
    for module in "runtime.locks", "redis.earlier_threads":
        monkeypatch.setattr(f"kvctl.extensions.simulate.{module}.REAL_THREAD_WAIT_S", 10)


def count(store):
    if store.incr("n") == 1:
        store.expire("n", 600)


@contextmanager
def running(target, stop):
    thread = threading.Thread(target=target, name="worker", daemon=True)
    thread.start()
    try:
        yield
    finally:
        stop()
        thread.join()


def complete(future, job):
    try:
        future.set_result(job())
    except redis.RedisError as error:
        future.set_exception(error)


def call_through(put):
    """Return a function that passes a job to `put`, and waits for its result."""

    def call(job):
        put(partial(complete, future := Future(), job))
        return future.result()

    return call


# Each of these context managers yields a function that runs a job in another thread.


@contextmanager
def queue_worker(create=lambda: queue.Queue(), *, waits=True):  # noqa: PLW0108 - a late lookup
    worker = SimpleNamespace(jobs=create())

    def put(job):
        worker.jobs.put(job)

    def work():
        for job in iter(worker.jobs.get, None):
            with suppress(redis.RedisError):
                job()

    with running(work, partial(put, None)):
        yield call_through(put) if waits else put


@contextmanager
def condition_worker():
    jobs, changed = deque(), threading.Condition()

    def put(job):
        with changed:
            jobs.append(job)
            changed.notify()

    def take():
        with changed:
            changed.wait_for(lambda: jobs)
            return jobs.popleft()

    def work():
        while job := take():
            job()

    with running(work, partial(put, None)):
        yield call_through(put)


@contextmanager
def loop_thread(wrap=lambda job: asyncio.sleep(0, job())):
    async def call(job):
        return await wrap(job)

    loop = asyncio.new_event_loop()

    def run_loop():
        with closing(loop):
            loop.run_forever()
            loop.run_until_complete(loop.shutdown_default_executor())

    with running(run_loop, partial(loop.call_soon_threadsafe, loop.stop)):
        yield lambda job: asyncio.run_coroutine_threadsafe(call(job), loop).result()


@contextmanager
def executor():
    with ThreadPoolExecutor(1) as pool:
        pool.submit(int).result()  # The pool now has a thread.
        yield lambda job: pool.submit(job).result()


@contextmanager
def awaiting(wrap):
    async def call(job):
        return await wrap(job)

    asyncio.run(call(int))  # Any shared pool now has a thread.
    yield lambda job: asyncio.run(call(job))


def sync_to_async(**options):
    adapt = pytest.importorskip("asgiref.sync").sync_to_async
    return awaiting(lambda job: adapt(job, **options)())


def anyio_to_thread():
    return awaiting(pytest.importorskip("anyio.to_thread").run_sync)


@contextmanager
def django_client(sync_view):
    """Django's asyncio test client, with a view that runs the job."""
    django = pytest.importorskip("django")
    from asgiref.sync import sync_to_async
    from django.conf import settings
    from django.http import HttpResponse
    from django.test import AsyncClient
    from django.urls import path

    if not settings.configured:
        settings.configure(
            ROOT_URLCONF="delegation_urls", ALLOWED_HOSTS=["testserver"], LOGGING_CONFIG=None
        )
        django.setup(set_prefix=False)
        sys.modules["delegation_urls"] = urls = ModuleType("delegation_urls")

        def view(request):
            request.scope["job"]()
            return HttpResponse()

        async def async_view(request):
            return await sync_to_async(view)(request)

        urls.urlpatterns = [path("sync", view), path("async", async_view)]
    url, client = "/sync" if sync_view else "/async", AsyncClient()
    with awaiting(lambda job: client.request(method="GET", path=url, job=job)) as call:
        yield call


OWN_THREAD, SHARED_THREAD = (FOUND, FOUND, FOUND), (FOUND, UNTESTED, REFUSED)
WAYS = {
    "executor": (executor, OWN_THREAD),
    "to_thread": (partial(awaiting, lambda job: asyncio.to_thread(job)), OWN_THREAD),  # noqa: PLW0108
    "sync_to_async": (sync_to_async, OWN_THREAD),
    "sync_to_async_pool": (partial(sync_to_async, thread_sensitive=False), OWN_THREAD),
    "anyio": (anyio_to_thread, OWN_THREAD),
    "django_sync_view": (partial(django_client, sync_view=True), OWN_THREAD),
    "django_async_view": (partial(django_client, sync_view=False), OWN_THREAD),
    "loop": (loop_thread, SHARED_THREAD),
    "loop_to_thread": (partial(loop_thread, asyncio.to_thread), SHARED_THREAD),
    "queue": (queue_worker, SHARED_THREAD),
    "queue_without_waiting": (partial(queue_worker, waits=False), SHARED_THREAD),
    "simple_queue": (partial(queue_worker, lambda: queue.SimpleQueue()), SHARED_THREAD),  # noqa: PLW0108
    "condition": (condition_worker, SHARED_THREAD),
}
"""Each way, and the result if it is created in the function, in the test, and before the test."""
PLACES = ("function", "test", "before")
CELLS = [
    pytest.param(way, place, result, id=f"{name}-{place}")
    for name, (way, results) in WAYS.items()
    for place, result in zip(PLACES, results, strict=True)
]


def search(way, place, store, **options):
    def create_if(here, existing=None):
        return way() if place == here else nullcontext(existing)

    with create_if("before") as earlier:

        @kvctl.simulate(redis=True, **{"runs": 6, "faults": ["app-crash"], **options})
        def test(sim):
            def request():
                with create_if("function", shared) as call:
                    call(partial(count, store))

            with create_if("test", earlier) as shared:
                sim.run(request)
            assert store.ttl("n") != -1, "the counter never expires"

        test()


@pytest.mark.sample("queue-test", "queue-before", "simple_queue-before", "loop-before", ci="all")
@pytest.mark.parametrize(("way", "place", "result"), CELLS)
def test_no_way_passes_silently_or_reaches_the_server(server, way, place, result):
    with way():  # Import any library before the search, or else skip the test.
        pass
    expected = {
        FOUND: pytest.raises(AssertionError, match="the counter never expires"),
        UNTESTED: pytest.raises(kvctl.SimulationError, match="no fault could strike"),
        REFUSED: pytest.raises(kvctl.SimulationError, match="tried to use a real Redis server"),
    }
    with expected[result]:
        search(way, place, server.client())
    assert server.connections == 0


@pytest.mark.ci
@pytest.mark.parametrize("library", ["redis", "redis.asyncio", "valkey", "valkey.asyncio"])
def test_a_connection_from_before_the_test_sends_nothing_for_a_run(server, library):
    client = server.client(pytest.importorskip(library))
    is_async = library.endswith("asyncio")
    with loop_thread(*[lambda job: job()][:is_async]) as call:
        call(partial(client.incr, "n"))
        commands = server.commands
        with pytest.raises(kvctl.SimulationError, match="handed work to the thread 'worker'"):
            simulate(lambda: call(partial(client.incr, "n")), redis=True)
        assert server.commands == commands
        assert call(partial(client.incr, "n")) == 1  # The guard has ended with the search.
        call(client.aclose if is_async else client.close)


@pytest.mark.parametrize("create", [queue.Queue, queue.SimpleQueue])
def test_work_that_outlasts_the_search_does_not_reach_the_server(server, create):
    def count_later():
        time.sleep(0.1)
        count(store)

    store = server.client()
    with (
        queue_worker(create, waits=False) as put,
        pytest.raises(kvctl.SimulationError, match="real Redis server"),
    ):
        simulate(lambda: (store.get("n"), put(count_later)), redis=True, faults=[])
    assert server.connections == 0


def test_a_timer_that_outlasts_the_search_does_not_reach_the_server(server):
    async def count_later():
        await asyncio.sleep(0.1)
        with suppress(redis.RedisError):
            count(store)

    async def get_loop():
        return asyncio.get_running_loop()

    def request():
        store.get("n")
        asyncio.run_coroutine_threadsafe(count_later(), loop)

    store = server.client()
    with loop_thread(lambda job: job()) as call:
        loop = call(get_loop)
        with pytest.raises(kvctl.SimulationError, match="real Redis server"):
            simulate(request, redis=True, faults=[])
    assert server.connections == 0


@pytest.mark.ci
def test_logging_and_an_unrelated_thread_are_left_alone(server):
    """The log goes to a socket, and the unrelated thread logs through the same queue."""
    store, own_client, stopping = server.client(), server.client(), threading.Event()
    records, logger, beats = queue.Queue(), logging.Logger("app"), []
    logger.addHandler(QueueHandler(records))

    def beat():
        while not stopping.wait(0.001):
            logger.info("beat")
            beats.append(own_client.incr("beats"))

    def request():
        logger.info("request")
        store.incr("n")
        before = len(beats)
        while len(beats) < before + 2:
            sum(range(1000))  # Only real time lets the other thread advance.

    with ExitStack() as stack:
        collector = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        with socket.create_connection(collector.getsockname()) as log, log.makefile("w") as stream:
            listener = QueueListener(records, logging.StreamHandler(stream))
            listener.start()
            with running(beat, stopping.set):
                assert simulate(request, redis=True)[0].ok
            listener.stop()
        with collector.accept()[0] as accepted, accepted.makefile() as lines:
            assert "request\n" in list(lines)
    assert server.commands >= len(beats) >= 2


@pytest.mark.ci
def test_allowing_the_network_lets_the_work_through_but_no_fault_strikes_it(server):
    with pytest.raises(kvctl.SimulationError, match="left their work to the thread 'worker'"):
        search(queue_worker, "before", server.client(), network="allow")
    assert server.commands > 0


@pytest.mark.ci
def test_a_thread_that_polls_a_list_fails_the_test(server):
    jobs, stopping = [], threading.Event()

    def poll():
        while not stopping.wait(0.001):
            while jobs:
                jobs.pop()()

    with running(poll, stopping.set), pytest.raises(kvctl.SimulationError, match="no fault could"):
        search(lambda: nullcontext(call_through(jobs.append)), "before", server.client())


@pytest.mark.ci
def test_a_test_without_faults_may_leave_its_work_to_a_thread(server):
    search(queue_worker, "test", server.client(), faults=[])


@pytest.mark.ci
def test_work_in_a_thread_of_the_test_also_fails_a_cluster_test():
    @kvctl.simulate(runs=1)
    def test(sim):
        with queue_worker() as call:
            sim.run(lambda: call(lambda: write(sim.client())))

    with pytest.raises(kvctl.SimulationError, match="no fault could strike"):
        test()


def test_the_coverage_line_counts_the_requests_that_no_fault_could_strike(server):
    store = server.client()

    @kvctl.simulate(redis=True, runs=2)
    def test(sim):
        with queue_worker() as call:
            call(partial(store.set, "setup", 1))
            sim.run(lambda: (store.set("own", 1), call(partial(count, store))))
            call(partial(store.get, "n"))

    with notes.collected_coverage() as lines:
        test()
    assert lines[0].tried.endswith(
        "; no fault could strike 2 requests that the test's own threads sent"
    )
