"""Tests for cluster and node lifecycle commands: their calls to the engine, and their output."""

from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest.mock import Mock, call

import msgspec
import pytest

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.home import Home
from kvctl.cluster.lifecycle import nodes as single_nodes
from kvctl.cluster.state.autoscale import AutoscaleState, write_state
from kvctl.engine.reports import ClusterStatus, ClusterSummary, DoctorFinding, NodeStatus, UpReport
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ClusterUnreachableError, WaitTimeoutError
from kvctl.paths import open_cluster
from kvctl.schemas.cluster import DownDocument
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import NodeSnapshot
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient
from tests.support.node_statuses import node_status

CONFIG = ClusterConfig(nodes=(NodeSpec("n1"),), quorum=QuorumConfig(1, 1, 1))
MockMethod = Callable[[str, Any], Mock]

pytestmark = pytest.mark.usefixtures("shop")


@pytest.fixture
def supervised(monkeypatch: pytest.MonkeyPatch) -> MockMethod:
    """A function that mocks an engine or `Home` method's result and returns the mock."""

    def mock_method(method: str, result: Any) -> Mock:
        mock = Mock(return_value=result)
        monkeypatch.setattr(BuiltinEngine if hasattr(BuiltinEngine, method) else Home, method, mock)
        return mock

    return mock_method


def up_report(cluster: str = "default", **fields: Any) -> UpReport:
    return UpReport(
        cluster=cluster, nodes=CONFIG.names, quorum=CONFIG.quorum, config=CONFIG, **fields
    )


def cluster_status(*nodes: NodeStatus) -> ClusterStatus:
    return ClusterStatus(
        cluster="shop", quorum=QuorumConfig(3, 2, 2, "sloppy"), epoch=1, nodes=tuple(nodes)
    )


def test_up_lists_active_faults(supervised: MockMethod, kvctl: Command) -> None:
    fault = LinkFault(id="f1", kind="link", links=(("n1", "n2"),), drop=True)
    supervised(
        "up", up_report(created=False, started=(), seconds=0.1, faults=("f1",), in_force=(fault,))
    )
    assert "active fault: f1 (cut: n1>n2); run `kvctl heal" in kvctl("up").stderr
    assert kvctl("up", "-o", "json").document["faults"] == ["f1"]


def test_up_forwards_its_options_and_reports_the_result(
    supervised: MockMethod, kvctl: Command, tmp_path: Path
) -> None:
    messages = {"announcements": ("one node: R=1, W=1.",), "warnings": ("n1 takes no writes.",)}
    mock = supervised("up", up_report(created=True, started=("n1",), seconds=0.5, **messages))
    file = tmp_path / "c.toml"
    file.write_text('[quorum]\nn = 1\nr = 1\nw = 1\n[[nodes]]\nname = "n1"\n')
    line = f"up --config {file} --replicas 1 --ephemeral --ttl 10m --no-wait -o json"
    outcome = kvctl(*line.split())
    assert outcome.document["started"] == ["n1"]
    assert "one node: R=1, W=1." in outcome.stderr
    assert "warning: n1 takes no writes." in outcome.stderr
    kvctl("up", "--dc", "a=3,b=2", "--replicas", "a=3,b=1", "--capacity", "n1=2.5")
    written = frozenset({"quorum.n", "quorum.r", "quorum.w"})
    from_config = UpOptions(
        replicas=1, config=CONFIG, config_settings=written, ephemeral=True, ttl_s=600.0
    )
    multi_dc = UpOptions(dc={"a": 3, "b": 2}, dc_replicas={"a": 3, "b": 1}, capacity={"n1": 2.5})
    assert mock.mock_calls == [call(from_config, wait=False), call(multi_dc, wait=True)]


def test_up_without_options_leaves_a_running_cluster_unchanged(
    supervised: MockMethod, kvctl: Command
) -> None:
    report = up_report(created=False, started=(), seconds=0.1)
    mock = supervised("up", report)
    outcome = kvctl("up", "-c", "shop")
    assert mock.call_args.args == (UpOptions(),)
    assert outcome.stdout == b""
    assert outcome.stderr == "cluster 'default' is already running (1 node)\n"
    supervised("up", msgspec.structs.replace(report, ends_in_s=89.6))  # Set by an earlier --ttl.
    assert "will stop automatically in 1m30s" in kvctl("up", "-c", "shop").stderr


