"""Gateway settings, which are stored on disk so that `kvctl up` can restart the gateway."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from kvctl.paths import ClusterDirectory, write_private_file
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.errors import ConfigError

SETTINGS_FILE: Final = "gateway.json"
LOG_FILE: Final = "deferred-gateway.log"
HOST: Final = "127.0.0.1"
REDIS_PORT: Final = 6379


class GatewaySettings(msgspec.Struct, frozen=True, kw_only=True):
    """The port and password that Redis clients use to connect to the cluster."""

    port: int = REDIS_PORT
    password_file: str = ""
    """The path of a file whose first line is the password, or "" for no authentication."""

    def password(self) -> bytes:
        """Return the password, or b"" if none is required.

        Raise `ConfigError` if the password file is unreadable or its first line is empty.
        """
        if not self.password_file:
            return b""
        try:
            [first_line, *_] = Path(self.password_file).read_bytes().splitlines() or [b""]
        except OSError as error:
            raise ConfigError(
                f"cannot read password file {self.password_file}: {error.strerror}"
            ) from error
        if not first_line:
            raise ConfigError(f"the first line of password file {self.password_file} is empty")
        return first_line


def read_settings(directory: ClusterDirectory) -> GatewaySettings | None:
    """Return a cluster's gateway settings, or None if it has no gateway."""
    try:
        document = (directory.path / SETTINGS_FILE).read_bytes()
        return msgspec.json.decode(document, type=GatewaySettings)
    except (OSError, *DECODE_ERRORS):
        return None


def write_settings(directory: ClusterDirectory, settings: GatewaySettings | None) -> None:
    """Save the gateway settings, or delete them if None. Raise `HomeError` on failure."""
    if settings is None:
        (directory.path / SETTINGS_FILE).unlink(missing_ok=True)
    else:
        write_private_file(directory.path / SETTINGS_FILE, msgspec.json.encode(settings))
