"""Command dispatch, including the reasons for rejecting unsupported Redis commands."""

from __future__ import annotations

from typing import Final

from kvctl.client.clock import monotonic
from kvctl.gateway.command_context import GatewayContext, RedisCommand
from kvctl.gateway.connection_commands import CONNECTION_COMMANDS, NO_AUTH_COMMANDS
from kvctl.gateway.expiry_commands import EXPIRY_COMMANDS, NO_ATOMIC_UPDATE
from kvctl.gateway.key_commands import KEY_COMMANDS, SIBLING_COMMANDS
from kvctl.gateway.resp_encoder import failure
from kvctl.gateway.scan_commands import SCAN_COMMANDS
from kvctl.gateway.session import RedisSession, RejectedMulti, ReplySlot
from kvctl_node.errors import StoreError

COMMANDS: Final[dict[bytes, RedisCommand]] = {
    **CONNECTION_COMMANDS,
    **KEY_COMMANDS,
    **EXPIRY_COMMANDS,
    **SCAN_COMMANDS,
    **SIBLING_COMMANDS,
}

_READ_MODIFY_WRITE = """
    INCR INCRBY INCRBYFLOAT DECR DECRBY APPEND SETRANGE SETNX MSETNX GETSET GETDEL RENAME RENAMENX
    COPY SETBIT BITFIELD GETEX
"""
_TRANSACTIONS = """
    MULTI EXEC DISCARD WATCH UNWATCH EVAL EVALSHA EVAL_RO EVALSHA_RO SCRIPT FCALL FUNCTION
"""
_COLLECTIONS = """
    LPUSH RPUSH LPOP RPOP LRANGE LLEN LINDEX LSET LREM LTRIM BLPOP BRPOP SADD SREM SMEMBERS SCARD
    SISMEMBER SPOP SINTER SUNION SDIFF SSCAN HSET HSETNX HGET HGETALL HDEL HEXISTS HKEYS HVALS HLEN
    HMSET HMGET HINCRBY HSCAN ZADD ZRANGE ZRANGEBYSCORE ZREM ZSCORE ZCARD ZCOUNT ZRANK ZINCRBY
    ZPOPMIN ZSCAN XADD XRANGE XREAD XLEN PFADD PFCOUNT GEOADD
"""
_CHANNELS = "SUBSCRIBE PSUBSCRIBE SSUBSCRIBE PUBLISH SPUBLISH MONITOR"
_FLUSH = "FLUSHALL FLUSHDB"
_CLUSTER = ("CLUSTER", "READONLY", "READWRITE", "ASKING")
_NO_CLUSTER = "This instance has cluster support disabled"
"""Redis's exact wording, from which a Redis Cluster client learns that the server is standalone."""

REASONS: Final = (
    (_READ_MODIFY_WRITE, NO_ATOMIC_UPDATE),
    (
        _TRANSACTIONS,
        "a leaderless store cannot order writes across keys; use a pipeline without a transaction",
    ),
    (
        _COLLECTIONS,
        "values are plain strings, and a collection stored as one would lose concurrent updates",
    ),
    (_CHANNELS, "the gateway has no channels; use `kvctl events -f` to follow cluster activity"),
    (_FLUSH, "the gateway has no bulk delete; use `kvctl down --purge` to remove the cluster"),
)
"""Groups of Redis commands that the gateway does not support, with the reason for each."""
UNSUPPORTED: Final = {name.encode(): reason for names, reason in REASONS for name in names.split()}
"""Rejection reasons by command name."""


def dispatch(gateway: GatewayContext, session: RedisSession, arguments: list[bytes]) -> None:
    """Execute one command. HOT PATH."""
    if not arguments:
        return
    gateway.commands_processed += 1
    name = arguments[0]
    command = COMMANDS.get(name)
    if command is None:
        name = name.upper()
        command = COMMANDS.get(name)
    if session.multi is not None and name != b"RESET":
        command = None
    reply = session.reserve_reply()
    if not session.authenticated and name not in NO_AUTH_COMMANDS:
        reply.set_error("Authentication required.", "NOAUTH")
    elif command is None:
        _reject(reply, name)
    elif not command.accepts(len(arguments)):
        display_name = name.decode("ascii", "replace").lower()
        reply.set_error(f"wrong number of arguments for '{display_name}' command")
    else:
        try:
            command.run(gateway, reply, arguments)
        except StoreError as error:
            # Handlers validate their arguments before starting any request.
            reply.data = failure(error)


def _reject(reply: ReplySlot, name: bytes) -> None:
    """Reject an unsupported command, or any command that was pipelined after MULTI."""
    session = reply.session
    label = name[:64].decode("ascii", "replace")
    reason = UNSUPPORTED.get(name)
    if label in _CLUSTER:
        reply.set_error(_NO_CLUSTER)
        return
    if session.multi is not None:
        session.multi.reject()
        if name not in (b"EXEC", b"DISCARD"):
            reply.set_error(
                f"{label} was not executed because MULTI was rejected; send DISCARD to continue"
            )
            return
        session.multi = None
    elif name == b"MULTI":
        session.multi = RejectedMulti(reply, f"{label} is not supported: {reason}", monotonic())
        return
    if reason is None:
        reply.set_error(
            f"unknown command '{label}'; use COMMAND LIST to see the supported commands"
        )
    else:
        reply.set_error(f"{label} is not supported: {reason}")