def test_foreground_up_exits_with_code_130_when_interrupted(
    supervised: MockMethod, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    supervised("up", up_report(created=True, started=("n1",), seconds=1.0))
    wait = Mock(side_effect=KeyboardInterrupt)
    monkeypatch.setattr("kvctl.cli.commands.up.wait_for_removal", wait)
    down = supervised("down", None)
    outcome = kvctl("up", "--fg")
    assert outcome.code == 130
    assert "press Ctrl-C to stop the cluster" in outcome.stderr
    down.assert_called_once_with(purge=False, grace_s=10.0)


def test_down_reports_stopped_and_killed_nodes(supervised: MockMethod, kvctl: Command) -> None:
    report = DownDocument("shop", stopped=["n1"], killed=["n2"], purged=True)
    mock = supervised("down", report)
    outcome = kvctl("down", "-c", "shop", "--purge", "-o", "json")
    mock.assert_called_once_with(purge=True, grace_s=10.0)
    expected = {"cluster": "shop", "stopped": ["n1"], "killed": ["n2"], "purged": True}
    assert outcome.document == expected
    assert "warning: killed n2" in outcome.stderr


@pytest.mark.parametrize(
    ("line", "nodes", "options"),
    [
        ("start n1", "n1", {"wait": True}),
        ("start --all --no-wait", "", {"wait": False}),
        ("stop n1,n2 n3", "n1 n2 n3", {"for_s": None, "grace_s": 10.0}),
        ("stop n1 --for 10s", "n1", {"for_s": 10.0, "grace_s": 10.0}),
        ("restart n1", "n1", {"wait": True, "rolling": False}),
        ("kill n1 --for 500ms", "n1", {"for_s": 0.5}),
        ("pause n1", "n1", {"for_s": None}),
        ("resume --all", "", {}),
        ("wipe n1 --timeout 9s", "n1", {"wait": True, "force": False}),
    ],
)
def test_node_commands_forward_their_arguments(
    line: str, nodes: str, options: dict[str, Any], supervised: MockMethod, kvctl: Command
) -> None:
    method = line.split(maxsplit=1)[0]
    mock = supervised(method, ("n1",))
    assert kvctl(*line.split(), "-c", "shop")[:2] == (0, b"n1\n")
    mock.assert_called_once_with(*nodes.split(), **options)


@pytest.mark.parametrize(
    ("name", "verb"),
    [
        ("start", "started"),
        ("stop", "stopped"),
        ("restart", "restarted"),
        ("kill", "killed"),
        ("pause", "paused"),
        ("resume", "resumed"),
        ("wipe", "wiped"),
    ],
)
def test_node_commands_print_a_sentence_on_a_terminal_and_names_in_a_pipe(
    name: str, verb: str, supervised: MockMethod, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_CLUSTER", "shop")
    supervised(name, ("n1", "n2"))
    assert kvctl(name, "n1,n2", terminal=True).text == f"{verb} n1, n2\n"
    assert kvctl(name, "n1,n2", "-q", terminal=True) == (0, b"", "")
    assert kvctl(name, "n1,n2").text == "n1\nn2\n"
    assert kvctl(name, "n1,n2", "-o", "plain", terminal=True).text == "n1\nn2\n"
    assert kvctl(name, "n1,n2", "-o", "json", terminal=True).document == {verb: ["n1", "n2"]}
    supervised(name, ())
    unchanged = kvctl(name, "n1", terminal=True)
    assert unchanged.text == "" and "nothing to do" in unchanged.stderr


@pytest.mark.parametrize(
    ("name", "undo"), [("kill", "restart"), ("stop", "restart"), ("pause", "resume")]
)
def test_timed_node_command_reports_when_it_will_be_undone(
    name: str, undo: str, supervised: MockMethod, kvctl: Command
) -> None:
    supervised(name, ("n1",))
    outcome = kvctl(name, "n1", "--for", "10s", terminal=True)
    assert outcome.stderr == f"n1 will {undo} automatically in 10s\n"


def test_status_has_the_documented_fields_and_check_reflects_health(
    supervised: MockMethod, kvctl: Command
) -> None:
    counts = {"pid": 7, "keys": 3, "hints": 0, "conflicts": 1}
    up = node_status("n1", "up", **counts, snapshot=NodeSnapshot(nonce="secret"))
    supervised("status", cluster_status(up))
    supervised("probe_client_path", frozenset())
    assert kvctl("status", "--check").code == 0
    supervised("status", cluster_status(up, node_status("n2", "dead", reason="it was killed")))
    assert (kvctl("status").code, kvctl("status", "--check").code) == (0, 1)
    document = kvctl("status", "-o", "json").document
    cluster_fields = {
        "cluster": "shop",
        "epoch": 1,
        "quorum": {"n": 3, "r": 2, "w": 2, "mode": "sloppy"},
    }
    assert document.items() >= cluster_fields.items()
    placement = {"endpoint": "tcp://127.0.0.1:n1", "zone": "", "capacity": 1.0, "share": 0.5}
    first, second = document["nodes"]
    assert first == {"id": "n1", "node": "n1", "state": "up", **placement, **counts}
    assert (second["pid"], second["reason"]) == (None, "it was killed")


def test_status_and_doctor_report_active_faults_and_missing_sidecars(
    supervised: MockMethod, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    status = cluster_status(node_status("n1", "up", pid=7))
    monkeypatch.setattr("kvctl.cluster.monitoring.status.run_health_check", lambda *_, **__: status)
    document = kvctl("status", "-o", "json").document
    assert (document["faults"], document["missing"]) == ([], [])
    assert kvctl("isolate", "n1").code == 0
    directory, config = open_cluster()
    autoscale = msgspec.structs.replace(config.autoscale, enabled=True)
    directory.save(msgspec.structs.replace(config, autoscale=autoscale))
    notes = kvctl("status").stderr
    assert "active fault: f1 (cut: n1<>n2 " in notes
    assert "the autoscaler has died" in notes
    document = kvctl("status", "-o", "json").document
    assert (document["faults"], document["missing"]) == (["f1"], ["autoscale"])
    supervised("doctor", [])
    doctor = kvctl("doctor")
    assert doctor.code == 0
    assert doctor.stderr.startswith("shop: active fault: f1 ")
    assert "`kvctl -c shop heal`" in doctor.stderr


def test_request_via_a_stopped_node_reports_that_it_is_not_running(
    supervised: MockMethod, kvctl: Command, store: FakeClient
) -> None:
    store.failures["k"] = ClusterUnreachableError(
        "n1 could not be asked: it refused.", nodes=["n1"]
    )
    supervised("running_pids", {"n2": 7})
    outcome = kvctl("get", "k", "--via", "n1")
    assert outcome.code == 5
    assert outcome.stderr == "error: n1 is not running\nhint: run `kvctl start n1` to start it\n"
    supervised("running_pids", {"n1": 7})
    assert "it refused" in kvctl("get", "k", "--via", "n1").stderr


def test_autoscale_status_prints_sentences_on_a_terminal_and_fields_in_a_pipe(
    kvctl: Command,
) -> None:
    off = kvctl("autoscale", "status", terminal=True).text
    assert off == "autoscaling is off; run `kvctl autoscale on` to enable it\n"
    directory, config = open_cluster()
    autoscale = msgspec.structs.replace(config.autoscale, enabled=True, min=3, max=8)
    directory.save(msgspec.structs.replace(config, autoscale=autoscale))
    write_state(directory, AutoscaleState(at_ms=1, why="load is 90%", blocked=("n2 is down",)))
    text = kvctl("autoscale", "status", terminal=True).text
    for part in ("3 to 8 nodes", "process is not running", "load is 90%", "blocked: n2 is down"):
        assert part in text
    assert "enabled\tTrue\n" in kvctl("autoscale", "status").text


def test_status_prints_plain_rows_in_a_pipe_and_color_on_a_terminal(
    supervised: MockMethod, kvctl: Command
) -> None:
    supervised("status", cluster_status(node_status("n1", "up", pid=7, keys=3)))
    assert kvctl("status").text == "n1\tup\t7\ttcp://127.0.0.1:n1\t-\t1\t50.0%\t3\t-\t-\t\n"
    assert "\x1b[" in kvctl("status", terminal=True).text
    assert "\x1b[" not in kvctl("status", "--no-color", terminal=True).text
    assert "\x1b[" not in kvctl("status", "-o", "table").text


def test_status_watch_prints_a_document_per_poll_until_interrupted(
    supervised: MockMethod, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    supervised("status", cluster_status(node_status("n1", "up")))
    sleep = Mock(side_effect=[None, None, KeyboardInterrupt])
    monkeypatch.setattr("kvctl.cli.commands.status.time.sleep", sleep)
    outcome = kvctl("status", "--watch", "-o", "jsonl")
    assert outcome.code == 130
    assert [line["cluster"] for line in outcome.lines] == ["shop"] * 3


def test_ls_lists_clusters(supervised: MockMethod, kvctl: Command) -> None:
    supervised("clusters", [ClusterSummary(name="a", nodes=3, running=2, problem="odd")])
    assert kvctl("ls").text == "a\t3\t2\tno\t-\todd\n"
    assert kvctl("ls", "-o", "json").document["clusters"][0]["running"] == 2


def test_doctor_fails_until_its_findings_are_fixed(supervised: MockMethod, kvctl: Command) -> None:
    doctor = supervised("doctor", [])
    assert kvctl("doctor").code == 0
    finding = DoctorFinding(kind="orphan", subject="n1", message="is left over.", fix="kills it")
    doctor.return_value = [finding]
    assert kvctl("doctor")[:2] == (1, b"orphan\tn1\tis left over.\t--fix: kills it\n")
    doctor.return_value = [msgspec.structs.replace(finding, fixed=True)]
    assert kvctl("doctor", "--fix").code == 0
    assert doctor.mock_calls == [call(fix=False), call(fix=False), call(fix=True)]


def test_a_rolling_restart_waits_for_convergence_around_each_node(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: list[object] = []
    monkeypatch.setattr(BuiltinEngine, "wait", lambda _, condition, **__: calls.append(condition))
    monkeypatch.setattr(
        single_nodes, "restart_nodes", lambda _, nodes, **__: calls.append(nodes) or nodes
    )
    outcome = kvctl("restart", "n1", "n2", "--rolling", "-o", "json")
    assert outcome.document == {"restarted": ["n1", "n2"]}
    assert calls == ["converged", ("n1",), "converged", ("n2",), "converged"]
    assert "n1 is back up" in outcome.stderr
    assert kvctl("restart", "n1", "n9", "--rolling").code == 2
    assert len(calls) == 5  # An unknown name prevents all restarts.


def test_interrupted_start_reports_which_nodes_are_running(
    supervised: MockMethod, kvctl: Command
) -> None:
    for method in ("up", "restart"):
        supervised(method, None).side_effect = KeyboardInterrupt
    supervised("running_pids", {"n1": 7})
    supervised("stopping_nodes", set())
    outcome = kvctl("up", "-c", "shop")
    assert outcome.code == 130
    assert outcome.stderr.startswith(
        "interrupted: n1 is running; n2, n3, n4, n5 are not running\nhint: run `kvctl -c shop up`"
    )
    supervised("stopping_nodes", {"n1"})
    assert "n1 is stopping; n2" in kvctl("restart", "n1", "-c", "shop").stderr


@pytest.mark.parametrize("running", [(), ("n1", "n2")])
def test_up_that_gives_up_says_how_to_stop_the_nodes(
    running: tuple[str, ...], supervised: MockMethod, kvctl: Command
) -> None:
    supervised("up", None).side_effect = WaitTimeoutError("not ready")
    supervised("running_nodes", running)
    outcome = kvctl("up")
    assert outcome.code == 124
    assert ("2 nodes are still running, and `kvctl down`" in outcome.stderr) == bool(running)
