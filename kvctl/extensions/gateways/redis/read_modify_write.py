"""The read-modify-write loop that all commands share, and the values that it operates on.

The write carries the causal context of the read. On a linearizable key, that makes it a
compare-and-set on the revision: if any client has changed the key in the meantime, nothing is
written and the loop starts again. On any other key, a concurrent write becomes a sibling.

Only a failed condition is retried. After any other error, above all an unknown outcome, a second
attempt could apply the command twice.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from kvctl.client.expiry import latest_expiry
from kvctl.extensions.gateways.redis.key_batch import KeyBatch, KeyState
from kvctl.extensions.gateways.redis.key_scheduler import Procedure, Step
from kvctl.extensions.gateways.redis.resp_encoder import conflict_error, wrong_type_error
from kvctl_node.errors import ConditionFailedError


class Entry(NamedTuple):
    """The state of a key that holds a string."""

    value: bytes | None
    """The value, or None if the key does not exist."""
    expires_ms: int | None = None

    @property
    def deleted(self) -> bool:
        """True if there is no value."""
        return self.value is None


ABSENT = Entry(None)


def single_type(result: KeyState) -> str | None:
    """Return a key's type, or None if it does not exist. Raise `ReplyError` if it has siblings."""
    if (count := len(result.siblings)) > 1:
        raise conflict_error(result.key, count)
    return result.type if count else None


def string_of(result: KeyState) -> bytes | None:
    """Return a key's value or its counter's total. Raise `ReplyError` for siblings or a set."""
    if single_type(result) == "set":
        raise wrong_type_error()
    return result.value


def entry_of(result: KeyState) -> Entry:
    """Return `string_of(result)` with its expiry."""
    value = string_of(result)
    return ABSENT if value is None else Entry(value, result.siblings[0].expires_ms)


def expiry_of(result: KeyState) -> int | None:
    """Return the time at which a key's last value expires, or None if one of them never does."""
    return latest_expiry(version.expires_ms for version in result.siblings if not version.deleted)


def read_step(batch: KeyBatch, r: int | None) -> Step:
    """Return the step that reads a key in order to act on it, and so never accepts a stale read."""
    return partial(batch.get, r=r, allow_stale=False)


def write_step(batch: KeyBatch, entry: Entry, w: int | None, context: str | None = None) -> Step:
    """Return the step that puts `entry`, or deletes the key if `entry` has no value."""
    if entry.value is None:
        return partial(batch.delete, w=w, context=context)
    return partial(batch.put, value=entry.value, expires_ms=entry.expires_ms, w=w, context=context)


def read_modify_write[T](
    batch: KeyBatch,
    r: int | None,
    w: int | None,
    modify: Callable[[KeyState], tuple[Entry | None, T] | Procedure[tuple[Entry | None, T]]],
) -> Procedure[T]:
    """Read a key, and write the state that `modify` computes from it.

    `modify` returns the new state, or None to write nothing, and the procedure's result. It may be
    called several times, and may raise a `StoreError` to fail the procedure. If it has to wait, it
    can be a procedure itself.
    """
    while True:
        current: KeyState = yield read_step(batch, r)
        change = modify(current)
        entry, result = change if isinstance(change, tuple) else (yield from change)
        try:
            if entry is not None:
                yield write_step(batch, entry, w, current.context)
        except ConditionFailedError:
            continue
        return result
