"""Pipelined reads whose results and errors appear as if the keys had been read one at a time.

Keys are read in chunks, and a chunk is complete before its first result is yielded. A consumer that
blocks, for example on a full pipe, therefore cannot make a request time out.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Protocol, runtime_checkable

from kvctl.client.client import Client
from kvctl.client.contract import KeyValueClient
from kvctl.client.operations import GetOptions
from kvctl.client.read_window import WINDOW_BYTES
from kvctl.client.results import GetResult
from kvctl_node.errors import StoreError

CHUNK_KEYS_MAX = 64
"""The most values that are in memory at once. A chunk that follows large values is smaller."""

StartedRead = Callable[[], GetResult]
"""A function that waits for a read, and returns its result or raises its error."""


@runtime_checkable
class ConcurrentReader(Protocol):
    """A client that can keep reads in flight without a batch."""

    def start_get(self, key: bytes, options: GetOptions) -> StartedRead: ...


def read_in_order(
    client: KeyValueClient, keys: Sequence[bytes], options: GetOptions
) -> Iterator[GetResult]:
    """Yield each key's result, up to the first key that cannot be read, and raise its error."""
    done = 0
    chunk_keys = 1  # The first read validates the options, and shows how large the values are.
    while done < len(keys):
        results, error = _read_chunk(client, keys[done : done + chunk_keys], options)
        yield from results
        if error is not None:
            raise error
        done += len(results)
        largest_bytes = max(1, *map(_size_bytes, results))
        chunk_keys = max(1, min(CHUNK_KEYS_MAX, WINDOW_BYTES // largest_bytes))
        results.clear()


def _size_bytes(result: GetResult) -> int:
    return sum(
        len(version.value or b"") if version.elements is None else sum(map(len, version.elements))
        for version in result.siblings
    )


def _read_chunk(
    client: KeyValueClient, keys: Sequence[bytes], options: GetOptions
) -> tuple[list[GetResult], StoreError | None]:
    """Return the results that precede the first failure, and that failure's error."""
    reads: list[StartedRead] = []
    rejection = None
    with _pipeline(client, options, len(keys)) as start:
        for key in keys:
            try:
                reads.append(start(key))
            except StoreError as error:
                rejection = error
                break
    results: list[GetResult] = []
    for read in reads:
        try:
            results.append(read())
        except StoreError as error:
            return results, error
    return results, rejection


@contextmanager
def _pipeline(
    client: KeyValueClient, options: GetOptions, depth: int
) -> Iterator[Callable[[bytes], StartedRead]]:
    """Provide the function that starts a read on this kind of client."""
    if isinstance(client, Client) and depth > 1:
        with client.batch(depth, raise_errors=False) as batch:
            yield lambda key: batch.get(key, **options).result
    elif isinstance(client, ConcurrentReader):
        yield lambda key: client.start_get(key, options)
    else:
        yield lambda key: partial(client.get, key, **options)
