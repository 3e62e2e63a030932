"""Tests for the secrets of gateways, and the settings that Lua scripts require."""

import os

import pytest

from kvctl.gateway import gateway_types
from kvctl.gateway.gateway_types import HTTP, REDIS
from kvctl.gateway.http_settings import HttpGatewaySettings
from kvctl.gateway.settings import GatewaySettings
from kvctl.paths import ClusterDirectory
from kvctl_node.errors import ConfigError, InvalidRequestError


@pytest.mark.parametrize(
    ("kind", "saved"),
    [(REDIS, '{"port": 1, "password_file": ""}'), (HTTP, '{"port": 1, "token_file": null}')],
)
def test_saved_settings_without_a_secret_get_a_private_one(tmp_path, kind, saved):
    directory = ClusterDirectory(tmp_path)
    kind.settings_path(directory).write_text(saved)
    access = kind.access(directory, kind.read_settings(directory))
    assert len(access.secret) >= 32
    assert access == kind.access(directory, kind.settings_type()) == (access.secret, True)
    assert kind.generated_secret_path(directory).stat().st_mode & 0o777 == 0o600


def test_only_a_generated_secret_without_scripts_is_waived(tmp_path):
    directory = ClusterDirectory(tmp_path)
    (own := tmp_path / "own").write_text("secret\n")
    assert REDIS.access(directory, GatewaySettings(password_file=str(own))) == (b"secret", False)
    assert HTTP.access(directory, HttpGatewaySettings(token_file=str(own))) == (b"secret", False)
    assert not REDIS.access(directory, GatewaySettings(scripts=True)).trusts_owner
    assert not REDIS.access(directory, GatewaySettings(auth=False)).secret
    with pytest.raises(ConfigError, match="without authentication"):
        REDIS.check(GatewaySettings(password_file=str(own), auth=False))


def test_a_generated_password_that_the_settings_name_moves_with_its_cluster(tmp_path):
    (old := tmp_path / "old").mkdir()
    (old / "gateway.password").write_text("secret\n")
    settings = GatewaySettings(scripts=True, password_file=str(old / "gateway.password"))
    REDIS.write_settings(ClusterDirectory(old), settings)
    moved = ClusterDirectory(old.rename(tmp_path / "new"))
    assert REDIS.access(moved, REDIS.read_settings(moved)) == (b"secret", False)


def test_a_missing_file_of_the_user_is_not_replaced_by_a_generated_password(tmp_path):
    directory = ClusterDirectory(tmp_path)
    REDIS.access(directory, GatewaySettings())
    REDIS.write_settings(directory, GatewaySettings(password_file=str(tmp_path / "gone")))
    with pytest.raises(ConfigError, match="gone") as raised:
        REDIS.check(REDIS.read_settings(directory))
    assert "--reset-auth" in raised.value.hint


@pytest.mark.parametrize("kind", [REDIS, HTTP])
def test_a_secret_that_only_this_process_could_read_is_rejected(tmp_path, kind):
    reader, writer = os.pipe()
    os.write(writer, b"secret\n")
    os.close(writer)
    os.mkfifo(tmp_path / "fifo")
    (tmp_path / "file").write_text("secret\n")
    with os.fdopen(reader), (tmp_path / "file").open() as file:
        for path in (f"/dev/fd/{reader}", f"/dev/fd/{file.fileno()}", str(tmp_path / "fifo")):
            with pytest.raises(ConfigError, match="must be a regular file"):
                kind.check(kind.with_secret_file(kind.settings_type(), path))


@pytest.mark.parametrize(("lupa", "error"), [(None, InvalidRequestError), ("found", ConfigError)])
def test_scripts_require_lupa_and_a_password(monkeypatch, lupa, error):
    monkeypatch.setattr(gateway_types, "find_spec", lambda _: lupa)
    with pytest.raises(error, match="Lua scripts require"):
        REDIS.check(GatewaySettings(scripts=True, auth=False))


@pytest.mark.parametrize(
    ("kind", "settings", "package"),
    [(REDIS, GatewaySettings(scripts=True), "lupa"), (HTTP, HttpGatewaySettings(), "aiohttp")],
)
def test_a_missing_package_comes_with_the_command_that_installs_it(
    monkeypatch, kind, settings, package
):
    monkeypatch.setattr(gateway_types, "find_spec", lambda _: None)
    with pytest.raises(InvalidRequestError, match=package) as raised:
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
