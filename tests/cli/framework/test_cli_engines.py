"""Tests for selecting an engine by URL or cluster directory, and for its capability checks."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.cli.app import main
from kvctl.cli.registration import all_commands
from kvctl.engine import registry
from kvctl.engine.capabilities import Capability
from kvctl.engine.faults import Healed
from kvctl.engine.roles import NetworkFaults
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.paths import cluster_directory
from kvctl_node.config import ClusterConfig

CALLS: list[str] = []


class FaultsOnly(NetworkFaults):
    label = "the test engine"
    capabilities = frozenset[Capability]()
    connect = ring = gossip = hints = wait = inject_fault = faults = NotImplemented

    def __init__(self, options: registry.EngineOptions) -> None:
        self._cluster = options.cluster

    @property
    def name(self) -> str:
        return str(self._cluster)

    @property
    def config(self) -> ClusterConfig:
        return new_config("test", UpOptions())[0]

    def status(self, *, timeout_s: float) -> Mock:
        return Mock(nodes=())

    def heal(self, fault_id: str = "") -> Healed:
        CALLS.append(f"heal {self.name}")
        return Healed((), ())

    def close(self) -> None:
        CALLS.append("close")


@pytest.fixture(autouse=True)
def registered(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    CALLS.clear()
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    factory = f"{__name__}:FaultsOnly"
    monkeypatch.setitem(registry.ENGINES, "test", registry.EngineEntry(factory, url=factory))


def test_a_url_selects_the_engine_which_is_closed_afterward(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("KVCTL_CLUSTER", "test://a")
    assert (main(["heal"]), main(["heal", "-c", "test://b"])) == (0, 0)
    assert CALLS == ["heal test://a", "close", "heal test://b", "close"]


def test_a_cluster_directory_names_its_engine(capsys: pytest.CaptureFixture[str]) -> None:
    directory = cluster_directory("shop")
    directory.path.mkdir(parents=True)
    directory.engine_path.write_text("test\n")
    assert main(["heal", "-c", "shop"]) == 0
    assert CALLS == ["heal shop", "close"]
    directory.engine_path.write_text("other\n")
    assert main(["heal", "-c", "shop"]) == 2
    assert "unknown engine 'other'" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "usage", "feature"),
    [
        ("why k", "why", "key histories"),
        ("timeline", "timeline", "node events"),
        ("node add", "node add", "membership changes"),
        ("faults --reveal", "faults --reveal", "hidden faults"),
        ("link n1>n2 --delay 5ms", "link --delay", "delaying messages"),
    ],
)
def test_a_missing_capability_is_one_sentence(
    capsys: pytest.CaptureFixture[str], line: str, usage: str, feature: str
) -> None:
    assert main(["-c", "test://a", *line.split()]) == 2
    expected = f"error: cannot use `kvctl {usage}`: the test engine does not support {feature}"
    assert capsys.readouterr().err.replace("-c test://a ", "").split() == expected.split()


def test_every_capability_is_needed_by_a_command_or_option() -> None:
    commands = [command for command in all_commands() if command.needs is not None]
    needed = {item.needs for command in commands for item in (command, *command.parameters)}
    # Commands ask for this one through `BuiltinOnly`, which names their feature.
    assert set(Capability) - needed == {Capability.BUILTIN}
