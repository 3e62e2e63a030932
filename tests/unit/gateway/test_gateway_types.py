"""Tests for the settings that Lua scripts require."""

import pytest

from kvctl.errors import NodeStartError
from kvctl.gateway import gateway_types
from kvctl.gateway.gateway_types import REDIS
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
