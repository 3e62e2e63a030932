"""Tests for the etcd driver's login, and for a URL that names another kind of HTTP server."""

import json
from contextlib import closing, contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import count
from threading import Thread
from unittest.mock import Mock

import pytest

from kvctl.errors import ExitCode
from kvctl.extensions.targets import etcd
from kvctl.text.store_url import LOGIN_HINT, parse_url
from kvctl_node.errors import UnavailableError
from tests.cli.cli_run import Command

pytestmark = pytest.mark.ci


@contextmanager
def serving(respond):
    """Yield the address of a server. `respond` maps a request to a status and a body."""

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            status, content = respond(self.path, body, self.headers["Authorization"])
            self.send_response(status)
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *arguments):
            """Keep the command's stderr free of the server's log."""

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_requests_carry_the_token_of_a_login_and_a_wrong_password_is_not_printed():
    def respond(path, body, token):
        if path == "/v3/auth/authenticate" and body == {"name": "ann", "password": "right"}:
            return 200, b'{"token": "issued"}'
        if token == "issued":
            return 200, b'{"kvs": [{"value": "dg==", "mod_revision": "7"}]}'
        return 400, b'{"code": 3, "message": "etcdserver: authentication failed"}'

    def read(url):
        with closing(etcd.EtcdStore(parse_url(url))) as store:
            return store.read("key")

    with serving(respond) as address:
        assert read(f"etcd://ann:right@{address}") == ((b"v",), 7)
        with pytest.raises(UnavailableError) as raised:
            read(f"etcd://ann:s3cret@{address}")
    assert (raised.value.hint, "s3cret" in raised.value.message) == (LOGIN_HINT, False)


@pytest.mark.parametrize(
    "rejection",
    [
        b'{"code": 16, "message": "etcdserver: invalid auth token"}',
        b'{"code": 3, "message": "etcdserver: revision of auth store is old"}',
        b'{"code": 2, "message": "auth: revision in header is old"}',
    ],
)
def test_a_write_with_an_expired_token_is_sent_again_after_a_new_login(rejection):
    tokens, writes = iter([b"expired", b"expired", b"fresh"]), []

    def respond(path, body, token):
        if path == "/v3/auth/authenticate":
            return 200, b'{"token": "%s"}' % next(tokens)
        if token == "expired":
            return 401, rejection
        writes.append(body)
        return 200, b'{"succeeded": true}'

    with (
        serving(respond) as address,
        closing(etcd.EtcdStore(parse_url(f"etcd://ann:pw@{address}"))) as store,
    ):
        store.write("key", b"v")
    assert len(writes) == 1


def test_a_write_is_rejected_if_no_login_helps(monkeypatch):
    def respond(path, body, token):
        if path == "/v3/auth/authenticate":
            return 200, b'{"token": "expired"}'
        return 401, b'{"code": 16, "message": "etcdserver: invalid auth token"}'

    monkeypatch.setattr(etcd, "LOGINS_MAX", 3)
    with (
        serving(respond) as address,
        closing(etcd.EtcdStore(parse_url(f"etcd://ann:pw@{address}"))) as store,
        pytest.raises(etcd.RefusedError),
    ):
        store.write("key", b"v")


@pytest.mark.parametrize(
    ("status", "content"), [(200, b"<html>"), (200, b"[]"), (200, b"{}"), (404, b"<html>")]
)
def test_a_server_that_is_not_etcd_is_reported_as_unavailable(monkeypatch, status, content):
    with serving(lambda *request: (status, content)) as address:
        result = Command(monkeypatch)("dump", "--target", f"etcd://{address}", "-o", "json")
    assert result.code == ExitCode.UNAVAILABLE, result.stderr
    assert address in result.error["message"]
    assert "UnavailableError" not in result.error["message"]


@pytest.mark.parametrize("is_stuck", [False, True])
def test_convergence_waits_for_a_stuck_server_but_not_for_new_writes(is_stuck: bool) -> None:
    indexes = {"a": count(10, 5), "b": count(8, 0 if is_stuck else 5)}
    target = Mock(nodes=("a", "b"), _applied_index=lambda server: next(indexes[server]))
    assert bool(etcd.EtcdTarget.convergence_blocker(target)) == is_stuck
