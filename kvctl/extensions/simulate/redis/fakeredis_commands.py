"""The commands of the complete Redis server, where fakeredis's own differ from those of Redis.

fakeredis rounds some TTLs down to whole seconds, adds floats in double precision, and has only an
approximation of the Lua API. Most commands on strings therefore run in the gateway's handlers, and
scripts in its interpreter, so the two simulated servers give the same replies.
"""

import fnmatch
from collections.abc import Callable, Iterator
from contextlib import suppress
from importlib.util import find_spec
from typing import Any, NoReturn

from fakeredis._command_args_parsing import Int, Timeout
from fakeredis._commands import Signature
from fakeredis._core import CommandItem
from fakeredis._helpers import SimpleError, SimpleString, current_time
from fakeredis._socket import FakeSocket
from fakeredis._socket._resp import extract_command
from fakeredis.model import is_write_command

from kvctl.extensions.gateways.redis.atomic_commands import ATOMIC_COMMANDS, add_floats
from kvctl.extensions.gateways.redis.bit_commands import BIT_COMMANDS
from kvctl.extensions.gateways.redis.block import Block, BlockAbortedError
from kvctl.extensions.gateways.redis.expiry_commands import EXPIRY_COMMANDS
from kvctl.extensions.gateways.redis.lua_interpreter import LuaInterpreter, digest_of
from kvctl.extensions.gateways.redis.read_modify_write import ABSENT, Entry
from kvctl.extensions.gateways.redis.resp_encoder import OK, bulk, encode, error
from kvctl.extensions.gateways.redis.snapshot import Snapshot
from kvctl.gateway.settings import HOST, REDIS_PORT
from kvctl.text.install_hints import extra_hint, install_hint
from kvctl_node.errors import InvalidRequestError

_VALUE_BYTES_MAX = 512 << 20
_STRING_COMMANDS = {
    name.decode().lower()
    for table in (ATOMIC_COMMANDS, BIT_COMMANDS, EXPIRY_COMMANDS)
    for name in table
} | {"set", "getrange", "substr"}
_INEFFECTIVE = ("client pause", "client kill", "client unblock", "client reply", "config set")
"""fakeredis accepts these commands, but they would have no effect on a simulated connection."""
_OTHER_WRITES = ("eval", "evalsha", "fcall", "exec", "publish", "spublish")
"""Redis does not flag these commands as writes, but their effects matter in the same way."""
_HAS_LUA = hasattr(FakeSocket, "evalsha")
_BLMOVE = Signature("blmove", "blmove", (bytes, bytes, bytes, bytes, Timeout))  # type: ignore[arg-type]
_CONFIG_GET = Signature("config get", "config_get", (bytes,), (bytes,))
_COMMAND_LIST = Signature("command list", "command_list", ())  # type: ignore[arg-type]
_WAIT = Signature("wait", "wait", (Int, Int))  # type: ignore[arg-type]
_SETTINGS = {
    b"appendonly": b"no", b"bind": HOST.encode(), b"databases": b"16", b"maxclients": b"10000",
    b"maxmemory": b"0", b"maxmemory-policy": b"noeviction", b"notify-keyspace-events": b"",
    b"port": b"%d" % REDIS_PORT, b"proto-max-bulk-len": b"%d" % _VALUE_BYTES_MAX, b"save": b"",
}  # fmt: skip


class _Encoded(SimpleString):
    """A reply that is already encoded, in a type that fakeredis passes through."""


