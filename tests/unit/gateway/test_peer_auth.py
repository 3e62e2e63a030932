"""Tests that only an open socket of this user counts as the owner's, with the real kernel."""

import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.gateway import peer_auth
from kvctl.gateway.peer_auth import is_own_connection
from kvctl.tcp_faults.streams import reset_on_close
from tests.support.other_user import NOBODY, connect_as_other_user, linux_only

pytestmark = linux_only
Connection = tuple[socket.socket, socket.socket]


@pytest.fixture
def listener() -> Iterator[socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as opened:
        yield opened


@pytest.fixture
def connection(listener: socket.socket) -> Iterator[Connection]:
    with socket.create_connection(listener.getsockname()) as client, listener.accept()[0] as served:
        yield client, served


def test_the_owner_is_recognized_until_the_socket_is_closed(connection: Connection) -> None:
    client, served = connection
    assert is_own_connection(served)
    client.shutdown(socket.SHUT_WR)
    assert is_own_connection(served)
    client.close()
    assert not is_own_connection(served)


def test_a_dual_stack_client_such_as_java_is_recognized(listener: socket.socket) -> None:
    if not socket.has_dualstack_ipv6():
        pytest.skip("this machine has no IPv6")
    address = ("::ffff:127.0.0.1", listener.getsockname()[1])
    with socket.create_connection(address), listener.accept()[0] as served:
        assert is_own_connection(served)


def test_a_socket_with_another_uid_is_rejected(
    connection: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    uid = os.geteuid()
    monkeypatch.setattr(os, "geteuid", lambda: uid + 1)
    assert not is_own_connection(connection[1])


def test_another_user_who_closes_at_once_is_not_taken_for_root(listener: socket.socket) -> None:
    client = connect_as_other_user(listener.getsockname()[1])
    with client, listener.accept()[0] as served:
        assert not is_own_connection(served)
        client.close()
        assert not is_own_connection(served)


def test_a_connection_that_is_reset_during_the_lookup_is_rejected(
    connection: Connection, monkeypatch: pytest.MonkeyPatch
) -> None:
    client, served = connection

    def find_a_newer_connection(*_: object) -> int:
        reset_on_close(client)
        client.close()
        with pytest.raises(ConnectionResetError):
            served.recv(1)
        return os.geteuid()

    monkeypatch.setattr(peer_auth, "_socket_owner", find_a_newer_connection)
    assert not is_own_connection(served)


def test_addresses_without_a_connection_have_no_owner(listener: socket.socket) -> None:
    address = listener.getsockname()
    assert peer_auth._socket_owner(address, ("127.0.0.1", 1)) is None
    listener.close()
    assert peer_auth._socket_owner(address, ("127.0.0.1", 1)) is None


@pytest.mark.parametrize(("uid_map", "is_own"), [("0 0 4294967295", True), ("65534 1000 1", False)])
def test_the_overflow_user_counts_only_if_every_user_is_mapped(
    connection: Connection, monkeypatch: pytest.MonkeyPatch, uid_map: str, is_own: bool
) -> None:
    monkeypatch.setattr(peer_auth, "_socket_owner", lambda *_: NOBODY)
    monkeypatch.setattr(os, "geteuid", lambda: NOBODY)
    monkeypatch.setattr(Path, "read_text", lambda _: uid_map)
    assert is_own_connection(connection[1]) is is_own
