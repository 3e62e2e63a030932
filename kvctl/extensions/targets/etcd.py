"""An etcd cluster as a target: `etcd://[USER:PASSWORD@]HOST:PORT[,HOST:PORT...]`.

The driver uses the JSON gateway that every etcd server offers alongside gRPC
(https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway/). Each request is a small POST, so no client
library is needed.

A failed write was definitely not applied if the request was not sent in full, or if the server
rejected it before proposing it to Raft. After any other failure, the outcome is unknown.
"""

import base64
import math
import select
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import cache
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from itertools import batched
from typing import Any, Final

import msgspec

from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.targets.base import ChangedError, ReadResult, Store, StoreRecord, encode_key
from kvctl.extensions.targets.connect_errors import (
    LOGIN_REJECTED,
    PERMISSION_DENIED,
    PERMISSION_HINT,
    diagnose,
)
from kvctl.extensions.targets.process_faults import ExternalTarget
from kvctl.extensions.targets.tls import tls_context
from kvctl.text.store_url import LOGIN_HINT, StoreUrl, split_server, without_secrets
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.errors import IndeterminateError, UnavailableError

KEYS_PER_PAGE = 1000
RECORDS_PER_PAGE = 100
"""The number of values that a dump reads in one round trip, and so holds in memory."""
REJECTION_CODES: Final = frozenset({3, 5, 6, 7, 8, 9, 11, 12, 16})
"""The gRPC codes of rejections, such as an invalid request, no space or no permission."""
STALE_LOGIN_MESSAGES: Final = frozenset(
    {
        "etcdserver: invalid auth token",
        # Any change to the users or roles invalidates every JWT. Releases word this differently.
        "etcdserver: revision of auth store is old",
        "auth: revision in header is old",
        "etcdserver: user name is empty",  # Authentication was off at the time of the login.
    }
)
"""Rejections after which a new login can succeed."""
REJECTION_MESSAGES: Final = STALE_LOGIN_MESSAGES | {
    "etcdserver: no leader",
    "etcdserver: too many requests",
    "raft: stopped",
}
"""Rejections that some etcd releases report with the code for a timeout or an unknown error."""
LOGINS_MAX = 100
"""The number of times that one request may log in again within its timeout."""
_AUTH_DISABLED = "etcdserver: authentication is not enabled"
_DENIAL_MESSAGE = "etcdserver: permission denied"


class RefusedError(UnavailableError):
    """The server rejected the request without applying it."""

    reason = ""
    """The server's own message. It is not redacted, so it is only for comparisons."""


class EtcdConnection:
    """An HTTP connection to one server, authenticated if the URL has a user."""

    def __init__(self, server: str, url: StoreUrl) -> None:
        """Connect and log in. Raise `OSError`, `HTTPException` or `UnavailableError` on failure."""
        self._server = server
        host, port = split_server(server)
        self._http = (
            HTTPSConnection(host, port, timeout=url.timeout_s, context=tls_context(url))
            if url.uses_tls
            else HTTPConnection(host, port, timeout=url.timeout_s)
        )
        self._password = url.password
        self._token = ""
        with ExitStack() as on_error:
            on_error.callback(self.close)
            self._http.connect()
            if url.user:
                self._log_in(url.user)
            on_error.pop_all()

    def _log_in(self, user: str) -> None:
        """Get a token. Like etcd's own client, continue without one if authentication is off."""
        self.send("auth/authenticate", {"name": user, "password": self._password})
        try:
            token = self.receive().get("token")
        except RefusedError as error:
            if error.reason != _AUTH_DISABLED:
                raise
            return
        if not isinstance(token, str):
            raise _not_etcd_error(self._server)
        self._token = token

    @property
    def is_closed(self) -> bool:
        """Whether the server is known to have closed the connection."""
        if self._http.sock is None:  # The response had `Connection: close`, as some proxies send.
            return True
        poller = select.poll()
        poller.register(self._http.sock, select.POLLIN)
        return bool(poller.poll(0))  # An idle socket is readable only at EOF.

    def send(self, path: str, body: dict[str, Any]) -> None:
        """Send a request. Raise `OSError` or `HTTPException` if it was not sent in full."""
        headers = {"Authorization": self._token} if self._token else {}
        self._http.request("POST", f"/v3/{path}", msgspec.json.encode(body), headers)

    def receive(self) -> dict[str, Any]:
        """Return the decoded response.

        Raise `OSError` or `HTTPException` if the connection fails, and `UnavailableError` with the
        server's message for an error response.
        """
        response = self._http.getresponse()
        content = response.read()
        if response.status == 200:
            try:
                return msgspec.json.decode(content, type=dict[str, Any])
            except DECODE_ERRORS as error:
                raise _not_etcd_error(self._server) from error
        message = content.decode("utf-8", "replace").strip()
        code = 0
        try:
            failure = msgspec.json.decode(content, type=_ErrorBody)
            message, code = failure.error or failure.message or message, failure.code
        except DECODE_ERRORS:
            pass  # The body may come from a proxy; report it verbatim.
        shown = without_secrets(message, self._password, self._token)
        summary = f"{self._server} returned HTTP {response.status}: {shown}"
        hint, cause = _explain_rejection(message)
        if not is_rejection(code, message):
            raise UnavailableError(summary, hint, cause=cause)
        refusal = RefusedError(summary, hint, cause=cause)
        refusal.reason = message
        raise refusal

    def close(self) -> None:
        self._http.close()


