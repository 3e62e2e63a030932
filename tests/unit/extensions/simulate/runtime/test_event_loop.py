"""`async def` functions in `sim.run`."""

import asyncio
import time
from contextlib import suppress

import pytest

import kvctl
from tests.support.simulated import simulate

pytestmark = pytest.mark.filterwarnings("error::RuntimeWarning")


async def write(client):
    await client.put("k", "v")


@pytest.mark.ci
@pytest.mark.slow
def test_race_inside_gather_is_found_and_its_fix_passes() -> None:
    @kvctl.simulate(linearizable=[""], runs=8)
    async def test(sim, fixed):
        async def append(client):
            while True:
                log = await client.get("log")
                condition = {"if_revision": log.revision} if fixed else {}
                with suppress(kvctl.ConditionFailedError):
                    return await client.put("log", (log.value or b"") + b"x", **condition)

        async def handle(client):
            await asyncio.gather(append(client), append(client))

        if sim.run(handle)[0].ok:
            async with kvctl.connect_async() as client:
                assert [entry.value async for entry in client.scan()] == [b"xx"]
                assert (await client.describe()).quorum.n == 3

    with pytest.raises(AssertionError):
        test(fixed=False)
    test(fixed=True)


def test_sleeps_and_timeouts_follow_simulated_time() -> None:
    async def wait():
        started_s = time.time()
        await asyncio.gather(asyncio.sleep(2), asyncio.sleep(3))
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(asyncio.Event().wait(), 4)
        return round(time.time() - started_s, 3)

    assert {outcome.value for outcome in simulate(wait, lambda: asyncio.run(wait()))} == {7}


def test_timeline_shows_a_canceled_request_at_the_line_that_created_its_task() -> None:
    async def hurry(client):
        async with asyncio.timeout(1):
            await asyncio.gather(client.put("k", "v"))

    with pytest.raises(TimeoutError) as failure:
        simulate(hurry, replay="0 1.1:lost-reply")
    line = hurry.__code__.co_firstlineno + 2
    assert f"py:{line}  put('k', 'v') -> CancelledError" in failure.value.__notes__[0]


@pytest.mark.parametrize("fault", ["1.2:app-crash", "1.3:app-crash:0.001s"])
def test_crash_unwinds_every_task_before_run_returns(fault, caplog) -> None:
    @kvctl.simulate(runs=1, replay=f"0 {fault}")
    def test(sim):
        async def work(client):
            try:
                await asyncio.sleep(0.1)
                await client.get("k")
            finally:
                unwound.append(True)
                await write(client)

        async def handle(client):
            await asyncio.gather(work(client), work(client), return_exceptions=True)

        unwound = []
        seen.append((sim.run(handle)[0].crashed, len(unwound), sim.client().get("k").found))

    seen = []
    test()
    assert seen[:2] == [(True, 2, False), (False, 2, True)]
    assert not caplog.records


def test_tasks_that_are_ready_do_not_run_after_a_crash() -> None:
    async def work(number):
        started.append(number)
        await asyncio.sleep(1)

    async def handle():
        await asyncio.gather(*map(work, range(3)))

    started = []
    simulate(handle, replay="0 1.2:app-crash")
    assert started[:5] == [0, 1, 0, 1, 2]


def test_availability_error_in_a_task_group_is_an_outcome() -> None:
    async def handle(client):
        async with asyncio.TaskGroup() as group:
            group.create_task(write(client))

    outcome, *_ = simulate(handle, replay="0 1.1:lost-request")
    assert isinstance(outcome.error, kvctl.IndeterminateError)


def test_exception_in_a_task_that_is_never_awaited_fails_the_test() -> None:
    async def divide(client):
        await write(client)
        return 1 / 0

    async def handle(client):
        task = asyncio.create_task(divide(client))
        while not task.done():
            await asyncio.sleep(0)

    with pytest.raises(ZeroDivisionError):
        simulate(handle)


def test_sets_of_tasks_have_the_same_order_on_replay() -> None:
    async def handle():
        done, _ = await asyncio.wait([asyncio.create_task(asyncio.sleep(0, n)) for n in range(20)])
        completed = asyncio.as_completed([asyncio.sleep(0, n) for n in range(20)])
        return [task.result() for task in done], [await task for task in completed]

    first, replayed = simulate(handle)
    assert first == replayed


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (lambda: asyncio.Event().wait(), "did not finish"),
        (lambda client: asyncio.wait_for(client, 1), "passed a blocking client"),
    ],
)
def test_code_that_cannot_be_simulated_gets_an_error(function, message) -> None:
    with pytest.raises(kvctl.SimulationError, match=message):
        simulate(function)
