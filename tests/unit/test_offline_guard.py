"""Tests that mutation testing cannot follow a wrong address to a server outside its process."""

import errno
import socket
from http.client import HTTPConnection
from unittest.mock import Mock

import pytest
import zmq

from tests.mutation.forking import run_forked
from tests.mutation.offline import go_offline

pytestmark = pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")


def results_in_child(work):
    """Run `work` in a child process, because the guard cannot be removed."""
    results = []
    assert run_forked(work, results.append) == 0
    return results


def test_only_a_socket_that_was_bound_under_the_guard_is_reachable(tmp_path):
    def connect_to_both():
        go_offline(tmp_path)
        with pytest.raises(ConnectionRefusedError):
            HTTPConnection(*address).connect()
        with zmq.Context() as context, context.socket(zmq.DEALER) as dealer:  # noqa: SIM117
            with pytest.raises(ConnectionRefusedError):
                dealer.connect(f"tcp://127.0.0.1:{address[1]}")
        with socket.create_server(("127.0.0.1", 0)) as own, socket.socket() as client:
            yield client.connect_ex(address)
            yield client.connect_ex(own.getsockname())
            socket.create_connection(own.getsockname()).close()

    with socket.create_server(("127.0.0.1", 0)) as other:
        address = other.getsockname()
        assert results_in_child(connect_to_both) == [errno.ECONNREFUSED, 0]
        other.setblocking(False)
        with pytest.raises(BlockingIOError):
            other.accept()


def test_the_resolver_is_never_asked_to_look_up_a_name(tmp_path):
    def resolve():
        socket.getaddrinfo = resolver = Mock()
        socket.gethostbyname = resolver
        go_offline(tmp_path)
        with pytest.raises(socket.gaierror):
            socket.gethostbyname("db.invalid")
        socket.getaddrinfo("db.invalid", 1)
        yield from (call.args[-1] for call in resolver.call_args_list)

    assert results_in_child(resolve) == [socket.AI_NUMERICHOST]


def test_zeromq_reaches_only_its_own_endpoints_and_the_scratch_directory(tmp_path_factory):
    tmp_path = tmp_path_factory.mktemp("s")  # A socket's path has at most 107 bytes.

    def connect_to_each():
        go_offline(tmp_path / "scratch")
        with zmq.Context() as context, context.socket(zmq.DEALER) as dealer:  # noqa: SIM117
            with context.socket(zmq.ROUTER) as own:
                port = own.bind_to_random_port("tcp://127.0.0.1")
                dealer.connect(f"tcp://127.0.0.1:{port}")
                dealer.connect(f"ipc://{tmp_path}/scratch/a")
                with pytest.raises(ConnectionRefusedError):
                    dealer.connect(f"ipc://{tmp_path}/scratch/../a")
        yield "done"

    assert results_in_child(connect_to_each) == ["done"]
