"""Command dispatch, including the reasons for rejecting unsupported Redis commands."""

from typing import Final

from kvctl.extensions.gateways.redis.atomic_commands import NO_ATOMIC_UPDATE
from kvctl.extensions.gateways.redis.command_context import GatewayContext
from kvctl.extensions.gateways.redis.command_table import BASIC_COMMANDS
from kvctl.extensions.gateways.redis.connection_commands import (
    CONNECTION_COMMANDS,
    NO_AUTH_COMMANDS,
)
from kvctl.extensions.gateways.redis.resp_encoder import UnsupportedError, failure, label
from kvctl.extensions.gateways.redis.script_commands import SCRIPT_COMMANDS
from kvctl.extensions.gateways.redis.session import RedisSession
from kvctl.extensions.gateways.redis.transaction_commands import (
    NEVER_QUEUED,
    TRANSACTION_COMMANDS,
    queue,
)
from kvctl_node.errors import InvalidRequestError, StoreError

COMMANDS: Final = {**TRANSACTION_COMMANDS, **SCRIPT_COMMANDS, **BASIC_COMMANDS}
_WITHOUT_DATABASE: Final = frozenset(
    (*CONNECTION_COMMANDS, b"INFO", b"SCRIPT", b"MULTI", b"EXEC", b"DISCARD", b"UNWATCH")
)
"""The commands that work after a failed SELECT, which clients such as `redis-cli -n` ignore."""

_COLLECTIONS = """
    LPUSH RPUSH LPOP RPOP LRANGE LLEN LINDEX LSET LREM LTRIM BLPOP BRPOP HSET HSETNX HGET HGETALL
    HDEL HEXISTS HKEYS HVALS HLEN HMSET HMGET HINCRBY HSCAN ZADD ZRANGE ZRANGEBYSCORE ZREM ZSCORE
    ZCARD ZCOUNT ZRANK ZINCRBY ZPOPMIN ZSCAN XADD XRANGE XREAD XLEN PFADD PFCOUNT GEOADD
"""
_CHANNELS = "SUBSCRIBE PSUBSCRIBE SSUBSCRIBE PUBLISH SPUBLISH MONITOR"
_CLUSTER = ("CLUSTER", "READONLY", "READWRITE", "ASKING")
_NO_CLUSTER = "This instance has cluster support disabled"
"""Redis's exact wording, from which a Redis Cluster client learns that the server is standalone."""

REASONS: Final = (
    ("RENAME RENAMENX COPY SMOVE BITOP", NO_ATOMIC_UPDATE),
    ("EVAL_RO EVALSHA_RO FCALL FUNCTION", "use EVAL or EVALSHA"),
    (_COLLECTIONS, "the only data types are strings, counters and sets"),
    (
        "SPOP SRANDMEMBER SINTER SUNION SDIFF",
        "use SMEMBERS, and process the set in the client",
    ),
    ("BITFIELD BITFIELD_RO LCS", "use GET, and process the string in the client"),
    ("MOVE SWAPDB", "there is only database 0"),
    (_CHANNELS, "the gateway has no channels; use `kvctl events -f` to follow cluster activity"),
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
    reply = session.reserve_reply(arguments)
    if not session.authenticated and name not in NO_AUTH_COMMANDS:
        reply.set_error("Authentication required.", "NOAUTH")
        return
    try:
        if command is None or not command.accepts(len(arguments)):
            raise _rejection(name)
        if session.has_failed_select and name not in _WITHOUT_DATABASE:
            raise InvalidRequestError(
                f"{label(name)} was not executed because SELECT failed on this connection; send "
                "SELECT 0 to use the only database"
            )
        if session.transaction is None or name in NEVER_QUEUED:
            command.run(gateway, reply, arguments)
        else:
            queue(gateway, reply, session.transaction, arguments)
    except StoreError as error:
        # Handlers validate their arguments before starting any request.
        reply.data = failure(error)
        if name == b"SELECT" and arguments[1:] != [b"0"]:
            session.has_failed_select = True
        if session.transaction is not None and not session.transaction.failure:
            session.transaction.failure = "of previous errors."


def _rejection(name: bytes) -> InvalidRequestError:
    """Return the error for a command that is unsupported, or has the wrong number of arguments."""
    text = label(name)
    if name in COMMANDS:
        return InvalidRequestError(f"wrong number of arguments for '{text.lower()}' command")
    if text in _CLUSTER:
        return InvalidRequestError(_NO_CLUSTER)
    if name in UNSUPPORTED:
        return UnsupportedError(f"{text} is not supported: {UNSUPPORTED[name]}")
    return UnsupportedError(
        f"unknown command '{text}'; use COMMAND LIST to see the supported commands"
    )
