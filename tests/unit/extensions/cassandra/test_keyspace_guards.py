"""Tests that repair and the data loss guards consider every keyspace. No node is started."""

import shutil
from collections import Counter
from datetime import UTC, datetime
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the driver of Cassandra is not installed")

import kvctl
from kvctl.errors import ExitCode
from kvctl.extensions.cassandra.local import membership, repair, replication, up_down
from kvctl.extensions.cassandra.local.cluster_directory import (
    CassandraDirectory,
    LocalCluster,
    PendingChange,
)
from kvctl.extensions.cassandra.local.keyspace import Schema
from kvctl.extensions.cassandra.local.node_log import mark_start
from kvctl.extensions.cassandra.local.processes import find_processes
from kvctl.processes.supervisor import RUNNING
from tests.cli.cli_run import Command


def simple(factor):
    return {"class": "org.apache.cassandra.locator.SimpleStrategy", "replication_factor": factor}


def by_dc(**factors):
    return {"class": "org.apache.cassandra.locator.NetworkTopologyStrategy", **factors}


class Servers:
    """The files of a cluster, and a substitute for the schema and nodetool of its nodes."""

    def __init__(self, home, monkeypatch, **options):
        monkeypatch.setenv("KVCTL_HOME", str(home))
        monkeypatch.delenv("KVCTL_CLUSTER", raising=False)
        self.directory = CassandraDirectory(home / "clusters" / "default")
        self.directory.path.mkdir(parents=True)
        config, _ = up_down._new_config("default", kvctl.UpOptions(**options))
        up_down._create(self.directory, config, ephemeral=False)
        self.names, self.run = config.names, Command(monkeypatch)
        self.schema, self.oldest_table_ms, self.now_ms, self.repairs = {}, {}, 0, []
        self.differences = Counter()
        for name in self.names:
            (self.directory.node(name) / "commitlog").mkdir(parents=True)
        self.start()
        self.define("system_auth", simple(1))
        self.define("kvctl", by_dc(**(config.replicas or {"datacenter1": config.quorum.n})))
        monkeypatch.setattr(replication, "read_schema", self._read_schema)
        monkeypatch.setattr(repair, "_run_repair", self._repair)
        monkeypatch.setattr(membership, "estimate_size", Mock(return_value=(0, 0)))
        monkeypatch.setattr(membership, "spawn", Mock())
        for module in (repair, membership):
            monkeypatch.setattr(module, "require_running", Mock())
            monkeypatch.setattr(module, "serving_nodes", Mock())

    def start(self):
        self.is_up = True
        for name in self.names:
            mark_start(self.directory.log_path(name))
        for keyspace, options in self.schema.items():
            self.define(keyspace, options)
        for name in self.names:
            self._log(
                name, "PipelineConfigurator: Starting listening for CQL clients on /127.0.0.1"
            )

    def define(self, keyspace, options, *, on=None):
        """Create or alter a keyspace. The schema is n1's."""
        if on is None:
            self.schema[keyspace] = options
        settings = ", ".join(f"{option}={value}" for option, value in options.items())
        for name in [on] if on else self.names:
            (self.directory.node(name) / "data" / keyspace).mkdir(parents=True, exist_ok=True)
            self._log(
                name,
                f"Keyspace: Creating replication strategy {keyspace} params KeyspaceParams"
                f"{{durable_writes=true, replication=ReplicationParams{{{settings}}}}}",
            )

    def has_data(self, name):
        return (self.directory.node(name) / "commitlog").exists()

    def _log(self, name, message):
        self.now_ms += 1000
        stamp = datetime.fromtimestamp(self.now_ms / 1000, UTC)
        with self.directory.log_path(name).open("a") as log:
            log.write(f"{stamp:%Y-%m-%dT%H:%M:%S}.000Z INFO  {message}\n")

    def _read_schema(self, cluster):
        if not self.is_up:
            raise kvctl.ClusterUnreachableError("the cluster is not running")
        return Schema("n1", self.schema, self.oldest_table_ms)

    def _repair(self, cluster, name, options, deadline, replicas, on_percent=None):
        self.repairs.append((name, options[-1], sorted(replicas)))
        return self.differences


