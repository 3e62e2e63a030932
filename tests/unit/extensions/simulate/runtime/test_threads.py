"""Threads, locks and signals in simulated code."""

import asyncio
import logging
import os
import queue
import signal
import threading
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass, field
from threading import Lock, RLock, Thread

import pytest

import kvctl
from tests.support.simulated import simulate, write

pytestmark = [pytest.mark.filterwarnings("error"), pytest.mark.usefixtures("no_earlier_garbage")]

POOL = ThreadPoolExecutor(1)
EVENT = threading.Event()
GLOBAL_LOCK = Lock()
CONDITION = threading.Condition()
SEMAPHORE = threading.Semaphore()
SIMPLE_QUEUE = queue.SimpleQueue()
LOCKS_BY_KEY = defaultdict(Lock)


class Registry:
    lock = RLock()


@dataclass
class Account:
    lock: object = field(default_factory=threading.Lock)


class Counter(logging.Handler):
    """A log handler that makes a lost update under its lock."""

    def emit(self, record):
        with kvctl.connect() as client:
            count = int(client.get("n").value or 0) + 1
            time.sleep(1)
            client.put("n", str(count))


HANDLER = Counter()


def later(function, *arguments):
    threading.Timer(20, function, arguments).start()


def wait_for_queue(create):
    items = create()
    later(items.put, 1)
    items.get(timeout=30)


def wait_for_condition():
    with (condition := threading.Condition()), condition:
        condition.wait_for(lambda: False, 20)


def wait_for_notification(condition):
    def notify():
        with condition:
            condition.notify()
            time.sleep(10)

    threading.Timer(10, notify).start()
    with condition:
        condition.wait()


def wait_in_vain():
    with pytest.raises(queue.Empty):
        SIMPLE_QUEUE.get(timeout=20)


def join():
    thread = Thread(target=time.sleep, args=(20,))
    thread.start()
    thread.join(5)
    assert thread.is_alive()
    thread.join()
    assert not thread.is_alive()


def wait_for_pool():
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(time.sleep, [10] * 4))


WAITS = {
    "event from before the run": lambda: EVENT.wait(20),
    "queue": lambda: wait_for_queue(queue.Queue),
    "simple queue": lambda: wait_for_queue(queue.SimpleQueue),
    "simple queue from before the run": lambda: wait_for_queue(lambda: SIMPLE_QUEUE),
    "timeout of that queue": wait_in_vain,
    "condition from before the run": lambda: wait_for_notification(CONDITION),
    "condition": wait_for_condition,
    "semaphore": lambda: threading.Semaphore(0).acquire(timeout=20),
    "join": join,
    "pool": wait_for_pool,
    "pool from before the run": lambda: POOL.submit(time.sleep, 20).result(),
    "to_thread": lambda: asyncio.run(asyncio.to_thread(time.sleep, 20)),
}


@pytest.mark.sample(every=3)
@pytest.mark.parametrize("name", WAITS)
def test_waits_take_simulated_time(name):
    def measure():
        started_s = time.time()
        WAITS[name]()
        return round(time.time() - started_s)

    before = set(threading.enumerate())
    assert [outcome.value for outcome in simulate(measure)] == [20, 20]
    for thread in set(threading.enumerate()) - before:
        thread.join(5)
        assert not thread.is_alive()


LOCKS = {
    "Lock": lambda: Lock(),  # noqa: PLW0108
    "RLock": lambda: RLock(),  # noqa: PLW0108
    "global": lambda: GLOBAL_LOCK,
    "class attribute": lambda: Registry.lock,
    "global condition": lambda: CONDITION,
    "global semaphore": lambda: SEMAPHORE,
    "dataclass field": lambda: Account().lock,
    "defaultdict": lambda: LOCKS_BY_KEY["k"],
}


@pytest.mark.sample(every=8, ci="all")
@pytest.mark.parametrize("name", LOCKS)
def test_a_lock_can_be_held_across_a_request_but_not_shared_by_functions(name):
    def add():
        client = kvctl.connect()
        with locks[-1]:
            client.put("n", str(int(client.get("n").value or 0) + 1))

    def add_in_threads():
        with ThreadPoolExecutor(3) as pool:
            for future in [pool.submit(add) for _ in range(3)]:
                future.result()

    @kvctl.simulate(runs=1)
    def test(sim, functions):
        locks.append(LOCKS[name]())
        sim.run(*functions)
        assert sim.client().get("n").value == b"3"

    locks = []
    test([add_in_threads])
    with pytest.raises(kvctl.SimulationError, match="another function's lock at test_threads"):
        test([add, add, add])
    with locks[-1]:  # It also works after its run.
        assert type(GLOBAL_LOCK) is type(Account().lock) is type(threading.Lock())


def test_the_lock_of_a_log_handler_is_not_shared_by_functions():
    def use():
        HANDLER.handle(logging.makeLogRecord({}))

    @kvctl.simulate(runs=1)
    def test(sim):
        sim.run(use, use)
        assert sim.client().get("n").value == b"1"

    test()
    assert "lock" not in vars(logging.Handler)


