"""Tests that a real Cassandra node with default settings serves no other local user."""

import socket
import subprocess
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

import kvctl
from kvctl.extensions.cassandra.local.access import AGENT_JAR, nodetool_login
from kvctl.extensions.cassandra.local.cluster_directory import (
    HOST,
    CassandraDirectory,
    LocalCluster,
)
from kvctl.extensions.cassandra.local.install import DEFAULT_VERSION, RELEASES
from kvctl.extensions.cassandra.local.nodetool import nodetool_command
from kvctl.extensions.cassandra.local.proxy import MAGIC
from kvctl.extensions.cassandra.local.requirements import find_java
from tests.cluster.engines.test_cassandra_application import skip_unless_installed
from tests.support.build_agent import build_entries
from tests.support.other_user import connect_as_other_user, linux_only
from tests.support.waiting import DEADLINE_S

pytestmark = [pytest.mark.slow, pytest.mark.long]
CQL_OPTIONS = bytes.fromhex("040000000500000000")


@pytest.fixture(scope="module", params=RELEASES)
def cluster(request: pytest.FixtureRequest) -> Iterator[LocalCluster]:
    skip_unless_installed(version := request.param)
    with kvctl.Cluster(1, engine="cassandra", timeout_s=120, cassandra_version=version) as running:
        yield LocalCluster(CassandraDirectory(running.directory.path))


def is_answered(connection: socket.socket, request: bytes) -> bool:
    """Return False if the server closes the connection without a reply."""
    with connection:
        try:
            connection.sendall(request)
            return bool(connection.recv(1))
        except ConnectionError:
            return False


@linux_only
def test_neither_the_proxy_nor_the_node_serves_another_user(cluster: LocalCluster) -> None:
    spec = cluster.config.node("n1")
    for host in (HOST, cluster.state.listen_host):
        owner = socket.create_connection((host, spec.client_port), DEADLINE_S)
        assert is_answered(owner, CQL_OPTIONS)
        assert not is_answered(connect_as_other_user(spec.client_port, host), CQL_OPTIONS)
        # A server that admits this connection waits for the rest of the handshake.
        assert not is_answered(connect_as_other_user(spec.peer_port, host), MAGIC)


def test_jmx_needs_the_password_that_nodetool_sends(cluster: LocalCluster) -> None:
    command = nodetool_command(cluster, "n1", "version")
    assert "ReleaseVersion" in subprocess.check_output(command, text=True)
    login = nodetool_login(cluster.directory.node("n1"))
    anonymous = [word for word in command if word not in login]
    result = subprocess.run(anonymous, capture_output=True, text=True, check=False)
    assert "Authentication failed" in result.stdout + result.stderr


def test_the_agent_jar_is_what_its_source_compiles_to() -> None:
    skip_unless_installed(DEFAULT_VERSION)
    if not (Path(find_java()).resolve().parents[1] / "release").exists():
        pytest.skip("the compiler needs a Java installation with a `release` file")
    with zipfile.ZipFile(AGENT_JAR) as jar:
        assert {name: jar.read(name) for name in jar.namelist()} == build_entries()