def _explain_rejection(message: str) -> tuple[str, int]:
    """Return the hint and the cause for one of etcd's error messages."""
    if message == _DENIAL_MESSAGE:
        return PERMISSION_HINT, PERMISSION_DENIED
    if "CommonName" in message:
        hint = "use a password and a client certificate without a CN, as etcd's JSON API requires"
        return hint, 0
    return (LOGIN_HINT, LOGIN_REJECTED) if "auth" in message or "user name" in message else ("", 0)


def _is_denial(error: UnavailableError) -> bool:
    return isinstance(error, RefusedError) and error.cause == PERMISSION_DENIED


def _not_etcd_error(server: str) -> UnavailableError:
    return UnavailableError(
        f"{server} did not return an etcd response",
        hint="check that the URL has the client port of an etcd server, which is 2379 by default",
    )


def is_rejection(code: int, message: str) -> bool:
    """Return whether a gRPC code and error message prove that the request was not applied."""
    return code in REJECTION_CODES or message in REJECTION_MESSAGES


class _ErrorBody(msgspec.Struct):
    """The body of a response whose status is not 200."""

    error: str = ""
    message: str = ""
    code: int = 0


class EtcdStore(Store):
    """One client. It uses one server until a request fails, then moves to the next."""

    def __init__(self, url: StoreUrl, first: int = 0) -> None:
        self._url = url
        self._server_index = first % len(url.servers)
        self._connection: EtcdConnection | None = None

    def read(self, key: str, *, node: str | None = None) -> ReadResult:
        """Read a key. With `node`, do a serializable read on that server, which may be stale."""
        body: dict[str, Any] = {"key": _to_base64(encode_key(key))}
        if node is not None:
            return _to_read_result(
                request_server(node, "kv/range", {**body, "serializable": True}, self._url)
            )
        return _to_read_result(self.request("kv/range", body))

    def write(self, key: str, value: bytes | None, *, over: ReadResult | None = None) -> None:
        name = _to_base64(encode_key(key))
        if value is None:
            change = {"request_delete_range": {"key": name}}
        else:
            change = {"request_put": {"key": name, "value": _to_base64(value)}}
        condition = [] if over is None else [_revision_condition(name, over.context)]
        response = self.request("kv/txn", {"compare": condition, "success": [change]}, writes=True)
        if not response.get("succeeded"):
            raise ChangedError(f"key {key} has changed since it was read")

    def write_expiring(self, key: str, value: bytes, expires_ms: int) -> None:
        """Attach the key to a new lease, whose TTL is rounded up to a second."""
        ttl_s = max(1, math.ceil(expires_ms / 1000 - time.time()))
        lease = self.request("lease/grant", {"TTL": str(ttl_s)})["ID"]
        body = {"key": _to_base64(encode_key(key)), "value": _to_base64(value), "lease": lease}
        self.request("kv/put", body, writes=True)

    def records(self, prefix: str) -> Iterator[StoreRecord]:
        for page in batched(self.keys(prefix), RECORDS_PER_PAGE):
            body = {"key": _to_base64(page[0]), "range_end": _to_base64(page[-1] + b"\0")}
            lease_end_ms = cache(self._lease_end_ms)
            for entry in self.request("kv/range", body).get("kvs", ()):
                key = base64.b64decode(entry["key"])
                values = (base64.b64decode(entry.get("value", "")),)
                if not (lease := int(entry.get("lease", 0))):
                    yield StoreRecord(key, values)
                elif (expires_ms := lease_end_ms(lease)) is not None:
                    yield StoreRecord(key, values, expires_ms)

    def _lease_end_ms(self, lease: int) -> int | None:
        """Return the Unix time at which a lease expires, or None if it already has."""
        # etcd rounds the TTL down, omits a TTL of 0, and reports -1 for an expired lease.
        ttl_s = int(self.request("lease/timetolive", {"ID": str(lease)}).get("TTL", 0))
        return int((time.time() + ttl_s + 1) * 1000) if ttl_s >= 0 else None

    def keys(self, prefix: str) -> Iterator[bytes]:
        start = encode_key(prefix)
        first, range_end = start or b"\0", _range_end(start)
        while True:
            body = {
                "key": _to_base64(first),
                "range_end": _to_base64(range_end),
                "limit": str(KEYS_PER_PAGE),
                "keys_only": True,
            }
            response = self.request("kv/range", body)
            names = [base64.b64decode(entry["key"]) for entry in response.get("kvs", ())]
            yield from names
            if not response.get("more"):
                return
            first = names[-1] + b"\0"

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def request(self, path: str, body: dict[str, Any], *, writes: bool = False) -> dict[str, Any]:
        """Send a request to the first server that accepts it, and return the response.

        Raise `IndeterminateError` if a write may have been applied, and `UnavailableError` for any
        other failure.
        """
        deadline_s = time.monotonic() + self._url.timeout_s
        logins = 0
        while True:
            try:
                return self._request_once(path, body, writes=writes)
            except RefusedError as error:
                if not self._url.user or error.reason not in STALE_LOGIN_MESSAGES:
                    raise
                self.close()  # A new connection logs in again.
                if logins == LOGINS_MAX or (logins and time.monotonic() >= deadline_s):
                    raise
                logins += 1

    def _request_once(self, path: str, body: dict[str, Any], *, writes: bool) -> dict[str, Any]:
        failure = IndeterminateError if writes else UnavailableError
        reason = ""
        for _ in self._url.servers:
            server = self._url.servers[self._server_index]
            try:
                if self._connection is None or self._connection.is_closed:
                    self.close()
                    self._connection = EtcdConnection(server, self._url)
                self._connection.send(path, body)
            except (OSError, HTTPException) as error:
                reason = f"cannot send a request to {server}: {error}"
                self._fail_over()
                continue
            try:
                return self._connection.receive()
            except RefusedError:
                raise  # The connection is still usable.
            except UnavailableError as error:
                self._fail_over()
                raise failure(error.message, error.advice, cause=error.cause) from error
            except (OSError, HTTPException) as error:
                self._fail_over()
                raise failure(f"the request to {server} failed: {error!r}") from error
        raise UnavailableError(reason)

    def _fail_over(self) -> None:
        self.close()
        self._server_index = (self._server_index + 1) % len(self._url.servers)


