"""EVAL, EVALSHA and SCRIPT, and the cache of scripts.

The gateway compiles a new script only to check it, so that the cache never holds an invalid one.
Running it is left to `script_worker`.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from kvctl.extensions.gateways.redis.block import Block, BlockAbortedError
from kvctl.extensions.gateways.redis.block_commit import atomicity_problem, start_block
from kvctl.extensions.gateways.redis.command_context import GatewayContext, RedisCommand
from kvctl.extensions.gateways.redis.lua_interpreter import digest_of
from kvctl.extensions.gateways.redis.resp_encoder import NO_SCRIPT, OK, UnsupportedError, bulk
from kvctl.extensions.gateways.redis.resp_parser import split_script_arguments
from kvctl.extensions.gateways.redis.session import ReplySlot, Watch

SCRIPTS_MAX: Final = 500
SCRIPT_BYTES_MAX: Final = 128 * 1024
EVAL_COMMANDS: Final = (b"EVAL", b"EVALSHA")


def _cache(gateway: GatewayContext) -> dict[bytes, bytes]:
    if gateway.scripts is None:
        raise UnsupportedError(
            "Lua scripts are disabled; run `kvctl gateway redis --scripts`, or pass "
            "`--kvctl-scripts` to pytest"
        )
    return gateway.scripts


def _check_size(source: bytes) -> None:
    if len(source) > SCRIPT_BYTES_MAX:
        raise UnsupportedError(f"script is too large (the limit is {SCRIPT_BYTES_MAX} bytes)")


def _store(gateway: GatewayContext, digest: bytes, source: bytes) -> bytes:
    """Cache a script as the most recently used, if it compiles. Return OK or the encoded error.

    Raises `BlockAbortedError` if the script is of an unsupported kind.
    """
    cache = _cache(gateway)
    if cache.pop(digest, None) is None and (outcome := gateway.lua.compile(source)) != OK:
        return outcome
    cache[digest] = source
    if len(cache) > SCRIPTS_MAX:
        del cache[next(iter(cache))]
    return OK


def script_keys(gateway: GatewayContext, arguments: list[bytes]) -> set[bytes]:
    """Return the keys of an EVAL or EVALSHA. Raise `InvalidRequestError` if it cannot run."""
    _cache(gateway)
    _check_size(arguments[1])
    keys = set(split_script_arguments(arguments)[0])
    if problem := atomicity_problem(gateway, keys):
        raise UnsupportedError(f"scripts are not supported {problem}")
    return keys


def make_block(
    gateway: GatewayContext, commands: Iterable[list[bytes]], protocol: int, *, is_transaction: bool
) -> Block:
    """Return a block that carries its scripts, so that a later eviction cannot affect it."""
    block = Block(list(commands), protocol, is_transaction)
    for index, (name, *rest) in enumerate(block.commands):
        if name.upper() in EVAL_COMMANDS:
            has_source = name.upper() == b"EVAL"
            digest = digest_of(rest[0]) if has_source else rest[0].lower()
            if (source := rest[0] if has_source else _cache(gateway).get(digest)) is None:
                digest = b""  # It must not find the script of another command in the block.
            else:
                block.scripts[digest] = source
                with suppress(BlockAbortedError):  # Running the block reports any error.
                    _store(gateway, digest, source)
            block.commands[index] = [b"EVALSHA", digest, *rest[1:]]
    return block


def _eval(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    keys = script_keys(gateway, arguments)
    block = make_block(gateway, [arguments], reply.protocol, is_transaction=False)
    if block.scripts:
        start_block(gateway, reply, block, keys, Watch())
    else:
        reply.data = NO_SCRIPT


def _load(gateway: GatewayContext, reply: ReplySlot, source: bytes) -> None:
    _check_size(source)
    digest = digest_of(source)
    try:
        outcome = _store(gateway, digest, source)
    except BlockAbortedError as reason:
        raise UnsupportedError(f"the script was not loaded because {reason}") from None
    reply.data = bulk(digest) if outcome == OK else outcome


def _script(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    cache = _cache(gateway)
    match [word.lower() for word in arguments[1:]]:
        case [b"load", _]:
            _load(gateway, reply, arguments[2])
        case [b"exists", *digests] if digests:
            reply.set_value([int(digest in cache) for digest in digests])
        case [b"flush"] | [b"flush", b"sync" | b"async"]:
            cache.clear()
            reply.data = OK
        case _:
            reply.set_error(
                "SCRIPT supports only LOAD <script>, EXISTS <sha1> ... and FLUSH [ASYNC|SYNC]"
            )


SCRIPT_COMMANDS = {
    b"EVAL": RedisCommand(_eval, -3, writes=True),
    b"EVALSHA": RedisCommand(_eval, -3, writes=True),
    b"SCRIPT": RedisCommand(_script, -2),
}
