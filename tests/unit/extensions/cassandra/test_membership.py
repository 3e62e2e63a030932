"""Tests for adding and removing the nodes of a local Cassandra cluster. No node is started."""

from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from kvctl.engine.caller import Caller
from kvctl.errors import ExitCode, KvctlError, NodeStartError
from kvctl.extensions.cassandra.local import membership
from kvctl.extensions.cassandra.local.cluster_directory import JoinMode
from tests.unit.extensions.cassandra.test_keyspace_guards import Servers

pytestmark = pytest.mark.ci

NAMES = ("n1", "n2", "n3")


class ChangingServers(Servers):
    """Three nodes whose changes run in this process, when a command starts to follow them."""

    def __init__(self, home, monkeypatch):
        super().__init__(home, monkeypatch, nodes=3, replicas=2)
        self.steps = []
        """The bootstraps, and the nodetool commands that change the ring."""
        self.bootstrap_error = self.nodetool_error = None
        self.runs_changes = True
        follow = membership.CassandraMembers.follow

        def carry_out_and_follow(*arguments, **options):
            if self.runs_changes:
                membership.carry_out(self.directory, Caller())
            return follow(*arguments, **options)

        monkeypatch.setattr(membership.CassandraMembers, "follow", carry_out_and_follow)
        monkeypatch.setattr(membership.nodes, "launch_nodes", self._launch)
        monkeypatch.setattr(membership, "wait_until_ready", self._wait_until_ready)
        monkeypatch.setattr(membership, "run_nodetool", self._nodetool)
        monkeypatch.setattr(membership, "serving_nodes", Mock(return_value=["n1"]))
        for name in ("ProxiedNetwork", "check_memory"):
            monkeypatch.setattr(membership, name, Mock())

    def members(self):
        """Return the configured nodes, after checking that exactly those have state and data."""
        names, nodes = self.directory.load().names, self.directory.load_state().nodes
        joins = {name: node.join for name, node in nodes.items()}
        assert joins == dict.fromkeys(names, JoinMode.MEMBER)
        assert tuple(filter(self.has_data, (*NAMES, "n4"))) == names
        return names

    def _launch(self, cluster, names, launch):
        [name] = names
        (self.directory.node(name) / "commitlog").mkdir(parents=True)
        self.steps.append((name, "bootstrap"))
        return {}

    def _wait_until_ready(self, cluster, starting, timeout_s):
        if self.bootstrap_error:
            raise self.bootstrap_error

    def _nodetool(self, cluster, name, *arguments, deadline, needs):
        if arguments == ("status",):
            return [
                f"UN  127.0.0.1:{spec.peer_port}  1.5 MiB  4  66.7%  id-of-{spec.name}  rack1"
                for spec in cluster.config.nodes
            ]
        if self.nodetool_error:
            raise self.nodetool_error
        self.steps.append((name, *arguments))
        return []


@pytest.fixture
def servers(tmp_path, monkeypatch):
    return ChangingServers(tmp_path, monkeypatch)


@pytest.mark.parametrize(
    ("command", "steps", "members"),
    [
        ("add", [("n4", "bootstrap")], (*NAMES, "n4")),
        (
            "replace n2",
            [("n4", "bootstrap"), ("n2", "decommission", "--force")],
            ("n1", "n3", "n4"),
        ),
        ("rm n2 --lost --force", [("n1", "removenode", "id-of-n2")], ("n1", "n3")),
    ],
)
def test_a_change_updates_the_ring_and_then_the_files(servers, command, steps, members):
    result = servers.run("node", *command.split())
    assert result.code == ExitCode.DONE, result.stderr
    assert (servers.steps, servers.members()) == (steps, members)
    changes = servers.run("node", "changes", "-o", "json").document
    assert (changes["phase"], changes["epoch"]) == ("stable", 1 + len(steps))


def test_a_replacement_that_fails_to_bootstrap_is_deleted_and_the_old_node_stays(servers):
    servers.bootstrap_error = NodeStartError("boom")
    result = servers.run("node", "replace", "n2")
    assert (result.code != ExitCode.DONE, "boom" in result.stderr) == (True, True)
    assert (servers.steps, servers.members()) == ([("n4", "bootstrap")], NAMES)
    servers.bootstrap_error = None
    assert servers.run("node", "replace", "n2").code == ExitCode.DONE


@pytest.mark.parametrize("flags", [(), ("--lost", "--force")])
def test_a_node_keeps_its_data_if_it_cannot_be_removed_from_the_ring(servers, flags):
    servers.nodetool_error = KvctlError("boom")
    result = servers.run("node", "rm", "n2", *flags)
    assert (result.code != ExitCode.DONE, "boom" in result.stderr) == (True, True)
    assert servers.members() == NAMES


def test_an_interrupted_removal_stays_pending_and_cannot_be_canceled_or_overtaken(servers):
    servers.runs_changes = False
    assert servers.run("node", "rm", "n2").code != ExitCode.DONE
    for command in ("add", "cancel"):
        assert servers.run("node", command).code == ExitCode.USAGE
    changes = servers.run("node", "changes", "-o", "json").document
    assert changes["phase"] == "pending"
    assert [step["node"] for step in changes["blocked_by"]] == ["n2"]
    assert servers.members() == NAMES


@pytest.mark.parametrize("command", ["add n2", "add --capacity 2", "add --commit stale", "cancel"])
def test_a_rejected_change_is_not_recorded(servers, command):
    assert servers.run("node", *command.split()).code == ExitCode.USAGE
    assert (servers.directory.load_state().change, servers.members()) == (None, NAMES)
