"""Tests for identifying the external store errors that guarantee a write was not applied."""

import itertools
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest
from redis import exceptions as failures

from kvctl.extensions.targets.etcd import EtcdStore, is_rejection
from kvctl.extensions.targets.redis import is_indeterminate
from kvctl.text.store_url import parse_url

READ_TIMEOUT = failures.TimeoutError("Timeout reading from 127.0.0.1:1")
CONNECTION_REFUSED = failures.ConnectionError(
    "Error 111 connecting to 127.0.0.1:1. Connection refused."
)


def cluster_error(*causes: Exception) -> failures.RedisClusterException:
    """Return the Redis Cluster client's error after failing with `causes`, newest first."""
    for cause, earlier in itertools.pairwise(causes):
        cause.__context__ = earlier
    error = failures.RedisClusterException("Redis Cluster cannot be connected.")
    error.__cause__ = causes[0]
    return error


@pytest.mark.parametrize(
    ("error", "may_be_stored"),
    [
        (READ_TIMEOUT, True),
        (failures.ConnectionError("Connection closed by server."), True),
        (failures.ResponseError("INDETERMINATE no answer came."), True),
        (failures.ResponseError("UNAVAILABLE too few replicas."), False),
        (CONNECTION_REFUSED, False),
        (failures.TimeoutError("Timeout connecting to server"), False),
        (failures.ConnectionError("Error 32 while writing to socket. Broken pipe."), False),
        (failures.OutOfMemoryError("command not allowed when used memory > 'maxmemory'."), False),
        (failures.BusyLoadingError("Redis is loading the dataset in memory"), False),
        (failures.ConnectionError("max number of clients reached"), False),
        (failures.AuthenticationError("invalid username-password pair"), False),
        (failures.ClusterDownError("The cluster is down"), False),
        (failures.ClusterError("TTL exhausted."), False),
        (failures.SlotNotCoveredError("Slot 7 is not covered"), False),
        (cluster_error(CONNECTION_REFUSED), False),
        (
            cluster_error(failures.ConnectionError("Error 111 connecting to b:1."), READ_TIMEOUT),
            True,
        ),
    ],
    ids=str,
)
def test_redis_errors_are_classified_as_rejected_or_indeterminate(
    error: Exception, may_be_stored: bool
) -> None:
    assert is_indeterminate(error) is may_be_stored


@pytest.mark.parametrize(
    ("code", "said", "refused"),
    [
        (8, "etcdserver: mvcc: database space exceeded", True),
        (3, "etcdserver: request is too large", True),
        (14, "etcdserver: no leader", True),
        (2, "etcdserver: too many requests", True),
        (14, "etcdserver: request timed out", False),
        (14, "etcdserver: request timed out, possibly due to previous leader failure", False),
        (14, "etcdserver: leader changed", False),
        (4, "context deadline exceeded", False),
        (0, "Bad Gateway", False),
    ],
)
def test_etcd_errors_are_classified_as_rejected_or_indeterminate(
    code: int, said: str, refused: bool
) -> None:
    assert is_rejection(code, said) is refused


def test_etcd_reconnects_through_a_proxy_that_closes_connections() -> None:
    class Closing(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"{}")

    with HTTPServer(("127.0.0.1", 0), Closing) as proxy:
        url = parse_url(f"etcd://127.0.0.1:{proxy.server_port}")
        with closing(EtcdStore(url)) as store:
            for _ in range(2):
                Thread(target=proxy.handle_request, daemon=True).start()
                assert store.read("a").values == ()
