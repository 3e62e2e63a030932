"""Tests for the options and exit codes of `kvctl gateway`, with gateways that start no process."""

from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.cli.commands import gateway
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.lifecycle import sidecars
from kvctl.gateway.gateway_types import HTTP, REDIS, GatewayKind
from kvctl.gateway.runtime_state import RuntimeState, state_path
from kvctl.gateway.settings import GatewaySettings, save_settings
from kvctl.paths import ClusterDirectory
from tests.cli.cli_run import Command

pytestmark = pytest.mark.ci


@pytest.fixture(autouse=True)
def serving(shop: ClusterDirectory, monkeypatch: pytest.MonkeyPatch) -> set[GatewayKind[Any]]:
    """The gateways that count as serving. A gateway that is enabled only saves its settings."""
    kinds = {REDIS, HTTP}

    def set_gateway(_: BuiltinEngine, kind: GatewayKind[Any], settings: Any) -> None:
        if settings is None:
            kind.disable(shop)
        else:
            kind.write_settings(shop, settings)

    monkeypatch.setattr(BuiltinEngine, "set_gateway", set_gateway)
    monkeypatch.setattr(sidecars, "is_serving", lambda directory, settings, kind: kind in kinds)
    monkeypatch.setattr(gateway, "failing_gateways", lambda *_: {})  # It would probe the ports.
    return kinds


def test_omitted_options_keep_their_values(
    kvctl: Command, shop: ClusterDirectory, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    expected = GatewaySettings()
    for options, changes in [
        ("--port 7101", {"port": 7101}),
        ("--password-file secret", {"password_file": str(tmp_path / "secret")}),
        ("--scripts", {"scripts": True}),
        ("--transactions batch", {"transactions": "batch"}),
        ("--no-scripts", {"scripts": False}),
    ]:
        expected = replace(expected, **changes)
        assert kvctl("gateway", "redis", *options.split()).code == 0
        assert REDIS.read_settings(shop) == expected

    for options in ("--token-file secret", "--port 7102", ""):
        assert kvctl("gateway", "http", *options.split()).code == 0
    saved = HTTP.read_settings(shop)
    assert (saved.port, saved.token_file) == (7102, str(tmp_path / "secret"))


@pytest.mark.parametrize("kind", [REDIS, HTTP], ids=["redis", "http"])
def test_only_an_explicit_option_removes_or_weakens_a_secret(
    kvctl: Command, shop: ClusterDirectory, kind: GatewayKind[Any]
) -> None:
    def start(*options: str) -> tuple[bool, str | None]:
        assert kvctl("gateway", kind.name, *options).code == 0
        settings = kind.read_settings(shop)
        return settings.auth, kind.secret_file(settings)

    own = f"--{kind.secret_name}-file=/secret"
    assert start("--no-auth") == start() == (False, None)
    kvctl("gateway", "off")
    assert start() == (True, None)
    assert start(own) == (True, "/secret")
    kvctl("gateway", "off")
    kvctl("gateway", "off")
    assert start() == (True, "/secret")
    assert start("--reset-auth") == (True, None)
    kvctl("gateway", "off")
    assert start() == (True, None)
    assert kvctl("gateway", kind.name, own, "--no-auth").code == 2


@pytest.mark.parametrize(
    ("arguments", "enabled"), [((), []), (("redis",), [HTTP]), (("http",), [REDIS])]
)
def test_off_disables_only_the_selected_gateways(
    kvctl: Command, shop: ClusterDirectory, arguments: tuple[str, ...], enabled: list[object]
) -> None:
    kvctl("gateway", "redis")
    kvctl("gateway", "http")
    assert kvctl("gateway", "off", *arguments).code == 0
    assert [kind for kind in (REDIS, HTTP) if kind.read_settings(shop)] == enabled


def test_status_succeeds_only_if_every_enabled_gateway_is_serving(
    kvctl: Command, serving: set[GatewayKind[Any]]
) -> None:
    def codes() -> list[int]:
        return [kvctl("gateway", "status", *name).code for name in ((), ("redis",), ("http",))]

    assert codes() == [1, 1, 1]
    kvctl("gateway", "http", "--port", "7102")
    assert codes() == [0, 1, 0]
    kvctl("gateway", "redis", "--port", "7101")
    assert codes() == [0, 0, 0]
    serving.remove(HTTP)
    assert codes() == [1, 0, 1]
    document = kvctl("gateway", "status", "-o", "json").document
    assert (document["port"], document["running"]) == (7101, True)
    assert (document["http"]["port"], document["http"]["running"]) == (7102, False)


def test_status_shows_refused_connections_while_the_gateway_runs(
    kvctl: Command, shop: ClusterDirectory, serving: set[GatewayKind[Any]]
) -> None:
    kvctl("gateway", "redis")
    state = replace(RuntimeState.using(b""), refused={"unauthenticated": 3, "over_limit": 4})
    save_settings(state_path(shop, REDIS), state)
    table = kvctl("gateway", "status", "-o", "table")
    assert (table.code, table.text.split()[-1]) == (0, "7")
    assert "3 connections without a valid password; send" in " ".join(table.stderr.split())
    assert kvctl("gateway", "status", "-o", "plain").text == "redis\tserving\t6379\ta password\n"
    serving.clear()
    refused = kvctl("gateway", "status", "-o", "json").document["refused"]
    assert refused == {"unauthenticated": 0, "over_limit": 0}
