"""An etcd cluster as a target: `etcd://[USER:PASSWORD@]HOST:PORT[,HOST:PORT...]`.

It uses the JSON gateway that every etcd serves beside gRPC
(https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway/). A request is a small POST, so no client
library is needed.

A write that fails was definitely not carried out if its request was not sent to the end, or if the
server refused it before it proposed it to the others. After anything else it may have been.
"""

from __future__ import annotations

import base64
import select
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Any, Final

import msgspec

from kvctl.check.guarantees import Guarantee
from kvctl.stores.base import ChangedError, Reading, Record, Store, bytes_of
from kvctl.stores.process_faults import LocalServers
from kvctl.stores.url import LOGIN_HINT, StoreUrl, split_server
from kvctl_node.errors import IndeterminateError, UnavailableError

REQUEST_TIMEOUT_S = 2.0
KEYS_PER_PAGE = 1000
REFUSALS: Final = frozenset({3, 5, 6, 7, 8, 9, 11, 12, 16})
"""The gRPC codes of refusals: an invalid or too large request, no space left, no permission."""
REFUSALS_IN_WORDS: Final = frozenset(
    {"etcdserver: no leader", "etcdserver: too many requests", "raft: stopped"}
)
"""Some releases give these the code of a timeout, or that of an unknown error."""


class RefusedError(UnavailableError):
    """The server refused the request, and carried nothing out."""


class EtcdConnection:
    """A connection to one server, logged in if there is a user."""

    def __init__(self, server: str, url: StoreUrl) -> None:
        """Raises `OSError`, `HTTPException` or `UnavailableError`."""
        self._server = server
        self._http = HTTPConnection(*split_server(server), timeout=REQUEST_TIMEOUT_S)
        self._http.connect()
        self._headers: dict[str, str] = {}
        if url.user:
            self.send("auth/authenticate", {"name": url.user, "password": url.password})
            self._headers["Authorization"] = self.answer()["token"]

    @property
    def is_closed(self) -> bool:
        """Whether the server has closed the connection, as far as is known."""
        if self._http.sock is None:  # it said so in its answer, as some proxies do
            return True
        news = select.poll()
        news.register(self._http.sock, select.POLLIN)
        return bool(news.poll(0))  # between two requests it has nothing else to say

    def send(self, path: str, question: dict[str, Any]) -> None:
        """Raises `OSError` or `HTTPException` if the server did not get the whole request."""
        self._http.request("POST", f"/v3/{path}", msgspec.json.encode(question), self._headers)

    def answer(self) -> dict[str, Any]:
        """Raises `OSError`, `HTTPException`, or `UnavailableError` with the server's message."""
        response = self._http.getresponse()
        content = response.read()
        if response.status == 200:
            document: dict[str, Any] = msgspec.json.decode(content)
            return document
        said = content.decode("utf-8", "replace").strip()
        code = 0
        try:
            failure = msgspec.json.decode(content, type=_Failure)
            said, code = failure.error or failure.message or said, failure.code
        except msgspec.DecodeError:
            pass  # a proxy between us, for example; its words are told as they are
        raise (RefusedError if is_refusal(code, said) else UnavailableError)(
            f"{self._server} returned HTTP {response.status}: {said}",
            hint=LOGIN_HINT if "auth" in said or "user name" in said else "",
        )

    def close(self) -> None:
        self._http.close()


def is_refusal(code: int, said: str) -> bool:
    """Whether nothing was carried out. `code`: of gRPC; `said`: the server's own words."""
    return code in REFUSALS or said in REFUSALS_IN_WORDS


class _Failure(msgspec.Struct):
    """What a server says with any status but 200."""

    error: str = ""
    message: str = ""
    code: int = 0


