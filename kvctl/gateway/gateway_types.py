"""The differences between the gateways, so that the same code can manage their processes."""

import os
import re
from abc import ABC, abstractmethod
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

import msgspec

from kvctl.errors import HomeError
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import (
    HOST,
    Access,
    GatewaySettings,
    load_settings,
    read_secret,
    save_settings,
)
from kvctl.paths import ClusterDirectory
from kvctl.text.install_hints import extra_hint
from kvctl_node.advice import Advice
from kvctl_node.errors import ConfigError, InvalidRequestError
from kvctl_node.storage.disk import durable_file

_SECRET_BYTES: Final = 24
_PORT_MAX: Final = 65535

POLL_ONLY_HEADER = "Kvctl-Poll-Only"
"""Makes `/health` skip its probe of the nodes, for which `kvctl status` must not wait."""


class GatewayKind[SettingsT: (GatewaySettings, HttpGatewaySettings)](ABC):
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
    start_command: tuple[str, ...]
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
        save_settings(self._off_path(directory), None)

    def disable(self, directory: ClusterDirectory) -> None:
        """Delete the settings, but remember a secret file for `starting_settings`.

        Raises `HomeError`.
        """
        if (settings := self.read_settings(directory)) and (file := self.secret_file(settings)):
            kept = self.with_secret_file(self.settings_type(), file)
            save_settings(self._off_path(directory), kept)
        save_settings(self.settings_path(directory), None)

    def starting_settings(self, directory: ClusterDirectory) -> SettingsT:
        """Return the settings to which a command applies its options."""
        return (
            self.read_settings(directory)
            or load_settings(self._off_path(directory), self.settings_type)
            or self.settings_type()
        )

    def _off_path(self, directory: ClusterDirectory) -> Path:
        return directory.path / f"{self.sidecar}.off.json"

    def generated_secret_path(self, directory: ClusterDirectory) -> Path:
        """Return the file of the secret that applies if the settings name no other."""
        return directory.path.absolute() / f"{self.sidecar}.{self.secret_name}"

    def access(self, directory: ClusterDirectory, settings: SettingsT) -> Access:
        """Return who may connect, and generate the secret if it does not exist yet.

        Raises `ConfigError` or `HomeError`.
        """
        if not settings.auth:
            return Access()
        if file := self.secret_file(settings):
            return Access(self._read_secret(Path(file)))
        if not (path := self.generated_secret_path(directory)).exists():
            _generate_secret(path)
        return Access(self._read_secret(path), self.trusts_owner(settings))

    def trusts_owner(self, settings: SettingsT) -> bool:
        """Return True if the secret is waived for the connections of the gateway's own user."""
        return settings.auth and not self.secret_file(settings)

    def _read_secret(self, path: Path) -> bytes:
        return read_secret(path, self.secret_name)

    def is_installed(self) -> bool:
        """Return True if the packages that the gateway needs are installed."""
        return True

    def reports_no_nodes(self, first_line: bytes) -> bool:
        """Return True if a response to `probe` says that the gateway cannot reach any node."""
        return False

    def check(self, settings: SettingsT) -> None:
        """Raise `ConfigError` or `InvalidRequestError` if the gateway could not start."""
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
        if file := self.secret_file(settings):
            self._check_secret_file(Path(file), settings)

    def _check_secret_file(self, path: Path, settings: SettingsT) -> None:
        if not settings.auth:
            raise ConfigError(
                f"the {self.label} cannot have a {self.secret_name} file without authentication",
                hint="omit either the file or `auth=False`",
            )
        try:
            self._read_secret(path)
        except ConfigError as error:
            hint = Advice(
                "correct the file, or run {} to use a generated {secret_name}",
                ("gateway", self.name, "--reset-auth"),
                secret_name=self.secret_name,
            )
            raise ConfigError(error.message, hint=error.advice or hint) from error

    @abstractmethod
    def secret_file(self, settings: SettingsT) -> str | None:
        """Return the path of the user's own password or token file, or None."""

    @abstractmethod
    def with_secret_file(self, settings: SettingsT, file: str | None) -> SettingsT:
        """Return the settings with another `secret_file`."""

    @abstractmethod
    def environment(self, port: int, secret: bytes) -> dict[str, str]:
        """Return the variables that point a client at the gateway."""


