"""Tests for configuration files that leave the nodes to the options of `kvctl up`."""

from pathlib import Path
from typing import Any

import pytest

from kvctl.cli.options import read_config_file
from kvctl.cluster.state.create import create_cluster, open_existing
from kvctl.engine.caller import Caller
from kvctl.engine.config_diff import setting_names
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.paths import cluster_directory, make_private_directory
from kvctl_node.config import QuorumConfig
from kvctl_node.config.loader import load_config
from kvctl_node.errors import ConfigError
from tests.cli.cli_run import Command

LIMITS = "[limits]\nvalue_bytes_max = 2000000\n"


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))


def with_file(text: str, **options: Any) -> UpOptions:
    Path("file").write_text(text)
    file = read_config_file(Path("file"))
    return UpOptions(config=file.config, config_settings=setting_names(file.written()), **options)


@pytest.mark.parametrize(
    ("text", "options", "nodes", "quorum"),
    [
        (LIMITS, {}, 5, QuorumConfig(3, 2, 2)),
        (LIMITS, {"nodes": 1}, 1, QuorumConfig(1, 1, 1)),
        (LIMITS, {"nodes": 9, "replicas": 9}, 9, QuorumConfig(9, 5, 5)),
        (LIMITS, {"dc": {"a": 3, "b": 2}}, 5, QuorumConfig(5, 3, 3)),
        (f"{LIMITS}[replicas]\na = 1\nb = 2", {"dc": {"a": 3, "b": 2}}, 5, QuorumConfig(3, 2, 2)),
        (f"{LIMITS}[quorum]\nn = 5\nw = 4", {}, 5, QuorumConfig(5, 3, 4)),
        (f"{LIMITS}[quorum]\nn = 5\nr = 5", {"replicas": 3, "r": 1}, 5, QuorumConfig(3, 1, 2)),
        ('{"limits": {"value_bytes_max": 2000000}}', {"nodes": 3}, 3, QuorumConfig(3, 2, 2)),
    ],
)
def test_the_options_supply_what_the_file_omits(
    text: str, options: dict, nodes: int, quorum: QuorumConfig
) -> None:
    config, _ = new_config("shop", with_file(text, **options))
    assert (len(config.nodes), config.quorum) == (nodes, quorum)
    assert config.limits.value_bytes_max == 2_000_000


@pytest.mark.parametrize(
    ("text", "code"),
    [
        (LIMITS, 0),
        ("", 1),
        ("nodes = []", 1),
        ("[limits]\nvalue_byte_max = 1", 1),
        ("[limits]\nvalue_bytes_max = 0", 1),
    ],
)
def test_config_check_agrees_with_up(monkeypatch: pytest.MonkeyPatch, text: str, code: int) -> None:
    Path("file").write_text(text)
    assert Command(monkeypatch)("config", "check", "file").code == code


def test_the_hint_for_a_value_above_half_a_frame_completes_the_file() -> None:
    text = "limits.value_bytes_max = 10000000\n"
    with pytest.raises(ConfigError) as raised:
        new_config("shop", with_file(text))
    config, _ = new_config("shop", with_file(text + raised.value.hint.split("`")[1]))
    assert config.limits.value_bytes_max == 10_000_000


def test_a_stored_configuration_still_needs_nodes() -> None:
    Path("cluster.json").write_text('{"name": "shop"}')
    with pytest.raises(ConfigError, match="nodes"):
        load_config(Path("cluster.json"))


def test_a_large_cluster_gets_slower_gossip_and_keeps_it() -> None:
    directory = cluster_directory("large")
    make_private_directory(directory.path)
    created, _ = create_cluster(directory, with_file(LIMITS, nodes=51))
    assert created.timing != new_config("small", UpOptions())[0].timing
    state, changes = open_existing(directory, with_file(LIMITS), Caller())
    assert (state.config.timing, changes) == (created.timing, ())
