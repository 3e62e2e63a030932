"""Tests for nodes that another release started and that are still running after an upgrade."""

import asyncio
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.api import Cluster
from kvctl.cli.registry import COMMANDS
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.home import Home
from kvctl.cluster.processes import spawn, version_skew
from kvctl.dashboard.actions.action import Action
from kvctl.dashboard.actions.commands import resolve_command
from kvctl.engine.base import Engine, EngineOptions
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ClusterUnreachableError, ExitCode
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import find_background_processes, terminate_processes
from kvctl_node import VERSION
from kvctl_node.config.node_layout import EXIT_CONFIG, FAULTS_FILE
from kvctl_node.protocol.codec import PEER_PROTOCOL_VERSION
from tests.cli.cli_run import Command
from tests.dashboard.end_to_end.test_live_feed import Watcher, create_feed

EARLIER_VERSION = "0.2.9"
SCENARIO = """
title = "Outage"
cluster = { nodes = 3 }
step = [{ run = "kvctl kill n1" }]
"""

REFUSED = """
up
start n3
start --all
restart n1
restart --all --rolling
stop n1 --for 1m
kill n1 --for 1m
wipe n1 --force
reset
reset --purge
config set quorum.r=1
config edit
autoscale on
autoscale off
partition n1 n2
isolate n1
link n1>n2 --drop
clock n1 --skew 1m
disk n1 --full
faults --reveal
heal
node add
node rm n3 --lost --force
node replace n1
node set n1 --capacity 2
node cancel
check --faults kill
run scenario.toml
"""
ALLOWED = """
status
ls
doctor
config show
config get quorum.r
config explain
put new value --ttl 1h
get key
update key -- cat
del new
scan
incr counter
set add tags a
set rm tags a
batch
conflicts
resolve key
node changes
autoscale status
faults
where key
inspect key
why key
ring
gossip
logs
events
timeline
watch --for 100ms
metrics
hints
handoff
merkle n1 n2
repair n1
gateway redis --port 0
gateway http --port 0
gateway status
gateway off
wait converged
bench --time 100ms
load -
dump
backup saved
restore saved --replace
flush n1
compact n1
salvage n1
recover
pause n2
resume n2
stop n1
kill n2
"""
NOT_RUN = {
    "takes no cluster": "help, schema, version, config check, completion show, completion install, "
    "completion offer, lab open, lab find, lab puzzles, lab check, lab grade",
    "shares its code with `run`": "demo",
    "has its own test": "dashboard, exec",
    "ends the test": "down",
    "needs Cassandra": "nodetool",
}


