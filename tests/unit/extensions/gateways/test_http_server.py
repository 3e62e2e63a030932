"""Tests for the HTTP gateway's guards, limits and status codes.

The tests use a real server and a stub client.
"""

import asyncio
import errno
import json
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, closing
from typing import Any, NamedTuple
from unittest.mock import AsyncMock, Mock

import pytest

from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.gateways.http.routes import HttpApi
from kvctl.extensions.gateways.http.server import HEADER_BYTES_MAX, Connections, start_server
from kvctl.gateway.settings import HOST, Access, listen
from kvctl_node.config.sections import LimitsConfig
from kvctl_node.errors import (
    ConditionFailedError,
    IndeterminateError,
    OverloadedError,
    UnavailableError,
)
from tests.support.waiting import DEADLINE_S

VALUE_BYTES_MAX = 100
PUT = "PUT /kv/a HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer secret\r\n"


class Reply(NamedTuple):
    status: int
    body: Any


class Gateway:
    """A server that runs only during an exchange."""

    def __init__(self) -> None:
        self.client = AsyncMock()
        self.client.is_linearizable = lambda key: key.startswith(b"lin")
        self.client.put.return_value = Mock(context="next", revision=None, to_json=dict)
        self.client.increment.return_value = self.client.put.return_value
        config = Mock(limits=LimitsConfig(value_bytes_max=VALUE_BYTES_MAX), partitions=8)
        config.name, config.names = "shop", ("n1", "n2")
        self.api = HttpApi(self.client, config, access=Access(b"secret"))
        self.refusals: list[str] = []

    @asynccontextmanager
    async def serving(self, connections_max: int = 8, sockets_max: int = 100) -> AsyncIterator[int]:
        listener = listen(0)
        connections = Connections(sockets_max, open_max=connections_max)
        connections.on_refusal = self.refusals.append
        with closing(start_server(self.api, listener, connections)):
            async with asyncio.timeout(DEADLINE_S):
                yield listener.getsockname()[1]

    def send(self, text: str) -> Reply | None:
        """Send raw text, and return the response, or None if the server just disconnects."""

        async def exchange() -> Reply | None:
            async with self.serving() as port:
                reader, writer = await asyncio.open_connection(HOST, port)
                writer.write(text.encode("latin-1"))
                try:
                    return await read_reply(reader)
                finally:
                    writer.close()

        return asyncio.run(exchange())

    def request(self, line: str, **headers: str) -> Reply:
        headers = {"Host": "localhost", "Authorization": "Bearer secret", **headers}
        lines = "".join(f"{name.replace('_', '-')}: {value}\r\n" for name, value in headers.items())
        reply = self.send(f"{line} HTTP/1.1\r\n{lines}\r\n")
        assert reply is not None
        return reply


async def read_reply(reader: asyncio.StreamReader) -> Reply | None:
    try:
        head = await reader.readuntil(b"\r\n\r\n")
    except asyncio.IncompleteReadError, ConnectionResetError:
        return None
    assert b"Content-Type: application/json" in head
    assert b"nosniff" in head
    assert b"access-control-allow" not in head.lower()
    return Reply(int(head.split()[1]), json.loads(await reader.readline()))


class Client(NamedTuple):
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter

    async def put(self) -> Reply | None:
        self.writer.write(f"{PUT}\r\n".encode())
        return await read_reply(self.reader)


class Clients(AsyncExitStack):
    """Connections that are closed together."""

    def __init__(self, port: int) -> None:
        super().__init__()
        self._port = port

    async def connect(self) -> Client:
        client = Client(*await asyncio.open_connection(HOST, self._port))
        self.callback(client.writer.close)
        return client


@pytest.fixture
def gateway() -> Gateway:
    return Gateway()


@pytest.fixture
def rejecting(gateway: Gateway) -> Iterator[Gateway]:
    """A gateway that must not pass any request on to the cluster."""
    yield gateway
    assert gateway.client.mock_calls == []


def test_the_key_is_decoded(gateway: Gateway) -> None:
    assert gateway.request("PUT /kv/a/b%2F%25c+").status == 200
    assert gateway.client.put.await_args.args == (b"a/b/%c+", b"")


@pytest.mark.parametrize(
    ("error", "status", "code", "kind"),
    [
        (UnavailableError("x"), 503, 3, "unavailable"),
        (OverloadedError("x"), 503, 3, "overloaded"),
        (ClusterUnreachableError("x"), 503, 5, "unreachable"),
        (IndeterminateError("x"), 504, 4, "indeterminate"),
        (RuntimeError("x"), 500, 74, "defect"),
    ],
)
def test_the_status_tells_the_outcome(
    gateway: Gateway, error: Exception, status: int, code: int, kind: str
) -> None:
    gateway.client.put.side_effect = error
    reply = gateway.request("PUT /kv/a", Accept="text/html")
    assert (reply.status, reply.body["error"]["code"]) == (status, code)
    assert reply.body["error"]["kind"] == kind


