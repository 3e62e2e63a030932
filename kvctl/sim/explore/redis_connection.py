"""A connection to the simulated Redis server, with its faults and its rows of the timeline.

Each request, which is one command or a pipeline, is a step of the calling function. A handshake
takes no time and is not a step, so the state of a connection pool cannot affect a run.
"""

from __future__ import annotations

import io
import random
import re
from collections.abc import Callable, Iterator
from functools import partial

from kvctl.errors import SimulationError
from kvctl.gateway.redis.dispatch import COMMANDS
from kvctl.gateway.redis.resp_encoder import NULL, UnsupportedError
from kvctl.gateway.redis.resp_parser import FrameError, RespParser
from kvctl.sim.explore.redis_server import RedisServer
from kvctl.sim.explore.run import Actor, actor_of, current_actor
from kvctl.sim.explore.schedule import AT_READ, AT_WRITE
from kvctl.sim.explore.timeline import short_repr
from kvctl.sim.explore.traced_client import LEASE_S_MAX

__tracebackhide__ = True

Commands = list[list[bytes]]
_HANDSHAKE = (b"HELLO", b"AUTH", b"SELECT", b"CLIENT", b"UNWATCH")
"""UNWATCH is included because a pipeline sends it whenever the garbage collector frees it."""
_WRITES = {name for name, command in COMMANDS.items() if command.writes} | {b"EXEC"}
_PLAIN_WORD = re.compile(rb"[!-~]{1,44}")
_TEXT_CHARS_MAX = 110
_LINK = "redis client"


def parse_request(actor: Actor, data: bytes) -> Commands:
    """Return the commands of a whole request."""
    try:
        return [[words[0].upper(), *words[1:]] for words in RespParser().read(data) if words]
    except FrameError as error:
        actor.abort(_unsupported(str(error)))


def is_handshake(commands: Commands) -> bool:
    """Return whether a request only sets up its connection."""
    return all(words[0] in _HANDSHAKE for words in commands)


class RedisConnection:
    """A session, and the network between it and the application."""

    def __init__(
        self, server: RedisServer, deliver: Callable[[bytes], None], *, can_time_out: bool
    ) -> None:
        """`deliver` receives the replies, and b"" if the connection is closed by a fault."""
        self._server, self._run, self._session = server, server.run, server.connect()
        self._deliver, self._can_time_out = deliver, can_time_out
        self._last_request_s = self._last_reply_s = 0.0
        self._in_flight = 0
        self._loses_requests = self._loses_replies = self._has_new_reply = False

    def send(self, data: bytes) -> None:
        """Send a whole request. Raise `ConnectionResetError` if the run has ended."""
        actor, run = current_actor.get(), self._run
        if actor is None or actor.run is not run:
            raise ConnectionResetError("the simulated run has ended")
        commands = parse_request(actor, data)
        if is_handshake(commands) and not (self._in_flight or self._session.transaction):
            for words in commands:
                self._deliver(self._server.handshake(self._session, words))
            return
        weights = AT_WRITE if any(words[0] in _WRITES for words in commands) else AT_READ
        with actor.step(weights, repr(commands[0][:2]), _LINK):
            node = next(iter(run.cluster.hosts))
            self._loses_requests |= (_LINK, node) in run.driver.links.faults
            self._loses_replies |= self._loses_requests or (node, _LINK) in run.driver.links.faults
            self._transmit(actor, commands)

    def on_reply_read(self) -> None:
        """Let a lease expire before the function acts on the reply that it has just read."""
        has_new_reply, self._has_new_reply = self._has_new_reply, False
        if has_new_reply and (actor := actor_of(self._run)).lease_s:
            actor.sleep(0)

    def _transmit(self, actor: Actor, commands: Commands) -> None:
        """Schedule a request. Other clients' commands can run between those of a pipeline."""
        run, now_s = self._run, self._run.cluster.time_s
        rng = random.Random(f"redis {run.schedule.seed} {actor.number} {actor.steps}")
        reply_s, loss = rng.uniform(*self._server.latency_s), ""
        if self._loses_replies:
            loss = "no reply"
            if not self._can_time_out or rng.random() < 0.5:
                loss = "connection closed"
                closes_s = self._server.latency_s[1] + reply_s
                run.cluster.time.after(closes_s, partial(self._deliver, b""))
        units = list(_split_units(commands))
        delays_s = sorted(rng.uniform(*self._server.latency_s) for _ in units)
        for unit, delay_s in zip(units, delays_s, strict=True):
            self._in_flight += 1
            if self._loses_requests:
                event = run.record(actor.task.name, _describe_commands(unit), actor.location)
                event.result = f"not executed ({loss})"
            else:
                self._last_request_s = max(self._last_request_s, now_s + delay_s)
                job = partial(self._execute, actor, actor.location, unit, reply_s, loss)
                self._server.submit(self._last_request_s, job)

    def _execute(
        self, actor: Actor, location: str, unit: Commands, reply_s: float, loss: str
    ) -> None:
        run = self._run
        event = run.record(actor.task.name, _describe_commands(unit), location)
        try:
            results = [self._server.execute(self._session, words) for words in unit]
        except UnsupportedError as error:
            run.fail(actor, _unsupported(error.message), location)
            return
        reply, ttl_s = results[-1]
        if 0 < ttl_s <= LEASE_S_MAX and reply not in NULL.values():
            actor.lease_s = ttl_s
        event.result = _shorten(_describe_reply(io.BytesIO(reply))) + (f" ({loss})" if loss else "")
        if not loss:
            self._last_reply_s = max(self._last_reply_s, run.cluster.time_s + reply_s)
            data = b"".join(result.reply for result in results)
            run.cluster.time.at(self._last_reply_s, partial(self._arrive, data))

    def _arrive(self, data: bytes) -> None:
        self._in_flight -= 1
        self._has_new_reply = not self._in_flight
        self._deliver(data)


def _unsupported(reason: str) -> SimulationError:
    hint = "see `kvctl help redis` for the supported commands and libraries"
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
    return text if len(text) <= _TEXT_CHARS_MAX else f"{text[: _TEXT_CHARS_MAX - 3]}..."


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
    if kind in "*~%":
        count = int(text) * (2 if kind == "%" else 1)
        return f"[{', '.join(_describe_reply(stream) for _ in range(count))}]"
    return text