def _generate_secret(path: Path) -> None:
    content = f"{os.urandom(_SECRET_BYTES).hex()}\n".encode()
    try:
        with suppress(FileExistsError):  # Another process was first.
            durable_file.write_file(path, content, overwrite=False)
    except OSError as error:
        raise HomeError(f"cannot write {path}: {error.strerror}") from error


class _Redis(GatewayKind[GatewaySettings]):
    name = "redis"
    label = "Redis gateway"
    sidecar = "gateway"
    secret_name = "password"
    start_command = ("up", "--redis")
    probe = b"PING\r\n"
    settings_type = GatewaySettings

    def read_settings(self, directory: ClusterDirectory) -> GatewaySettings | None:
        """Also accept settings that name the generated file, even after the cluster was moved."""
        settings = super().read_settings(directory)
        if settings is None or os.path.lexists(settings.password_file):
            return settings
        named, generated = Path(settings.password_file), self.generated_secret_path(directory)
        is_generated = named == generated or (named.name == generated.name and generated.exists())
        return self.with_secret_file(settings, None) if is_generated else settings

    def check(self, settings: GatewaySettings) -> None:
        super().check(settings)
        if settings.scripts and find_spec("lupa") is None:
            raise InvalidRequestError(
                "Lua scripts require the lupa package", hint=extra_hint("lua")
            )
        if settings.scripts and not settings.auth:
            raise ConfigError(
                "Lua scripts require a password",
                hint=Advice(
                    "run {} to generate one, or add --no-scripts",
                    ("gateway", "redis", "--scripts", "--reset-auth"),
                ),
            )

    def trusts_owner(self, settings: GatewaySettings) -> bool:
        return super().trusts_owner(settings) and not settings.scripts

    def secret_file(self, settings: GatewaySettings) -> str | None:
        return settings.password_file or None

    def with_secret_file(self, settings: GatewaySettings, file: str | None) -> GatewaySettings:
        return msgspec.structs.replace(settings, password_file=file or "")

    def environment(self, port: int, secret: bytes) -> dict[str, str]:
        # redis-cli reads `:password@` as the password of a user with an empty name.
        credentials = f"default:{quote(secret, safe='')}@" if secret else ""
        return {"REDIS_URL": f"redis://{credentials}{HOST}:{port}/0"}


class _Http(GatewayKind[HttpGatewaySettings]):
    name = "http"
    label = "HTTP gateway"
    sidecar = "http-gateway"
    secret_name = "token"
    start_command = ("up",)
    probe = (
        "GET /health HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n"
        f"{POLL_ONLY_HEADER}: 1\r\n\r\n"
    ).encode()
    settings_type = HttpGatewaySettings

    def is_installed(self) -> bool:
        return find_spec("aiohttp") is not None

    def reports_no_nodes(self, first_line: bytes) -> bool:
        return first_line.startswith(b"HTTP/1.1 503 ")

    def check(self, settings: HttpGatewaySettings) -> None:
        if not self.is_installed():
            raise InvalidRequestError(
                "the HTTP gateway requires the aiohttp package",
                hint=extra_hint("http"),
            )
        super().check(settings)

    def _read_secret(self, path: Path) -> bytes:
        token = super()._read_secret(path)
        if not re.fullmatch(rb"[!-~]{1,4096}", token):
            raise ConfigError(
                f"the token in {path} cannot be sent in an HTTP header",
                hint="use up to 4096 printable ASCII characters, without spaces",
            )
        return token

    def secret_file(self, settings: HttpGatewaySettings) -> str | None:
        return settings.token_file or None

    def with_secret_file(
        self, settings: HttpGatewaySettings, file: str | None
    ) -> HttpGatewaySettings:
        return msgspec.structs.replace(settings, token_file=file)

    def environment(self, port: int, secret: bytes) -> dict[str, str]:
        variables = {"KVCTL_HTTP_URL": f"http://{HOST}:{port}"}
        # The token is not part of the URL, because `fetch` rejects URLs with credentials.
        if secret:
            variables["KVCTL_HTTP_TOKEN"] = secret.decode()
        return variables


REDIS: Final[GatewayKind[GatewaySettings]] = _Redis()
HTTP: Final[GatewayKind[HttpGatewaySettings]] = _Http()
GATEWAYS: Final[tuple[GatewayKind[Any], ...]] = (REDIS, HTTP)
HTTP_VARIABLES: Final = ("KVCTL_HTTP_URL", "KVCTL_HTTP_TOKEN")
"""Variables that must not be inherited, because they would describe another cluster's gateway."""
