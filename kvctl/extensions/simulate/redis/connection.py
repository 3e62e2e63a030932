"""A connection to the simulated Redis server, with its faults and its rows of the timeline.

Each request, which is one command or a pipeline, is a step of the calling function. A handshake
takes no time and is not a step, so the state of a connection pool cannot affect a run.
"""

import io
import random
import re
from collections import deque
from collections.abc import Callable, Hashable, Iterator
from functools import lru_cache, partial
from typing import NamedTuple

from kvctl.errors import SimulationError
from kvctl.extensions.gateways.redis.resp_parser import FrameError, RespParser
from kvctl.extensions.simulate.faults.expiries import KeyUse
from kvctl.extensions.simulate.faults.kinds import SERVER_FAULTS, Action, Fault, Kind
from kvctl.extensions.simulate.faults.script_reloads import calling_task
from kvctl.extensions.simulate.redis.backend import Executed, LackingFeatureError, Server
from kvctl.extensions.simulate.runs.run import Actor, ClusterNeededError, actor_of, current_actor
from kvctl.extensions.simulate.runs.steps import sleep, take_step
from kvctl.extensions.simulate.timeline.events import Event
from kvctl.extensions.simulate.timeline.summaries import short_repr
from kvctl.extensions.simulate.timeline.time_ordered_ids import elide

__tracebackhide__ = True

Commands = list[list[bytes]]
_HANDSHAKE = (b"HELLO", b"AUTH", b"SELECT", b"CLIENT", b"UNWATCH")
"""UNWATCH is included because a pipeline sends it whenever the garbage collector frees it."""
_PLAIN_WORD = re.compile(rb"[!-~]{1,44}")
_TEXT_CHARS_MAX = 110
_CACHED_BYTES_MAX = 1024


def _parse(data: bytes) -> Commands:
    return [[words[0].upper(), *words[1:]] for words in RespParser().read(data) if words]


_parse_cached = lru_cache(256)(_parse)
"""A cached `_parse`, because every run repeats most requests. Callers must copy its result."""


def parse_request(actor: Actor, data: bytes) -> Commands:
    """Return the commands of a whole request."""
    try:
        parse = _parse_cached if len(data) <= _CACHED_BYTES_MAX else _parse
        return [list(words) for words in parse(data)]
    except FrameError as error:
        actor.abort(_unsupported(error, "send a smaller request, in the Redis protocol"))


def is_handshake(commands: Commands) -> bool:
    """Return whether a request only sets up its connection."""
    return all(words[0] in _HANDSHAKE for words in commands)


class _Unit(NamedTuple):
    """A transaction or a single command, on its way to the server."""

    commands: Commands
    actor: Actor
    task: Hashable
    location: str
    reply_s: float
    loss: str
    restart: Fault | None
    """A restart or a failover that strikes once the server has executed this unit."""


