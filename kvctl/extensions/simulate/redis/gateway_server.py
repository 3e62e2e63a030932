"""The Redis gateway on a run's cluster, behaving like a single Redis server.

One task executes all commands, one at a time, so a command outlives a sender that crashes, and a
block is atomic on any number of keys. Unless nodes can fail, the cluster's latency is negligible,
so that a command does not wait behind others for longer than it would in Redis.
"""

import math
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import cache, cached_property
from typing import NamedTuple

from kvctl.client.client import Client
from kvctl.client.request import Pending
from kvctl.client.results import GetResult
from kvctl.extensions.gateways.redis.block import Block, BlockAbortedError
from kvctl.extensions.gateways.redis.command_context import GatewayContext
from kvctl.extensions.gateways.redis.connection_commands import CONNECTION_COMMANDS
from kvctl.extensions.gateways.redis.dispatch import COMMANDS, dispatch
from kvctl.extensions.gateways.redis.key_scheduler import OPERATION_TIMEOUT_S
from kvctl.extensions.gateways.redis.lua_interpreter import LuaInterpreter
from kvctl.extensions.gateways.redis.multi_key_commands import combine_failures
from kvctl.extensions.gateways.redis.read_modify_write import entry_of, write_step
from kvctl.extensions.gateways.redis.resp_encoder import (
    NULL,
    OK,
    UnsupportedError,
    UnsupportedReply,
    label,
)
from kvctl.extensions.gateways.redis.session import RedisSession, Watch
from kvctl.extensions.gateways.redis.snapshot import Snapshot
from kvctl.extensions.simulate.faults.expiries import KeyUse
from kvctl.extensions.simulate.redis.backend import Executed, LackingFeatureError, Listener
from kvctl.extensions.simulate.runs.run import Run
from kvctl.extensions.simulated_cluster.tasks import Signal, Task
from kvctl.gateway.settings import REDIS_PORT, Access
from kvctl.text.install_hints import extra_hint
from kvctl_node.errors import ConditionFailedError, InvalidRequestError, StoreError
from kvctl_node.protocol.client_messages import ClientConditionalPut, ClientPut, ClientRequest

NEGLIGIBLE_LATENCY_S = (1e-6, 1e-6)
_SUBCOMMANDS = {
    b"CLIENT": b"SETNAME GETNAME SETINFO ID INFO LIST NO-EVICT NO-TOUCH MAINT_NOTIFICATIONS",
    b"CONFIG": b"GET",
}
"""The gateway answers any others with an ordinary error, as Redis does MAINT_NOTIFICATIONS."""


class _Session(NamedTuple):
    server: GatewayServer
    state: RedisSession

    @property
    def is_in_multi(self) -> bool:
        return self.state.transaction is not None

    def execute(self, words: list[bytes]) -> Executed:
        try:
            return self.server.execute(self.state, words)
        except UnsupportedError as error:
            raise LackingFeatureError(error.message) from None

    def disconnect(self) -> None:
        """Do nothing, because the gateway has no blocking commands or subscriptions."""


