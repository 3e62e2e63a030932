"""Tests for `flush` and `compact` on a local Cassandra cluster. A script replaces nodetool."""

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from kvctl.errors import ExitCode
from kvctl.extensions.cassandra.local import flush_compact, nodetool
from tests.unit.extensions.cassandra.test_keyspace_guards import Servers

pytestmark = pytest.mark.ci


@pytest.fixture
def run_with(tmp_path, monkeypatch):
    """Return a function that runs a command, given a script to run in a node's data directory.

    Only n1 is serving.
    """
    servers = Servers(tmp_path, monkeypatch, nodes=2)
    monkeypatch.setattr(flush_compact, "serving_nodes", lambda cluster: ["n1"])
    monkeypatch.setattr(nodetool, "_require_process", lambda name, process: None)

    def run(script, *arguments):
        def command(cluster, name, action):
            data = str(cluster.directory.node(name) / "data")
            return ["/bin/sh", "-c", f'cd "$1" || exit\n{script}', "sh", data]

        monkeypatch.setattr(nodetool, "nodetool_command", command)
        return servers.run(*arguments, "-o", "json")

    return run


def test_a_flush_measures_the_user_tables_and_lists_the_nodes_that_are_not_serving(run_with):
    script = """
    for table in kvctl/records-1 system_auth/roles-1; do
        mkdir "$table"
        printf 12345 > "$table/nb-1-big-Data.db"
        printf 12 > "$table/nb-1-big-Index.db"
    done
    """
    document = run_with(script, "flush").document
    [node] = document["nodes"]
    assert (node["sstables_before"], node["sstables"], node["sstable_bytes"]) == (0, 1, 7)
    assert (node["node"], document["silent"]) == ("n1", ["n2"])
    assert run_with(script, "flush", "n2").code == ExitCode.UNREACHABLE


def test_a_failure_of_nodetool_is_reported_with_its_reason(run_with):
    result = run_with("echo starting; echo 'error: disk is full'; echo trace; exit 2", "compact")
    assert result.code != ExitCode.DONE
    assert result.error["message"].endswith("disk is full")
