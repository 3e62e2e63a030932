"""What a function has of its own, as a process would: its IDs, its exit status and its locks."""

import asyncio
import os
import signal
import sqlite3
import sys
import threading
import time
from contextlib import closing

import psutil
import pytest

import kvctl
from tests.support.redis_programs import store
from tests.support.simulated import simulate

pytestmark = pytest.mark.slow


def elect_by_process_id(sim):
    def elect(read_id=os.getpid):
        store.setnx("leader", read_id())
        return int(store.get("leader")) == read_id()

    assert sum(outcome.value for outcome in sim.run(elect, elect, elect)) == 1
    assert not sim.run(elect)[0].value


def test_an_election_by_process_id_gets_a_hint_that_works():
    with pytest.raises(AssertionError, match="pass `separate_pids=True`"):
        kvctl.simulate(redis=True, runs=3, faults=[])(elect_by_process_id)()
    kvctl.simulate(redis=True, runs=3, faults=[], separate_pids=True)(elect_by_process_id)()


def test_a_failure_that_separate_ids_would_not_fix_gets_no_such_hint():
    def count():
        assert os.getpid() and store.incr("n") == 1

    with pytest.raises(AssertionError) as failure:
        simulate(count, count, redis=True)
    assert "separate_pids" not in "".join(failure.value.__notes__)


def test_by_default_functions_have_the_real_id_and_signal_themselves():
    def work(delay_s):
        pids.add(pid := os.getpid())
        time.sleep(delay_s)
        return delay_s > 20 or os.kill(pid, signal.SIGTERM)

    pids = set()
    first, second, *_ = simulate(lambda: work(60), lambda: work(15))
    assert (pids, first.crashed, second.crashed) == ({os.getpid()}, False, True)


def test_the_first_function_has_the_real_id_and_psutil_accepts_all():
    def describe():
        return os.getpid(), psutil.Process(os.getpid()).pid

    first, second, *_ = (o.value for o in simulate(describe, describe, separate_pids=True))
    assert first == (os.getpid(), os.getpid()) != second
    assert second[1] == os.getpid()


@pytest.mark.parametrize("order", [1, -1])
def test_a_function_can_signal_another(order):
    def leader():
        store.set("leader", os.getpid())
        time.sleep(60)

    def supervisor():
        time.sleep(20)
        os.kill(pid := int(store.get("leader")), 0)
        os.kill(pid, signal.SIGTERM)
        time.sleep(1)
        with pytest.raises(ProcessLookupError):
            os.kill(pid, 0)

    outcomes = simulate(*[leader, supervisor][::order], redis=True, separate_pids=True)
    killed, killer = outcomes[:2][::order]
    assert (killed.crashed, killer.ok) == (True, True)


def test_the_id_of_the_test_still_names_the_caller():
    pid = os.getpid()
    outcomes = simulate(
        lambda: time.sleep(9), lambda: os.kill(pid, signal.SIGTERM), separate_pids=True
    )
    assert [outcome.crashed for outcome in outcomes[:2]] == [False, True]


@kvctl.simulate(redis=True, runs=2, faults=[])
def test_native_thread_ids_are_distinct_and_replay(sim):
    def register():
        assert threading.current_thread().native_id == threading.get_native_id()
        store.set(f"thread:{threading.get_native_id()}", 1)

    sim.run(register, lambda: (threading.Thread(target=register).start(), register()))
    assert store.dbsize() == 3


def exit_on_sigterm(status):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(status))
    threading.Timer(5, os.kill, (os.getpid(), signal.SIGTERM)).start()


def test_a_function_can_exit_with_status_0():
    def work():
        exit_on_sigterm(0)
        try:
            time.sleep(60)
        finally:
            store.incr("stopped")

    async def serve():
        exit_on_sigterm(None)
        await asyncio.sleep(60)

    @kvctl.simulate(redis=True, runs=2, faults=[])
    def test(sim):
        assert all(outcome.ok for outcome in sim.run(work, serve))
        assert store.get("stopped") == b"1"

    test()
    with pytest.raises(SystemExit, match="3"):
        simulate(lambda: (exit_on_sigterm(3), time.sleep(60)))


def test_a_request_inside_a_sqlite_transaction_gets_a_hint_that_works(tmp_path):
    def insert(attempts):
        with closing(sqlite3.connect(tmp_path / "db", timeout=0)) as database:
            for attempt in range(attempts)[::-1]:
                try:
                    database.execute("BEGIN IMMEDIATE")
                    return store.incr("n")
                except sqlite3.OperationalError:
                    if not attempt:
                        raise
                    time.sleep(1)
        return None

    with pytest.raises(sqlite3.OperationalError, match=r"hint: .*`timeout=0` and retry"):
        simulate(*[lambda: insert(1)] * 2, redis=True, runs=20, faults=[])
    assert all(o.ok for o in simulate(*[lambda: insert(3)] * 2, redis=True, runs=20, faults=[]))


@pytest.mark.ci
def test_an_unhandled_signal_crashes_a_function_unless_it_is_ignored():
    def interrupted():
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.raise_signal(signal.SIGINT)

    def ignoring():
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        signal.raise_signal(signal.SIGTERM)
        signal.raise_signal(signal.SIGWINCH)

    def canceled_alarm():
        signal.alarm(1)
        signal.alarm(0)
        time.sleep(2)

    async def removed_handler():
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGALRM, print)
        assert loop.remove_signal_handler(signal.SIGALRM)
        signal.alarm(1)
        await asyncio.sleep(2)

    outcomes = simulate(interrupted, ignoring, canceled_alarm, removed_handler)
    assert [outcome.crashed for outcome in outcomes[:4]] == [True, False, False, True]


@pytest.mark.ci
def test_an_alarm_that_the_test_itself_does_not_handle_fails_it():
    @kvctl.simulate(runs=1)
    def test(sim):
        signal.alarm(1)
        sim.run(lambda: time.sleep(2))

    with pytest.raises(kvctl.SimulationError, match="signal"):
        test()
