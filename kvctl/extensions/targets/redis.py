"""A Redis or Valkey server or cluster as a target: `redis://HOST:PORT[,HOST:PORT...][/DATABASE]`.

The driver uses redis-py, from the `kvctl[targets]` extra, with retries disabled. A retried write
could arrive after another client's write, and the history would not show that it was applied twice.
"""

import re
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import batched
from pathlib import Path
from typing import Any

import psutil
from redis import Redis
from redis.exceptions import MovedError, ResponseError

from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.targets.base import ChangedError, ReadResult, Store, StoreRecord, encode_key
from kvctl.extensions.targets.connect_errors import diagnose
from kvctl.extensions.targets.process_faults import CONVERGENCE_POLL_INTERVAL_S, ExternalTarget
from kvctl.extensions.targets.redis_clients import connect, open_client
from kvctl.extensions.targets.redis_discovery import discover, optional_info
from kvctl.extensions.targets.redis_errors import (
    DRIVER_ERRORS,
    is_indeterminate,
    redact,
    unavailable_error,
)
from kvctl.extensions.targets.redis_restart import find_start_directory
from kvctl.extensions.targets.target import EVENTUAL_GUARANTEES
from kvctl.processes.polling import poll
from kvctl.text.store_url import StoreUrl
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError

RECORDS_PER_PAGE = 100
"""The number of values that a dump reads in one round trip, and so holds in memory."""
NO_TTL, NO_KEY = -1, -2
"""The special replies to PTTL and PEXPIRETIME."""
WRITE_IF_UNCHANGED = """
local there = redis.call('GET', KEYS[1])
if (there or '') ~= ARGV[1] then return 0 end
if ARGV[2] == '' then redis.call('DEL', KEYS[1]) else redis.call('SET', KEYS[1], ARGV[2]) end
return 1
"""
"""An atomic compare-and-set script. An empty string means no value; workloads never write one."""
_PROBED_DATABASES_MAX = 1024
"""The limit for a proxy that accepts any `SELECT`. Redis has 16 databases by default."""


class RedisTarget(ExternalTarget):
    """A standalone Redis server and the replicas listed after it, or a whole Redis cluster."""

    guarantees = EVENTUAL_GUARANTEES
    has_compare_and_set = True

    def __init__(self, url: StoreUrl) -> None:
        """Discover the servers. Raise `UnavailableError` if the store does not respond."""
        errors: list[UnavailableError] = []
        for server in url.servers:
            try:
                deployment = discover(server, url)
            except UnavailableError as error:
                errors.append(error)
                continue
            if errors and not deployment.is_cluster:
                break  # A replica may be stale, so it cannot replace its master.
            self._url, self.nodes, self._is_cluster, self._replicas_at_start = deployment
            self.connect_errors = errors
            return
        raise diagnose(url, errors)

    def open_store(self) -> Store:
        return RedisStore(self._url, is_cluster=self._is_cluster)

    def other_databases(self) -> dict[str, int]:
        if self._url.database or self._is_cluster:
            return {}
        with connect(self._url.servers[0], self._url) as client:
            # kvctl's gateway would count all its keys before it answered `INFO keyspace`.
            info = optional_info(client, "default")
            if info is None:
                return _probe_databases(client)
        return {
            name.removeprefix("db"): counts["keys"]
            for name, counts in info.items()
            if re.fullmatch(r"db[1-9]\d*", name) and counts["keys"]
        }

    def require_monitoring(self) -> None:
        self._server_blocker(self._url.servers[0])

    def convergence_blocker(self) -> str:
        """Check that every server responds and that each replica is connected to its master."""
        return next(filter(None, [self._server_blocker(node) for node in self.nodes]), "")

    def _server_blocker(self, server: str) -> str:
        """Return why `server` has not converged, or "" if it has. Raise `UnavailableError`."""
        with connect(server, self._url) as client:
            role = client.info("replication")
            state = self._is_cluster and client.cluster("INFO")
        if state and state["cluster_state"] != "ok":
            return f"{server} reports that the cluster is down"
        if role["role"] == "slave" and role["master_link_status"] != "up":
            return f"{server} is not connected to its master"
        return ""

    def divergent_keys(self, keys: Sequence[str], timeout_s: float) -> Sequence[str]:
        """Compare the servers' values directly, because ordinary reads only go to a master."""
        replicas = sum(
            self._info(server, "replication").get("connected_slaves", 0) for server in self.nodes
        )
        for _ in poll(timeout_s, every_s=CONVERGENCE_POLL_INTERVAL_S):
            values_by_server = [self._read_local_values(server, keys) for server in self.nodes]
            keys = [
                key
                for key in keys
                if len({values[key] for values in values_by_server if key in values}) > 1
            ]
            if not keys:
                break
        # An unlisted replica may not have reconnected since a fault.
        if not keys and max(replicas, self._replicas_at_start) >= len(self.nodes):
            self.guarantees -= {Guarantee.CONVERGENCE}
            raise UnavailableError("the URL does not list every replica")
        return keys

    def _read_local_values(self, server: str, keys: Sequence[str]) -> dict[str, bytes | None]:
        """Return the values on `server`, omitting the keys that belong to another shard."""
        with connect(server, self._url) as client:
            pipeline = client.pipeline(transaction=False)
            if self._is_cluster:
                pipeline.readonly()
            for key in keys:
                pipeline.get(encode_key(key))
            replies = pipeline.execute(raise_on_error=False)
        if self._is_cluster:
            del replies[0]
        values = {}
        for key, reply in zip(keys, replies, strict=True):
            if isinstance(reply, MovedError):
                continue
            if isinstance(reply, Exception):
                raise unavailable_error(f"{server} rejected a read", reply, self._url)
            values[key] = reply
        return values

    def start_directory(self, node: str, process: psutil.Process) -> Path:
        """Find the directory again, because Redis leaves it when it applies its `dir` setting."""
        return find_start_directory(process, partial(self._config_file, node))

    def _config_file(self, server: str) -> Path:
        return Path(self._info(server, "server")["config_file"])

    def _info(self, server: str, section: str) -> dict[str, Any]:
        """Return a section of the server's `INFO` reply. Raise `UnavailableError`."""
        with connect(server, self._url) as client:
            return dict(client.info(section))