@pytest.mark.slow
def test_another_lock_from_before_the_run_is_named():
    def hold():
        with cache_lock:
            time.sleep(1)

    cache_lock = Lock()
    with pytest.raises(kvctl.SimulationError, match=r"test_threads.py:\d+: with cache_lock:"):
        simulate(hold, hold, stall_s=3)  # Every earlier step must also fit, even on a busy host.


def test_a_deadlock_shows_where_each_thread_waits():
    def take(outer, inner):
        with outer:
            time.sleep(1)
            with inner:
                pass

    def transfer():
        first, second = Lock(), Lock()
        Thread(target=take, args=(first, second)).start()
        take(second, first)

    with pytest.raises(kvctl.SimulationError, match="deadlock: transfer") as failure:
        simulate(transfer)
    rows = [row.split()[1:] for row in failure.value.__notes__[0].splitlines()]
    place = f"test_threads.py:{take.__code__.co_firstlineno + 3}"
    assert rows[1:3] == [[name, place, "is", "waiting"] for name in ("transfer", "transfer/take")]


def test_a_real_thread_can_end_a_wait():
    def wait():
        requests.put(done := threading.Event())
        return done.wait()

    requests = queue.SimpleQueue()
    (thread := Thread(target=lambda: [requests.get().set() for _ in range(2)])).start()
    assert simulate(wait)[0].value
    thread.join()


@pytest.mark.parametrize(
    ("fault", "expected"), [("app-pause:9s", [1, 11, 12, 13]), ("app-crash", [1])]
)
def test_a_fault_affects_every_thread(fault, expected):
    @kvctl.simulate(faults=[], runs=1, replay=f"0 1.2:{fault}")
    def test(sim):
        def tick():
            for _ in range(4):
                time.sleep(1)
                ticks.append(round(time.monotonic()))

        def work():
            Thread(target=tick).start()
            time.sleep(1.7)
            time.sleep(0)

        seen.append(ticks := [])
        sim.run(work)

    seen = []
    test()
    assert seen[:2] == [expected, [1, 2, 3, 4]]


@pytest.mark.parametrize("is_daemon", [False, True])
def test_a_function_waits_for_its_threads_except_daemons(is_daemon):
    @kvctl.simulate(runs=1, faults=[])
    def test(sim):
        def work():
            time.sleep(5)
            write(kvctl.connect())

        sim.run(lambda: Thread(target=work, daemon=is_daemon or None).start())
        time.sleep(10)
        assert sim.client().get("k").found != is_daemon

    test()


def test_finished_futures_have_the_same_order_on_replay():
    def collect():
        with ThreadPoolExecutor(2) as pool:
            futures = [pool.submit(int, number) for number in range(20)]
        return [future.result() for future in as_completed(futures)]

    first, replayed = simulate(collect)
    assert first == replayed


def test_an_endless_loop_of_timed_waits_reaches_the_limit():
    with pytest.raises(kvctl.SimulationError, match="within 5 requests and sleeps"):
        simulate(lambda: any(EVENT.wait(1) for _ in range(9)), steps_max=5)


@pytest.mark.parametrize("start", [later, lambda *job: POOL.submit(*job)], ids=["thread", "pool"])  # noqa: PLW0108
def test_an_exception_in_a_thread_fails_the_test(start):
    with pytest.raises(ZeroDivisionError):
        simulate(lambda: start(divmod, 1, 0))


def test_an_exception_from_a_pool_can_be_handled():
    def handle():
        with pytest.raises(ZeroDivisionError):
            list(POOL.map(divmod, [1, 1], [0, 0]))

    assert simulate(handle)[0].ok


def test_a_paused_function_handles_a_signal_when_it_resumes():
    def work():
        handled = []
        signal.signal(signal.SIGALRM, lambda *_: handled.append(round(time.monotonic())))
        signal.alarm(1)
        time.sleep(0)
        return handled

    assert simulate(work, replay="0 1.1:app-pause:9s")[0].value == [9]


def test_signals_reach_only_the_handlers_of_their_function():
    def work():
        received = []
        for number in signal.SIGALRM, signal.SIGTERM:
            signal.signal(number, lambda *_: received.append(round(time.monotonic())))
        signal.alarm(3)
        later(os.kill, os.getpid(), signal.SIGTERM)
        time.sleep(30)
        return [*received, round(time.monotonic())]

    async def wait():
        stopped = asyncio.Event()
        asyncio.get_running_loop().add_signal_handler(signal.SIGALRM, stopped.set)
        signal.alarm(5)
        return await stopped.wait()

    def unprepared():
        signal.alarm(1)
        time.sleep(2)

    before = signal.getsignal(signal.SIGTERM)
    worker, waiter, killed, *_ = simulate(work, wait, unprepared)
    assert (worker.value, waiter.value, killed.crashed) == ([3, 20, 30], True, True)
    assert signal.getsignal(signal.SIGTERM) is before
