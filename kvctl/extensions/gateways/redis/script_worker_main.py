"""The worker process, which serves `script_worker` on standard input until the gateway exits."""

import resource
import signal
import socket
import sys
from contextlib import suppress
from typing import Final

from msgspec import msgpack

from kvctl.extensions.gateways.redis.block import Attempt
from kvctl.extensions.gateways.redis.lua_interpreter import LuaInterpreter
from kvctl.extensions.gateways.redis.script_worker import CPU_S_MAX, HEADER_BYTES, frame
from kvctl.extensions.gateways.redis.snapshot import run_attempt

PROCESS_BYTES_MAX: Final = 1024 * 1024 * 1024
"""A limit for the memory outside the Lua heap, such as copies of a command's arguments."""


def main() -> None:
    """Run each attempt that arrives, and send back its result."""
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    with suppress(ValueError):  # The inherited limit is lower, or macOS rejects this one.
        resource.setrlimit(resource.RLIMIT_DATA, (PROCESS_BYTES_MAX, PROCESS_BYTES_MAX))
    signal.signal(signal.SIGPROF, signal.SIG_DFL)
    lua = LuaInterpreter()
    gateway = socket.socket(fileno=sys.stdin.fileno())
    with gateway, gateway.makefile("rb") as requests, suppress(ConnectionError):
        while size := int.from_bytes(requests.read(HEADER_BYTES)):
            attempt = msgpack.decode(requests.read(size), type=Attempt)
            signal.setitimer(signal.ITIMER_PROF, CPU_S_MAX)
            result = run_attempt(attempt, lua)
            signal.setitimer(signal.ITIMER_PROF, 0)
            gateway.sendall(frame(result))


if __name__ == "__main__":
    main()