class EtcdStore(Store):
    """One client. It uses one server until that fails, then the next."""

    def __init__(self, url: StoreUrl, first: int = 0) -> None:
        self._url = url
        self._place = first % len(url.servers)
        self._connection: EtcdConnection | None = None

    def read(self, key: str, *, node: str | None = None) -> Reading:
        """With `node`: a serializable read of that server, which may be stale."""
        question: dict[str, Any] = {"key": _encoded(bytes_of(key))}
        if node is not None:
            return _reading(ask(node, "kv/range", {**question, "serializable": True}, self._url))
        return _reading(self.ask("kv/range", question))

    def write(self, key: str, value: bytes | None, *, over: Reading | None = None) -> None:
        name = _encoded(bytes_of(key))
        if value is None:
            change = {"request_delete_range": {"key": name}}
        else:
            change = {"request_put": {"key": name, "value": _encoded(value)}}
        condition = [] if over is None else [_unchanged(name, over.context)]
        done = self.ask("kv/txn", {"compare": condition, "success": [change]}, writes=True)
        if not done.get("succeeded"):
            raise ChangedError(f"key {key} has changed since it was read")

    def records(self, prefix: str) -> Iterator[Record]:
        for key in self.keys(prefix):
            found = self.ask("kv/range", {"key": _encoded(key)})
            expires = any(int(entry.get("lease", 0)) for entry in found.get("kvs", ()))
            yield Record(key, _reading(found).values, expires)

    def keys(self, prefix: str) -> Iterator[bytes]:
        start = bytes_of(prefix)
        first, after = start or b"\0", _after(start)
        while True:
            question = {
                "key": _encoded(first),
                "range_end": _encoded(after),
                "limit": str(KEYS_PER_PAGE),
                "keys_only": True,
            }
            found = self.ask("kv/range", question)
            names = [base64.b64decode(entry["key"]) for entry in found.get("kvs", ())]
            yield from names
            if not found.get("more"):
                return
            first = names[-1] + b"\0"

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def ask(self, path: str, question: dict[str, Any], *, writes: bool = False) -> dict[str, Any]:
        """Raises `IndeterminateError` if a write may have been carried out."""
        reason = ""
        for _ in self._url.servers:
            server = self._url.servers[self._place]
            try:
                if self._connection is None or self._connection.is_closed:
                    self.close()
                    self._connection = EtcdConnection(server, self._url)
                self._connection.send(path, question)
            except (OSError, HTTPException) as error:
                reason = f"cannot send a request to {server}: {error}"
                self._move_on()
                continue
            try:
                return self._connection.answer()
            except RefusedError:
                self.close()  # the login may have expired
                raise
            except (OSError, HTTPException, UnavailableError) as error:
                self._move_on()
                reason = f"the request to {server} failed: {error!r}"
                raise (IndeterminateError if writes else UnavailableError)(reason) from error
        raise UnavailableError(reason)

    def _move_on(self) -> None:
        self.close()
        self._place = (self._place + 1) % len(self._url.servers)


class EtcdCluster(LocalServers):
    """The servers. For faults they must be on this machine."""

    promised = frozenset(Guarantee) - {Guarantee.SIBLINGS}

    def __init__(self, url: StoreUrl) -> None:
        """Raises `UnavailableError` if a server does not answer."""
        self._url = url
        self.nodes = url.servers
        self.readers = self.nodes
        self._opened = 0
        for server in self.nodes:
            self._applied(server)

    def open_store(self) -> Store:
        self._opened += 1
        return EtcdStore(self._url, self._opened)

    def missing(self) -> str:
        """Settled: every server answers and has applied the same entries."""
        applied = {self._applied(server) for server in self.nodes}
        return "the servers have different Raft applied indexes" if len(applied) > 1 else ""

    def _applied(self, server: str) -> int:
        """The number of log entries that a server has applied."""
        return int(ask(server, "maintenance/status", {}, self._url)["raftAppliedIndex"])


def ask(server: str, path: str, question: dict[str, Any], url: StoreUrl) -> dict[str, Any]:
    """Ask one server, once. Raises `UnavailableError`."""
    with closing(EtcdStore(url._replace(servers=(server,)))) as store:
        return store.ask(path, question)


def _reading(found: dict[str, Any]) -> Reading:
    """The answer to a question for one key."""
    if not found.get("kvs"):
        return Reading((), 0)
    [entry] = found["kvs"]
    return Reading((base64.b64decode(entry.get("value", "")),), int(entry["mod_revision"]))


def _unchanged(name: str, revision: int) -> dict[str, Any]:
    return {"key": name, "target": "MOD", "result": "EQUAL", "mod_revision": str(revision)}


def _after(prefix: bytes) -> bytes:
    """The first key after all that begin with the prefix; b"\\0" stands for the end."""
    head = prefix.rstrip(b"\xff")
    return head[:-1] + bytes([head[-1] + 1]) if head else b"\0"


def _encoded(data: bytes) -> str:
    return base64.b64encode(data).decode("ascii")
