"""Tests for what `heal` records and waits for, with the nodes' responses scripted."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.faults import injection
from kvctl.cluster.faults.injection import Network
from kvctl.cluster.monitoring.status import locate_processes
from kvctl.engine.base import EngineOptions
from kvctl.engine.caller import Caller
from kvctl.engine.event_parsing import read_event
from kvctl.engine.faults import FaultOptions
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.operator_events import OPERATOR, healed_event
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import NodeProcess, ProcessIdentity
from kvctl.processes.log_tail import read_lines
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.storage.disk.directory_lock import LOCK_FILE
from tests.cli.stopped_cluster import make_cluster


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    return make_cluster()


def logged(directory: ClusterDirectory) -> list[tuple[str, str, dict]]:
    events = map(read_event, read_lines(directory.operator_log_path))
    return [(event.node, event.kind, dict(event.details())) for event in events]


def mark_as_once_started(directory: ClusterDirectory, name: str) -> None:
    (directory.node(name) / EVENT_FILE).touch()


def run_nodes(monkeypatch: pytest.MonkeyPatch, *names: str) -> MagicMock:
    """Make these nodes count as running, and return the client through which they respond."""
    admin = MagicMock()
    admin.__enter__.return_value = admin
    admin.query.side_effect = lambda arguments, _: dict.fromkeys(
        arguments, SimpleNamespace(lifted=())
    )
    monkeypatch.setattr(injection, "running_nodes", lambda _: names)

    def connect(directory: ClusterDirectory, config: ClusterConfig, **_: float) -> MagicMock:
        assert config == directory.load()
        return admin

    monkeypatch.setattr(injection, "AdminClient", connect)
    return admin


@pytest.mark.parametrize(("later_ms", "by"), [(0, "command"), (3_600_000, "expired")])
def test_a_heal_is_logged_for_the_stopped_nodes_that_have_run(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch, later_ms: int, by: str
) -> None:
    network = Network(directory)
    network.partition([["n1"], ["n2"]], for_s=3600)
    mark_as_once_started(directory, "n2")
    now_ms = injection._now_ms() + later_ms
    monkeypatch.setattr(injection, "_now_ms", lambda: now_ms)
    network.heal()
    fields = {"member": "n2", "fault": "f1", "fault_kind": "partition", "hits": 0, "by": by}
    assert logged(directory) == [(OPERATOR, "fault_lifted", fields)]


@pytest.mark.parametrize(
    ("expires_ms", "by"), [(None, "command"), (501, "command"), (500, "expired")]
)
def test_a_fault_has_expired_from_its_deadline_on(expires_ms: int | None, by: str) -> None:
    fault = LinkFault(id="f1", kind="link", links=(("n1", "n2"),), expires_ms=expires_ms)
    event = healed_event("n1", fault, at_ms=500, seq=3)
    assert (event.generation, event.seq, event.details()["by"]) == (0, 3, by)


def test_a_heal_returns_the_faults_of_both_running_and_stopped_nodes(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    network = Network(directory)
    network.partition([["n2"], ["n3"]])
    reported = LinkFault(id="f2", kind="disk", links=(), nodes=("n1",), disk_full=True)
    run_nodes(monkeypatch, "n1").query.side_effect = [{"n1": SimpleNamespace(lifted=[reported])}]
    monkeypatch.setattr(Network, "wait_for_links", Mock())
    assert [fault.id for fault in network.heal()] == ["f1", "f2"]


def test_a_heal_that_a_running_node_reports_is_not_logged_again(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    network = Network(directory)
    network.partition([["n1"], ["n2"]])
    mark_as_once_started(directory, "n2")
    lifted = SimpleNamespace(lifted=network.persisted_faults("n1"))
    run_nodes(monkeypatch, "n1").query.side_effect = [{"n1": lifted}]
    assert [fault.id for fault in network.heal()] == ["f1"]
    assert not directory.operator_log_path.exists()
    assert not network.persisted_faults("n2")


def test_an_unwritable_log_does_not_prevent_a_heal(directory: ClusterDirectory) -> None:
    caller = Caller(warn=Mock())
    network = Network(directory, caller)
    network.partition([["n1"], ["n2"]])
    mark_as_once_started(directory, "n2")
    directory.operator_log_path.mkdir()
    network.heal()
    assert not network.persisted_faults()
    assert str(directory.operator_log_path) in caller.warn.call_args.args[0]


@pytest.mark.parametrize("missing", ["", "n1 cannot reach n2"])
def test_heal_waits_for_the_healed_links_between_running_nodes(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch, missing: str
) -> None:
    caller, awaited = Caller(warn=Mock()), []
    network = Network(directory, caller)
    healed = network.partition([["n1"], ["n5"]])
    network.partition([["n1"], ["n3"]])
    admin = run_nodes(monkeypatch, "n1", "n2", "n3")
    monkeypatch.setattr(network, "_check_known", Mock())

    def wait_for_links(nodes, links, remaining, *, timeout_s: float) -> str:
        assert (nodes, timeout_s) == (admin, 5) and "f2" in [fault.id for fault in remaining()]
        awaited.extend(links())
        return missing

    monkeypatch.setattr(injection, "wait_for_links", wait_for_links)
    network.heal(healed)
    assert awaited == [("n1", "n2"), ("n2", "n1")]
    warnings = [call.args[0] for call in caller.warn.call_args_list]
    assert warnings == [f"stopped waiting after 5s: {missing}"] * bool(missing)


def test_resume_waits_for_the_nodes_that_it_resumed(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    resume_nodes, wait = Mock(return_value=("n2",)), Mock()
    monkeypatch.setattr("kvctl.cluster.lifecycle.nodes.resume_nodes", resume_nodes)
    monkeypatch.setattr(Network, "wait_for_links", wait)
    assert BuiltinEngine(EngineOptions()).resume("n2", "n3") == ("n2",)
    state, nodes = resume_nodes.call_args.args
    assert (state.config.name, nodes) == (directory.name, ("n2", "n3"))
    wait.assert_called_once_with(("n2",))


def test_the_end_of_a_with_block_waits_like_a_heal(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Network, "wait_for_links", wait := Mock())
    with Network(directory).partition([["n1"], ["n2"]]):
        wait.assert_not_called()
    wait.assert_called_once_with({"n1", "n2"}, ignoring=())


@pytest.mark.parametrize("by_command", [True, False], ids=["heal", "end of block"])
def test_healing_a_clock_waits_for_the_time_on_the_running_nodes(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch, by_command: bool
) -> None:
    network = Network(directory)
    monkeypatch.setattr(injection, "wait_for_clocks", wait := Mock())
    with network.inject(LinkSelector.parse("clock", ["n5"]), FaultOptions(skew_ms=60_000)):
        admin = run_nodes(monkeypatch, "n1", "n2", "n3")
        if by_command:
            network.heal()
    assert [call.args for call in wait.call_args_list] == [(admin, ("n1", "n2", "n3"))]


def test_a_heal_reaches_a_node_that_is_missing_from_the_registry(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    found = [
        NodeProcess(directory.path, "n2", ProcessIdentity(0, 0, "ours")),
        NodeProcess(directory.home / "other", "n3", ProcessIdentity(0, 0, "theirs")),
    ]
    directory.node("n2").mkdir(parents=True)
    (directory.node("n2") / LOCK_FILE).touch()
    admin = run_nodes(monkeypatch)
    monkeypatch.setattr(injection, "locate_processes", partial(locate_processes, search=found.copy))
    monkeypatch.setattr(injection, "running_nodes", list)
    Network(directory).heal()
    assert list(admin.query.call_args.args[0]) == ["n2"]
