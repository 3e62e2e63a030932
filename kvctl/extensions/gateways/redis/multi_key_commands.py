"""Commands that take any number of keys: MGET, MSET, DEL and EXISTS.

None of them is atomic across keys. Each validates all of its arguments before it starts the first
key, and then runs at the pace that `pacer` sets.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from kvctl.errors import ConflictError
from kvctl.extensions.gateways.redis.command_context import BlockCommand, KeyContext
from kvctl.extensions.gateways.redis.key_batch import KeyState
from kvctl.extensions.gateways.redis.key_scheduler import (
    OPERATION_TIMEOUT_S,
    Outcome,
    OutcomeCallback,
    Procedure,
    ReadOutcome,
)
from kvctl.extensions.gateways.redis.pacer import WINDOW_KEYS, KeyDone, MultiKeyJob
from kvctl.extensions.gateways.redis.read_modify_write import (
    ABSENT,
    Entry,
    read_modify_write,
    read_step,
    write_step,
)
from kvctl.extensions.gateways.redis.resp_encoder import OK, Value, conflict_error
from kvctl.extensions.gateways.redis.session import ReplySlot
from kvctl_node.errors import IndeterminateError, StoreError, TooLargeError, WrongTypeError

LATER_KEY_TIMEOUT_S: Final = 6.0
"""The timeout of the keys after a command's first window. A write with the usual timeout fails if a
node stalls for a second, which is likely to happen at some point during a long command."""
MGET_BYTES_MAX: Final = 256 * 1024 * 1024
"""The limit on one MGET's values. All are held in memory, because any key can fail the command."""


def _timeout_s(index: int) -> float:
    """Return a key's timeout. The first keys' is short, so that an outage is reported promptly."""
    return OPERATION_TIMEOUT_S if index < WINDOW_KEYS else LATER_KEY_TIMEOUT_S


def run_keys(
    gateway: KeyContext,
    reply: ReplySlot,
    count: int,
    start_key: Callable[[int, OutcomeCallback], None],
    finish: Callable[[], None],
    *,
    has_written: bool = False,
) -> None:
    """Call `start_key` for each of `count` keys, with its index and a callback for its outcome.

    `finish` then produces the reply, unless a key failed. Set `has_written` if the command has
    already changed other keys.
    """
    failures: dict[int, StoreError] = {}

    def on_outcome(index: int, done: KeyDone, outcome: Outcome) -> None:
        nonlocal has_written
        if outcome is None:
            has_written = True
        elif isinstance(outcome, StoreError):
            failures[index] = outcome
        done(index not in failures)

    def on_finished() -> None:
        if failures:
            errors = [failures[index] for index in sorted(failures)]
            reply.complete(combine_failures(errors, is_partly_stored=has_written))
        else:
            finish()

    job = MultiKeyJob(
        count, lambda index, done: start_key(index, partial(on_outcome, index, done)), on_finished
    )
    pacer = gateway.scheduler.pacer
    if not pacer.try_start(job):
        # A later command must not overtake the keys that have not been started.
        reply.session.run_exclusive(partial(pacer.add, job))


def combine_failures(failures: Sequence[StoreError], *, is_partly_stored: bool) -> StoreError:
    """Combine the failures of a command's keys into one error.

    The error is indeterminate if any of the writes may have been applied.
    """
    indeterminate = next(
        (cause for cause in failures if isinstance(cause, IndeterminateError)), None
    )
    if indeterminate is None and is_partly_stored:
        indeterminate = IndeterminateError(
            f"only some of the keys were written: {failures[0].message}"
        )
    return indeterminate or failures[0]


