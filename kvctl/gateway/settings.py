"""The Redis gateway's settings, and the file and socket handling that all gateways share.

Settings are stored on disk so that `kvctl up` can restart a gateway.
"""

from __future__ import annotations

import socket
from pathlib import Path
from typing import Final, Literal, TypeVar

import msgspec

from kvctl.paths import ClusterDirectory, write_private_file
from kvctl.text.sizes import format_size
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.errors import ConfigError
from kvctl_node.storage.disk import durable_file

SETTINGS_FILE: Final = "gateway.json"
HOST: Final = "127.0.0.1"
REDIS_PORT: Final = 6379
SECRET_BYTES_MAX = 1024 * 1024
BACKLOG: Final = 511

TransactionMode = Literal["reject", "batch"]
StructT = TypeVar("StructT", bound=msgspec.Struct)


class GatewaySettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of the Redis gateway."""

    port: int = REDIS_PORT
    """The port to listen on, on the loopback interface, or 0 for any free port."""
    password_file: str = ""
    """The path of a file whose first line is the password, or "" for no authentication."""
    transactions: TransactionMode = "reject"
    """What happens to a MULTI/EXEC block that cannot be atomic: `"reject"` fails it, and `"batch"`
    runs it as a pipeline."""
    scripts: bool = False
    """Whether to run Lua scripts, which can run code as the gateway's user. This requires the `lua`
    extra and a password, which is generated if there is no `password_file`."""
    allow_stale: bool = False
    """Whether a read without a quorum returns a possibly stale value, even if the cluster's
    `allow_stale` setting is off."""

    def password(self) -> bytes:
        """Return the password, or b"" if none is required.

        Raise `ConfigError` if the password file is unreadable or its first line is empty.
        """
        return read_secret(Path(self.password_file), "password") if self.password_file else b""


def read_settings(directory: ClusterDirectory) -> GatewaySettings | None:
    """Return the settings of a cluster's Redis gateway, or None if it has none."""
    return load_settings(directory.path / SETTINGS_FILE, GatewaySettings)


def write_settings(directory: ClusterDirectory, settings: GatewaySettings | None) -> None:
    """Save the Redis gateway's settings, or delete them if None. Raise `HomeError` on failure."""
    save_settings(directory.path / SETTINGS_FILE, settings)


def load_settings(path: Path, settings_type: type[StructT]) -> StructT | None:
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
    """Return the first line of a password or token file. Raise `ConfigError` if it has none."""
    try:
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