class EtcdTarget(ExternalTarget):
    """The etcd servers in a URL. Fault injection requires them to run on this host."""

    guarantees = frozenset(Guarantee) - {Guarantee.SIBLINGS}
    has_compare_and_set = True

    def __init__(self, url: StoreUrl) -> None:
        """Contact every server. Raise `UnavailableError` if none responds."""
        self._url = url
        self.nodes = url.servers
        self.readers = self.nodes
        self._opened = 0
        errors = {}
        for server in self.nodes:
            try:
                self._applied_index(server)
            except UnavailableError as error:
                # Since etcd 3.6, only root gets the status, but a denial also shows a live server.
                if not _is_denial(error):
                    errors[server] = error
        reachable = tuple(server for server in self.nodes if server not in errors)
        if not reachable:
            raise diagnose(url, list(errors.values()))
        self._url = url._replace(servers=reachable)
        self.connect_errors = tuple(errors.values())

    def open_store(self) -> Store:
        self._opened += 1
        return EtcdStore(self._url, self._opened)

    def require_monitoring(self) -> None:
        try:
            self._applied_index(self._url.servers[0])
        except UnavailableError as error:
            if not _is_denial(error):
                raise
            raise UnavailableError(
                f"cannot read the status that a check needs: {error.message}",
                hint="log in as a user with the root role",
            ) from error

    def convergence_blocker(self) -> str:
        """Check that every server responds, and has applied what any had applied a moment ago.

        The indexes need not be equal, because other clients may still be writing.
        """
        newest = max(map(self._applied_index, self.nodes))
        is_behind = any(self._applied_index(server) < newest for server in self.nodes)
        return "the servers have different Raft applied indexes" if is_behind else ""

    def _applied_index(self, server: str) -> int:
        """Return the index of the last Raft log entry that `server` has applied."""
        status = request_server(server, "maintenance/status", {}, self._url)
        if "raftAppliedIndex" not in status:
            raise _not_etcd_error(server)
        return int(status["raftAppliedIndex"])


def request_server(server: str, path: str, body: dict[str, Any], url: StoreUrl) -> dict[str, Any]:
    """Send a request to one server, without failover. Raise `UnavailableError` on failure."""
    with closing(EtcdStore(url._replace(servers=(server,)))) as store:
        return store.request(path, body)


def _to_read_result(response: dict[str, Any]) -> ReadResult:
    """Convert the response to a single-key range request."""
    if not response.get("kvs"):
        return ReadResult((), 0)
    [entry] = response["kvs"]
    return ReadResult((base64.b64decode(entry.get("value", "")),), int(entry["mod_revision"]))


def _revision_condition(name: str, revision: int) -> dict[str, Any]:
    return {"key": name, "target": "MOD", "result": "EQUAL", "mod_revision": str(revision)}


def _range_end(prefix: bytes) -> bytes:
    """Return the first key after all keys with `prefix`. A zero byte means no upper bound."""
    head = prefix.rstrip(b"\xff")
    return head[:-1] + bytes([head[-1] + 1]) if head else b"\0"


def _to_base64(data: bytes) -> str:
    return base64.b64encode(data).decode("ascii")
