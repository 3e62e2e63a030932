"""Tests for the access control of local Cassandra nodes that need no Java."""

import errno
import socket
import zipfile
from functools import cache
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.extensions.cassandra.local import access
from kvctl.extensions.cassandra.local.cluster_directory import CassandraDirectory
from kvctl.extensions.cassandra.local.node_config import chosen_authenticator
from kvctl.gateway import peer_auth
from tests.support.build_agent import SOURCE


def test_the_agent_jar_was_built_from_the_current_source() -> None:
    with zipfile.ZipFile(access.AGENT_JAR) as jar:
        is_current = jar.read(SOURCE.name) == SOURCE.read_bytes()
    assert is_current, "run `python -m tests.support.build_agent`"


@pytest.mark.parametrize("is_supported", [True, False])
def test_a_node_gets_a_new_jmx_password_and_the_agent_where_it_works(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_supported: bool
) -> None:
    monkeypatch.setattr(peer_auth, "is_supported", lambda: is_supported)
    access.prepare_access(tmp_path)
    path = Path(access.nodetool_login(tmp_path)[-1])
    first = path.read_text()
    flags = " ".join(access.prepare_access(tmp_path))
    assert (path.read_text() != first, path.stat().st_mode & 0o777) == (True, 0o600)
    assert path.read_text().split()[1] not in flags
    assert ("-javaagent" in flags) is is_supported


@pytest.mark.skipif(not peer_auth.is_supported(), reason="the system cannot identify clients")
def test_the_proxy_rejects_a_client_that_it_fails_to_look_up(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    as_in_a_new_process = cache(peer_auth.is_supported.__wrapped__)
    monkeypatch.setattr(peer_auth, "is_supported", as_in_a_new_process)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()),
        listener.accept()[0] as accepted,
    ):
        transport = Mock(get_extra_info={"socket": accepted}.get)
        assert access.admits(transport)
        shortage = OSError(errno.EMFILE, "Too many open files")
        monkeypatch.setattr(peer_auth, "_socket_owner", Mock(side_effect=shortage))
        assert not access.admits(transport)


def test_up_reports_each_reason_why_other_users_can_connect(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def messages(*running: str) -> str:
        cluster = Mock(directory=Mock(node=lambda name: tmp_path / name))
        access.warn_if_exposed(cluster, running)
        return "".join(call.args[0] for call in cluster.caller.method_calls)

    (tmp_path / "n1").mkdir()
    access.prepare_access(tmp_path / "n1")
    monkeypatch.setattr(peer_auth, "is_supported", lambda: True)
    assert messages("n1") == ""
    assert "connect to n2;" in messages("n1", "n2")
    monkeypatch.setattr(peer_auth, "is_supported", lambda: False)
    assert "CQL and internode ports" in messages("n1")


@pytest.mark.parametrize(
    ("line", "is_chosen"),
    [
        ("authenticator: AllowAllAuthenticator", True),
        ("authenticator.class_name: PasswordAuthenticator", True),
        ("internode_authenticator: Other", False),
    ],
)
def test_only_the_authenticator_setting_opens_cql(
    tmp_path: Path, line: str, is_chosen: bool
) -> None:
    directory = CassandraDirectory(tmp_path)
    assert not chosen_authenticator(directory, "n1")
    directory.node("n1").mkdir(parents=True)
    (directory.node("n1") / "cassandra.yaml").write_text(f"# A comment\n{line}\n")
    assert bool(chosen_authenticator(directory, "n1")) is is_chosen
