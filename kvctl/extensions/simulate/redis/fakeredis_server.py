"""The complete Redis server: fakeredis on simulated time, with `fakeredis_commands`.

Commands run in the clock's thread, and take no time. A blocking command is parked, and repeated
whenever a key changes. The server reports what it lacks instead of replying with an error.
"""

import re
from collections import defaultdict
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import cached_property, partial
from typing import Any, cast
from unittest import mock

from fakeredis import FakeRedis, FakeServer
from fakeredis._helpers import NoResponse
from fakeredis.model import ExpiringMembersSet

from kvctl.extensions.gateways.redis.lua_interpreter import LuaInterpreter, ScriptLimits
from kvctl.extensions.gateways.redis.resp_encoder import NULL, OK
from kvctl.extensions.simulate.adapters.versions import is_tested, private_api, tested_version_hint
from kvctl.extensions.simulate.faults.expiries import Field, KeyUse
from kvctl.extensions.simulate.redis.backend import Executed, LackingFeatureError, Listener
from kvctl.extensions.simulate.redis.before_images import BeforeImages, RevertibleDatabase
from kvctl.extensions.simulate.redis.fakeredis_commands import encode_reply, is_write
from kvctl.extensions.simulate.redis.fakeredis_refusals import RefusingSocket
from kvctl.extensions.simulate.redis.hash_fields import FieldAccess
from kvctl.extensions.simulate.runs.run import Run
from kvctl.extensions.simulate.runtime.clocks import serving_run
from kvctl.gateway.settings import HOST, REDIS_PORT

SCRIPT_LIMITS = ScriptLimits(instructions=10**8, calls=10**8, memory_bytes=1 << 30, is_local=True)
_IGNORED_SETUP = ([b"CLIENT", b"SETINFO"], [b"CLIENT", b"MAINT_NOTIFICATIONS"])
"""Commands that get an OK without being executed.

Clients send them on every connection, so they would be a large part of the work of a short test.
"""
_CLIENT_FIELDS = {"laddr": f"{HOST}:{REDIS_PORT}", "name": "", "flags": "N", "ssub": 0, "multi": -1}
_NO_REPLICA_NOTE = (
    "  WAIT returned 0, because the simulated server has no replica, so any code that requires one "
    "was not tested.\n"
    '  To simulate a replica, include "redis-failover" in `faults`.'
)
_ONE_REPLICA_NOTE = (
    "  WAIT returned 1, because the simulated server has one replica, so any code that requires "
    "more was not tested.\n"
    "  To test that code, configure it to wait for one replica."
)
_NO_TIMEOUT_NOTE = (
    "  WAIT has a timeout, but never times out in a simulation, so that case was not tested.\n"
    "  Check its reply: real Redis returns 0 after a timeout, and a failover can lose the write."
)


def ordered_sets() -> AbstractContextManager[object]:
    """Make the order of a set's members independent of Python's hash seed."""
    iterate = ExpiringMembersSet.__iter__
    return mock.patch.object(ExpiringMembersSet, "__iter__", lambda s: iter(sorted(iterate(s))))


class _Blocked(Exception):
    """A command has to wait."""


class _Database(RevertibleDatabase):
    """A database that notes the keys that a command reads and changes."""

    def __init__(self, server: FakeredisServer) -> None:
        super().__init__(server.fake.lock, server.before_images)
        self._server = server

    def __getitem__(self, key: bytes) -> Any:
        if self._server.notes_reads:
            self._server.used[key] = None
        return super().__getitem__(key)

    def notify_watch(self, key: bytes) -> None:
        self._server.changed[key] = self
        super().notify_watch(key)

    def wake_all(self) -> None:
        """Do nothing, because no thread waits in fakeredis."""

    def ttl_s(self, key: bytes) -> float:
        item = self._dict.get(key)
        return item.expireat - self.time if item and item.expireat else 0

    def peek(self, key: bytes) -> Any:
        """Return the value of a key, or None, without noting a read."""
        item = self._dict.get(key)
        return item.value if item and self.ttl_s(key) >= 0 else None

    def expire_watched_keys(self, now_s: float) -> None:
        """Abort the transactions that watch an expired key, as Redis does."""
        self.time = now_s
        for key in self._watches:
            if self.ttl_s(key) < 0:
                del self[key]
                super().notify_watch(key)