@pytest.fixture
def create(tmp_path, monkeypatch):
    return lambda **options: Servers(tmp_path, monkeypatch, **options)


# ------------------------------------------------------------------ repair and convergence


@pytest.mark.parametrize("options", [simple(2), by_dc(datacenter1=2)])
def test_a_keyspace_with_more_replicas_than_kvctl_is_repaired_and_compared(create, options):
    servers = create(nodes=2, replicas=1)
    servers.define("app", options)
    servers.differences["n1", "n2"] = 5
    with pytest.raises(kvctl.WaitTimeoutError, match="n1 and n2 have different data"):
        repair.wait_until_equal(LocalCluster(servers.directory), lambda: 0.1)
    servers.repairs.clear()
    [pair] = servers.run("repair", "-o", "json").document["pairs"]
    assert (pair["state"], pair["partitions"]) == ("repaired", 8)
    assert [step[:2] for step in servers.repairs] == [("n1", "app"), ("n2", "app")]


def test_a_keyspace_is_repaired_only_in_its_data_centers(create):
    servers = create(dc={"a": 2, "b": 2})
    servers.define("app", by_dc(b=2))
    assert servers.run("repair").code == ExitCode.DONE
    assert [name for name, keyspace, _ in servers.repairs if keyspace == "app"] == ["n3", "n4"]


def test_a_comparison_includes_a_peer_for_each_range_of_its_coordinator(create):
    servers = create(nodes=3)
    servers.define("app", simple(2))
    assert servers.run("merkle", "n1", "n2").code == ExitCode.DONE
    assert servers.repairs == [("n1", "app", ["n1", "n2", "n3"]), ("n1", "kvctl", ["n1", "n2"])]


# ------------------------------------------------------------------ decommission


@pytest.mark.parametrize("options", [simple(2), by_dc(datacenter1=2)])
@pytest.mark.parametrize("flags", [(), ("--plan",)])
def test_nodes_cannot_drop_below_any_replication_factor(create, options, flags):
    servers = create(nodes=2, replicas=1)
    servers.define("app", options)
    result = servers.run("node", "rm", "n2", *flags)
    assert (result.code, "keyspace 'app' (2)" in result.stderr) == (ExitCode.USAGE, True)
    with pytest.raises(kvctl.InvalidRequestError, match="keyspace 'app'"):
        kvctl.Cluster(name="default").remove_node("n2")
    assert servers.directory.load_state().change is None


@pytest.mark.parametrize(
    ("options", "lowered"),
    [
        ({"nodes": 2}, simple(1)),
        ({"nodes": 2}, by_dc(datacenter1=1)),
        ({"dc": {"a": 2, "b": 1}}, by_dc(a=1, b=1)),
    ],
)
def test_lowering_every_keyspace_allows_a_decommission(create, monkeypatch, options, lowered):
    servers = create(**options)
    for name in ("_stream", "ProxiedNetwork"):
        monkeypatch.setattr(membership, name, Mock())
    assert servers.run("node", "rm", "n2", "--plan").code == ExitCode.USAGE
    servers.define("kvctl", lowered)
    assert servers.run("node", "rm", "n2", "--no-wait").code == ExitCode.DONE
    membership.carry_out(servers.directory, LocalCluster(servers.directory).caller)
    assert "n2" not in servers.directory.load().names
    assert servers.run("node", "rm", "n1", "--plan").code == ExitCode.USAGE


def test_only_the_data_center_that_loses_a_node_is_checked(create):
    servers = create(dc={"a": 2, "b": 2}, dc_replicas={"a": 1, "b": 1})
    servers.define("app", by_dc(a=1, b=3))
    for command in (("rm", "n1"), ("add", "--dc", "b")):
        assert servers.run("node", *command, "--plan").code == ExitCode.DONE
    for command in ("rm", "replace"):
        assert "data center b" in servers.run("node", command, "n3", "--plan").stderr