class CorrectedSocket(FakeSocket):
    """A connection that replies as Redis does, or records in `lacking` why it cannot."""

    lacking = ""
    """Why a command could not be executed.

    An error reply would not be enough, because a script or a transaction can hide it.
    """
    get_lua: Callable[[], LuaInterpreter]
    await_replicas: Callable[[int, int], int]

    def _lack(self, feature: str) -> NoReturn:
        self._give_up(f"the simulated server lacks {feature}")

    def _give_up(self, reason: str) -> NoReturn:
        self.lacking = self.lacking or reason
        raise SimpleError(f"ERR {self.lacking}")

    def _name_to_func(self, cmd_name: str) -> tuple[Any, Signature]:
        if cmd_name == "blmove":
            return self._blmove, _BLMOVE
        if cmd_name == "config get":
            return self._config_get, _CONFIG_GET
        if cmd_name == "command list":
            return self._command_list, _COMMAND_LIST
        if cmd_name == "wait":
            return self._wait, _WAIT
        equivalent = "exists" if cmd_name == "touch" else cmd_name
        try:
            function, signature = super()._name_to_func(equivalent)
        except SimpleError:
            function = None
        if cmd_name.startswith(("eval", "script")) and not _HAS_LUA:
            self._lack(f"Lua scripts without the lupa package; {extra_hint('lua')}")
        if function is None and cmd_name.startswith("json.") and not find_spec("jsonpath_ng"):
            self._lack(f"JSON commands without jsonpath-ng; {install_hint('jsonpath-ng')}")
        if function is None or cmd_name in _INEFFECTIVE:
            self._lack(f"the command {cmd_name.upper()}")
        return function, signature

    def _run_command(self, func: Any, sig: Signature, args: list[Any], from_script: bool) -> Any:
        # fakeredis executes a SET without options correctly, and faster than the gateway's handler.
        is_plain_set = sig.name == "set" and len(args) == 2
        if sig.name in _STRING_COMMANDS and not (is_plain_set or self._pubsub):
            with suppress(BlockAbortedError):
                return self._run_on_strings([sig.name.encode(), *args])
        database = self._db_num
        result = super()._run_command(func, sig, args, from_script)
        if sig.name.startswith(("eval", "fcall")):
            self.select(database)  # A script's SELECT lasts only until the script ends.
        # Clients build valid commands, so this is an option that fakeredis does not know.
        if getattr(result, "value", "") == "ERR syntax error" and sig.name not in ("set", "scan"):
            self._lack(f"an option of this {sig.name.upper()} command")
        return result

    def _run_on_strings(self, words: list[bytes]) -> _Encoded:
        """Run the gateway's handler. Raise `BlockAbortedError`, with no effect, if it cannot."""

        def load(key: bytes) -> Entry:
            if (item := self._db.get(key)) is None:
                return ABSENT
            if not isinstance(item.value, bytes):
                raise BlockAbortedError
            return Entry(item.value, None if item.expireat is None else round(item.expireat * 1000))

        snapshot = Snapshot(load, int(self._db.time * 1e6), _VALUE_BYTES_MAX)
        reply = snapshot.run(Block([words], self._resp_version), None)
        for key, (value, expires_ms) in snapshot.written.items():
            item = CommandItem(key, self._db, self._db.get(key))
            item.value = value
            item.expireat = None if expires_ms is None else expires_ms / 1000
            item.writeback()
        return _Encoded(reply)

    # ------------------------------------------------------------ other data types

    def sadd(self, key: CommandItem, *members: bytes) -> int:
        """Leave a set unmodified, and so unnoticed by WATCH, if it has all the members."""
        return 0 if all(m in key.value for m in members) else super().sadd(key, *members)

    def sintercard(self, count: int, *words: bytes) -> int:
        """Treat a missing key as an empty set, and not as one of the wrong type."""
        is_empty = 0 < count <= len(words) and any(key not in self._db for key in words[:count])
        return 0 if is_empty else super().sintercard(count, *words)

    def hincrbyfloat(self, key: CommandItem, field: bytes, amount: bytes) -> bytes:
        try:
            total = add_floats(key.value.get(field, b"0"), amount)
        except InvalidRequestError as cause:
            raise SimpleError(f"ERR {cause.message}") from None
        key.value.update({field: total}, clear_expiration=False)
        key.updated()
        return total

    def xdel(self, key: CommandItem, *ids: bytes) -> int:
        """Let WATCH notice the deletion."""
        count: int = super().xdel(key, *ids)
        if count:
            self._db.notify_watch(key.key)
        return count

    def xreadgroup(self, keyword: bytes, group: bytes, consumer: bytes, *options: bytes) -> Any:
        """Reply with NOGROUP for a missing stream, which tells a consumer to create its group."""
        names = [word.upper() for word in options]
        operands = options[names.index(b"STREAMS") + 1 :] if b"STREAMS" in names else ()
        for key in operands[: len(operands) // 2]:
            if key not in self._db:
                text = b"NOGROUP No such key '%b' or consumer group '%b'" % (key, group)
                raise SimpleError(
                    f"{text.decode(errors='replace')} in XREADGROUP with GROUP option"
                )
        # With RESP3, fakeredis replies with an empty map where Redis replies with nil.
        return super().xreadgroup(keyword, group, consumer, *options) or None

    def _xreadgroup(self, *arguments: Any, **options: Any) -> Any:
        """Reset the idle time of a pending entry that is read again. Ignore a deleted one."""
        reads = arguments[1]
        histories = [(group, dict(group.pel)) for group, _, start in reads if start != b">"]
        reply = super()._xreadgroup(*arguments, **options)
        for group, earlier in histories:
            for key, entry in earlier.items():
                if key not in group.stream:
                    group.pel[key] = entry
                elif group.pel[key].times_delivered > entry.times_delivered:
                    group.pel[key] = group.pel[key]._replace(time_read=current_time())
        return reply

    def _blmove(self, *arguments: Any) -> Any:
        """Replace fakeredis's BLMOVE, which does not wait for a missing list."""
        move, signature = self._name_to_func("lmove")
        *operands, timeout = arguments

        def attempt(is_first: bool) -> Any:
            moved = self._run_command(move, signature, operands, False)
            if isinstance(moved, Exception):
                raise moved
            return moved

        return self._blocking(timeout, attempt)

    # ------------------------------------------------------------ server

    def _config_get(self, *patterns: bytes) -> dict[bytes, bytes]:
        names = [name for glob in patterns for name in fnmatch.filter(_SETTINGS, glob.lower())]
        if not names:
            self._lack("this setting")
        return {name: _SETTINGS[name] for name in names}

    def _wait(self, replicas: int, timeout_ms: int) -> int:
        if timeout_ms < 0:
            raise SimpleError("ERR timeout is negative")
        return self.await_replicas(replicas, timeout_ms)

    def _command_list(self) -> list[bytes]:
        return [entry[0] for entry in self.command_()]

    # ------------------------------------------------------------ scripts

    def script_load(self, source: bytes, *extra: bytes) -> Any:
        try:
            outcome = self.get_lua().compile(source)
        except BlockAbortedError as reason:
            self._give_up(f"the script was not loaded because {reason}")
        return super().script_load(source, *extra) if outcome == OK else _Encoded(outcome)

    def evalsha(self, digest: bytes, *arguments: Any) -> Any:
        return super().evalsha(digest.lower(), *arguments)

    def eval(self, source: bytes, count: int, *words: bytes) -> Any:
        if not 0 <= count <= len(words):
            return super().eval(source, count, *words)  # This replies with the error.
        if self.script_exists(digest_of(source)) == [0]:
            loaded = self.script_load(source)
            if isinstance(loaded, _Encoded):  # The script does not compile.
                return loaded
        keys, argv = list(words[:count]), list(words[count:])
        protocol = self._resp_version
        try:
            return _Encoded(self.get_lua().run(source, keys, argv, protocol, self._call))
        except BlockAbortedError as reason:
            self._give_up(f"the script was aborted because {reason}")
        finally:
            self._script_resp = None

    def _call(self, words: list[bytes], protocol: int) -> bytes:
        """Execute a command of a script."""
        name, arguments = extract_command(words)
        function, signature = self._name_to_func(name)
        extra = len(arguments) - len(signature.fixed)
        left_over = extra % len(signature.repeat) if signature.repeat else extra
        if extra < 0 or left_over:
            return error("Wrong number of args calling Redis command from script")
        self._script_resp = protocol
        return encode_reply(self._run_command(function, signature, arguments, True), protocol)


def is_write(words: list[bytes]) -> bool:
    """Return whether a command can change data. For XGROUP, that depends on its subcommand."""
    name, _ = extract_command(words)
    return name in _OTHER_WRITES or is_write_command(name.encode())


def encode_reply(value: Any, protocol: int) -> bytes:
    """Encode the result of a command."""
    return b"".join(_encode(value, protocol))


def _encode(value: Any, protocol: int) -> Iterator[bytes]:
    if isinstance(value, _Encoded):
        yield value.value
    elif isinstance(value, SimpleString):
        yield b"+%b\r\n" % value.value
    elif isinstance(value, SimpleError):
        yield f"-{' '.join(value.value.splitlines())}\r\n".encode()
    elif isinstance(value, float):
        text = repr(value).removesuffix(".0").encode()
        yield b",%b\r\n" % text if protocol == 3 else bulk(text)
    elif isinstance(value, dict):
        yield b"%%%d\r\n" % len(value) if protocol == 3 else b"*%d\r\n" % (2 * len(value))
        for pair in value.items():
            for item in pair:
                yield from _encode(item, protocol)
    elif isinstance(value, list | tuple):
        yield b"*%d\r\n" % len(value)
        for item in value:
            yield from _encode(item, protocol)
    else:
        yield encode(value, protocol)
