"""The keys that a test's fixtures and `setUp` write to the real server, which no run can see.

The writes are only observed. Repeating them on the simulated server would break a test that expects
it to be empty.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from functools import wraps
from importlib import import_module
from inspect import iscoroutinefunction
from typing import Any, NamedTuple

from kvctl.extensions.gateways.redis.resp_parser import FrameError, RespParser
from kvctl.extensions.simulate.redis.client_patches import join_request
from kvctl.extensions.simulate.runs.run import current_actor
from kvctl.extensions.simulate.runtime.patches import Function
from kvctl.extensions.simulate.timeline.locations import REDIS_CLIENTS, locate_caller

__tracebackhide__ = True

_NO_SERVER_HINT = (
    "hint: `kvctl.simulate` simulates Redis only inside the test, so a fixture or `setUp` that "
    "sends commands needs a real server; move those commands into the test"
)
_CREATING_COMMANDS = (
    (slice(1, 2), b"SET SETNX SETEX PSETEX GETSET APPEND SETRANGE SETBIT BITFIELD RESTORE"),
    (slice(1, 2), b"INCR INCRBY INCRBYFLOAT DECR DECRBY LPUSH RPUSH XADD PFADD PFMERGE GEOADD"),
    (slice(1, 2), b"HSET HSETNX HSETEX HMSET HINCRBY HINCRBYFLOAT JSON.SET"),
    (slice(1, 2), b"SADD SDIFFSTORE SINTERSTORE SUNIONSTORE"),
    (slice(1, 2), b"ZADD ZINCRBY ZDIFFSTORE ZINTERSTORE ZRANGESTORE ZUNIONSTORE"),
    (slice(2, 3), b"COPY RENAME RENAMENX LMOVE RPOPLPUSH SMOVE BITOP XGROUP"),
    (slice(1, None, 2), b"MSET MSETNX"),
)
_CREATED_KEYS = {name: keys for keys, names in _CREATING_COMMANDS for name in names.split()}
"""The positions of the keys that a command can create."""
_DELETES = (b"DEL", b"UNLINK", b"GETDEL")
_FLUSHES = (b"FLUSHDB", b"FLUSHALL")
_current_setup: list[Sequence[Write]] = []


class Write(NamedTuple):
    """A command that creates or deletes keys on the real server."""

    command: bytes
    keys: Sequence[bytes]
    database: str
    location: str


@contextmanager
def as_current_setup(writes: Sequence[Write]) -> Iterator[None]:
    """Count `writes` toward the setup of any search that starts in the block."""
    _current_setup.append(writes)
    try:
        yield
    finally:
        _current_setup.pop()


def setup_keys() -> dict[bytes, str]:
    """Return the keys that the current test's setup has left, and the line that wrote each."""
    databases: dict[str, dict[bytes, str]] = {}
    for write in (write for writes in _current_setup for write in writes):
        keys = databases.setdefault(write.database, {})
        if write.command == b"FLUSHALL":
            databases.clear()
        elif write.command == b"FLUSHDB":
            keys.clear()
        elif write.command in _DELETES:
            for key in write.keys:
                keys.pop(key, None)
        else:
            keys.update(dict.fromkeys(write.keys, write.location))
    return {key: location for keys in databases.values() for key, location in keys.items()}


@contextmanager
def recorded_writes() -> Iterator[list[Write]]:
    """Yield a list that receives the writes to real servers. Explain any failure to connect."""
    writes: list[Write] = []

    @contextmanager
    def sending(connection: Any, command: Any, *_: object, **__: object) -> Iterator[None]:
        yield
        writes.extend(_parse_writes(command, str(connection.db or 0)))

    with ExitStack() as stack:
        for owner in _connection_classes():
            stack.enter_context(_surrounded(owner, "send_packed_command", sending))
            stack.enter_context(_surrounded(owner, "connect", _connecting))
        yield writes


def _connection_classes() -> Iterator[type]:
    for library in REDIS_CLIENTS:
        for package in library, f"{library}.asyncio":
            # The search reports a client that is missing or too old.
            with suppress(ImportError, AttributeError):
                yield import_module(f"{package}.connection").AbstractConnection


@contextmanager
def _connecting(*_: object, **__: object) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if _NO_SERVER_HINT not in getattr(error, "__notes__", ()):
            error.add_note(_NO_SERVER_HINT)
        raise


@contextmanager
def _surrounded(owner: type, name: str, context: Function) -> Iterator[None]:
    """Run a method of real connections inside `context`, which is passed the same arguments."""
    original = getattr(owner, name)
    is_active = True

    def context_for(connection: object, *arguments: Any, **options: Any) -> Any:
        is_fake = type(connection).__module__.startswith("fakeredis")
        if is_active and current_actor.get() is None and not is_fake:
            return context(connection, *arguments, **options)
        return nullcontext()

    def call(*arguments: Any, **options: Any) -> Any:
        with context_for(*arguments, **options):
            return original(*arguments, **options)

    async def call_async(*arguments: Any, **options: Any) -> Any:
        with context_for(*arguments, **options):
            return await original(*arguments, **options)

    replacement = wraps(original)(call_async if iscoroutinefunction(original) else call)
    setattr(owner, name, replacement)
    try:
        yield
    finally:
        is_active = False
        if getattr(owner, name) is replacement:  # Otherwise, a fixture has its own patch there.
            setattr(owner, name, original)


def _parse_writes(request: Any, database: str) -> Iterator[Write]:
    location = locate_caller(skips_wrappers=True)
    # The real server accepts larger values than this parser, and the setup must not fail for that.
    with suppress(FrameError):
        for words in filter(None, RespParser().read(join_request(request))):
            name = words[0].upper()
            if (keys := _written_keys(name, words)) or name in _FLUSHES:
                yield Write(name, keys, database, location)


def _written_keys(name: bytes, words: list[bytes]) -> list[bytes]:
    if name in _DELETES:
        return words[1:]
    if name in (b"EVAL", b"EVALSHA", b"FCALL") and len(words) > 2 and words[2].isdigit():
        return words[3 : 3 + int(words[2])]  # A script may write any of its keys.
    return words[_CREATED_KEYS[name]] if name in _CREATED_KEYS else []
