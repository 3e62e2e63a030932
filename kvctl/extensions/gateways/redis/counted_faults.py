"""Faults with `--first N` on a Redis connection, which count commands instead of TCP reads.

While such a fault has messages left, a counted command starts only after all earlier replies have
been sent. The connection's next write is then that command's reply, however the client's pipeline
was split into packets.
"""

import time
from collections.abc import Iterator
from typing import Final

from kvctl.extensions.gateways.redis.connection_commands import CONNECTION_COMMANDS
from kvctl.extensions.gateways.redis.dispatch import COMMANDS
from kvctl.extensions.gateways.redis.session import RedisSession
from kvctl.tcp_faults.faulty_socket import FaultySocket
from kvctl.tcp_faults.streams import ClientFaults
from kvctl_node.runtime.faults.link_faults import Disruption

NOT_YET: Final[list[bytes]] = []
"""Yielded in place of a command that must wait. The server asks again in its next iteration."""
_KEYLESS: Final = {b"INFO", b"MULTI", b"EXEC", b"DISCARD", b"UNWATCH", b"SCRIPT"}
_COUNTED: Final = COMMANDS.keys() - CONNECTION_COMMANDS.keys() - _KEYLESS


def apply_counted_faults(
    commands: Iterator[list[bytes]],
    session: RedisSession,
    sock: FaultySocket,
    faults: ClientFaults,
) -> Iterator[list[bytes]]:
    """Yield the commands that arrive, each when it is due, and mark their replies' fate."""
    received_s = time.monotonic()
    for arguments in commands:
        if sock.requests.is_doomed:
            return
        if faults.is_counting and _is_counted(session, arguments) and not sock.replies.is_doomed:
            while session.replies or session.unsent:
                yield NOT_YET
            effect = faults.requests.claim()
            if isinstance(effect, Disruption):
                sock.requests.disrupt(effect)
                return
            while time.monotonic() < received_s + effect:
                yield NOT_YET
            sock.replies.next_effect = faults.replies.claim()
        yield arguments


def _is_counted(session: RedisSession, arguments: list[bytes]) -> bool:
    """Return whether a command reads or writes keys. A transaction does so at its EXEC."""
    if not (arguments and session.authenticated):
        return False
    name = arguments[0].upper()
    return name in _COUNTED if session.transaction is None else name == b"EXEC"
