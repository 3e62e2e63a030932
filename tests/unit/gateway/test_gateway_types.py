"""Tests for the secrets of gateways, and the settings that Lua scripts require."""

import pytest

from kvctl.errors import NodeStartError
from kvctl.gateway import gateway_types
from kvctl.gateway.gateway_types import HTTP, REDIS
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import GatewaySettings
from kvctl.paths import ClusterDirectory
from kvctl_node.errors import ConfigError


def test_the_generated_password_moves_with_its_cluster(tmp_path):
    (old := tmp_path / "old").mkdir()
    settings = REDIS.with_secret(ClusterDirectory(old), GatewaySettings(scripts=True))
    password = settings.password()
    moved = ClusterDirectory(old.rename(tmp_path / "new"))
    assert REDIS.with_secret(moved, settings).password() == password != b""


@pytest.mark.parametrize(("lupa", "error"), [(None, NodeStartError), ("found", ConfigError)])
def test_scripts_require_lupa_and_a_password(monkeypatch, lupa, error):
    monkeypatch.setattr(gateway_types, "find_spec", lambda _: lupa)
    with pytest.raises(error, match="Lua scripts require"):
        REDIS.check(GatewaySettings(scripts=True))


@pytest.mark.parametrize(
    ("kind", "settings", "package"),
    [(REDIS, GatewaySettings(scripts=True), "lupa"), (HTTP, HttpGatewaySettings(), "aiohttp")],
)
def test_a_missing_package_comes_with_the_command_that_installs_it(
    monkeypatch, kind, settings, package
):
    monkeypatch.setattr(gateway_types, "find_spec", lambda _: None)
    with pytest.raises(NodeStartError, match=package) as raised:
        kind.check(settings)
    assert f"'{package}>=" in raised.value.hint


@pytest.mark.parametrize("content", [None, b"", b"\nsecret\n"], ids=["missing", "empty", "blank"])
def test_a_file_without_a_secret_does_not_disable_authentication(tmp_path, content):
    path = tmp_path / "secret"
    if content is not None:
        path.write_bytes(content)
    with pytest.raises(ConfigError, match=path.name):
        REDIS.check(GatewaySettings(password_file=str(path)))
    with pytest.raises(ConfigError, match=path.name):
        HTTP.check(HttpGatewaySettings(token_file=str(path)))
