"""The differences between the gateways, so that the same code can manage their processes."""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final, Generic, TypeVar
from urllib.parse import quote

import msgspec

from kvctl.errors import NodeStartError
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import HOST, GatewaySettings, load_settings, save_settings
from kvctl.paths import ClusterDirectory, write_private_file
from kvctl.text.install_hints import extra_hint
from kvctl_node.errors import ConfigError

PASSWORD_FILE: Final = "gateway.password"
_PORT_MAX: Final = 65535
SettingsT = TypeVar("SettingsT", GatewaySettings, HttpGatewaySettings)


class GatewayKind(ABC, Generic[SettingsT]):
    """One of the protocols over which a cluster can be served."""

    name: str
    """The subcommand of `kvctl gateway` that starts this gateway."""
    label: str
    """The gateway's name in messages."""
    sidecar: str
    """The name of the process's flag and files. It must not change between releases, because a
    running gateway is found by its flag."""
    secret_name: str
    """The term for the credential that clients send."""
    start_command: str
    """The kvctl arguments that start the gateway with its saved settings."""
    probe: bytes
    """A request that a working gateway responds to without credentials."""
    settings_type: type[SettingsT]

    @property
    def flag(self) -> str:
        """The `kvctl.deferred` option that identifies the gateway's process."""
        return f"--{self.sidecar}"

    def settings_path(self, directory: ClusterDirectory) -> Path:
        """Return the path of the settings file, which exists while the gateway is enabled."""
        return directory.path / f"{self.sidecar}.json"

    def read_settings(self, directory: ClusterDirectory) -> SettingsT | None:
        """Return the saved settings, or None if the gateway is not enabled."""
        return load_settings(self.settings_path(directory), self.settings_type)

    def write_settings(self, directory: ClusterDirectory, settings: msgspec.Struct | None) -> None:
        """Save the settings, or delete them if None. Raise `HomeError` on failure."""
        save_settings(self.settings_path(directory), settings)

    def is_installed(self) -> bool:
        """Return True if the packages that the gateway needs are installed."""
        return True

    def reports_no_nodes(self, first_line: bytes) -> bool:
        """Return True if a response to `probe` says that the gateway cannot reach any node."""
        return False

    def with_secret(self, directory: ClusterDirectory, settings: SettingsT) -> SettingsT:
        """Return the settings, with a generated secret if they require one and name none."""
        return settings

    def check(self, settings: SettingsT) -> None:
        """Raise `ConfigError` or `NodeStartError` if the gateway could not start."""
        try:  # The gateway decodes its settings from a file, and a constructor checks no types.
            msgspec.json.decode(msgspec.json.encode(settings), type=self.settings_type)
        except (TypeError, UnicodeError, msgspec.ValidationError) as error:
            raise ConfigError(
                f"invalid settings for the {self.label}: {error}",
                hint=f"see `{self.settings_type.__name__}` in `kvctl help api`",
            ) from error
        if not 0 <= settings.port <= _PORT_MAX:
            raise ConfigError(
                f"invalid port {settings.port} for the {self.label}",
                hint=f"choose a port from 1 to {_PORT_MAX}, or 0 for any free port",
            )

    @abstractmethod
    def requires_secret(self, settings: SettingsT) -> bool:
        """Return True if clients must authenticate."""

    @abstractmethod
    def environment(self, settings: SettingsT) -> dict[str, str]:
        """Return the variables that point a client at the gateway. Raises `ConfigError`."""


class _Redis(GatewayKind[GatewaySettings]):
    name = "redis"
    label = "Redis gateway"
    sidecar = "gateway"
    secret_name = "password"
    start_command = "up --redis"
    probe = b"PING\r\n"
    settings_type = GatewaySettings

    def with_secret(
        self, directory: ClusterDirectory, settings: GatewaySettings
    ) -> GatewaySettings:
        path = directory.path.absolute() / PASSWORD_FILE
        saved = Path(settings.password_file)
        has_moved = saved.name == PASSWORD_FILE and path.exists() and not os.path.lexists(saved)
        if has_moved or (settings.scripts and not settings.password_file):
            settings = msgspec.structs.replace(settings, password_file=str(path))
        if settings.password_file == str(path) and not path.exists():
            write_private_file(path, f"{os.urandom(24).hex()}\n".encode())
        return settings

    def check(self, settings: GatewaySettings) -> None:
        super().check(settings)
        if settings.scripts and find_spec("lupa") is None:
            raise NodeStartError("Lua scripts require the lupa package", hint=extra_hint("lua"))
        if not settings.password() and settings.scripts:
            raise ConfigError(
                "Lua scripts require a password",
                hint="run `kvctl gateway redis --scripts` to generate one",
            )

    def requires_secret(self, settings: GatewaySettings) -> bool:
        return bool(settings.password_file)

    def environment(self, settings: GatewaySettings) -> dict[str, str]:
        password = settings.password()
        # redis-cli reads `:password@` as the password of a user with an empty name.
        credentials = f"default:{quote(password, safe='')}@" if password else ""
        return {"REDIS_URL": f"redis://{credentials}{HOST}:{settings.port}/0"}


class _Http(GatewayKind[HttpGatewaySettings]):
    name = "http"
    label = "HTTP gateway"
    sidecar = "http-gateway"
    secret_name = "token"
    start_command = "up"
    probe = b"GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    settings_type = HttpGatewaySettings

    def is_installed(self) -> bool:
        return find_spec("aiohttp") is not None

    def reports_no_nodes(self, first_line: bytes) -> bool:
        return first_line.startswith(b"HTTP/1.1 503 ")

    def check(self, settings: HttpGatewaySettings) -> None:
        if not self.is_installed():
            raise NodeStartError(
                "the HTTP gateway requires the aiohttp package",
                hint=extra_hint("http"),
            )
        super().check(settings)
        settings.token()

    def requires_secret(self, settings: HttpGatewaySettings) -> bool:
        return settings.token_file is not None

    def environment(self, settings: HttpGatewaySettings) -> dict[str, str]:
        variables = {"KVCTL_HTTP_URL": f"http://{HOST}:{settings.port}"}
        # The token is not part of the URL, because `fetch` rejects URLs with credentials.
        if (token := settings.token()) is not None:
            variables["KVCTL_HTTP_TOKEN"] = token
        return variables


REDIS: Final[GatewayKind[GatewaySettings]] = _Redis()
HTTP: Final[GatewayKind[HttpGatewaySettings]] = _Http()
GATEWAYS: Final[tuple[GatewayKind[Any], ...]] = (REDIS, HTTP)
HTTP_VARIABLES: Final = ("KVCTL_HTTP_URL", "KVCTL_HTTP_TOKEN")
"""Variables that must not be inherited, because they would describe another cluster's gateway."""
