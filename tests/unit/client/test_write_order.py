"""Tests of the writes that wait for the retry of an unfinished write."""

from unittest.mock import Mock

from kvctl.client.write_order import WriteOrder


def write(key: bytes, request_id: int = -1) -> Mock:
    return Mock(key=key, request=Mock(id=request_id), writes=True, done=False, failure=None)


def test_retries_that_end_together_release_the_held_writes_of_all_their_keys() -> None:
    order, keys = WriteOrder(), (b"a", b"b", b"c")
    retries = [write(key) for key in keys]
    for retry in retries:
        order.begin_finishing(retry)
    for request_id, key in enumerate(keys * 2):
        assert order.hold(write(key, request_id))
    retries[0].done = retries[2].done = True
    assert order.end_finished(pinned_until=5.0) == [0, 3, 2, 5]
    retries[1].done = True
    assert order.end_finished(pinned_until=5.0) == [1, 4]