class NoValueError(StoreError):
    """The key holds a type other than a string, such as a list."""


class RedisStore(Store):
    """One client's connection to Redis.

    Workloads never write the same value twice, so the value that was read serves as the context.
    """

    def __init__(self, url: StoreUrl, *, is_cluster: bool) -> None:
        self._url = url
        self._is_cluster = is_cluster
        self._client: Any = None
        self._has_pexpiretime = True

    def read(self, key: str, *, node: str | None = None) -> ReadResult:
        value = self._execute("GET", encode_key(key), writes=False)
        return ReadResult(() if value is None else (value,), value or b"")

    def write(self, key: str, value: bytes | None, *, over: ReadResult | None = None) -> None:
        name = encode_key(key)
        if over is not None:
            arguments = ("EVAL", WRITE_IF_UNCHANGED, 1, name, over.context, value or b"")
            if not self._execute(*arguments, writes=True):
                raise ChangedError(f"key {key} has changed since it was read")
        elif value is None:
            self._execute("DEL", name, writes=True)
        else:
            self._execute("SET", name, value, writes=True)

    def write_expiring(self, key: str, value: bytes, expires_ms: int) -> None:
        self._execute("SET", encode_key(key), value, "PXAT", expires_ms, writes=True)

    def records(self, prefix: str) -> Iterator[StoreRecord]:
        for page in batched(self.keys(prefix), RECORDS_PER_PAGE):
            yield from self._read_page(page)

    def _read_page(self, keys: Sequence[bytes]) -> list[StoreRecord]:
        try:
            return self._read_pipelined(keys)
        except DRIVER_ERRORS as error:
            if not self._has_pexpiretime or "pexpiretime" not in str(error).lower():
                self.close()
                raise unavailable_error("request failed", error, self._url) from error
        self._has_pexpiretime = False  # Servers before Redis 7 lack that command.
        return self._read_page(keys)

    def _read_pipelined(self, keys: Sequence[bytes]) -> list[StoreRecord]:
        """Read values and expiry times in one round trip. Raise one of `DRIVER_ERRORS`."""
        pipeline = self._connected_client().pipeline(transaction=False)
        for key in keys:
            pipeline.execute_command("GET", key)
            pipeline.execute_command("PEXPIRETIME" if self._has_pexpiretime else "PTTL", key)
        replies = pipeline.execute(raise_on_error=False)
        origin_ms = 0 if self._has_pexpiretime else int(time.time() * 1000)
        records = []
        for key, value, expiry in zip(keys, replies[::2], replies[1::2], strict=True):
            if isinstance(value, ResponseError) and str(value).startswith("WRONGTYPE"):
                records.append(StoreRecord(key, None))
                continue
            for reply in (value, expiry):
                if isinstance(reply, Exception):
                    raise reply
            if value is not None and expiry != NO_KEY:  # The key may be gone since the scan.
                expires_ms = None if expiry == NO_TTL else origin_ms + expiry
                records.append(StoreRecord(key, (value,), expires_ms))
        return records

    def keys(self, prefix: str) -> Iterator[bytes]:
        pattern = encode_key(re.sub(r"([\\*?\[\]])", r"\\\1", prefix)) + b"*"
        try:
            client = open_client(self._url, is_cluster=self._is_cluster)
            with client:
                # SCAN can return a key twice while the server rehashes.
                yield from dict.fromkeys(client.scan_iter(pattern, count=1000))
        except DRIVER_ERRORS as error:
            raise unavailable_error("cannot list keys", error, self._url) from error

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def _connected_client(self) -> Any:
        try:
            if self._client is None:
                self._client = open_client(self._url, is_cluster=self._is_cluster)
        except DRIVER_ERRORS as error:
            raise unavailable_error("cannot connect to any server", error, self._url) from error
        return self._client

    def _execute(self, *arguments: Any, writes: bool) -> Any:
        client = self._connected_client()
        try:
            return client.execute_command(*arguments)
        except DRIVER_ERRORS as error:
            if not isinstance(error, ResponseError):
                self.close()  # A new client fetches the slot map again.
            if str(error).startswith("WRONGTYPE"):
                raise NoValueError(f"key {arguments[1]} does not hold a string value") from error
            if writes and is_indeterminate(error):
                raise IndeterminateError(redact(error, self._url)) from error
            raise unavailable_error("request failed", error, self._url) from error


def _probe_databases(client: Redis) -> dict[str, int]:
    """Count the keys of each database but 0 without `INFO`, which `-@dangerous` denies.

    The search ends at the first database that does not exist, or that the user may not read.
    """
    key_counts = {}
    with suppress(ResponseError):
        for number in range(1, _PROBED_DATABASES_MAX):
            commands = client.pipeline(transaction=False)  # It uses one connection for both.
            commands.select(number)
            commands.dbsize()
            _, keys = commands.execute()
            if keys:
                key_counts[str(number)] = keys
    return key_counts