class FakeredisServer:
    """The data and the sessions of one run."""

    hint = "see `kvctl help simulate-reference` for what the simulated server lacks"

    def __init__(self, run: Run, *, has_replica: bool) -> None:
        self.run, self._has_replica = run, has_replica
        with private_api("fakeredis"), serving_run.holding(run):
            self.fake = FakeServer()
        self.before_images = BeforeImages()
        self.databases: dict[int, Any] = defaultdict(partial(_Database, self))
        self.fake.dbs, self.fake.run_id = self.databases, f"{run.schedule.seed:040x}"
        self.used: dict[bytes, None] = {}
        self.notes_reads = True
        self.changed: dict[bytes, _Database] = {}
        self.blocked: list[_Session] = []
        self.may_unblock = False
        self.connections_received = self.commands_processed = 0
        self._loading_ends_s = 0.0
        run.restarts.server = self

    @cached_property
    def lua(self) -> LuaInterpreter:
        return LuaInterpreter(self.run.schedule.seed, SCRIPT_LIMITS)

    def connect(self, listener: Listener) -> _Session:
        self.connections_received += 1
        with private_api("fakeredis"), serving_run.holding(self.run):
            return _Session(self, listener)

    def is_write(self, words: list[bytes]) -> bool:
        return is_write(words)

    def submit(self, at_s: float, job: Callable[[], None]) -> None:
        def execute() -> None:
            job()
            while self.may_unblock:  # A blocked move can feed another blocked command.
                self.may_unblock = False
                for session in list(self.blocked):
                    session.retry()

        self.run.clock.at(at_s, execute)

    def drain(self) -> None:
        self.run.scheduler.sleep(self.run.latency_s[1])

    # ------------------------------------------------------------ restarts and failovers

    def is_loading(self) -> bool:
        return self.run.clock.time_s < self._loading_ends_s

    def await_replicas(self, wanted: int, timeout_ms: int) -> int:
        """Execute WAIT, and return the number of replicas that have the writes so far."""
        if wanted <= 0:
            return 0  # Redis replies at once, so the replica may still be behind.
        if not self._has_replica:
            self.run.notes["wait"] = _NO_REPLICA_NOTE
            return 0
        if wanted > 1:
            self.run.notes["wait"] = _ONE_REPLICA_NOTE
        elif timeout_ms:
            self.run.notes["wait timeout"] = _NO_TIMEOUT_NOTE
        self.run.restarts.replicate()
        return 1

    def restart(self, loading_s: float) -> None:
        for session in list(self.fake.sockets):
            session.drop()
        self._replace_process(loading_s)

    def fail_over(self, read_only_s: float) -> None:
        for session in list(self.fake.sockets):
            if read_only_s and not (session in self.blocked or session.is_in_multi):
                session.demote()
                self.run.clock.after(read_only_s, session.drop)
            else:
                session.drop()
        self._replace_process(0)

    def recover(self) -> None:
        self._loading_ends_s = 0.0
        for session in list(self.fake.sockets):
            if session.is_demoted:
                session.drop()

    def _replace_process(self, loading_s: float) -> None:
        """Forget what Redis neither persists nor replicates."""
        fake, kept = self.fake, self.run.restarts.reloads.digests
        fake.script_cache = {sha: text for sha, text in fake.script_cache.items() if sha in kept}
        fake.run_id = f"{self.run.restarts.count:08x}{self.run.schedule.seed:032x}"
        fake.started_at = self.run.scheduler.wall()
        self._loading_ends_s = self.run.clock.time_s + loading_s


