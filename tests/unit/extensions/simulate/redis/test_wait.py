"""WAIT, and the replica that the simulated server has if it can fail over."""

import pytest
import redis

import kvctl
from kvctl.extensions.simulate.notes import collected_notes
from tests.support.restart_programs import FAILOVER, RESTART, impatient_store, replay, store
from tests.support.simulated import simulate

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow


def search_for_lost_write(write):
    @kvctl.simulate(redis=True, faults=[FAILOVER], runs=30)
    def test(sim):
        writer, _ = sim.run(write, lambda: [store.incr("other") for _ in range(3)])
        assert not writer.ok or (writer.value == [True, 1] and store.exists("k"))

    test()


@pytest.mark.parametrize("client", [store, impatient_store], ids=["retries", "no-retries"])
def test_a_write_that_wait_has_confirmed_survives(client):
    search_for_lost_write(
        lambda: client.pipeline(transaction=False).set("k", 1).wait(1, 0).execute()
    )


@pytest.mark.parametrize(
    "write",
    [
        lambda: [store.set("k", 1), store.wait(1, 0)],
        lambda: store.pipeline().set("k", 1).wait(1, 0).execute(),
    ],
    ids=["reconnection", "transaction"],
)
def test_a_wait_that_cannot_protect_its_write_gets_a_hint(write):
    with pytest.raises(AssertionError, match=r"(?s)\(lost\).*hint: .*transaction=False"):
        search_for_lost_write(write)


@pytest.mark.parametrize(("replicas", "kept"), [(0, []), (1, [b"before"])])
def test_a_failover_loses_only_the_writes_after_wait(replicas, kept):
    def test(sim):
        sim.run(lambda: (store.set("before", 1), store.wait(replicas, 0), store.set("after", 1)))
        return store.keys()

    assert replay("1.3:redis-failover:9lost", test)[0] == kept


def test_a_race_in_a_lock_that_requires_a_replica_is_found():
    def acquire():
        return not store.exists("lock") and store.set("lock", 1) and store.wait(1, 100) == 1

    @kvctl.simulate(redis=True, faults=[FAILOVER])
    def test(sim):
        assert not all(outcome.value for outcome in sim.run(acquire, acquire))

    with pytest.raises(AssertionError, match="WAIT 1 100 -> 1"):
        test()


@pytest.mark.parametrize(
    ("faults", "wanted", "reply"),
    [(None, 0, 0), (None, 1, 0), ([RESTART], 1, 0), ([FAILOVER], 1, 1), ([FAILOVER], 2, 1)],
)
def test_waiting_for_a_missing_replica_gets_one_note(faults, wanted, reply):
    with collected_notes() as notes:
        outcomes = simulate(lambda: store.wait(wanted, 0), redis=True, faults=faults, runs=3)
    assert {outcome.value for outcome in outcomes if outcome.ok} == {reply}
    assert len(notes) == wanted - reply


def test_a_timeout_that_cannot_expire_gets_a_note():
    with collected_notes() as notes:
        simulate(lambda: store.wait(1, 100), redis=True, faults=[FAILOVER], runs=3)
    [note] = notes
    assert "never times out" in note


@pytest.mark.parametrize(
    ("fault", "error"),
    [
        ("1.1:redis-failover:1s", redis.ResponseError),
        ("1.0:redis-restart:1s", redis.BusyLoadingError),
    ],
)
def test_a_server_that_refuses_wait_does_not_fail_the_run(fault, error):
    def wait_twice():
        impatient_store.wait(1, 0)
        impatient_store.wait(1, 0)

    [outcome], _ = replay(fault, lambda sim: sim.run(wait_twice))
    assert isinstance(outcome.error, error)


@pytest.mark.parametrize("arguments", [(1,), ("one", 0), (1, "soon"), (1, -1)])
def test_invalid_arguments_get_an_error_reply(arguments):
    with pytest.raises(redis.ResponseError):
        simulate(lambda: store.execute_command("WAIT", *arguments), redis=True)
