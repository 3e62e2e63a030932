"""EVAL, EVALSHA and SCRIPT, and the cache of scripts.

The gateway only stores a script's source. Compiling and running it are left to `script_worker`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from kvctl.gateway.redis.block import Block
from kvctl.gateway.redis.block_commit import atomicity_problem, run_without_keys, start_block
from kvctl.gateway.redis.command_context import GatewayContext, RedisCommand
from kvctl.gateway.redis.lua_interpreter import COMPILE_ERROR, digest_of
from kvctl.gateway.redis.resp_encoder import NO_SCRIPT, OK, UnsupportedError, bulk
from kvctl.gateway.redis.resp_parser import split_script_arguments
from kvctl.gateway.redis.session import ReplySlot, Watch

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


def _store(cache: dict[bytes, bytes], digest: bytes, source: bytes) -> None:
    """Make a script the most recently used, and evict the least recently used if necessary."""
    cache.pop(digest, None)
    cache[digest] = source
    if len(cache) > SCRIPTS_MAX:
        del cache[next(iter(cache))]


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
            if (source := rest[0] if has_source else _cache(gateway).get(digest)) is not None:
                block.scripts[digest] = source
            block.commands[index] = [b"EVALSHA", digest, *rest[1:]]
    for digest, source in block.scripts.items():
        _store(_cache(gateway), digest, source)
    return block


def _eval(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    keys = script_keys(gateway, arguments)
    block = make_block(gateway, [arguments], reply.protocol, is_transaction=False)
    if block.scripts:
        start_block(gateway, reply, block, keys, Watch())
    else:
        reply.data = NO_SCRIPT


def _load(gateway: GatewayContext, reply: ReplySlot, source: bytes) -> None:
    """Cache a script at once, for a pipelined EVALSHA, and evict it if it does not compile."""
    _check_size(source)
    cache, digest = _cache(gateway), digest_of(source)
    _store(cache, digest, source)

    def on_compiled(data: bytes) -> None:
        if data.startswith(COMPILE_ERROR):
            cache.pop(digest, None)
        reply.data = bulk(digest) if data == OK else data

    block = Block([[b"SCRIPT", b"LOAD", digest]], reply.protocol, scripts={digest: source})
    run_without_keys(gateway, block, on_compiled)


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