@pytest.mark.parametrize(
    ("second", "status"),
    [(None, 200), (IndeterminateError("x"), 504), (UnavailableError("x"), 503)],
)
def test_a_write_is_retried_only_if_the_revision_changed(
    gateway: Gateway, second: Exception | None, status: int
) -> None:
    client = gateway.client
    client.get.side_effect = [Mock(revision=4), Mock(revision=5)]
    client.put.side_effect = [ConditionFailedError("x"), second or client.put.return_value]
    assert gateway.request("PUT /kv/lin", If_Match="*").status == status
    assert [call.kwargs["if_revision"] for call in client.put.await_args_list] == [4, 5]


@pytest.mark.parametrize("line", ["GET /kv/a", "PUT /kv/a", "OPTIONS /kv/a", "GET /kv"])
@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"Host": "rebound.example:8098"}, 403),
        ({"Host": "localhost.example"}, 403),
        ({"Origin": "http://localhost:3000"}, 403),
        ({"Origin": "null"}, 403),
        ({"Sec_Fetch_Site": "same-site"}, 403),
        ({"Authorization": ""}, 401),
        ({"Authorization": "Bearer secre"}, 401),
        ({"Authorization": "Bearer s\xe9cret"}, 401),
        ({"Authorization": "Basic secret"}, 401),
    ],
)
def test_web_pages_and_wrong_tokens_are_rejected(
    rejecting: Gateway, line: str, headers: dict[str, str], status: int
) -> None:
    assert rejecting.request(line, **headers).status == status


@pytest.mark.parametrize(
    ("line", "headers", "status"),
    [
        ("PUT /kv/a?tll=5s", {}, 400),
        ("PUT /kv/a?ttl=", {}, 400),
        ("PUT /kv/a?w=1&w=3", {}, 400),
        ("DELETE /kv/a?ttl=5s", {}, 400),
        ("GET /kv/a?r=0", {}, 400),
        ("GET /kv?prefix=%FF", {}, 400),
        ("GET /kv?limit=1001", {}, 400),
        ("GET /kv?cursor=", {}, 400),
        ("GET /kv?cursor=%C3%A9", {}, 400),
        ("GET /kv?cursor=AAAACA", {}, 400),  # range 8 of 8
        ("PUT /kv/a", {"If_None_Match": "*"}, 400),
        ("PUT /kv/a", {"Content_Range": "bytes 0-1/9"}, 400),
        ("PUT /kv/a", {"Content_Length": "many"}, 400),
        ("PUT /kv/a", {"Content_Encoding": "gzip"}, 415),
        ("PUT /kv/a", {"Content_Length": str(VALUE_BYTES_MAX + 1)}, 413),
        ("PUT /kv/a", {"X_Kvctl_Context": "x" * (HEADER_BYTES_MAX + 1)}, 413),
        pytest.param("PUT /kv/a?w=" + "1" * 2 * HEADER_BYTES_MAX, {}, 414, id="long-url"),
        ("DELETE /kv/a", {"If_Match": '"1"'}, 400),
        ("PUT /kv/lin", {"If_Match": "1"}, 400),
        ("PUT /kv/lin", {"If_Match": '"1" "2"'}, 400),
        ("PUT /kv/lin", {"If_Match": '*, "1"'}, 400),
        ("PUT /kv/lin", {"If_None_Match": ""}, 400),
        ("PUT /kv/lin", {"If_Match": "*", "X_Kvctl_Context": "seen"}, 400),
        ("PUT /kv/lin", {"If_Unmodified_Since": "Sat, 29 Oct 1994 19:43:31 GMT"}, 400),
        ("POST /counters/lin", {"If_Match": '"1"'}, 400),
        ("POST /counters/a?by=1.5", {}, 400),
        ("POST /counters/a", {"Content_Length": "1"}, 400),
        ("POST /sets/a", {}, 400),
        ("GET /sets/a", {}, 405),
        ("POST /kv/a", {}, 405),
        ("GET /keys", {}, 404),
    ],
)
def test_bad_input_is_rejected(
    rejecting: Gateway, line: str, headers: dict[str, str], status: int
) -> None:
    reply = rejecting.request(line, **headers)
    assert (reply.status, reply.body["error"]["code"]) == (status, 2)


@pytest.mark.parametrize(
    "headers",
    [
        "Transfer-Encoding: gzip, chunked",
        "Transfer-Encoding: chunked\r\nContent-Encoding: identity\r\nContent-Encoding: gzip",
    ],
)
def test_a_compressed_body_is_not_stored_as_the_value(rejecting: Gateway, headers: str) -> None:
    reply = rejecting.send(f"{PUT}{headers}\r\n\r\n3\r\nabc\r\n0\r\n\r\n")
    assert reply is not None and reply.status == 415


