"""Tests for starting local Cassandra clusters. A script replaces Java, so no JVM is needed."""

import json
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

import kvctl
from kvctl.errors import ExitCode, NewerFormatError, NodeStartError
from kvctl.extensions.cassandra.local import background_tasks, repair, requirements
from kvctl.extensions.cassandra.local.cluster_directory import (
    CassandraDirectory,
    JoinMode,
    LocalCluster,
    PendingChange,
)
from kvctl.extensions.cassandra.local.jvm import Jvm
from kvctl.extensions.cassandra.local.node_config import prepare_node
from kvctl.extensions.cassandra.local.processes import (
    NODETOOL,
    TIMER,
    find_processes,
    node_processes,
    with_role,
)
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import kill_processes, running_nodes
from kvctl_node.config import QuorumConfig
from tests.cli.cli_run import Command
from tests.support.waiting import wait_until

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

UP = ("up", "--engine", "cassandra", "-n", "2")
HANG = f'exec {shlex.quote(sys.executable)} "-X${{1#-D}}" "-X${{2#-D}}" -c "import time; time.sleep(300)" "$1"'  # noqa: E501
"""A node that never serves. It keeps the tags by which kvctl finds its processes."""
CRASH = "echo 'Exception (ConfigurationException) encountered during startup: boom'; exit 3"


def install_java(root: Path, server: str, version: str = "17.0.1") -> None:
    java = root / "jdk" / "bin" / "java"
    java.parent.mkdir(parents=True, exist_ok=True)
    banner = f"""[ "$1" = -version ] && echo 'openjdk version "{version}"' >&2 && exit"""
    java.write_text(f"#!/bin/sh\n{banner}\n{server}\n")
    java.chmod(0o755)


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[CassandraDirectory]:
    (tmp_path / "server" / "lib").mkdir(parents=True)
    for jar in ("apache-cassandra-5.0.4.jar", "jamm-0.4.0.jar"):
        (tmp_path / "server" / "lib" / jar).touch()
    for variable, folder in (("CASSANDRA", "server"), ("JAVA", "jdk"), ("KVCTL", "home")):
        monkeypatch.setenv(f"{variable}_HOME", str(tmp_path / folder))
    monkeypatch.delenv("KVCTL_CLUSTER", raising=False)
    install_java(tmp_path, CRASH)
    directory = CassandraDirectory(tmp_path / "home" / "clusters" / "default")
    yield directory
    kill_processes([found.identity for found in find_processes(directory)])


@pytest.fixture
def run(directory: CassandraDirectory, monkeypatch: pytest.MonkeyPatch) -> Command:
    return Command(monkeypatch)


@pytest.mark.parametrize(
    ("variable", "value", "expected"),
    [
        ("JAVA_HOME", "/nonexistent", "needs Java"),
        ("CASSANDRA_HOME", "/nonexistent", "has no Cassandra server"),
        ("KVCTL_CASSANDRA_HEAP_MB", "9999999", "not enough memory"),
        ("KVCTL_CASSANDRA_HEAP_MB", "lots", "invalid KVCTL_CASSANDRA_HEAP_MB"),
    ],
)
def test_a_missing_requirement_is_reported_before_anything_is_created(
    run: Command,
    directory: CassandraDirectory,
    monkeypatch: pytest.MonkeyPatch,
    variable: str,
    value: str,
    expected: str,
) -> None:
    monkeypatch.setenv(variable, value)
    assert expected in run(*UP, "-o", "json").error["message"]
    assert not directory.path.exists()


@pytest.mark.parametrize(("version", "major"), [("1.8.0_402", 8), ("21.0.2", 21)])
def test_an_unsupported_java_is_named(
    run: Command, tmp_path: Path, version: str, major: int
) -> None:
    install_java(tmp_path, CRASH, version)
    result = run(*UP)
    assert (result.code, f"is Java {major}" in result.stderr) == (ExitCode.UNREACHABLE, True)


def test_options_of_the_built_in_engine_are_rejected(
    run: Command, directory: CassandraDirectory
) -> None:
    for options in (("--mode", "sloppy"), ("--partitions", "64"), ("-w", "1"), ("--redis",)):
        assert run(*UP, *options).code == ExitCode.USAGE
    assert not directory.path.exists()


def test_only_majority_quorums_can_be_the_default(
    run: Command, directory: CassandraDirectory
) -> None:
    assert "each command" in run(*UP, "-r", "all", "-o", "json").error["hint"]
    assert not directory.exists()
    assert "boom" in run(*UP, "-r", "quorum", "-w", "QUORUM").stderr