def test_a_plan_gives_the_share_of_copies_that_move(create):
    plan = create(nodes=4).run("node", "add", "--plan", "-o", "json").document
    assert plan["moved"] == pytest.approx(plan["shares"]["n5"]["after"])


@pytest.mark.parametrize("command", ["kill", "pause", "isolate", "partition"])
def test_a_dry_run_is_refused_with_an_alternative(create, command):
    result = create(nodes=2).run(command, "n1", "--dry-run")
    assert (result.code, "`kvctl status`" in result.stderr) == (ExitCode.USAGE, True)


def test_a_keyspace_altered_during_a_change_stops_the_decommission(create, monkeypatch):
    servers, stream = create(nodes=2, replicas=1), Mock()
    monkeypatch.setattr(membership, "_stream", stream)
    cluster = LocalCluster(servers.directory)
    cluster.state.change = PendingChange(leaving=["n2"])
    cluster.save()
    servers.define("app", simple(2))
    membership.carry_out(servers.directory, cluster.caller)
    assert "keyspace 'app'" in servers.directory.load_state().change.error
    assert (stream.called, servers.has_data("n2")) == (False, True)


# ------------------------------------------------------------------ force-removal and wipe


def is_guarded(servers, name):
    """Return whether `--lost` and `wipe` refuse to discard a node's data."""
    plan = servers.run("node", "rm", name, "--lost", "--plan", "-o", "json").document
    if not plan["partitions_lost"]:
        assert servers.run("wipe", name).code == ExitCode.DONE
        return False
    for command in (
        ("node", "rm", name, "--lost"),
        ("node", "replace", name, "--lost"),
        ("wipe", name),
    ):
        result = servers.run(*command)
        assert (result.code, "keyspace 'app'" in result.stderr) == (ExitCode.USAGE, True)
    assert (servers.directory.load_state().change, servers.has_data(name)) == (None, True)
    return True


@pytest.mark.sample(every=14, ci="all")
@pytest.mark.parametrize("is_up", [True, False])
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        (simple(1), True),
        (simple(2), False),
        (by_dc(a=1), True),
        (by_dc(a=1, b=0), True),
        (by_dc(b=1), False),
        (by_dc(a=1, b=1), False),
        (by_dc(a=0), False),
    ],
)
def test_the_last_replica_of_any_keyspace_is_guarded(create, options, expected, is_up):
    servers = create(dc={"a": 3, "b": 1}, dc_replicas={"a": 2, "b": 1})
    servers.define("app", options)
    servers.is_up = is_up
    assert is_guarded(servers, "n2") is expected


@pytest.mark.parametrize("remedy", ["repair", "converge", "new tables"])
def test_a_raised_replication_factor_counts_only_after_a_repair(create, remedy):
    servers = create(nodes=4, replicas=2)
    servers.define("app", simple(1))
    servers.define("app", simple(2))
    servers.start()
    servers.run("repair", "n1")
    assert is_guarded(servers, "n2")
    if remedy == "repair":
        servers.run("repair")
    elif remedy == "converge":
        repair.wait_until_equal(LocalCluster(servers.directory), lambda: 1.0)
    else:
        servers.oldest_table_ms["app"] = servers.now_ms
    assert not is_guarded(servers, "n2")


def test_a_keyspace_that_only_the_lost_node_knows_is_guarded(create):
    servers = create(nodes=3, replicas=2)
    servers.define("app", simple(1), on="n2")
    assert is_guarded(servers, "n2")


@pytest.mark.parametrize("is_up", [True, False])
def test_a_dropped_keyspace_is_not_guarded(create, is_up):
    servers = create(nodes=3, replicas=2)
    servers.define("app", simple(1))
    del servers.schema["app"]
    if not is_up:
        servers.start()
        servers.is_up = False
    assert not is_guarded(servers, "n2")


