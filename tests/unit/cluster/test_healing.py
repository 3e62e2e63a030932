"""Tests for what `heal` records and waits for, with the nodes' responses scripted."""

import shutil
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.faults import injection
from kvctl.cluster.faults.injection import Network
from kvctl.cluster.monitoring.status import locate_processes
from kvctl.cluster.state.process_registry import Registry
from kvctl.engine.base import EngineOptions
from kvctl.engine.caller import Caller
from kvctl.engine.faults import FaultOptions
from kvctl.engine.link_selectors import LinkSelector
from kvctl.engine.operator_events import OPERATOR
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import NodeProcess, ProcessIdentity
from kvctl.processes.logs import read_events
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import FAULTS_FILE
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.storage.disk.directory_lock import LOCK_FILE
from tests.cli.stopped_cluster import make_cluster


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    return make_cluster()


def logged(directory: ClusterDirectory) -> list[tuple[str, str]]:
    """Return the kind of each event in the cluster's log, with its fault and how that ended."""
    documents = [event.to_document() for event in read_events(directory, [OPERATOR])]
    return [(item["kind"], f"{item['fault']} {item.get('by', '')}".strip()) for item in documents]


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


@pytest.mark.parametrize(("later_ms", "by"), [(-1, "command"), (0, "expired")])
def test_a_fault_is_logged_from_start_to_end_although_no_node_runs(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch, later_ms: int, by: str
) -> None:
    network = Network(directory)
    expires_ms = network.partition([["n1"], ["n2"]], for_s=3600).fault.expires_ms
    monkeypatch.setattr(injection, "now_ms", lambda: expires_ms + later_ms)
    network.heal()
    network.heal()
    assert logged(directory) == [("fault_set", "f1"), ("fault_lifted", f"f1 {by}")]


@pytest.mark.parametrize("ending", ["reveal", "heal", "removal"])
def test_the_log_has_only_the_id_and_times_of_a_hidden_fault(
    directory: ClusterDirectory, ending: str
) -> None:
    network = Network(directory)
    options = FaultOptions(disk_full=True, hidden=True, for_s=3600)
    fault = network.inject(LinkSelector.parse("disk", ["n2"]), options).fault
    network.heal(network.link(["n1>n2"], FaultOptions(drop=True)))
    network.end_faults_of("n1")
    assert network.persisted_faults() == network.faults() == (fault.redacted(),)
    first, *others = read_events(directory, [OPERATOR])
    assert first.details() == {"fault": "f1", "expires_ms": fault.expires_ms}
    assert (first.at_ms, len(others)) == (fault.injected_ms, 2)

    getattr(network, ending, partial(network.end_faults_of, "n2"))()
    ends = {"heal": [("fault_lifted", "f1 command")], "removal": [("fault_lifted", "f1 removal")]}
    assert logged(directory)[3:] == [("fault_set", "f1"), *ends.get(ending, [])]
    revealed = list(read_events(directory, [OPERATOR]))[3]
    assert (revealed.fault.nodes, revealed.fault.disk_full) == (("n2",), True)
    assert revealed.injected_ms == fault.injected_ms


def test_a_fault_outlasts_a_removed_node_if_another_node_has_it(
    directory: ClusterDirectory,
) -> None:
    network = Network(directory)
    network.link(["n1>n2"], FaultOptions(drop=True, hidden=True))
    network.end_faults_of("n2")
    assert logged(directory) == [("fault_hidden", "f1")]


@pytest.mark.parametrize("ending", ["reveal", "heal"])
def test_a_fault_that_was_never_logged_is_described_when_it_is_revealed(
    directory: ClusterDirectory, ending: str
) -> None:
    network = Network(directory)
    network.link(["n1>n2"], FaultOptions(drop=True, hidden=True))
    shutil.rmtree(directory.history_path)
    getattr(network, ending)()
    assert logged(directory)[1] == ("fault_set", "f1")


def test_a_heal_ends_a_fault_that_was_deleted_from_the_files(directory: ClusterDirectory) -> None:
    network = Network(directory)
    network.inject(LinkSelector.parse("disk", ["n2"]), FaultOptions(disk_full=True))
    (directory.node("n2") / FAULTS_FILE).unlink()
    assert not network.heal()
    assert logged(directory)[1:] == [("fault_lifted", "f1 file")]


def test_a_rejected_fault_is_not_logged(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Network, "_send", Mock(side_effect=InvalidRequestError("too many")))
    with pytest.raises(InvalidRequestError):
        Network(directory).partition([["n1"], ["n2"]])
    assert logged(directory) == []


def test_an_id_is_not_reused_after_the_registry_is_lost(directory: ClusterDirectory) -> None:
    network = Network(directory)
    network.heal(network.partition([["n1"], ["n2"]]))
    Registry(directory.home).delete(directory.name)
    assert network.partition([["n1"], ["n2"]]) == "f2"


def test_a_heal_returns_the_faults_of_both_running_and_stopped_nodes(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    network = Network(directory)
    network.partition([["n2"], ["n3"]])
    reported = LinkFault(id="f2", kind="disk", links=(), nodes=("n1",), disk_full=True)
    run_nodes(monkeypatch, "n1").query.side_effect = [{"n1": SimpleNamespace(lifted=[reported])}]
    monkeypatch.setattr(Network, "wait_for_links", Mock())
    assert [fault.id for fault in network.heal()] == ["f1", "f2"]


def test_an_unwritable_log_does_not_prevent_a_heal(directory: ClusterDirectory) -> None:
    caller = Caller(warn=Mock())
    network = Network(directory, caller)
    network.partition([["n1"], ["n2"]])
    directory.operator_log_path.unlink()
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
