"""The Redis gateway's settings, and the file and socket handling that all gateways share.

Settings are stored on disk so that `kvctl up` can restart a gateway.
"""

import re
import socket
from pathlib import Path
from typing import Final, Literal, NamedTuple

import msgspec

from kvctl.gateway.peer_auth import is_own_connection
from kvctl.paths import write_private_file
from kvctl.text.sizes import format_size
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.errors import ConfigError
from kvctl_node.storage.disk import durable_file

HOST: Final = "127.0.0.1"
REDIS_PORT: Final = 6379
_OWN_DESCRIPTOR: Final = re.compile(r"/dev/stdin\Z|/(dev|proc/self)/fd/")
SECRET_BYTES_MAX = 1024 * 1024
BACKLOG: Final = 511

TransactionMode = Literal["reject", "batch"]


class GatewaySettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of the Redis gateway."""

    port: int = REDIS_PORT
    """The port to listen on, on the loopback interface, or 0 for any free port."""
    password_file: str = ""
    """The path of a file whose first line is the password, or "" for a generated password. On
    Linux, your own processes need not send a generated password, unless `scripts` is set."""
    auth: bool = True
    """Whether to require a password. If False, every user of the machine can connect."""
    transactions: TransactionMode = "reject"
    """What happens to a MULTI/EXEC block that cannot be atomic: `"reject"` fails it, and `"batch"`
    runs it as a pipeline."""
    scripts: bool = False
    """Whether to run Lua scripts, which can run code as the gateway's user. This requires the `lua`
    extra, and every client must send the password."""
    allow_stale: bool = False
    """Whether a read without a quorum returns a possibly stale value, even if the cluster's
    `allow_stale` setting is off."""


class Access(NamedTuple):
    """Who may use a gateway."""

    secret: bytes = b""
    """The password or token, or b"" if the gateway is open to everyone."""
    trusts_owner: bool = False
    """Whether the connections of the gateway's own user need no secret."""

    def trusts(self, accepted: socket.socket) -> bool:
        """Return True if a connection that was just accepted needs no secret."""
        return not self.secret or (self.trusts_owner and is_own_connection(accepted))


def load_settings[StructT: msgspec.Struct](
    path: Path, settings_type: type[StructT]
) -> StructT | None:
    """Return the settings in a file, or None if the file is missing or unreadable."""
    try:
        return msgspec.json.decode(path.read_bytes(), type=settings_type)
    except (OSError, *DECODE_ERRORS):
        return None


def save_settings(path: Path, settings: msgspec.Struct | None) -> None:
    """Write a settings file, or delete it if `settings` is None. Raise `HomeError` on failure."""
    if settings is None:
        durable_file.remove_file(path)
    else:
        write_private_file(path, msgspec.json.encode(settings))


def listen(port: int) -> socket.socket:
    """Return a non-blocking socket that listens on loopback. Raises `ConfigError`."""
    try:
        listener = socket.create_server((HOST, port), backlog=BACKLOG)
    except OSError as error:
        raise ConfigError(f"cannot listen on port {port}: {error.strerror}") from error
    listener.setblocking(False)
    return listener


def read_secret(path: Path, noun: str) -> bytes:
    """Return the first line of a password or token file. Raise `ConfigError` if it has none.

    Several processes read the file, so a pipe or one of this process's descriptors is rejected.
    """
    try:
        if _OWN_DESCRIPTOR.match(str(path)) or path.is_fifo() or path.is_char_device():
            raise ConfigError(
                f"{noun} file {path} must be a regular file, because the gateway reads it each "
                "time that it starts",
                hint=f"save the {noun} in a file that only you can read, and specify that file",
            )
        with path.open("rb") as file:
            [first_line, *_] = file.readline(SECRET_BYTES_MAX + 1).splitlines() or [b""]
    except OSError as error:
        raise ConfigError(f"cannot read {noun} file {path}: {error.strerror}") from error
    if not first_line:
        raise ConfigError(f"the first line of {noun} file {path} is empty")
    if len(first_line) > SECRET_BYTES_MAX:
        raise ConfigError(
            f"the first line of {noun} file {path} is longer than {format_size(SECRET_BYTES_MAX)}",
            hint=f"specify a file whose first line is the {noun}",
        )
    return first_line