class _Session(RefusingSocket):
    """A connection's state in fakeredis, without its waits and its decoding of replies."""

    def __init__(self, server: FakeredisServer, listener: Listener) -> None:
        address = f"{HOST}:{50_000 + server.connections_received}"
        info = {"addr": address, **_CLIENT_FIELDS}
        super().__init__(server.fake, 0, client_class=FakeRedis, client_info=info)
        self._owner, self._listener = server, listener
        self._output: list[bytes] | None = None
        """The replies to the command that is being executed."""
        self.get_lua, self.is_loading = lambda: server.lua, server.is_loading
        self.await_replicas = server.await_replicas
        self._words: list[bytes] = []
        self._attempt: Callable[[bool], Any] | None = None
        """The next attempt of the blocked command."""
        self._has_timed_out = self._has_used_nx = False
        self._field_uses: list[KeyUse[Field]] = []

    @property
    def is_in_multi(self) -> bool:
        with private_api("fakeredis"):
            return self._queueing

    def execute(self, words: list[bytes]) -> Executed:
        if words[0] in (b"AUTH", b"QUIT") or words[:2] in _IGNORED_SETUP:
            return Executed(OK)
        server = self._owner
        server.used, server.changed = {}, {}
        server.before_images.start(is_enabled=server.run.restarts.can_lose_writes)
        output: list[bytes] = []
        self._words = words
        self._output = output
        self._field_uses = []
        if self._attempt is None:  # The further attempts of a blocked command do not count.
            server.commands_processed += 1
        if words[0].endswith(b"SUBSCRIBE") and any(w.startswith(b"__key") for w in words):
            raise LackingFeatureError("the simulated server lacks keyspace notifications")
        try:
            for database in server.databases.values():
                database.expire_watched_keys(server.run.scheduler.wall())
            with serving_run.holding(server.run):
                self._process_command(words)
            written = {key: database.ttl_s(key) for key, database in server.changed.items()}
            undo = server.before_images.finish()
        except LackingFeatureError:
            raise
        except _Blocked:
            return Executed(None, KeyUse(tuple(server.used)))
        except Exception as error:
            if self.lacking:
                raise LackingFeatureError(self.lacking) from error
            hint = "" if is_tested("fakeredis") else tested_version_hint("fakeredis")
            raise LackingFeatureError(f"fakeredis raised {error!r}", hint) from error
        finally:
            self._output = None
        if self.lacking:
            raise LackingFeatureError(self.lacking)
        server.may_unblock |= bool(written)
        use = KeyUse(tuple(server.used), written, is_conditional=self._has_used_nx)
        self._has_used_nx = False
        reply = b"".join(output)
        if words[0] == b"XREADGROUP" and reply in NULL.values():
            undo = None  # The poll has only touched its consumer.
        return Executed(reply, use, self._field_uses, undo)

    def drop(self) -> None:
        """Close the connection from the server's end, unless it is already closed."""
        if self in self._owner.fake.sockets:
            self.disconnect()
            self._listener.on_dropped()

    def disconnect(self) -> None:
        self._stop_blocking()
        with private_api("fakeredis"):
            self.reset()  # This ends the subscriptions.
            sockets = self._owner.fake.sockets
            if self in sockets:
                sockets.remove(self)

    def _run_command(self, func: Any, sig: Any, args: list[Any], from_script: bool) -> Any:
        """Note how leases and hash fields are used, even in a script or a transaction."""
        # In fakeredis 2.42.1, EXEC itself reads the watched keys, in an order that differs between
        # a run and its replay. Those reads must therefore not be recorded.
        self._owner.notes_reads = sig.name != "exec"
        self._owner.before_images.before_command(sig.name, self)
        options = map(bytes.upper, args[2:]) if sig.name == "set" else ()
        if sig.name == "setnx" or b"NX" in options:
            self._has_used_nx = True
        database = cast("_Database", self._db)
        access = FieldAccess(sig.name, args, database.peek)
        result = super()._run_command(func, sig, args, from_script)
        if access.fields:
            written = access.written(database.time)
            self._field_uses.append(KeyUse(tuple(access.fields), written, access.is_conditional))
            for field in written:  # fakeredis does not count a field's new TTL as a change.
                database.notify_watch(field.key)
        return result

    def info(self, *sections: bytes) -> bytes:
        """Hide the real host, and add what health checks read. Simulated data has no size."""
        server = self._owner
        text: bytes = super().info(*sections)
        server.used.clear()
        for field, lines in (
            (b"os", b"os:simulated"),
            (b"process_id", b"process_id:1\r\ntcp_port:%d" % REDIS_PORT),
            (b"loading", b"loading:%d" % server.is_loading()),
            (b"role", b"role:slave" if self.is_demoted else b"role:master"),
            (b"connected_clients", b"\\g<0>\r\nblocked_clients:%d" % len(server.blocked)),
        ):
            text = re.sub(rb"(?m)^%b:[^\r]*" % field, lines, text)
        names = {section.lower() for section in sections} or {b"all"}
        has_all = not names.isdisjoint((b"all", b"default", b"everything"))
        if has_all or b"memory" in names:
            text += b"# Memory\r\nused_memory:0\r\n"
        if has_all or b"stats" in names:
            text += b"# Stats\r\ntotal_connections_received:%d\r\n" % server.connections_received
            text += b"total_commands_processed:%d\r\n" % server.commands_processed
        return text

    # ------------------------------------------------------------ replies

    def _decode_result(self, result: Any) -> Any:
        if isinstance(result, NoResponse):
            return result
        return encode_reply(result, self._resp_version)

    def put_response(self, msg: Any) -> None:
        if isinstance(msg, list):
            protocol = self._resp_version
            # RESP3 sends a pub/sub message as a push, which differs from an array in its type byte.
            type_byte = b">" if protocol == 3 else b"*"
            msg = type_byte + encode_reply(msg, protocol)[1:]
        if self._output is None:
            self._listener.on_push(msg)
        else:
            self._output.append(msg)

    # ------------------------------------------------------------ blocking commands

    def _blocking(
        self, timeout: float | None, func: Callable[[bool], Any], shape: Any = None
    ) -> Any:
        # Keep the first attempt, in which XREAD has resolved the ID `$`.
        is_first, attempt = self._attempt is None, self._attempt or func
        result = attempt(is_first)
        is_atomic = self._in_transaction or self._script_resp is not None
        if result is not None or is_atomic or self._has_timed_out:
            return shape(result) if shape else result
        if is_first:
            self._attempt = attempt
            self._owner.blocked.append(self)
            if timeout:
                self._owner.submit(self._owner.run.clock.time_s + timeout, partial(self._end, func))
        raise _Blocked

    def _end(self, attempt: object) -> None:
        if attempt is self._attempt:
            self._has_timed_out = True
            self.retry()

    def retry(self) -> None:
        """Repeat the blocked command, and report its outcome if it has one."""
        if self._attempt and (executed := self.execute(self._words)).reply is not None:
            has_timed_out = self._has_timed_out
            self._stop_blocking()
            self._listener.on_unblocked(executed, has_timed_out=has_timed_out)

    def _stop_blocking(self) -> None:
        if self._attempt:
            self._owner.blocked.remove(self)
        self._attempt, self._has_timed_out = None, False