def _mget(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle MGET, reading and holding each value once, however often its key is named."""
    values: dict[bytes, Value] = dict.fromkeys(arguments[1:])
    keys, r, size_bytes = _validate_keys(gateway, list(values)), reply.session.r, 0

    def keep(key: bytes, value: bytes | None) -> None:
        nonlocal size_bytes
        size_bytes += len(value or b"")
        if size_bytes > MGET_BYTES_MAX:
            raise TooLargeError(
                f"the values exceed {MGET_BYTES_MAX >> 20} MiB; request fewer keys at a time"
            )
        values[key] = value

    def start_key(index: int, callback: OutcomeCallback) -> None:
        def on_read(outcome: ReadOutcome) -> None:
            if not isinstance(outcome, StoreError):
                try:
                    keep(keys[index], outcome.value)
                except TooLargeError as error:
                    outcome = error.with_traceback(None)  # The traceback would retain the value.
                except ConflictError:
                    outcome = conflict_error(outcome.key, len(outcome.siblings))
                except WrongTypeError:
                    pass  # As in Redis, a set reads as a missing key.
            callback(outcome)

        gateway.scheduler.get(keys[index], r, on_read, _timeout_s(index))

    def finish() -> None:
        reply.stream_array([values[key] for key in arguments[1:]])

    run_keys(gateway, reply, len(keys), start_key, finish)


def _mset(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    if len(arguments) % 2 == 0:
        reply.set_error("wrong number of arguments for 'mset' command")
        return
    keys, values, w = arguments[1::2], arguments[2::2], reply.session.w
    for key, value in zip(keys, values, strict=True):
        gateway.batch.check(key, value)

    def start_key(index: int, callback: OutcomeCallback) -> None:
        gateway.scheduler.put(keys[index], values[index], w, callback, timeout_s=_timeout_s(index))

    def finish() -> None:
        reply.data = OK

    run_keys(gateway, reply, len(keys), start_key, finish)


def _del(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle DEL, reading each key first in order to count the keys that existed.

    A linearizable key is deleted only at the revision that was read, so exactly one of several
    clients counts it. Any other key is deleted even if the read does not find it, since the read
    may be stale. If the read fails, the delete is not sent.
    """
    keys = _validate_keys(gateway, list(dict.fromkeys(arguments[1:])))
    batch, r, w, found = gateway.batch, reply.session.r, reply.session.w, 0

    def delete_if_found(result: KeyState) -> tuple[Entry | None, KeyState]:
        return ABSENT if result.found else None, result

    def steps(key: bytes) -> Procedure[Outcome]:
        nonlocal found
        if gateway.is_linearizable(key):
            result = yield from read_modify_write(batch, r, w, delete_if_found)
            if not result.found:
                return result
        else:
            result = yield read_step(batch, r)
            yield write_step(batch, ABSENT, w)
        found += result.found
        return None

    def start_key(index: int, callback: OutcomeCallback) -> None:
        gateway.scheduler.run(keys[index], steps(keys[index]), callback, _timeout_s(index))

    run_keys(gateway, reply, len(keys), start_key, lambda: reply.set_value(found))


def _exists(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle EXISTS and TOUCH. A key with siblings exists, and a key named twice counts twice."""
    keys, r, found = _validate_keys(gateway, arguments[1:]), reply.session.r, 0

    def start_key(index: int, callback: OutcomeCallback) -> None:
        def on_read(outcome: ReadOutcome) -> None:
            nonlocal found
            found += not isinstance(outcome, StoreError) and outcome.found
            callback(outcome)

        gateway.scheduler.get(keys[index], r, on_read, _timeout_s(index))

    run_keys(gateway, reply, len(keys), start_key, lambda: reply.set_value(found))


def _validate_keys(gateway: KeyContext, keys: list[bytes]) -> list[bytes]:
    """Return `keys`, or raise `InvalidRequestError`."""
    for key in keys:
        gateway.batch.check(key, None)
    return keys


MULTI_KEY_COMMANDS = {
    b"MGET": BlockCommand(_mget, -2, (1, -1, 1)),
    b"MSET": BlockCommand(_mset, -3, (1, -1, 2), writes=True),
    b"DEL": BlockCommand(_del, -2, (1, -1, 1), writes=True),
    b"UNLINK": BlockCommand(_del, -2, (1, -1, 1), writes=True),
    b"EXISTS": BlockCommand(_exists, -2, (1, -1, 1)),
    b"TOUCH": BlockCommand(_exists, -2, (1, -1, 1)),
}
