"""Tests that a batch raises exactly if the caller has not seen one of its failures."""

from itertools import product

import pytest

import kvctl
from kvctl.client.batch import Batch
from kvctl_node.errors import FailureKind, InvalidRequestError
from tests.unit.client.scripted_node import ScriptedCluster


def ignore(batch: Batch) -> None:
    batch.put("k", "v")


def poll_too_early(batch: Batch) -> None:
    assert batch.put("k", "v").error is None


def only_wait(batch: Batch) -> None:
    batch.delete("k").wait()


def use_callback(batch: Batch) -> None:
    batch.put("k", "v", on_done=lambda pending: None)


def read_error_twice(batch: Batch) -> None:
    pending = batch.put("k", "v")
    pending.wait()
    assert pending.error is not None and pending.error.message


def catch_result(batch: Batch) -> None:
    with pytest.raises(InvalidRequestError):
        batch.get("k").result()


def catch_unsent_result(batch: Batch) -> None:
    with pytest.raises(kvctl.ClusterUnreachableError):
        batch.put("k", "v", via="n9").result()


UNSEEN = (ignore, poll_too_early, only_wait)
SEEN = (use_callback, read_error_twice, catch_result, catch_unsent_result)


@pytest.fixture
def client(cluster: ScriptedCluster) -> kvctl.Client:
    cluster.reject(FailureKind.INVALID, "refused")
    return cluster.client()


def test_a_batch_raises_exactly_if_a_failure_was_not_seen(client: kvctl.Client) -> None:
    for steps in product(UNSEEN + SEEN, repeat=2):
        has_raised = False
        try:
            with client.batch() as batch:
                for step in steps:
                    step(batch)
        except kvctl.BatchError:
            has_raised = True
        assert has_raised == any(step in UNSEEN for step in steps), steps
        assert (batch.failed, batch.outstanding) == (2, 0)


def test_the_error_gives_the_count_and_the_first_failure(client: kvctl.Client) -> None:
    message = "3 requests in the batch failed, including one for key 'a': refused"
    with pytest.raises(kvctl.BatchError, match=message) as raised, client.batch(1) as batch:
        batch.put_all(dict.fromkeys("abc", "v"))
    assert isinstance(raised.value.__cause__, InvalidRequestError)
    assert "raise_errors=False" in raised.value.hint


def test_the_count_covers_only_the_failures_so_far(client: kvctl.Client) -> None:
    with client.batch() as batch:
        only_wait(batch)
        assert batch.failed == 1
    with pytest.raises(kvctl.BatchError), client.batch() as batch:
        only_wait(batch)
        assert batch.failed == 1
        ignore(batch)


def test_a_collected_failure_is_seen_once_it_is_yielded(client: kvctl.Client) -> None:
    with client.batch(collect=True) as batch:
        ignore(batch)
        assert len(list(batch.completed())) == 1
    with pytest.raises(kvctl.BatchError), client.batch(collect=True) as batch:
        ignore(batch)


def test_a_caller_can_opt_out(client: kvctl.Client) -> None:
    with client.batch(raise_errors=False) as batch:
        pending = batch.put("k", "v")
    assert isinstance(pending.error, InvalidRequestError) and batch.failed == 1


def test_an_exception_in_the_block_is_not_replaced(client: kvctl.Client) -> None:
    with pytest.raises(ZeroDivisionError), client.batch() as batch:
        only_wait(batch)
        raise ZeroDivisionError
