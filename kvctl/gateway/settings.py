"""The gateway of a cluster. Its settings are kept on disk, so that `kvctl up` starts it again."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from kvctl.paths import ClusterDirectory, write_private_file
from kvctl_node.config.parsing import UNREADABLE
from kvctl_node.errors import ConfigError

SETTINGS_FILE: Final = "gateway.json"
LOG_FILE: Final = "deferred-gateway.log"
HOST: Final = "127.0.0.1"
REDIS_PORT: Final = 6379


class GatewaySettings(msgspec.Struct, frozen=True, kw_only=True):
    """How clients of Redis reach the cluster."""

    port: int = REDIS_PORT
    password_file: str = ""
    """A file with the password in its first line; "" if none is needed."""

    def password(self) -> bytes:
        """The password; b"" if none is needed. Raises `ConfigError`."""
        if not self.password_file:
            return b""
        try:
            [word, *_] = Path(self.password_file).read_bytes().splitlines() or [b""]
        except OSError as error:
            raise ConfigError(
                f"cannot read password file {self.password_file}: {error.strerror}"
            ) from error
        if not word:
            raise ConfigError(f"the first line of password file {self.password_file} is empty")
        return word


def read_settings(directory: ClusterDirectory) -> GatewaySettings | None:
    """The settings; None if the cluster has no gateway."""
    try:
        document = (directory.path / SETTINGS_FILE).read_bytes()
        return msgspec.json.decode(document, type=GatewaySettings)
    except (OSError, *UNREADABLE):
        return None


def write_settings(directory: ClusterDirectory, settings: GatewaySettings | None) -> None:
    """Write the settings; None removes the gateway. Raises `HomeError`."""
    if settings is None:
        (directory.path / SETTINGS_FILE).unlink(missing_ok=True)
    else:
        write_private_file(directory.path / SETTINGS_FILE, msgspec.json.encode(settings))
