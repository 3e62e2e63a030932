"""The description of a refused command in the gateway's `error_log`, without its values."""

from typing import Final

from kvctl.extensions.gateways.error_log import ErrorLog
from kvctl.extensions.gateways.redis.dispatch import COMMANDS
from kvctl.extensions.gateways.redis.resp_encoder import NO_SCRIPT, UnsupportedReply, label
from kvctl.extensions.gateways.redis.session import RedisSession

_KEYS_MAX: Final = 3
_SCRIPT_COMMANDS: Final = (b"EVAL", b"EVALSHA", b"SCRIPT")
_GATEWAY_ERRORS: Final = (
    b"-ERR the script had no effect because ",
    b"-INDETERMINATE ",
    b"-NOAUTH ",
    b"-UNAVAILABLE ",
)
"""Any other reply to a script can quote its source, its arguments or the data that it has read."""
_PROBE: Final = [b"CLIENT", b"MAINT_NOTIFICATIONS"]
"""redis-py sends this on every connection, and expects that it may fail."""


def is_refusal(session: RedisSession, arguments: list[bytes] | None, reply: bytes) -> bool:
    """Return True if an error reply is due to a missing or wrong password.

    PING does not count, because health checks send it without a password.
    """
    if arguments is None:  # Until a client has authenticated, the parser rejects large values.
        return not session.authenticated
    return reply.startswith((b"-NOAUTH ", b"-WRONGPASS ")) and arguments[0].upper() != b"PING"


def log_error_reply(log: ErrorLog, arguments: list[bytes] | None, reply: bytes) -> None:
    """Log an error reply, unless clients routinely cause it. `arguments` is None for bad input."""
    if arguments is None:
        log.add("invalid input", "ERR Protocol error")
        return
    if reply == NO_SCRIPT or arguments[:2] == _PROBE:
        return
    name = arguments[0].upper()
    keys = COMMANDS[name].keys_in(arguments) if name in COMMANDS else []
    words = [name, *keys[:_KEYS_MAX], *([b"..."] if len(keys) > _KEYS_MAX else [])]
    text = reply[1:].decode(errors="replace").rstrip()
    is_from_gateway = isinstance(reply, UnsupportedReply) or reply.startswith(_GATEWAY_ERRORS)
    if name in _SCRIPT_COMMANDS and not is_from_gateway:
        text = "an error from the script, which is not shown because it can contain values"
    log.add(" ".join(map(label, words)), text)
