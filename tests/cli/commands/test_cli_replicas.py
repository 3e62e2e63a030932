"""Tests for the commands that inspect and maintain replicas, on simulated nodes."""

from types import SimpleNamespace

import pytest

from kvctl.cli.commands.merkle import EXPLAINED_KEYS_MAX
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.repair import Replicas
from kvctl.processes import polling
from kvctl.schemas.storage import StorageDocument
from kvctl_node.ring.partitioner import partition_of
from tests.cli.cli_run import Command
from tests.support.simulated_store import CONFIG, SimulatedStore

pytestmark = pytest.mark.ci

MISSED_KEYS = [f"missed{number}" for number in range(EXPLAINED_KEYS_MAX + 2)]


@pytest.fixture(autouse=True)
def simulated_admin(simulated: SimulatedStore, monkeypatch: pytest.MonkeyPatch) -> None:
    """Send admin commands to the simulated nodes, and poll them in simulated time."""
    monkeypatch.setattr(BuiltinEngine, "admin_client", simulated.admin_client)
    monkeypatch.setattr(Replicas, "_admin_client", simulated.admin_client)
    clock = SimpleNamespace(monotonic=simulated.wall, sleep=simulated.nodes.run_for)
    monkeypatch.setattr(polling, "time", clock)


@pytest.fixture
def stale_replica(kvctl: Command, simulated: SimulatedStore) -> None:
    """Make n3 miss the writes of `MISSED_KEYS`, and hold their hints."""
    simulated.client.put("shared", "v", w=3)
    assert kvctl("hints", "hold").code == 0
    simulated.stop("n3")
    for key in MISSED_KEYS:
        simulated.client.put(key, "v", via="n1")
    simulated.nodes.start("n3")
    simulated.nodes.run_for(6)


@pytest.mark.usefixtures("stale_replica")
def test_merkle_explains_only_keys_that_differ(kvctl: Command) -> None:
    def explained_keys(*options: str) -> set[str]:
        outcome = kvctl("merkle", "n1", "n3", "--check", "--explain", *options)
        assert outcome.code == 1
        return {key for key in ("shared", *MISSED_KEYS) if key in outcome.text + outcome.stderr}

    everywhere = explained_keys()
    assert len(everywhere) == EXPLAINED_KEYS_MAX and "shared" not in everywhere
    ranges = {key: partition_of(key.encode(), CONFIG.partitions) for key in MISSED_KEYS}
    chosen = ranges[MISSED_KEYS[0]]
    in_range = {key for key in MISSED_KEYS if ranges[key] == chosen}
    assert explained_keys("--partition", str(chosen)) == in_range


@pytest.mark.usefixtures("stale_replica")
def test_repair_on_a_terminal_shows_every_pair_and_synchronizes_them(kvctl: Command) -> None:
    outcome = kvctl("repair", "n3", "--watch", terminal=True)
    assert outcome.code == 0
    last_screen = outcome.text.rpartition("\x1b[2J")[2]
    assert [last_screen.count(node) for node in ("n1", "n2", "n3")] == [1, 1, 2]
    assert kvctl("merkle", "n1", "n3", "--check").code == 0


def test_handoff_exits_with_code_1_if_a_node_does_not_respond(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    assert kvctl("handoff").code == 0
    simulated.stop("n3")
    outcome = kvctl("handoff", "-o", "json")
    assert (outcome.code, outcome.document["silent"]) == (1, ["n3"])
    assert "n3" in outcome.stderr


@pytest.mark.parametrize("command", ["flush", "compact"])
def test_a_storage_command_exits_with_code_1_if_it_skips_a_node(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    skipped = StorageDocument(nodes=(), silent=("n3",))
    monkeypatch.setattr(BuiltinEngine, command, lambda *_, **__: skipped)
    outcome = kvctl(command)
    assert outcome.code == 1 and "n3" in outcome.stderr


@pytest.mark.parametrize("action", ["hold", "release"])
@pytest.mark.parametrize(("pids", "code"), [({}, 0), ({"n3": 7}, 1)], ids=["stopped", "hung"])
def test_hint_control_fails_if_it_misses_a_running_node(
    action: str,
    pids: dict[str, int],
    code: int,
    kvctl: Command,
    simulated: SimulatedStore,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    simulated.stop("n3")
    monkeypatch.setattr("kvctl.cluster.engine.BuiltinEngine.running_pids", lambda _: pids)
    assert kvctl("hints", action).code == code