class GatewayServer(GatewayContext):
    """The gateway of one run. Create it outside the run's tasks."""

    def __init__(self, run: Run, *, hint: str, has_node_faults: bool) -> None:
        assert run.cluster is not None
        self.run, self.hint = run, hint
        if not has_node_faults:
            run.cluster.latency_s = NEGLIGIBLE_LATENCY_S
        self._client: Client = run.driver.client("gateway", timeout_s=OPERATION_TIMEOUT_S)
        batch, config = self._client.batch(), run.cluster.config
        super().__init__(batch, config, COMMANDS, port=REDIS_PORT, access=Access())
        self.batches_transactions, self.scripts, self.run_across_keys = True, {}, self._run_block
        self._jobs: deque[Callable[[], None]] = deque()
        self._unfinished = 0
        self._has_job, self._is_idle = Signal(run.clock), Signal(run.clock)
        self._selected: dict[RedisSession, bytes] = {}
        self._databases: set[bytes] = set()
        self._puts: dict[bytes, float] = {}
        self._is_conditional = False
        run.driver.links.on_request = self._observe
        run.driver.spawn("the Redis server", self._serve, on_done=self._on_error)

    def monotonic(self) -> float:
        return self.run.driver.monotonic()

    def now_us(self) -> int:
        return int(self.run.driver.wall() * 1e6)

    def refresh_time(self, on_done: Callable[[StoreError | None], None]) -> None:
        on_done(None)

    def connect(self, listener: Listener) -> _Session:
        self.connections_accepted += 1
        session = RedisSession(self.connections_accepted, is_trusted=True)
        self.sessions[session.id] = session
        return _Session(self, session)

    def is_write(self, words: list[bytes]) -> bool:
        name = words[0]
        return name == b"EXEC" or (name in COMMANDS and COMMANDS[name].writes)

    def submit(self, at_s: float, job: Callable[[], None]) -> None:
        """Have the server's task call `job`, which arrives at the time `at_s`."""

        def arrive() -> None:
            self._jobs.append(job)
            self._has_job.notify()

        self._unfinished += 1
        self.run.clock.at(at_s, arrive)

    def drain(self) -> None:
        while self._unfinished:
            self._is_idle.wait(math.inf)

    def _serve(self) -> None:
        while True:
            while self._jobs:
                self._jobs.popleft()()
                self._unfinished -= 1
            self._is_idle.notify()
            self._has_job.wait(math.inf)

    def _on_error(self, task: Task) -> None:
        if task.error is not None:
            self.run.fail(self.run.actors[0], task.error, "")

    # ------------------------------------------------------------ commands

    def _handshake(self, session: RedisSession, arguments: list[bytes]) -> bytes:
        """Execute a command that needs no request. Any credentials and database are accepted."""
        name = arguments[0].upper()
        for action in map(bytes.upper, arguments[1:2] if name in _SUBCOMMANDS else ()):
            if action not in _SUBCOMMANDS[name].split():
                raise UnsupportedError(f"{label(name)} {label(action)} is not supported")
        if name == b"SELECT":
            self._selected[session] = arguments[-1]
        return OK if name in (b"AUTH", b"SELECT") else self._dispatch(session, arguments)

    def execute(self, session: RedisSession, arguments: list[bytes]) -> Executed:
        """Execute a command, from a job unless it is a handshake. Raises `UnsupportedError`."""
        name = arguments[0].upper()
        if (name in CONNECTION_COMMANDS or name == b"UNWATCH") and session.transaction is None:
            return Executed(self._handshake(session, arguments))
        self._puts, self._is_conditional = {}, False
        self._databases.add(self._selected.get(session, b"0"))
        if len(self._databases) > 1:
            numbers = " and ".join(sorted(map(label, self._databases)))
            raise UnsupportedError(f"databases {numbers} are in use, but a test can have only one")
        keys = tuple(COMMANDS[name].keys_in(arguments)) if name in COMMANDS else ()
        for key in keys:
            self._check_key(key)
        replies = []
        for words in session.with_released(iter([arguments])):
            self.scheduler.submit()  # This updates the time from which the timeout counts.
            replies.append(self._dispatch(session, words))
        reply = b"".join(replies)
        is_rejected = name.startswith(b"SET") and reply in (*NULL.values(), b":0\r\n")
        return Executed(
            reply, KeyUse(keys, {} if is_rejected else self._puts, self._is_conditional)
        )

    def _dispatch(self, session: RedisSession, arguments: list[bytes]) -> bytes:
        dispatch(self, session, arguments)
        reply = session.replies[0]
        while reply.data is None:
            self.scheduler.submit()
            self.batch.wait()
        session.replies.clear()
        if isinstance(reply.data, UnsupportedReply):
            raise UnsupportedError(reply.data.decode().removeprefix("-ERR").strip())
        return reply.data + b"".join(reply.rest or ())

    def _check_key(self, key: bytes) -> None:
        try:
            self.batch.check(key, None)
        except InvalidRequestError as error:
            raise UnsupportedError(error.message) from None

    def _observe(self, client: str, node: str, request: ClientRequest) -> None:
        """Note writes, and let WATCH notice a key that is created and deleted, as in Redis."""
        if client != "gateway" or not isinstance(request, ClientPut):
            return
        now_ms = self.now_ms()
        self._puts[request.key] = ((request.expires_ms or now_ms) - now_ms) / 1000
        self._is_conditional |= isinstance(request, ClientConditionalPut)
        for session in self.sessions.values():
            if session.watch.revisions.get(request.key) == 0:
                session.watch.revisions[request.key] = None

    # ------------------------------------------------------------ blocks

    @cached_property
    def lua(self) -> LuaInterpreter:
        try:
            return LuaInterpreter(self.run.schedule.seed)
        except ImportError as error:
            raise UnsupportedError(
                f"Lua scripts require the lupa package; {extra_hint('lua')}"
            ) from error

    def _run_block(self, block: Block, watch: Watch) -> bytes:
        while True:
            with suppress(ConditionFailedError):  # The key expired, or a kvctl client wrote it.
                return self._attempt(block, watch)

    def _attempt(self, block: Block, watch: Watch) -> bytes:
        """Run a block and commit it. Only the first write is conditional, so a retry is safe."""
        read = cache(self._read)
        snapshot = Snapshot(
            lambda key: entry_of(read(key)), self.now_us(), self.config.limits.value_bytes_max
        )
        try:
            revisions = {key: read(key).revision for key in watch.revisions}
            reply = watch.rejection(revisions, block.protocol) or snapshot.run(
                block, self.lua if block.scripts else None
            )
        except BlockAbortedError as reason:
            if isinstance(reason.__cause__, StoreError):
                raise reason.__cause__ from None
            raise UnsupportedError(
                f"the script or transaction was aborted because {reason}"
            ) from None
        for index, (key, entry) in enumerate(snapshot.written.items()):
            write = write_step(self.batch, entry, None, None if index else read(key).context)
            completed: list[Pending] = []
            write(key, on_done=completed.append)
            self.batch.wait()
            if error := completed[0].error:
                raise combine_failures([error], is_partly_stored=index > 0)
        return reply

    def _read(self, key: bytes) -> GetResult:
        if not self.is_linearizable(key):
            raise BlockAbortedError(f"the key '{label(key)}' is not linearizable")
        try:
            self._check_key(key)
            return self._client.get(key)
        except StoreError as error:  # It must end the block, and not only one of its commands.
            raise BlockAbortedError from error
