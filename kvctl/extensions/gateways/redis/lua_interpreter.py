"""The Lua 5.1 interpreter for scripts, whose Redis API is defined in `script_api.lua`.

This is not a security boundary. The limits and the restricted globals catch mistakes, but lupa's
Lua has known memory-safety bugs, so the author of a script can run code as this process's user.
"""

import json
import math
import random
from collections.abc import Callable
from decimal import Context, Decimal
from functools import cache
from hashlib import sha1
from importlib import import_module, resources
from typing import Any, Final, NamedTuple

from kvctl.extensions.gateways.redis.block import BlockAbortedError

_DOUBLE_DIGITS: Final = Context(prec=17)
_RANDOM_STATE_BITS: Final = 48


class ScriptLimits(NamedTuple):
    """The limits on the resources that one script may use."""

    instructions: int = 10_000_000
    calls: int = 5000
    memory_bytes: int = 64 << 20
    is_local: bool = False
    """Whether the scripts come from a test in this process, rather than from a gateway's clients.

    Such scripts may also use globals that can evade the other limits, such as `coroutine`.
    """


GATEWAY_LIMITS: Final = ScriptLimits()


def digest_of(source: bytes) -> bytes:
    """Return the SHA-1 digest, in hexadecimal, that identifies a script."""
    return sha1(source, usedforsecurity=False).hexdigest().encode()


def _format_number(number: float) -> bytes:
    """Format a command's argument as Redis 7.2 does, with the fewest digits that identify it."""
    if not math.isfinite(number):
        sign = b"-" if math.copysign(1, number) < 0 else b""
        return sign + b"%f" % abs(number)
    decimal = Decimal(repr(float(number))).normalize(_DOUBLE_DIGITS)
    exponent = decimal.adjusted() - len(decimal.as_tuple().digits) + 1
    is_plain = -7 < exponent <= 7 or (exponent < 0 and abs(decimal.adjusted()) < 4)
    return format(decimal, "f" if is_plain else "E").lower().encode()


@cache
def _api_bytecode() -> bytes:
    """Compile the API once, because a simulated test creates an interpreter in every run."""
    source = resources.files(__package__).joinpath("script_api.lua").read_bytes()
    state = import_module("lupa.lua51").LuaRuntime(encoding=None)
    bytecode: bytes = state.execute(b"return string.dump(assert(loadstring(..., '=api')))", source)
    return bytecode


class LuaInterpreter:
    """A Lua state that runs one script at a time. It requires the lupa package."""

    def __init__(self, seed: int | None = None, limits: ScriptLimits = GATEWAY_LIMITS) -> None:
        """`seed` determines the results of `math.random`."""
        self._lupa = import_module("lupa.lua51")
        self._rng = random.Random(seed)
        self._limits = limits
        self._out_of_memory = f"it exceeded the memory limit of {limits.memory_bytes >> 20} MiB"
        self._reset()

    def compile(self, source: bytes) -> bytes:
        """Return OK or the syntax error as an encoded reply. Raises `BlockAbortedError`."""
        return self._invoke(self._compile, source)

    def run(
        self,
        source: bytes,
        keys: list[bytes],
        argv: list[bytes],
        protocol: int,
        call: Callable[[list[bytes], int], bytes],
    ) -> bytes:
        """Run a script and return its encoded reply. Raises `BlockAbortedError`.

        `call` executes a command and returns its reply in the given protocol. If it raises an
        exception, the script ends even inside `pcall`, and the exception propagates.
        """
        raised: list[BaseException] = []

        def execute(version: int, *words: bytes) -> bytes | None:
            try:
                return call(list(words), version)
            except BaseException as error:  # noqa: BLE001 - raised again below
                raised.append(error)
                return None

        # lupa builds tables outside a protected call, where running out of memory is fatal.
        if sum(len(word) + 128 for word in (*keys, *argv)) > self._limits.memory_bytes // 2:
            raise BlockAbortedError(self._out_of_memory)
        tables = self._state.table_from(keys), self._state.table_from(argv)
        seed = self._rng.getrandbits(_RANDOM_STATE_BITS)
        try:
            return self._invoke(self._run, source, *tables, execute, protocol, seed)
        except BlockAbortedError:
            if raised:
                raise raised[0] from raised[0].__cause__
            raise

    def _invoke(self, function: Callable[..., bytes], *arguments: object) -> bytes:
        try:
            return function(*arguments)
        except self._lupa.LuaError as error:
            self._reset()
            reason = self._out_of_memory if isinstance(error, MemoryError) else str(error)
            raise BlockAbortedError(reason.partition("\n")[0]) from None

    def _reset(self) -> None:
        self._state = self._lupa.LuaRuntime(
            encoding=None,
            register_eval=False,
            register_builtins=False,
            max_memory=self._limits.memory_bytes,
        )
        self._compile, self._run = self._state.execute(
            _api_bytecode(),
            self._limits.instructions,
            self._limits.calls,
            self._limits.is_local,
            self._out_of_memory.encode(),
            digest_of,
            _format_number,
            self._decode_json,
        )

    def _decode_json(self, text: bytes, null: object) -> object:
        """Return the Lua value of a JSON document, or None if it is invalid."""

        def convert(value: Any) -> object:
            if isinstance(value, dict):
                return self._state.table_from({convert(k): convert(v) for k, v in value.items()})
            if isinstance(value, list):
                return self._state.table_from([convert(item) for item in value])
            if isinstance(value, str):
                return value.encode(errors="surrogateescape")
            return null if value is None else value

        try:
            document = text.decode(errors="surrogateescape")
            return convert(json.loads(document, parse_int=float, strict=False))
        except ValueError:
            return None