def test_a_chunked_body_is_cut_off_at_the_limit(rejecting: Gateway) -> None:
    reply = rejecting.send(f"{PUT}Transfer-Encoding: chunked\r\n\r\nffff\r\n{'x' * 101}")
    assert reply is not None and reply.status == 413


def test_stalled_requests_are_cut_off(rejecting: Gateway) -> None:
    rejecting.api.stall_timeout_s = 0.1
    assert rejecting.send(PUT) is None
    reply = rejecting.send(f"{PUT}Content-Length: 5\r\n\r\nabc")
    assert reply is not None and reply.status == 408


def test_the_body_is_requested_if_the_client_expects_100_continue(gateway: Gateway) -> None:
    async def exchange() -> None:
        async with gateway.serving() as port:
            reader, writer = await asyncio.open_connection(HOST, port)
            writer.write(f"{PUT}Expect: 100-continue\r\nContent-Length: 2\r\n\r\n".encode())
            assert await reader.readuntil(b"\r\n\r\n") == b"HTTP/1.1 100 Continue\r\n\r\n"
            writer.write(b"hi")
            assert await read_reply(reader) == (200, {})
            writer.close()

    asyncio.run(exchange())
    assert gateway.client.put.await_args.args == (b"a", b"hi")


def test_idle_connections_are_closed_eventually(
    rejecting: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.extensions.gateways.http.server.IDLE_TIMEOUT_S", 0.01)
    assert rejecting.send("") is None


def test_only_unfinished_headers_have_the_short_timeout(gateway: Gateway) -> None:
    async def exchange() -> None:
        async with gateway.serving() as port, Clients(port) as clients:
            unused, used, stalled = [await clients.connect() for _ in range(3)]
            assert await used.put() == await stalled.put() == (200, {})
            used.writer.write(b"\r\n")
            stalled.writer.write(PUT.encode())
            assert await read_reply(stalled.reader) is None
            assert await used.put() == await unused.put() == (200, {})

    gateway.api.stall_timeout_s = 0.05
    asyncio.run(exchange())


def test_a_new_connection_replaces_the_one_that_has_been_idle_the_longest(gateway: Gateway) -> None:
    async def exchange() -> None:
        async with gateway.serving(connections_max=2) as port, Clients(port) as clients:
            first, second = await clients.connect(), await clients.connect()
            assert await second.put() == await first.put() == (200, {})
            third = await clients.connect()
            assert (await read_reply(second.reader)).status == 503
            assert await read_reply(second.reader) is None
            assert await third.put() == await first.put() == (200, {})

    asyncio.run(exchange())


def test_a_new_connection_does_not_replace_one_that_has_a_request(gateway: Gateway) -> None:
    async def exchange() -> None:
        async with gateway.serving(connections_max=1) as port, Clients(port) as clients:
            busy = await clients.connect()
            busy.writer.write(f"{PUT}Expect: 100-continue\r\nContent-Length: 2\r\n\r\n".encode())
            await busy.reader.readuntil(b"\r\n\r\n")
            rejected, size = await clients.connect(), 8 << 20
            rejected.writer.write(f"{PUT}Content-Length: {size}\r\n\r\n".encode() + bytes(size))
            await rejected.writer.drain()
            status, body = await read_reply(rejected.reader)
            assert (status, body["error"]["code"], body["error"]["kind"]) == (503, 3, "overloaded")
            assert await read_reply(rejected.reader) is None
            busy.writer.write(b"hi")
            assert await read_reply(busy.reader) == (200, {})

    asyncio.run(exchange())
    assert gateway.client.put.await_count == 1


@pytest.mark.parametrize("connections_max", [0, 1], ids=["overflow", "no-quorum"])
@pytest.mark.parametrize("pieces", [["HEAD"], ["\r\n", "HE", "AD"]], ids=["whole", "split"])
def test_the_503_for_head_has_no_body(
    gateway: Gateway, connections_max: int, pieces: list[str]
) -> None:
    async def exchange() -> bytes:
        async with gateway.serving(connections_max) as port, Clients(port) as clients:
            client = await clients.connect()
            for piece in (*pieces, f"{PUT.removeprefix('PUT')}Connection: close\r\n\r\n"):
                client.writer.write(piece.encode())
                for _turn in range(10):
                    await asyncio.sleep(0)
            return await client.reader.read()

    gateway.client.get.side_effect = UnavailableError("x")
    head, body = asyncio.run(exchange()).split(b"\r\n\r\n")
    assert (head.split()[1], body) == (b"503", b"")


def test_every_connection_of_a_burst_learns_its_outcome(gateway: Gateway) -> None:
    async def exchange() -> list[Reply | None]:
        async with gateway.serving(connections_max=2) as port, Clients(port) as clients:
            burst = [await clients.connect() for _ in range(10)]
            return [await client.put() for client in burst]

    statuses = [reply and reply.status for reply in asyncio.run(exchange())]
    assert set(statuses) == {200, 503}
    assert statuses.count(200) == gateway.client.put.await_count
    assert gateway.refusals == ["over_limit"] * statuses.count(503)


def test_a_connection_without_the_token_is_counted_once(rejecting: Gateway) -> None:
    async def exchange() -> None:
        async with rejecting.serving() as port, Clients(port) as clients:
            client = await clients.connect()
            for _ in range(2):
                client.writer.write(f"{PUT.replace('secret', 'wrong')}\r\n".encode())
                reply = await read_reply(client.reader)
                assert reply is not None and reply.status == 401

    asyncio.run(exchange())
    assert rejecting.request("GET /nothing").status == 404
    assert rejecting.refusals == ["unauthenticated"]


def test_accepting_resumes_after_a_shortage_of_descriptors(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail_once(_: socket.socket) -> None:
        monkeypatch.undo()
        raise OSError(errno.EMFILE, "Too many open files")

    monkeypatch.setattr(socket.socket, "accept", fail_once)
    assert gateway.request("PUT /kv/a") == (200, {})


@pytest.mark.parametrize("has_spare_fds", [True, False])
def test_a_rejected_connection_is_closed_even_if_it_sends_nothing(
    rejecting: Gateway, has_spare_fds: bool
) -> None:
    async def exchange() -> bytes:
        async with rejecting.serving(0, int(has_spare_fds)) as port, Clients(port) as clients:
            return await (await clients.connect()).reader.read()

    rejecting.api.stall_timeout_s = 0.01 if has_spare_fds else 2 * DEADLINE_S
    assert asyncio.run(exchange()).startswith(b"HTTP/1.1 503")


@pytest.mark.parametrize("partial", ["P", PUT, f"{PUT}Acce", f"{PUT}\r"])
@pytest.mark.parametrize(
    ("ending", "count"), [("\r\n", 1), ("Content-Length: 1\r\n\r\nP", 1), ("\r\n", 50)]
)
def test_unfinished_headers_behind_complete_requests_time_out(
    gateway: Gateway, ending: str, count: int, partial: str
) -> None:
    async def exchange() -> None:
        async with gateway.serving() as port, Clients(port) as clients:
            idle, stalled = await clients.connect(), await clients.connect()
            for client, rest in ((idle, ""), (stalled, partial)):
                client.writer.write(((PUT + ending) * count + rest).encode())
                for _ in range(count):
                    assert await read_reply(client.reader) == (200, {})
            assert await read_reply(stalled.reader) is None
            assert await idle.put() == (200, {})

    gateway.api.stall_timeout_s = 0.05
    asyncio.run(exchange())
    assert gateway.client.put.await_count == 2 * count + 1


def test_an_increment_may_have_an_empty_chunked_body(gateway: Gateway) -> None:
    head = PUT.replace("PUT /kv", "POST /counters") + "Transfer-Encoding: chunked\r\n\r\n"
    reply = gateway.send(f"{head}1\r\n5\r\n0\r\n\r\n")
    assert reply is not None and reply.status == 400
    gateway.client.increment.assert_not_called()
    assert gateway.send(f"{head}0\r\n\r\n") == (200, {})
    assert gateway.client.increment.await_args.args == (b"a", 1)


def test_health_needs_no_token(gateway: Gateway) -> None:
    gateway.client.query.return_value = None
    assert gateway.request("GET /health", Authorization="").status == 503


@pytest.mark.parametrize("count", [0, 1, 100])
def test_a_half_closed_connection_gets_every_response(gateway: Gateway, count: int) -> None:
    async def slow_put(*_: object, **__: object) -> Mock:
        for _turn in range(10):
            await asyncio.sleep(0)
        return gateway.client.put.return_value

    async def exchange() -> bytes:
        async with gateway.serving() as port:
            reader, writer = await asyncio.open_connection(HOST, port)
            writer.write(f"{PUT}\r\n".encode() * count)
            writer.write_eof()
            try:
                return await reader.read()
            finally:
                writer.close()

    gateway.client.put.side_effect = slow_put
    gateway.api.stall_timeout_s = 2 * DEADLINE_S
    assert asyncio.run(exchange()).count(b"HTTP/1.1 200") == count


def test_a_write_with_two_contexts_is_rejected(rejecting: Gateway) -> None:
    reply = rejecting.send(f"{PUT}X-Kvctl-Context: a\r\nX-Kvctl-Context: b\r\n\r\n")
    assert reply is not None and reply.status == 400
