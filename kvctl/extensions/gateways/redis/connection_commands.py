"""Connection and server commands, such as PING, AUTH, HELLO, CLIENT and CONFIG."""

import hmac
import re
from typing import Final

from kvctl.client.clock import monotonic
from kvctl.extensions.gateways.redis.command_context import (
    BlockCommand,
    GatewayContext,
    KeyContext,
    RedisCommand,
)
from kvctl.extensions.gateways.redis.resp_encoder import OK, PONG, Value
from kvctl.extensions.gateways.redis.resp_parser import parse_int
from kvctl.extensions.gateways.redis.scan_commands import Pattern
from kvctl.extensions.gateways.redis.session import CONNECTIONS_MAX, RedisSession, ReplySlot
from kvctl.gateway.settings import HOST
from kvctl_node.causality.crdt import parse_integer
from kvctl_node.errors import InvalidRequestError, StoreError

REDIS_VERSION: Final = "7.2.0"
"""The advertised Redis version, which clients use to decide which commands to send."""
_WRONG_PASSWORD = "invalid username-password pair or user is disabled."
_NO_PASSWORD = (
    "AUTH <password> called without any password configured for the default user. "
    "Are you sure your configuration is correct?"
)
"""Redis's exact wording, which ioredis matches to continue and redis-py to classify the error."""


_CLIENT_ARITY: Final = {
    b"GETNAME": 2,
    b"ID": 2,
    b"INFO": 2,
    b"SETNAME": 3,
    b"NO-EVICT": 3,
    b"NO-TOUCH": 3,
    b"SETINFO": 4,
}
_PRINTABLE: Final = re.compile(rb"[!-~]*")
_CLIENT_TYPES: Final = (b"normal", b"master", b"replica", b"slave", b"pubsub")


def _arity_error(*names: bytes) -> InvalidRequestError:
    label = b"|".join(names).decode().lower()
    return InvalidRequestError(f"wrong number of arguments for '{label}' command")


def _printable(value: bytes, subject: str) -> bytes:
    """Return a value that CLIENT LIST will show. Raise if it could break that format."""
    if not _PRINTABLE.fullmatch(value):
        raise InvalidRequestError(
            f"{subject} cannot contain spaces, newlines or special characters."
        )
    return value


