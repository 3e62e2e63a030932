"""Reads for commands and views that only observe, and so should leave a stale replica stale.

They ask for `repair="none"`. The Cassandra engine rejects that mode as an invalid request before it
reads anything, so `observe_key` then repeats the read as an ordinary one. A request that is invalid
for another reason fails again in the same way.
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Protocol, Unpack

from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client.batch import Batch
    from kvctl.client.operations import GetOptions
    from kvctl.client.request import PendingGet
    from kvctl.client.results import GetResult


class KeyReader(Protocol):
    """The part of a blocking client that reads one key."""

    def get(self, key: str | bytes, **options: Unpack[GetOptions]) -> GetResult: ...


def observe_key(client: KeyReader, key: str | bytes, **options: Unpack[GetOptions]) -> GetResult:
    """Read a key as `client.get` does, but without read repair if the cluster allows that."""
    try:
        return client.get(key, **_without_repair(options))
    except InvalidRequestError:
        return client.get(key, **options)


def observe_keys(
    open_batch: Callable[..., Batch], keys: Iterable[bytes], **options: Unpack[GetOptions]
) -> dict[bytes, PendingGet]:
    """Read the keys of a listing without read repair, and return the finished reads."""
    with open_batch(raise_errors=False) as batch:
        return {key: batch.get(key, lists=True, **_without_repair(options)) for key in keys}


def _without_repair(options: GetOptions) -> GetOptions:
    return {**options, "repair": "none"}