class RedisConnection:
    """A session, and the network between it and the application."""

    def __init__(
        self, server: Server, deliver: Callable[[bytes], None], *, can_time_out: bool
    ) -> None:
        """`deliver` receives the replies, and b"" if the connection is closed by a fault."""
        self._server, self._run, self._session = server, server.run, server.connect(self)
        self._deliver, self._can_time_out = deliver, can_time_out
        self._last_request_s = self._last_reply_s = self._push_s = 0.0
        self._in_flight = 0
        self._arrived: deque[_Unit] = deque()
        self._blocked: tuple[_Unit, Event] | None = None
        self._loses_requests = self._loses_replies = self._has_new_reply = False
        self._is_severed = False
        self.is_dropped = False
        """Whether a restart or a failover has closed the connection."""
        process = actor_of(self._run).process
        process.after_exit.append(self.close)
        self._outage = process.outage
        self._outage.connections[self] = self._sever

    def send(self, data: bytes) -> None:
        """Send a whole request. Raise `ConnectionResetError` if the run has ended."""
        actor, run = current_actor.get(), self._run
        if actor is None or actor.run is not run:
            raise ConnectionResetError("the simulated run has ended")
        commands = parse_request(actor, data)
        if run.cluster is None and any(words[0].startswith(b"KV.") for words in commands):
            actor.abort(ClusterNeededError("the test uses kvctl's own commands"))
        if is_handshake(commands) and not (self._in_flight or self._session.is_in_multi):
            try:
                for words in commands:
                    self._deliver(self._session.execute(words).reply or b"")
            except LackingFeatureError as error:
                actor.abort(_unsupported(error, error.hint or self._server.hint))
            return
        action, key = self._action(commands), repr(commands[0][:2])
        names = b" ".join(words[0] for words in commands).decode(errors="replace")
        with take_step(actor, action, key, command=names) as fault:
            if self._outage.is_active:
                self._sever()
            kind = fault.kind if fault else None
            self._loses_requests |= kind is Kind.LOST_REQUEST
            self._loses_replies |= kind in (Kind.LOST_REQUEST, Kind.LOST_REPLY)
            self._transmit(actor, commands, fault if kind in SERVER_FAULTS else None)

    def close(self) -> None:
        """Disconnect the session, after the requests that are on their way."""
        if self._outage.connections.pop(self, None) is None:
            # The connection is already closed. redis-py's finalizer may call this method after the
            # run, and scheduling another action would then keep the run from being freed.
            return
        at_s = max(self._last_request_s, self._run.clock.time_s + self._run.latency_s[0])
        self._run.clock.at(at_s, self._session.disconnect)

    def on_reply_read(self) -> None:
        """Let a lease expire before the function acts on the reply that it has just read."""
        has_new_reply, self._has_new_reply = self._has_new_reply, False
        if has_new_reply and (actor := actor_of(self._run)).holds_lease:
            sleep(actor, 0)

    def on_push(self, data: bytes) -> None:
        if not self._loses_replies:
            self._respond(self._push_s, partial(self._deliver, data))

    def on_unblocked(self, executed: Executed, *, has_timed_out: bool) -> None:
        assert self._blocked is not None
        (unit, event), self._blocked = self._blocked, None
        if not has_timed_out:  # The command takes effect now, so it gets a row here.
            event = self._run.record(event.actor, event.text, event.location)
        self._complete(unit, event, [executed])
        self._execute_arrived()

    def on_dropped(self) -> None:
        """Execute nothing more, and close the connection after the replies in flight."""
        self.is_dropped = True
        if self._blocked:
            (_, event), self._blocked = self._blocked, None
            event.result += " (connection closed)"
        self._execute_arrived()
        self._respond(0, self._sever)

    def _action(self, commands: Commands) -> Action:
        if commands[0][0] in (b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE"):
            return Action.SUBSCRIBE
        writes = any(map(self._server.is_write, commands))
        return Action.WRITE if writes else Action.READ

    def _sever(self) -> None:
        """Close the connection at once. Requests that are on their way are still executed."""
        if not self._is_severed:
            self._is_severed = self._loses_requests = self._loses_replies = True
            self._deliver(b"")
            self.close()

    def _transmit(self, actor: Actor, commands: Commands, restart: Fault | None) -> None:
        """Schedule a request. Other clients' commands can run between those of a pipeline."""
        run, now_s = self._run, self._run.clock.time_s
        rng = random.Random(f"redis {run.schedule.seed} {actor.number} {actor.steps}")
        reply_s, loss = rng.uniform(*run.latency_s), ""
        units, self._push_s = list(_split_units(commands)), reply_s
        delays_s = sorted(rng.uniform(*run.latency_s) for _ in units)
        if self._loses_replies:
            loss = "no reply"
            # A subscriber does not wait for its reply, so it would never notice the silence.
            is_subscriber = commands[0][0].endswith(b"SUBSCRIBE")
            if self._is_severed or not self._can_time_out or is_subscriber or rng.random() < 0.5:
                loss = "connection closed"
                run.clock.after(run.latency_s[1] + reply_s, partial(self._deliver, b""))
        for unit, delay_s in zip(units, delays_s, strict=True):
            self._in_flight += 1
            if self._loses_requests:
                event = run.record(actor.task.name, _describe_commands(unit), actor.location)
                event.result = f"not executed ({loss})"
            else:
                self._last_request_s = max(self._last_request_s, now_s + delay_s)
                after = restart if unit is units[-1] else None
                sent = _Unit(unit, actor, calling_task.get(), actor.location, reply_s, loss, after)
                self._server.submit(self._last_request_s, partial(self._receive, sent))

    def _receive(self, unit: _Unit) -> None:
        self._arrived.append(unit)
        self._execute_arrived()

    def _execute_arrived(self) -> None:
        while self._arrived and self._blocked is None:
            unit = self._arrived.popleft()
            text = _describe_commands(unit.commands)
            event = self._run.record(unit.actor.task.name, text, unit.location)
            if self.is_dropped:
                event.result = "not executed (connection closed)"
                self._run.step_log.mark_failed(unit.actor.number)
                continue
            try:
                results = [self._session.execute(words) for words in unit.commands]
            except LackingFeatureError as error:
                hint = error.hint or self._server.hint
                self._run.fail(unit.actor, _unsupported(error, hint), unit.location)
                return
            if results[-1].reply is None:
                self._blocked = unit, event
                event.result, event.keys = "blocks", results[-1].use.keys
            else:
                self._complete(unit, event, results)
            if unit.restart:  # As a separate job, it follows the commands that the unit unblocks.
                strike = partial(self._run.restarts.strike, unit.restart)
                self._server.submit(self._run.clock.time_s, strike)

    def _complete(self, unit: _Unit, event: Event, results: list[Executed]) -> None:
        reply = results[-1].reply or b"_"
        written = {key: ttl_s for result in results for key, ttl_s in result.use.written.items()}
        event.keys = tuple(dict.fromkeys(key for result in results for key in result.use.keys))
        event.written = tuple(written)
        is_refused = not written and self._action(unit.commands) is Action.WRITE
        use = KeyUse(event.keys, written, results[-1].use.is_conditional, is_refused)
        is_lost = bool(unit.loss) or self._is_severed
        if undo := results[-1].undo:
            self._run.restarts.add_write(undo, event, is_acknowledged=not is_lost)
        # Ignore a read whose reply is lost, because the function first sees the key in its retry.
        if written or is_refused or not is_lost:
            function = unit.actor.process.number
            self._run.expiries.record(function, use)
            for field_use in results[-1].field_uses:
                self._run.expiries.record(function, field_use._replace(is_refused=is_refused))
        event.result = _shorten(_describe_reply(io.BytesIO(reply)))
        if is_lost:
            event.result += f" ({unit.loss or 'connection closed'})"
            return
        self._run.restarts.reloads.on_reply((unit.actor.number, unit.task), unit.commands[0], reply)
        is_script_cache = unit.commands[0][0] == b"SCRIPT" and not reply.startswith(b"-")
        if not self._run.restarts.count:  # After a restart, the script cache may explain a failure.
            event.is_noise = is_script_cache or reply.startswith(b"-NOSCRIPT")
        data = b"".join(result.reply or b"" for result in results)
        self._respond(unit.reply_s, partial(self._arrive, data))

    def _respond(self, latency_s: float, arrive: Callable[[], None]) -> None:
        self._last_reply_s = max(self._last_reply_s, self._run.clock.time_s + latency_s)
        self._run.clock.at(self._last_reply_s, arrive)

    def _arrive(self, data: bytes) -> None:
        self._in_flight -= 1
        self._has_new_reply = not self._in_flight
        if data and not self._is_severed:
            self._deliver(data)


def _unsupported(reason: Exception, hint: str) -> SimulationError:
    return SimulationError(f"unsupported use of Redis: {reason}", hint=hint)


def _split_units(commands: Commands) -> Iterator[Commands]:
    """Yield each transaction, and each command outside a transaction."""
    unit: Commands = []
    for words in commands:
        unit.append(words)
        if unit[0][0] != b"MULTI" or words[0] in (b"EXEC", b"DISCARD"):
            yield unit
            unit = []
    if unit:
        yield unit


def _shorten(text: str) -> str:
    return text if len(text) <= _TEXT_CHARS_MAX else elide(text, _TEXT_CHARS_MAX - 3, 0)


def _describe_commands(commands: Commands) -> str:
    return _shorten("; ".join(map(_describe_command, commands)))


def _describe_command(words: list[bytes]) -> str:
    if words[0] == b"EVALSHA" and len(words) > 1:
        words = [words[0], words[1][:8], *words[2:]]
    elif words[0] in (b"EVAL", b"SCRIPT"):
        words = [*(b" ".join(word.split()) for word in words[:3]), *words[3:]]
    return " ".join(w.decode() if _PLAIN_WORD.fullmatch(w) else short_repr(w) for w in words)


def _describe_reply(stream: io.BytesIO) -> str:
    line = stream.readline().decode(errors="replace").rstrip()
    kind, text = line[0], line[1:]
    if line in ("_", "$-1", "*-1"):
        return "nil"
    if kind == "$":
        return short_repr(stream.read(int(text) + 2)[:-2])
    if kind in "*~%>":
        count = int(text) * (2 if kind == "%" else 1)
        return f"[{', '.join(_describe_reply(stream) for _ in range(count))}]"
    return text