def restart_as_earlier_release(cluster: Cluster, *nodes: str) -> None:
    """Restart nodes (default: all) with the command line of another release."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(spawn, "RELEASE_ARGUMENTS", ("--version", EARLIER_VERSION))
        patch.setattr(version_skew, "VERSION", EARLIER_VERSION)
        cluster.restart(*nodes)


@pytest.fixture(scope="module")
def outdated() -> Iterator[Cluster]:
    """A cluster with a key and a fault, in which n1 and n2 run another release and n3 is down."""
    with Cluster(nodes=3) as cluster:
        cluster.client().put("key", "value", w="all")
        cluster.link("n1>n2", delay="1ms")
        restart_as_earlier_release(cluster)
        cluster.stop("n3")
        yield cluster


@pytest.fixture
def kvctl(outdated: Cluster, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Command:
    monkeypatch.setenv("KVCTL_HOME", str(outdated.home))
    monkeypatch.setenv("KVCTL_CLUSTER", outdated.name)
    monkeypatch.setenv("VISUAL", "sed -i.bak -E 's/(keys_per_s.*) [0-9]+/\\1 123/'")
    monkeypatch.chdir(tmp_path)
    Path("scenario.toml").write_text(SCENARIO)
    return Command(monkeypatch)


def observable_state(cluster: Cluster) -> object:
    directory = cluster.directory
    return (
        cluster.running_pids(),
        cluster.config,
        [fault.id for fault in cluster.faults()],
        (directory.node("n3") / FAULTS_FILE).exists(),
        find_background_processes(directory.path),
        cluster.client().get("key").value,
    )


def test_every_command_is_known_to_be_refused_or_allowed() -> None:
    lines = [*REFUSED.splitlines(), *ALLOWED.splitlines(), *", ".join(NOT_RUN.values()).split(", ")]
    names = [
        f"{name} {subcommand}".strip()
        for name, entry in COMMANDS.items()
        for subcommand in entry.subcommands or [""]
    ]
    forgotten = [
        name for name in names if not any(f"{line} ".startswith(f"{name} ") for line in lines)
    ]
    assert forgotten == []


@pytest.mark.parametrize("line", REFUSED.strip().splitlines())
def test_refused_command_names_the_remedy_and_changes_nothing(
    outdated: Cluster, kvctl: Command, line: str
) -> None:
    before = observable_state(outdated)
    result = kvctl("-c", outdated.name, *shlex.split(line))
    assert result.code == ExitCode.UNREACHABLE, result.stderr
    assert f"kvctl {EARLIER_VERSION}" in result.stderr and "restart --all`" in result.stderr
    assert observable_state(outdated) == before


@pytest.mark.parametrize(
    "change",
    [
        lambda cluster: cluster.up(),
        lambda cluster: cluster.reset(),
        lambda cluster: cluster.restart(rolling=True),
        lambda cluster: cluster.add_node(),
        lambda cluster: cluster.remove_node("n3", lost=True, force=True),
        lambda cluster: cluster.members.resume(),
        lambda cluster: cluster.partition("n1"),
        lambda cluster: cluster.network.heal(),
        lambda cluster: cluster.set_quorum(r=1),
        lambda cluster: cluster.set_autoscale(enabled=True),
    ],
)
def test_python_api_refuses_the_same_changes(
    outdated: Cluster, change: Callable[[Cluster], object]
) -> None:
    before = observable_state(outdated)
    with pytest.raises(ClusterUnreachableError, match=f"n1,n2 still run kvctl {EARLIER_VERSION}"):
        change(outdated)
    assert observable_state(outdated) == before


async def live_view(cluster: Cluster) -> ClusterView:
    watcher = Watcher()
    feed = asyncio.create_task(create_feed(cluster).run(watcher))
    await watcher.until(lambda view: view.is_complete)
    feed.cancel()
    await asyncio.gather(feed, return_exceptions=True)
    return watcher.view


def perform_to_the_end(action: Action, engine: Engine) -> None:
    result = action.perform(engine)
    if result.error:
        raise result.error
    if result.follow_up:
        perform_to_the_end(result.follow_up, engine)
    if result.task:
        result.task.run(engine, lambda _: None)


@pytest.mark.ci
def test_dashboard_refuses_the_same_changes(outdated: Cluster) -> None:
    view, before = asyncio.run(live_view(outdated)), observable_state(outdated)
    engine = BuiltinEngine(EngineOptions(outdated.name, home=outdated.home))
    for line in ("start n3", "restart n1", "wipe n1", "reset", "isolate n1", "heal"):
        action = resolve_command(view, *line.split())
        assert isinstance(action, Action)
        with pytest.raises(ClusterUnreachableError, match=f"kvctl {EARLIER_VERSION}"):
            perform_to_the_end(action, engine)
    assert observable_state(outdated) == before


@pytest.mark.ci
def test_the_other_commands_work(
    two_nodes: Cluster, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    restart_as_earlier_release(two_nodes)
    two_nodes.client().put("key", "value")
    monkeypatch.setenv("KVCTL_HOME", str(two_nodes.home))
    monkeypatch.setenv("KVCTL_CLUSTER", two_nodes.name)
    results = {line: kvctl(*shlex.split(line), stdin=b"") for line in ALLOWED.strip().splitlines()}
    failures = {line: result for line, result in results.items() if result.code}
    assert failures.pop("doctor").code == ExitCode.NO
    assert failures == {}


@pytest.mark.ci
@pytest.mark.usefixtures("kvctl")
def test_exec_works() -> None:
    subprocess.run([sys.executable, "-m", "kvctl", "exec", "true"], check=True, timeout=60)


def test_nodes_of_another_version_are_reported_until_restarted(two_nodes: Cluster) -> None:
    restart_as_earlier_release(two_nodes)
    note = f"still running kvctl {EARLIER_VERSION}; run `kvctl restart --all` to switch versions"
    assert [(node.state, node.reason) for node in two_nodes.status().nodes] == [("up", note)] * 2
    findings = {finding.kind: finding.fixable for finding in Home(two_nodes.home).doctor()}
    assert findings["other_version"] is False
    two_nodes.restart()
    assert not any(node.reason for node in two_nodes.status().nodes)


def test_node_refuses_to_start_for_a_launcher_with_another_peer_protocol(
    outdated: Cluster,
) -> None:
    """A timer that was set before an upgrade would otherwise start a node that reaches no peer."""
    options = ["--directory", str(outdated.directory.path), "--name", "n3", "--nonce", "0"]
    release = ["--version", EARLIER_VERSION, "--protocol", str(PEER_PROTOCOL_VERSION - 1)]
    command = [sys.executable, "-m", "kvctl_node", *options, *release]
    result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
    assert result.returncode == EXIT_CONFIG
    assert f"the installed version is {VERSION}" in result.stderr


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize("has_older_layout", [True, False])
def test_first_write_replaces_a_scheduled_action_process_of_an_earlier_release(
    two_nodes: Cluster, monkeypatch: pytest.MonkeyPatch, has_older_layout: bool
) -> None:
    """Upgrading a cluster must replace the background process that enforces its TTL.

    If the earlier release's process kept running, it would be unable to open the upgraded cluster,
    so the cluster would never be stopped.
    """
    two_nodes.up(UpOptions(ttl_s=600))
    [earlier] = find_background_processes(two_nodes.directory.path)
    monkeypatch.setattr(ClusterDirectory, "written_by", lambda _: EARLIER_VERSION)
    monkeypatch.setattr(ClusterDirectory, "has_older_layout", lambda _: has_older_layout)
    two_nodes.restart("n1")
    [waiting] = find_background_processes(two_nodes.directory.path)
    terminate_processes([waiting])
    assert waiting.pid != earlier.pid and waiting.nonce == earlier.nonce
