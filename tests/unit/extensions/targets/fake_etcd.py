"""Servers for etcd's JSON API that take the place of `http.client`, so that no request is sent."""

import json
import socket
from base64 import b64decode, b64encode
from collections import defaultdict
from functools import partial
from types import SimpleNamespace

from kvctl.extensions.targets import etcd


def error(code: int, message: str) -> tuple[int, bytes]:
    return 400, json.dumps({"code": code, "message": message}).encode()


class FakeEtcd:
    """A cluster whose servers share their data."""

    def __init__(self, monkeypatch) -> None:
        self.entries: dict[bytes, dict[str, str]] = {}
        self.leases: dict[str, int] = {}
        """The TTL of each lease."""
        self.password: str | None = None
        self.tokens: list[str] = []
        self.down: set[str] = set()
        self.scripted: dict[str, list] = defaultdict(list)
        """The next responses to each path: a status and a body, or an exception."""
        self.connections: list[Connection] = []
        self.requests: list[tuple[str, str, dict]] = []
        """The server, path and body of each request."""
        self._revision = 0
        for name, is_secure in (("HTTPConnection", False), ("HTTPSConnection", True)):
            monkeypatch.setattr(etcd, name, partial(Connection, self, is_secure))

    def respond(self, path: str, body: dict, token: str | None) -> tuple[int, bytes]:
        if self.scripted[path]:
            if isinstance(response := self.scripted[path].pop(0), Exception):
                raise response
            return response
        if path == "auth/authenticate":
            return self._authenticate(body)
        if token not in (self.tokens if self.password else [None]):
            return error(16, "etcdserver: invalid auth token")
        return 200, json.dumps(getattr(self, "_" + path.replace("/", "_"))(**body)).encode()

    def _authenticate(self, body: dict) -> tuple[int, bytes]:
        if self.password is None:
            return error(9, "etcdserver: authentication is not enabled")
        if body != {"name": "ann", "password": self.password}:
            return error(3, f"etcdserver: authentication failed for {body['password']}")
        self.tokens.append(f"token{len(self.requests)}")
        return 200, json.dumps({"token": self.tokens[-1]}).encode()

    def _maintenance_status(self) -> dict:
        return {"raftAppliedIndex": str(self._revision)}

    def _kv_range(self, key, range_end="", limit="0", *, keys_only=False, serializable=False):
        first = b64decode(key)
        end = b64decode(range_end) or first + b"\0"
        assert first, "etcd rejects an empty key"
        keys = [key for key in sorted(self.entries) if first <= key and (key < end or end == b"\0")]
        page = keys[: int(limit) or None]
        found = [{"key": b64encode(key).decode(), **self.entries[key]} for key in page]
        found = [{"key": entry["key"]} for entry in found] if keys_only else found
        return _without_defaults(kvs=found, more=page != keys)

    def _kv_put(self, key, value, lease="") -> dict:
        self._revision += 1
        fields = _without_defaults(value=value, lease=lease, mod_revision=str(self._revision))
        self.entries[b64decode(key)] = fields
        return {}

    def _kv_txn(self, compare, success) -> dict:
        for condition in compare:
            assert (condition["target"], condition["result"]) == ("MOD", "EQUAL")
            revision = self.entries.get(b64decode(condition["key"]), {}).get("mod_revision", "0")
            if revision != condition["mod_revision"]:
                return {}
        [change] = success
        if "request_put" in change:
            self._kv_put(**change["request_put"])
        else:
            del self.entries[b64decode(change["request_delete_range"]["key"])]
        return {"succeeded": True}

    def _lease_grant(self, **body) -> dict:
        self.leases[lease := str(len(self.leases) + 1)] = int(body["TTL"])
        return {"ID": lease}

    def _lease_timetolive(self, **body) -> dict:
        return _without_defaults(TTL=self.leases[body["ID"]])


def _without_defaults(**fields) -> dict:
    """Omit empty fields, as the JSON encoding of Protocol Buffers does."""
    return {name: value for name, value in fields.items() if value}


class Connection:
    """The part of `HTTPConnection` that the driver uses."""

    def __init__(self, cluster: FakeEtcd, is_secure: bool, host: str, port: int, **options) -> None:
        self._cluster, self._server = cluster, f"{host}:{port}"
        self.is_secure, self.options = is_secure, options
        self.sock = self.peer = None
        self.is_closed = False
        cluster.connections.append(self)

    def connect(self) -> None:
        if self._server in self._cluster.down:
            raise ConnectionRefusedError("refused")
        self.sock, self.peer = socket.socketpair()

    def request(self, method: str, path: str, body: bytes, headers: dict[str, str]) -> None:
        assert (method, path[:4], self.sock is not None) == ("POST", "/v3/", True)
        self._request = path[4:], json.loads(body), headers.get("Authorization")
        self._cluster.requests.append((self._server, *self._request[:2]))

    def getresponse(self) -> SimpleNamespace:
        status, content = self._cluster.respond(*self._request)
        return SimpleNamespace(status=status, read=lambda: content)

    def close(self) -> None:
        self.is_closed = True
        for end in filter(None, (self.sock, self.peer)):
            end.close()
