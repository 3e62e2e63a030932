"""The workers of third-party job queues in `kvctl.simulate`. They need the `queues` extra."""

import pytest

import kvctl
from tests.support.queue_programs import QUEUES, celery_worker, create_celery_task, process_orders
from tests.support.simulated import simulate

pytestmark = [pytest.mark.long, pytest.mark.filterwarnings("ignore:You're running the worker with")]


@pytest.fixture(params=QUEUES)
def name(request):
    pytest.importorskip(request.param)
    return request.param


@kvctl.simulate(redis=True, faults=[], runs=5)
def test_a_worker_processes_every_job(sim, name):
    assert process_orders(sim, name, is_idempotent=True) == [1, 1]


def test_a_side_effect_that_a_retry_repeats_is_found(name):
    @kvctl.simulate(redis=True, runs=1000)
    def test(sim):
        assert max(process_orders(sim, name, is_idempotent=False)) <= 1

    with pytest.raises(AssertionError, match=r"HINCRBY charges . 1 -> 2"):
        test()


def test_celery_workers_and_a_producer_can_share_an_app():
    pytest.importorskip("celery")
    task = create_celery_task()

    def producer():
        result = task.delay("a", False)
        return result.get(timeout=7), result.state

    def worker():
        celery_worker(task.app)

    @kvctl.simulate(redis=True, faults=[], runs=3, separate_pids=True)
    def test(sim):
        outcomes = sim.run(worker, producer, worker)
        assert [outcome.ok for outcome in outcomes] == [True] * 3
        assert outcomes[1].value == (None, "SUCCESS")

    test()


def test_celerys_default_pool_gets_a_hint():
    pytest.importorskip("celery")
    with pytest.raises(kvctl.SimulationError, match="cannot fork") as failure:
        simulate(lambda: celery_worker(create_celery_task().app, "prefork"), redis=True)
    assert "solo pool" in failure.value.hint
