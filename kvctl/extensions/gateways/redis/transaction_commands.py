"""MULTI, EXEC, DISCARD, WATCH and UNWATCH.

A transaction on one linearizable key is atomic (see `block_commit`). By default, any other is
rejected in the way that Redis rejects one with an invalid command:

    MULTI       +OK
    SET a 1     +QUEUED
    SET b 1     -ERR ...          a second key
    EXEC        -EXECABORT ...    or DISCARD, which returns +OK

In batch mode, such a transaction is queued too, unless it depends on a WATCH. EXEC replies with
just the header of an array and releases the commands, so they run as if they had been pipelined,
and their replies complete the array.
"""

from functools import partial
from typing import Final

from kvctl.extensions.gateways.redis.block_commit import atomicity_problem, start_block
from kvctl.extensions.gateways.redis.command_context import (
    BlockCommand,
    GatewayContext,
    RedisCommand,
)
from kvctl.extensions.gateways.redis.key_scheduler import OutcomeCallback, ReadOutcome
from kvctl.extensions.gateways.redis.multi_key_commands import run_keys
from kvctl.extensions.gateways.redis.resp_encoder import OK, STATUS_OK, UnsupportedError, label
from kvctl.extensions.gateways.redis.script_commands import EVAL_COMMANDS, make_block, script_keys
from kvctl.extensions.gateways.redis.session import WATCH_FAILED, ReplySlot, Transaction, Watch
from kvctl_node.errors import InvalidRequestError, StoreError

TRANSACTION_BYTES_MAX: Final = 128 * 1024 * 1024
ATOMIC_COMMANDS_MAX: Final = 1000
"""The limit on an atomic transaction, during which the gateway serves no other connection."""
NEVER_QUEUED: Final = (b"MULTI", b"EXEC", b"DISCARD", b"WATCH", b"RESET", b"QUIT")
_ARGUMENT_OVERHEAD_BYTES: Final = 64
_BATCH_HINT: Final = (
    "; if it need not be atomic, use a pipeline without a transaction, or run "
    "`kvctl gateway redis --transactions batch`"
)


def queue(
    gateway: GatewayContext, reply: ReplySlot, transaction: Transaction, arguments: list[bytes]
) -> None:
    """Queue a command. Raise `InvalidRequestError` if that must fail the transaction."""
    name, is_watching = arguments[0].upper(), bool(reply.session.watch.revisions)
    transaction.size_bytes += sum(len(word) + _ARGUMENT_OVERHEAD_BYTES for word in arguments)
    if transaction.size_bytes > TRANSACTION_BYTES_MAX:
        raise UnsupportedError(
            f"transaction is too large (the limit is {TRANSACTION_BYTES_MAX} bytes)"
        )
    if name in EVAL_COMMANDS:
        transaction.keys |= script_keys(gateway, arguments)
    transaction.problem = transaction.problem or _add_keys(gateway, transaction, arguments)
    if transaction.problem and (is_watching or not gateway.batches_transactions):
        subject, hint = ("MULTI after WATCH", "") if is_watching else ("MULTI", _BATCH_HINT)
        transaction.failure = f"{subject} is not supported {transaction.problem}{hint}"
        raise UnsupportedError(f"{label(name)} was not executed because {transaction.failure}")
    transaction.commands.append(arguments)
    reply.data = b"+QUEUED\r\n"


def _add_keys(gateway: GatewayContext, transaction: Transaction, arguments: list[bytes]) -> str:
    """Record a command's keys. Return why the transaction is no longer atomic, or ""."""
    name = arguments[0].upper()
    command = gateway.command_table[name]
    if not isinstance(command, BlockCommand) and name not in (*EVAL_COMMANDS, b"UNWATCH"):
        return f"with {label(name)}"
    if len(transaction.commands) >= ATOMIC_COMMANDS_MAX and gateway.run_across_keys is None:
        return f"with more than {ATOMIC_COMMANDS_MAX} commands"
    transaction.keys.update(command.keys_in(arguments))
    return atomicity_problem(gateway, transaction.keys)


def _multi(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    if reply.session.transaction is not None:
        reply.set_error("MULTI calls can not be nested")
    else:
        reply.session.transaction = Transaction(keys=set(reply.session.watch.revisions))
        reply.data = OK


def _end_transaction(reply: ReplySlot, command: str) -> tuple[Transaction, Watch]:
    session = reply.session
    transaction, watch = session.transaction, session.watch
    if transaction is None:
        raise InvalidRequestError(f"{command} without MULTI")
    session.transaction, session.watch = None, Watch()
    return transaction, watch


def _discard(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    _end_transaction(reply, "DISCARD")
    reply.data = OK


def _exec(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    transaction, watch = _end_transaction(reply, "EXEC")
    if transaction.failure:
        reply.set_error(f"Transaction discarded because {transaction.failure}", "EXECABORT")
    elif watch.has_failed:
        reply.data = WATCH_FAILED
    elif transaction.problem:
        reply.session.released = transaction.commands
        reply.data = b"*%d\r\n" % len(transaction.commands)
    else:
        block = make_block(gateway, transaction.commands, reply.protocol, is_transaction=True)
        start_block(gateway, reply, block, transaction.keys, watch)


def _watch(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle WATCH by reading each key's revision.

    If that fails for a linearizable key, so does the next EXEC, in case the client ignores the
    error. A pipelined EXEC is queued behind the read, and therefore sees its outcome.
    """
    if reply.session.transaction is not None:
        reply.set_error("WATCH inside MULTI is not allowed")
        return
    watch, r = reply.session.watch, reply.session.r
    keys = [key for key in dict.fromkeys(arguments[1:]) if key not in watch.revisions]
    all_keys = {*keys, *watch.revisions}
    try:
        if problem := atomicity_problem(gateway, all_keys):
            raise UnsupportedError(f"WATCH is not supported {problem}")
        for key in keys:
            gateway.batch.check(key, None)
    except InvalidRequestError:
        watch.has_failed |= any(map(gateway.is_linearizable, all_keys))
        raise

    def on_read(key: bytes, callback: OutcomeCallback, outcome: ReadOutcome) -> None:
        if not isinstance(outcome, StoreError):
            watch.revisions[key] = outcome.revision
        else:
            watch.has_failed = True
            del watch.revisions[key]  # A pool may reuse the connection without sending UNWATCH.
        callback(outcome)

    def start_key(index: int, callback: OutcomeCallback) -> None:
        gateway.scheduler.get(keys[index], r, partial(on_read, keys[index], callback))

    watch.revisions.update(dict.fromkeys(keys))
    if keys:
        run_keys(gateway, reply, len(keys), start_key, partial(reply.set_value, STATUS_OK))
    else:
        reply.data = OK


def _unwatch(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    reply.session.watch, reply.data = Watch(), OK


TRANSACTION_COMMANDS = {
    b"MULTI": RedisCommand(_multi, 1),
    b"EXEC": RedisCommand(_exec, 1),
    b"DISCARD": RedisCommand(_discard, 1),
    b"WATCH": RedisCommand(_watch, -2, (1, -1, 1)),
    b"UNWATCH": RedisCommand(_unwatch, 1),
}
