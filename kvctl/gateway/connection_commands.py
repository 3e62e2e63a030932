"""Connection and server commands, such as PING, AUTH, HELLO, CLIENT, INFO and CONFIG."""

from __future__ import annotations

import hmac
import os
from typing import Final

import psutil

from kvctl import __version__
from kvctl.client.clock import monotonic
from kvctl.gateway.context import Command, Store
from kvctl.gateway.resp_encoder import OK, PONG, Value
from kvctl.gateway.scan_commands import Pattern
from kvctl.gateway.session import CONNECTIONS_MAX, Answer, Session
from kvctl.gateway.settings import HOST

REDIS_VERSION: Final = "7.2.0"
"""The advertised Redis version, which clients use to decide which commands to send."""
_WRONG = "invalid username-password pair or user is disabled."
_NO_PASSWORD = (
    "AUTH <password> called without any password configured for the default user. "
    "Are you sure your configuration is correct?"
)
"""Redis's exact wording, which ioredis matches to continue and redis-py to classify the error."""


def _ping(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    if len(arguments) == 1:
        answer.data = PONG
    else:
        answer.say(arguments[1])


def _echo(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    answer.say(arguments[1])


def _quit(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    answer.data = OK
    answer.session.ends = True


def _auth(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    if len(arguments) > 3:
        answer.refuse("syntax error: expected AUTH [username] password")
    elif not store.password and len(arguments) == 2:
        answer.refuse(_NO_PASSWORD)
    elif _log_in(store, answer.session, arguments[1:]):
        answer.data = OK
    else:
        answer.refuse(_WRONG, "WRONGPASS")


def _log_in(store: Store, session: Session, words: list[bytes]) -> bool:
    """Check `[user, password]` or `[password]`, and return True on success.

    The only user is `default`. If the gateway has no password, any credentials are accepted.
    """
    if not store.password:
        return True
    user, password = words if len(words) == 2 else (b"default", words[0])
    is_valid = hmac.compare_digest(password, store.password) and user == b"default"
    if is_valid:
        session.admit(authenticated=True)
    return is_valid


def _hello(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Handle `HELLO [2|3 [AUTH user password] [SETNAME name]]`."""
    session = answer.session
    options = arguments[2:]
    if len(arguments) > 1 and arguments[1] not in (b"2", b"3"):
        answer.refuse("unsupported protocol version", "NOPROTO")
        return
    while options:
        option = options[0].upper()
        if option == b"AUTH" and len(options) >= 3:
            if not _log_in(store, session, options[1:3]):
                answer.refuse(_WRONG, "WRONGPASS")
                return
            options = options[3:]
        elif option == b"SETNAME" and len(options) >= 2:
            session.name = options[1]
            options = options[2:]
        else:
            answer.refuse("syntax error in HELLO")
            return
    if not session.authenticated:
        answer.refuse(
            "HELLO must be called with the password: HELLO 3 AUTH default <password>", "NOAUTH"
        )
        return
    if len(arguments) > 1:
        session.protocol = answer.protocol = int(arguments[1])
    answer.say(
        {
            "server": "redis",
            "version": REDIS_VERSION,
            "proto": session.protocol,
            "id": session.number,
            "mode": "standalone",
            "role": "master",
            "modules": [],
        }
    )


def _reset(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Restore the connection's initial state. Pools send RESET before reusing a connection."""
    if answer.session.multi is not None:
        answer.session.multi.tell()
    answer.session.reset()
    answer.session.admit(authenticated=not store.password)
    answer.data = b"+RESET\r\n"


def _select(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    if arguments[1] == b"0":
        answer.data = OK
    else:
        answer.refuse("only database 0 is supported; use a second cluster for a separate database")


def _client(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    session, action = answer.session, arguments[1].upper()
    if action in (b"NO-EVICT", b"NO-TOUCH"):
        answer.data = OK
    elif action == b"SETINFO" and len(arguments) == 4:
        session.library[_text(arguments[2]).lower()] = _text(arguments[3])
        answer.data = OK
    elif action == b"SETNAME" and len(arguments) == 3:
        session.name = arguments[2]
        answer.data = OK
    elif action == b"GETNAME":
        answer.say(session.name or None)
    elif action == b"ID":
        answer.say(session.number)
    elif action == b"INFO":
        answer.say(_client_line(store, session))
    elif action == b"LIST":
        answer.say("".join(_client_line(store, listed) for listed in _listed(store, arguments[2:])))
    else:
        answer.refuse("CLIENT supports only SETNAME, GETNAME, SETINFO, ID, INFO and LIST")


def _listed(store: Store, words: list[bytes]) -> list[Session]:
    """Apply a CLIENT LIST filter, `ID id ...` or `TYPE type`. All clients have type `normal`."""
    sessions = list(store.sessions.values())
    if words and words[0].upper() == b"ID":
        return [session for session in sessions if b"%d" % session.number in words[1:]]
    return [] if words[1:] and words[1].lower() != b"normal" else sessions


def _client_line(store: Store, session: Session) -> str:
    """Format a line for CLIENT INFO or CLIENT LIST.

    It includes every field that older versions of redis-py expect, because they fail if one is
    missing.
    """
    now = monotonic()
    fields = {
        "id": session.number,
        "addr": session.address,
        "laddr": f"{HOST}:{store.port}",
        "name": _text(session.name),
        "age": int(now - session.began_at),
        "idle": int(now - session.heard_at),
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


def _text(word: bytes) -> str:
    """Decode a value and replace whitespace with underscores for use in a `name=value` list."""
    return "_".join(word.decode("utf-8", "replace").split())


def _command(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Handle COMMAND, which redis-cli and other clients use to learn which arguments are keys."""
    action = arguments[1].upper() if len(arguments) > 1 else b"INFO"
    names = [name.upper() for name in arguments[2:]] or list(store.table)
    if action == b"COUNT":
        answer.say(len(store.table))
    elif action == b"LIST":
        answer.say([name.lower() for name in store.table])
    elif action == b"INFO":
        answer.say([_described(name, store.table.get(name)) for name in names])
    elif action == b"DOCS":
        answer.say({})
    else:
        answer.refuse("COMMAND supports only COUNT, LIST, INFO and DOCS")


def _described(name: bytes, command: Command | None) -> Value:
    if command is None:
        return None
    flags: list[Value] = ["write" if command.writes else "readonly"]
    categories: list[Value] = ["@write" if command.writes else "@read"]
    # Redis 7 appends tips, key specifications and subcommands, which RESP3 clients index into.
    return [name.lower(), command.arity, flags, *command.keys, categories, [], [], []]


def _info(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    quorum = store.config.quorum
    sections: dict[str, dict[str, object]] = {
        "Server": {
            "redis_version": REDIS_VERSION,
            "redis_mode": "standalone",
            "arch_bits": 64,
            "process_id": os.getpid(),
            "tcp_port": store.port,
            "uptime_in_seconds": store.uptime_s,
            "kvctl_version": __version__,
            "kvctl_cluster": store.config.name,
            "kvctl_quorum": f"n={quorum.n},r={quorum.r},w={quorum.w},mode={quorum.mode}",
        },
        "Clients": {"connected_clients": len(store.sessions), "blocked_clients": 0},
        "Memory": {"used_memory": psutil.Process().memory_info().rss},
        "Stats": {
            "total_connections_received": store.accepted,
            "total_commands_processed": store.commands,
        },
        "Replication": {"role": "master", "connected_slaves": 0},
        "Cluster": {"cluster_enabled": 0},
    }
    requested = {argument.decode("ascii", "replace").lower() for argument in arguments[1:]}
    everything = not requested or requested & {"all", "default", "everything"}
    lines = []
    for title, fields in sections.items():
        if everything or title.lower() in requested:
            lines += [f"# {title}", *(f"{name}:{value}" for name, value in fields.items()), ""]
    answer.say("\r\n".join(lines))


def _config(store: Store, answer: Answer, arguments: list[bytes]) -> None:
    """Handle `CONFIG GET` for the Redis settings that clients commonly read."""
    if arguments[1].upper() != b"GET" or len(arguments) < 3:
        answer.refuse(
            "CONFIG supports only GET <pattern>; use `kvctl config set NAME=VALUE` to change "
            "cluster settings"
        )
        return
    settings = {
        "databases": "1",
        "bind": HOST,
        "maxclients": str(CONNECTIONS_MAX),
        "maxmemory": "0",
        "save": "",
        "appendonly": "yes",
        "port": str(store.port),
        "proto-max-bulk-len": str(store.config.limits.value_bytes_max),
    }
    patterns = [Pattern(glob.lower()) for glob in arguments[2:]]
    answer.say(
        {
            name: value
            for name, value in settings.items()
            if any(pattern.fitting([name.encode()]) for pattern in patterns)
        }
    )


CONNECTION_COMMANDS = {
    b"PING": Command(_ping, -1),
    b"ECHO": Command(_echo, 2),
    b"QUIT": Command(_quit, -1),
    b"RESET": Command(_reset, 1),
    b"AUTH": Command(_auth, -2),
    b"HELLO": Command(_hello, -1),
    b"SELECT": Command(_select, 2),
    b"CLIENT": Command(_client, -2),
    b"COMMAND": Command(_command, -1),
    b"INFO": Command(_info, -1),
    b"CONFIG": Command(_config, -2),
}
FOR_STRANGERS: Final = (b"AUTH", b"HELLO", b"QUIT", b"RESET")
"""The commands that are allowed before authentication."""
