"""Reading the current values of changed keys, and checking them against the reported writes."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import takewhile

from kvctl.cli.watch.order import written_dot
from kvctl.client import Client, GetResult
from kvctl.client.read_window import WINDOW_BYTES
from kvctl.client.results import stored_object
from kvctl_node.errors import StoreError
from kvctl_node.protocol.client_messages import GetDone
from kvctl_node.protocol.events import KeyWritten

HELD_BYTES_MAX = 4 * WINDOW_BYTES
"""The size at which the values read so far are handed over before any more are read."""

Outcome = GetResult | StoreError


class _EnoughReadError(Exception):
    """Raised inside a batch to abandon its remaining reads."""


def read_values(client: Client, keys: Sequence[str]) -> Iterator[list[Outcome]]:
    """Read the keys without read repair, and yield the outcomes in order, in one or more groups.

    No read is in flight between two groups, so the caller may block. A group reads each key once,
    so the values of a repeated key are never reordered.
    """
    while keys:
        outcomes = _read_group(client, keys)
        keys = keys[len(outcomes) :]
        yield outcomes


def _read_group(client: Client, keys: Sequence[str]) -> list[Outcome]:
    """Return the outcomes for as many of the first keys as fit in `HELD_BYTES_MAX`."""
    outcomes: dict[str, Outcome] = {}
    held_bytes = 0
    with suppress(_EnoughReadError), client.batch(len(keys)) as batch:
        reads = {}
        for key in dict.fromkeys(keys):
            try:
                reads[key] = batch.get(key, repair="none")
            except StoreError as error:  # The key may exceed a limit that has since been lowered.
                outcomes[key] = error
        for key, read in reads.items():
            try:
                outcomes[key] = read.result()
            except StoreError as error:
                outcomes[key] = error
            if isinstance(read.reply, GetDone):
                held_bytes += len(read.reply.content)
            if held_bytes >= HELD_BYTES_MAX:
                raise _EnoughReadError
    return [outcomes[key] for key in takewhile(outcomes.__contains__, keys)]


def lacks_write(current: GetResult, event: KeyWritten) -> bool:
    """Return whether a read has seen neither the write of a `key_written` event nor a successor.

    A read of a linearizable key is never stale, and a delete needs no tombstone to show its effect.
    The events of early releases name no actors, so their writes cannot be checked.
    """
    if event.how == "paxos" or (event.op == "del" and not current.found):
        return False
    dot = written_dot(event)
    return dot is not None and not stored_object(current).context.covers(*dot)