def test_a_suitable_java_is_found_beside_a_newer_default(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install_java(tmp_path / "default", CRASH, "25.0.3")
    install_java(tmp_path / "jvm", CRASH, "17.0.1")
    monkeypatch.setattr(requirements, "JVM_DIRECTORY", tmp_path / "jvm")
    monkeypatch.setenv("PATH", str(tmp_path / "default/jdk/bin"))
    monkeypatch.delenv("JAVA_HOME", raising=False)
    assert requirements.find_java() == str(tmp_path / "jvm/jdk/bin/java")
    with pytest.raises(NodeStartError, match="is Java 25"):
        requirements.find_java("4.1")
    monkeypatch.setenv("JAVA_HOME", str(tmp_path / "default/jdk"))
    with pytest.raises(NodeStartError, match="is Java 25"):
        requirements.find_java()


@pytest.mark.ci
def test_the_distribution_determines_the_version(
    run: Command, directory: CassandraDirectory, tmp_path: Path
) -> None:
    jars = tmp_path / "server" / "lib"
    jar = (jars / "apache-cassandra-5.0.4.jar").rename(jars / "apache-cassandra-3.11.7.jar")
    assert "unsupported Cassandra 3.11" in run(*UP).stderr
    jar = jar.rename(jars / "apache-cassandra-4.1.7.jar")
    assert "Cassandra 4.1 needs Java 11" in run(*UP).stderr
    assert "CASSANDRA_HOME has 4.1.7" in run(*UP, "--cassandra-version", "5.0").stderr
    assert run(*UP, "--cassandra-version", "4.1/..").code == ExitCode.USAGE
    assert not directory.exists()
    install_java(tmp_path, CRASH, "11.0.2")
    assert "boom" in run(*UP).stderr
    assert "runs Cassandra 4.1" in run("up", "--cassandra-version", "5.0").stderr
    jar.rename(jars / "apache-cassandra-5.0.4.jar")
    assert "needs Cassandra 4.1" in run("up").stderr


def test_settings_are_kept_across_starts(
    run: Command, directory: CassandraDirectory, tmp_path: Path
) -> None:
    accept = """case "$*" in *=settings-accepted*)
        echo 'For input string: "settings-accepted"'; exit;; esac"""
    install_java(tmp_path, f'{accept}\necho "$@" > arguments; {CRASH}')
    run(*UP, "--set", "a=[x, Y]", "--set", "b=1", "--set", "jvm.options=-XX:+UseG1GC -Dx=1,2")
    changes = ("b=default", "dynamic_snitch=true", "jvm.heap_mb=200", "level=quorum")
    assert run("config", "set", *changes).code == ExitCode.DONE
    assert "config set NAME=default" in run("start", "n1").stderr
    lines = (directory.node("n1") / "cassandra.yaml").read_text().splitlines()
    chosen = {line for line in lines if line.startswith(("a:", "b:", "dynamic_snitch:", "jvm"))}
    assert chosen == {"a: [x, Y]", "dynamic_snitch: true"}
    assert "local_read_size_fail_threshold: 25600KiB" in lines
    arguments = set((directory.node("n1") / "arguments").read_text().split())
    assert arguments >= {"-Xmx200m", "-XX:+UseG1GC", "-Dx=1,2"}
    assert "-XX:+UseSerialGC" not in arguments
    assert run("config", "get", "dynamic_snitch").text.strip() == "true"
    assert run("config", "show", "-o", "json").document["settings"]["jvm.heap_mb"] == 200


@pytest.mark.parametrize(
    ("setting", "reason"),
    [
        ("num_tokens=1", "tokens are assigned"),
        ("rpc_address=localhost", "loopback"),
        ("client_encryption_options.enabled=true", "without TLS"),
        ("authenticator=Custom", "only with a password"),
        ("a=1\nnum_tokens: 1", "one line"),
        ("jvm.options=-Xmx1g", "jvm.heap_mb"),
        ("jvm.options=-Dcassandra.storage_port=1", "--base-port"),
        ("jvm.options='-Da", "quotation"),
        ("a=1", "Cassandra refused the settings: boom"),
    ],
)
def test_a_rejected_setting_creates_nothing(
    run: Command, directory: CassandraDirectory, setting: str, reason: str
) -> None:
    assert reason in run(*UP, "--set", setting, "-o", "json").error["message"]
    assert not directory.path.exists()


def test_the_built_in_engine_rejects_the_options_of_cassandra(
    run: Command, directory: CassandraDirectory
) -> None:
    for options in (("--set", "a=1"), ("--schema", "a.cql"), ("--cassandra-version", "5.0")):
        assert run("up", *options).code == ExitCode.USAGE
    assert not directory.path.exists()


@pytest.mark.ci
def test_a_cluster_without_a_recorded_version_runs_the_default(
    run: Command, directory: CassandraDirectory
) -> None:
    run(*UP)
    state = json.loads(directory.state_path.read_text())
    directory.state_path.write_text(
        json.dumps({key: state[key] for key in ("listen_host", "nodes")})
    )
    directory.format_path.write_text("3\n")
    assert "boom" in run("up").stderr


@pytest.mark.ci
def test_a_subclass_of_cluster_runs_the_requested_engine(directory: CassandraDirectory) -> None:
    class Custom(kvctl.Cluster):
        pass

    with pytest.raises(kvctl.NodeStartError, match="boom"), Custom(1, engine="cassandra"):
        pass
    with pytest.raises(kvctl.NodeStartError, match="boom"):
        Custom(1, name="default", engine="cassandra").up()
    assert Custom(name="default").environment()["CASSANDRA_KEYSPACE"]


@pytest.mark.ci
def test_a_node_that_exits_is_reported_with_its_log_and_the_others_are_stopped(
    run: Command, directory: CassandraDirectory, tmp_path: Path
) -> None:
    install_java(tmp_path, f'case "$2" in *=n2) {CRASH};; esac\n{HANG}')
    result = run(*UP)
    assert result.code == ExitCode.UNREACHABLE
    assert "n2 exited during startup" in result.stderr
    assert "boom" in result.stderr
    assert find_processes(directory) == []
    assert "boom" in run("logs", "n2").text


@pytest.mark.ci
def test_a_silent_node_times_out(
    run: Command, directory: CassandraDirectory, tmp_path: Path
) -> None:
    install_java(tmp_path, HANG)
    assert run(*UP, "--timeout", "100ms").code == ExitCode.TIMED_OUT
    assert find_processes(directory) == []


@pytest.mark.ci
def test_killing_up_leaves_no_process(directory: CassandraDirectory, tmp_path: Path) -> None:
    install_java(tmp_path, HANG)
    with subprocess.Popen([sys.executable, "-m", "kvctl", *UP, "--timeout", "5m"]) as up:
        try:
            wait_until(lambda: len(node_processes(directory)) == 2)
        finally:
            up.kill()
    wait_until(lambda: not find_processes(directory))


@pytest.mark.ci
def test_a_stopped_cluster_is_listed_and_belongs_to_its_engine(
    run: Command, directory: CassandraDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    run("up", "--engine", "cassandra", "--dc", "a=1,b=1")
    [listed] = run("ls", "-o", "json").document["clusters"]
    assert (listed["nodes"], listed["running"], listed["problem"]) == (2, 0, "")
    assert run("doctor").code == ExitCode.DONE
    assert [node.state for node in kvctl.Cluster(name="default").status().nodes] == ["stopped"] * 2
    assert (directory.node("n2") / "rackdc.properties").read_text().startswith("dc=b\n")
    assert run("get", "k").code == ExitCode.UNREACHABLE
    assert run("up", "--engine", "builtin").code == ExitCode.USAGE

    with kvctl.Cluster(name="default").partition("@a"):
        [fault] = run("faults", "-o", "json").document["faults"]
        assert fault["links"] == [["n1", "n2"], ["n2", "n1"]]
    assert run("faults", "-o", "json").document["faults"] == []
    assert run("heal", "f9").code == ExitCode.USAGE

    # Releases before 0.4.0 know nothing of engines, and accept format versions up to 2.
    monkeypatch.setattr(ClusterDirectory, "format_version", 2)
    monkeypatch.setattr(ClusterDirectory, "recorded_engine", lambda self: None)
    with pytest.raises(NewerFormatError):
        ClusterDirectory(directory.path).load()


def test_a_cluster_with_corrupt_files_can_be_purged(
    run: Command, directory: CassandraDirectory
) -> None:
    run(*UP)
    directory.state_path.write_text("{")
    [finding] = run("doctor", "-o", "json").document["findings"]
    assert finding["kind"] == "unreadable_config"
    assert run("down", "--purge").code == ExitCode.DONE
    assert not directory.path.exists()


@pytest.mark.ci
def test_doctor_stops_the_nodes_of_a_deleted_cluster(
    run: Command, directory: CassandraDirectory, tmp_path: Path
) -> None:
    run(*UP)
    install_java(tmp_path, HANG)
    directory.state_path.write_text(
        directory.state_path.read_text().replace('"has_schema":false', '"has_schema":true')
    )
    assert run("start", "n1", "--no-wait").code == ExitCode.DONE
    wait_until(lambda: node_processes(directory))
    shutil.rmtree(directory.path)
    findings = run("doctor", "--fix", "-o", "json").document["findings"]
    assert any("Cassandra node n1" in finding["message"] for finding in findings)
    assert find_processes(directory) == []


def test_a_temporary_cluster_that_fails_to_start_is_removed(directory: CassandraDirectory) -> None:
    cluster = kvctl.Cluster(nodes=1, engine="cassandra")
    with pytest.raises(kvctl.NodeStartError, match="boom"), cluster:
        pass
    with pytest.raises(kvctl.ClusterNotFoundError):
        _ = cluster.home


# ------------------------------------------------------------------ running nodes


@pytest.fixture
def cluster(
    run: Command,
    directory: CassandraDirectory,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> LocalCluster:
    """Return a cluster of two processes that never serve, and whose nodetool never returns."""
    run(*UP)
    install_java(tmp_path, HANG)
    created = LocalCluster(directory)
    created.state.has_schema = True
    created.save()
    assert run("start", "--all", "--no-wait").code == ExitCode.DONE
    wait_until(lambda: len(node_processes(directory)) == 2)
    monkeypatch.setattr(repair, "serving_nodes", lambda cluster: ["n1", "n2"])
    return LocalCluster(directory)


@pytest.mark.ci
def test_waiting_for_convergence_stops_nodetool_at_the_timeout(cluster: LocalCluster) -> None:
    with pytest.raises(kvctl.WaitTimeoutError, match="'converged': the comparison of n1 and n2"):
        repair.wait_until_equal(cluster, lambda: 0.1)
    assert with_role(cluster.directory, NODETOOL) == []


@pytest.mark.ci
@pytest.mark.parametrize("node", ["n1", "n2"])
def test_pausing_a_node_interrupts_a_repair(
    cluster: LocalCluster, run: Command, tmp_path: Path, node: str
) -> None:
    pid = node_processes(cluster.directory)[node].pid
    install_java(tmp_path, f"kill -STOP {pid}\n{HANG}")
    result = run("repair", "n1", "-o", "json")
    [pair] = result.document["pairs"]
    assert (result.code, pair["state"]) == (ExitCode.NO, "interrupted")
    assert pair["reason"] == f"{node} is paused"


def failed_timers(run: Command) -> dict[str, str]:
    findings = run("doctor", "-o", "json").document["findings"]
    return {
        finding["subject"]: finding["message"]
        for finding in findings
        if finding["kind"] == "failed_timer"
    }


def reason(run: Command, node: str) -> str:
    nodes = run("status", "-o", "json").document["nodes"]
    return str(next(status.get("reason", "") for status in nodes if status["id"] == node))


@pytest.mark.ci
def test_status_says_why_a_node_died(cluster: LocalCluster, run: Command) -> None:
    run("kill", "n1")
    kill_processes([node_processes(cluster.directory)["n2"]])
    assert (reason(run, "n1"), "outside kvctl" in reason(run, "n2")) == ("", True)
    with cluster.directory.log_path("n2").open("a") as log:
        log.write("Terminating due to java.lang.OutOfMemoryError: Java heap space\n")
    assert "out of memory; run `kvctl config set jvm.heap_mb=2048`" in reason(run, "n2")


@pytest.mark.ci
def test_up_does_not_change_the_settings_of_running_nodes(
    cluster: LocalCluster, run: Command
) -> None:
    assert "config set" in run("up", "--set", "a=1", "-o", "json").error["hint"]
    assert cluster.directory.load_state().settings == {}


@pytest.mark.ci
def test_a_paused_cluster_is_not_called_stopped(cluster: LocalCluster, run: Command) -> None:
    run("pause", "--all")
    error = run("get", "k", "-o", "json").error
    run("resume", "--all")
    assert "not running" not in error["message"]
    assert "kvctl resume n1 n2" in error["hint"]


@pytest.mark.ci
def test_a_killed_timer_is_reported_until_its_action_is_done(
    cluster: LocalCluster, run: Command
) -> None:
    run("pause", "n1", "--for", "5m")
    assert (failed_timers(run), reason(run, "n1")) == ({}, "")
    kill_processes(with_role(cluster.directory, TIMER))
    assert list(failed_timers(run)) == ["default/n1"]
    assert "kvctl resume n1" in reason(run, "n1")
    run("resume", "n1")
    assert failed_timers(run) == {}


@pytest.mark.ci
def test_a_killed_ttl_timer_is_reported(cluster: LocalCluster, run: Command) -> None:
    assert run("up", "--ttl", "5m", "--no-wait").code == ExitCode.DONE
    kill_processes(with_role(cluster.directory, TIMER))
    assert list(failed_timers(run)) == ["default"]
    assert "kvctl down" in reason(run, "n2")


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize(("version", "cause"), [("21.0.2", "is Java 21"), ("17.0.1", "boom")])
def test_a_failed_restart_is_reported_with_its_cause(
    cluster: LocalCluster,
    run: Command,
    tmp_path: Path,
    version: str,
    cause: str,
) -> None:
    install_java(tmp_path, CRASH, version)
    run("kill", "n1", "--for", "1ms")
    wait_until(lambda: not with_role(cluster.directory, TIMER))
    assert cause in failed_timers(run)["default/n1"]
    assert cause in reason(run, "n1")


@pytest.mark.ci
def test_a_timer_resumes_the_other_nodes_if_one_has_died(
    cluster: LocalCluster, run: Command
) -> None:
    run("pause", "n1", "n2", "--for", "5m")
    scheduled = cluster.directory.load_state().nodes["n2"].scheduled
    assert scheduled is not None
    kill_processes([node_processes(cluster.directory)["n1"]])
    background_tasks.run_timer(cluster.directory, scheduled.id, 0)
    assert running_nodes(node_processes(cluster.directory)) == ["n2"]


@pytest.mark.ci
def test_a_node_that_has_joined_cannot_be_canceled(cluster: LocalCluster, run: Command) -> None:
    change = cluster.state.change = PendingChange(joining=["n2"])
    cluster.save()
    with cluster.directory.log_path("n2").open("a") as log:
        log.write(f"Node /127.0.0.1:{cluster.config.node('n2').peer_port} state jump to NORMAL\n")
    result = run("node", "cancel")
    assert (result.code, "already joined" in result.stderr) == (ExitCode.USAGE, True)
    assert cluster.directory.load_state().change == change


@pytest.mark.ci
def test_a_canceled_node_is_removed_from_gossip(
    cluster: LocalCluster, run: Command, tmp_path: Path
) -> None:
    port, arguments = cluster.config.node("n2").peer_port, tmp_path / "arguments"
    cluster.state.change = PendingChange(joining=["n2"])
    cluster.state.nodes["n2"].join = JoinMode.BOOTSTRAP
    cluster.directory.save(replace(cluster.config, quorum=QuorumConfig(1, 1, 1)))
    cluster.save()
    with cluster.directory.log_path("n1").open("a") as log:
        log.write(f"Starting listening for CQL clients\nInetAddress /127.0.0.1:{port} is now UP\n")
    install_java(tmp_path, f'echo "$@" > {shlex.quote(str(arguments))}')
    assert run("node", "cancel").code == ExitCode.DONE
    assert cluster.directory.load().names == ("n1",)
    assert arguments.read_text().split()[-2:] == ["assassinate", f"127.0.0.1:{port}"]


@pytest.mark.ci
def test_a_crash_cannot_lose_the_schema(cluster: LocalCluster) -> None:
    """Commit log replay skips the writes to a table whose definition was never flushed."""
    command = prepare_node(cluster, "n1", Jvm.locate(print))
    assert not any("flush_local_schema_changes" in word for word in command)


def test_doctor_reports_a_failed_membership_change_until_it_is_dismissed(
    run: Command, directory: CassandraDirectory
) -> None:
    run(*UP)
    cluster = LocalCluster(directory)
    cluster.state.change = PendingChange(error="n3 exited during startup")
    cluster.save()
    [finding] = run("doctor", "--fix", "-o", "json").document["findings"]
    assert "n3 exited during startup" in finding["message"]
    assert run("doctor").code == ExitCode.DONE