def test_a_run_that_crashed_early_hides_no_keyspace(create):
    servers = create(nodes=3, replicas=2)
    servers.define("app", simple(1))
    for name in servers.names:
        mark_start(servers.directory.log_path(name))
    servers.is_up = False
    assert is_guarded(servers, "n2")


def test_a_node_that_awaits_its_rebuild_is_not_a_replica(create):
    servers = create(nodes=2)
    assert servers.run("wipe", "n1").code == ExitCode.DONE
    assert "kvctl start n1" in servers.run("wipe", "n2").stderr
    assert servers.has_data("n2")


@pytest.mark.parametrize("arguments", [("n2", "--force"), ("--all", "--force")])
def test_data_loss_can_be_accepted(create, arguments):
    servers = create(nodes=2, replicas=1)
    assert servers.run("wipe", arguments[0]).code == ExitCode.USAGE
    assert servers.has_data("n2")
    assert servers.run("wipe", *arguments).code == ExitCode.DONE
    assert not servers.has_data("n2")


def test_wiping_a_stopped_cluster_starts_no_process(create):
    servers = create(nodes=2)
    assert servers.run("wipe", "n1").code == ExitCode.DONE
    assert find_processes(servers.directory) == []


def test_python_has_the_same_guards(create, monkeypatch):
    servers, cluster = create(nodes=3, replicas=2), kvctl.Cluster(name="default")
    servers.define("app", simple(1))
    with pytest.raises(kvctl.ContradictionError, match="keyspace 'app'"):
        cluster.wipe("n2")
    assert servers.has_data("n2")
    monkeypatch.setattr(membership.CassandraMembers, "follow", Mock(return_value=()))
    with pytest.raises(kvctl.ContradictionError, match="last copy"):
        cluster.remove_node("n2", lost=True)
    with pytest.warns(UserWarning) as caught:
        cluster.remove_node("n2", lost=True, force=True)
    assert any("keyspace 'app'" in str(warning.message) for warning in caught)
    assert cluster.wipe("n2", force=True) == ("n2",)


@pytest.mark.ci
def test_a_wipe_that_could_not_be_rebuilt_deletes_nothing(create):
    servers = create(nodes=3)
    assert servers.run("wipe", "n1", "n2", "--force").code == ExitCode.USAGE
    cluster = LocalCluster(servers.directory)
    cluster.record_desired_state(["n1"], RUNNING)  # n1 would restart, but its peers are down.
    assert servers.run("wipe", "n1").code == ExitCode.UNREACHABLE
    assert all(map(servers.has_data, servers.names))


@pytest.mark.ci
def test_down_keeps_the_data_and_up_does_not_replace_a_missing_configuration(create, monkeypatch):
    servers = create(nodes=2)
    assert servers.run("down", "-o", "json").code == ExitCode.DONE
    state = servers.directory.load_state()
    (servers.directory.path / "cluster.json").unlink()
    monkeypatch.setattr(up_down, "_check_server", Mock(return_value=up_down._DEFAULT_SERVER))
    monkeypatch.setattr(up_down, "_start_members", Mock(return_value=()))
    assert "cluster.json" in servers.run("up", "--engine", "cassandra").stderr
    assert servers.directory.load_state() == state
    assert all(map(servers.has_data, servers.names))


def test_force_removing_a_write_quorum_needs_force_unless_its_disks_are_gone(create):
    servers = create(nodes=5)
    plan = ("node", "rm", "n1", "n2", "--lost", "--plan")
    servers.is_up = False
    assert servers.run("node", "rm", "n1", "--lost", "--plan").code == ExitCode.DONE
    assert "last copy" in servers.run(*plan).stderr
    shutil.rmtree(servers.directory.node("n1") / "commitlog")
    assert servers.run(*plan).code == ExitCode.USAGE
    shutil.rmtree(servers.directory.node("n2") / "commitlog")
    assert servers.run(*plan).code == ExitCode.DONE