def _ping(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    if len(arguments) == 1:
        reply.data = PONG
    elif len(arguments) == 2:
        reply.set_value(arguments[1])
    else:
        raise _arity_error(b"ping")


def _echo(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    reply.set_value(arguments[1])


def _time(gateway: KeyContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    def on_time(error: StoreError | None) -> None:
        reply.complete(error or [str(part) for part in divmod(gateway.now_us(), 1_000_000)])

    gateway.refresh_time(on_time)


def _quit(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    reply.data = OK
    reply.session.closing = True


def _auth(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    if len(arguments) > 3:
        reply.set_error("syntax error: expected AUTH [username] password")
    elif not gateway.access.secret and len(arguments) == 2:
        reply.set_error(_NO_PASSWORD)
    elif _authenticate(gateway, reply.session, arguments[1:]):
        reply.data = OK
    else:
        reply.set_error(_WRONG_PASSWORD, "WRONGPASS")


def _authenticate(gateway: GatewayContext, session: RedisSession, credentials: list[bytes]) -> bool:
    """Check `[user, password]` or `[password]`, and return True on success.

    The only user is `default`. If the connection needs no password, any credentials are accepted.
    """
    if session.is_trusted:
        return True
    user, password = credentials if len(credentials) == 2 else (b"default", credentials[0])
    is_valid = hmac.compare_digest(password, gateway.access.secret) and user == b"default"
    if is_valid:
        session.set_authenticated(authenticated=True)
    return is_valid


def _hello(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle `HELLO [2|3 [AUTH user password] [SETNAME name]]`."""
    session = reply.session
    options, name = arguments[2:], session.name
    if len(arguments) > 1 and parse_integer(arguments[1]) is None:
        raise InvalidRequestError("Protocol version is not an integer or out of range")
    if len(arguments) > 1 and arguments[1] not in (b"2", b"3"):
        reply.set_error("unsupported protocol version", "NOPROTO")
        return
    while options:
        option = options[0].upper()
        if option == b"AUTH" and len(options) >= 3:
            if not _authenticate(gateway, session, options[1:3]):
                reply.set_error(_WRONG_PASSWORD, "WRONGPASS")
                return
            options = options[3:]
        elif option == b"SETNAME" and len(options) >= 2:
            name = _printable(options[1], "Client names")
            options = options[2:]
        else:
            reply.set_error(f"Syntax error in HELLO option '{_field_text(options[0][:64])}'")
            return
    if not session.authenticated:
        reply.set_error(
            "HELLO must be called with the password: HELLO 3 AUTH default <password>", "NOAUTH"
        )
        return
    session.name = name
    if len(arguments) > 1:
        session.protocol = reply.protocol = int(arguments[1])
    reply.set_value(
        {
            "server": "redis",
            "version": REDIS_VERSION,
            "proto": session.protocol,
            "id": session.id,
            "mode": "standalone",
            "role": "master",
            "modules": [],
        }
    )


def _reset(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Restore the connection's initial state. Pools send RESET before reusing a connection."""
    reply.session.reset()
    reply.session.set_authenticated(authenticated=reply.session.is_trusted)
    reply.data = b"+RESET\r\n"


def _select(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    if parse_int(arguments[1]) != 0:
        raise InvalidRequestError(
            "DB index is out of range: only database 0 is supported; use a key prefix or a second "
            "cluster for a separate database"
        )
    reply.session.has_failed_select = False
    reply.data = OK


def _client(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    session, action = reply.session, arguments[1].upper()
    if len(arguments) != _CLIENT_ARITY.get(action, len(arguments)):
        raise _arity_error(b"client", action)
    if action in (b"NO-EVICT", b"NO-TOUCH"):
        if arguments[2].upper() not in (b"ON", b"OFF"):
            raise InvalidRequestError("syntax error")
        reply.data = OK
    elif action == b"SETINFO":
        field = _field_text(arguments[2][:64])
        if field.lower() not in session.library:
            raise InvalidRequestError(f"Unrecognized option '{field}'")
        session.library[field.lower()] = _printable(arguments[3], field).decode()
        reply.data = OK
    elif action == b"SETNAME":
        session.name = _printable(arguments[2], "Client names")
        reply.data = OK
    elif action == b"GETNAME":
        reply.set_value(session.name or None)
    elif action == b"ID":
        reply.set_value(session.id)
    elif action == b"INFO":
        reply.set_value(_client_line(gateway, session))
    elif action == b"LIST":
        reply.set_value(
            "".join(
                _client_line(gateway, listed) for listed in _filter_sessions(gateway, arguments[2:])
            )
        )
    else:
        reply.set_error("CLIENT supports only SETNAME, GETNAME, SETINFO, ID, INFO and LIST")


def _filter_sessions(gateway: GatewayContext, filters: list[bytes]) -> list[RedisSession]:
    """Apply a CLIENT LIST filter, `ID id ...` or `TYPE type`. All clients have type `normal`."""
    sessions = list(gateway.sessions.values())
    if not filters:
        return sessions
    if filters[0].upper() == b"ID" and len(filters) > 1:
        ids = set(map(parse_integer, filters[1:]))
        if None in ids:
            raise InvalidRequestError("Invalid client ID")
        return [session for session in sessions if session.id in ids]
    if filters[0].upper() != b"TYPE" or len(filters) != 2:
        raise InvalidRequestError("syntax error")
    if filters[1].lower() not in _CLIENT_TYPES:
        raise InvalidRequestError(f"Unknown client type '{_field_text(filters[1][:64])}'")
    return sessions if filters[1].lower() == b"normal" else []


def _client_line(gateway: GatewayContext, session: RedisSession) -> str:
    """Format a line for CLIENT INFO or CLIENT LIST.

    It includes every field that older versions of redis-py expect, because they fail if one is
    missing.
    """
    now = monotonic()
    fields = {
        "id": session.id,
        "addr": session.address,
        "laddr": f"{HOST}:{gateway.port}",
        "name": session.name.decode(),
        "age": int(now - session.connected_at),
        "idle": int(now - session.last_read_at),
        "flags": "N",
        "db": 0,
        **dict.fromkeys(("sub", "psub", "ssub"), 0),
        "multi": -1,
        **dict.fromkeys(("qbuf", "qbuf-free", "argv-mem", "obl", "oll"), 0),
        "omem": len(session.unsent),
        "tot-mem": len(session.unsent),
        "user": "default",
        "resp": session.protocol,
        **session.library,
    }
    return " ".join(f"{name}={value}" for name, value in fields.items()) + "\n"


def _field_text(value: bytes) -> str:
    """Decode an argument for an error message, replacing whitespace with underscores."""
    return "_".join(value.decode("utf-8", "replace").split())


def _command(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle COMMAND, which redis-cli and other clients use to learn which arguments are keys."""
    action = arguments[1].upper() if len(arguments) > 1 else b"INFO"
    names = [name.upper() for name in arguments[2:]] or list(gateway.command_table)
    if action == b"COUNT":
        if len(arguments) > 2:
            raise _arity_error(b"command", action)
        reply.set_value(len(gateway.command_table))
    elif action == b"LIST":
        reply.set_value(list(_filter_commands(gateway, arguments[2:])))
    elif action == b"INFO":
        reply.set_value([_command_info(name, gateway.command_table.get(name)) for name in names])
    elif action == b"DOCS":
        reply.set_value({})
    else:
        reply.set_error("COMMAND supports only COUNT, LIST, INFO and DOCS")


def _filter_commands(gateway: GatewayContext, filters: list[bytes]) -> list[bytes]:
    """Apply a COMMAND LIST filter, `FILTERBY MODULE|ACLCAT|PATTERN value`."""
    names = [name.lower() for name in gateway.command_table]
    match [word.lower() for word in filters]:
        case []:
            return names
        case [b"filterby", b"pattern", glob]:
            return Pattern(glob).filter(names)
        case [b"filterby", b"aclcat", b"read" | b"write" as category]:
            writes = category == b"write"
            return [name for name in names if gateway.command_table[name.upper()].writes == writes]
        case [b"filterby", b"module" | b"aclcat", _]:
            return []
    raise InvalidRequestError("syntax error")


def _command_info(name: bytes, command: RedisCommand | None) -> Value:
    if command is None:
        return None
    flags: list[Value] = ["write" if command.writes else "readonly"]
    categories: list[Value] = ["@write" if command.writes else "@read"]
    # Redis 7 appends tips, key specifications and subcommands, which RESP3 clients index into.
    return [name.lower(), command.arity, flags, *command.keys, categories, [], [], []]


def _config(gateway: GatewayContext, reply: ReplySlot, arguments: list[bytes]) -> None:
    """Handle `CONFIG GET` for the Redis settings that clients commonly read."""
    if arguments[1].upper() != b"GET":
        reply.set_error(
            "CONFIG supports only GET <pattern>; use `kvctl config set NAME=VALUE` to change "
            "cluster settings"
        )
        return
    if len(arguments) < 3:
        raise _arity_error(b"config", b"get")
    settings = {
        "databases": "1",
        "bind": HOST,
        "maxclients": str(CONNECTIONS_MAX),
        "maxmemory": "0",
        "save": "",
        "appendonly": "yes",
        "port": str(gateway.port),
        "proto-max-bulk-len": str(gateway.config.limits.value_bytes_max),
    }
    patterns = [Pattern(glob.lower()) for glob in arguments[2:]]
    reply.set_value(
        {
            name: value
            for name, value in settings.items()
            if any(pattern.filter([name.encode()]) for pattern in patterns)
        }
    )


CONNECTION_COMMANDS = {
    b"PING": BlockCommand(_ping, -1),
    b"ECHO": BlockCommand(_echo, 2),
    b"TIME": BlockCommand(_time, 1),
    b"QUIT": RedisCommand(_quit, -1),
    b"RESET": RedisCommand(_reset, 1),
    b"AUTH": RedisCommand(_auth, -2),
    b"HELLO": RedisCommand(_hello, -1),
    b"SELECT": RedisCommand(_select, 2),
    b"CLIENT": RedisCommand(_client, -2),
    b"COMMAND": RedisCommand(_command, -1),
    b"CONFIG": RedisCommand(_config, -2),
}
NO_AUTH_COMMANDS: Final = (b"AUTH", b"HELLO", b"QUIT", b"RESET")
"""The commands that are allowed before authentication."""
