"""Simulated users, who run random actions through the real client and the real bulk transfers.

A long-lived client sends all writes of a key to one replica. To make coordinators compete, users
also name a node with `via`, and replace their client with a new one, which picks a random node.
"""

import random
from collections import defaultdict
from contextlib import suppress
from itertools import count
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from kvctl.client import Batch, Client, GetResult, PutResult
from kvctl.extensions.check.history.operation import Outcome
from kvctl_node.errors import ConditionFailedError, InvalidRequestError
from kvctl_node.protocol.client_messages import ClientUpdate, GetDone
from tests.simulation.options import CLUSTER_ID, Action
from tests.simulation.world.calls import Call
from tests.simulation.world.client_oracle import OUTAGES
from tests.simulation.world.keys import Kind, kind_of
from tests.simulation.world.session import Session
from tests.simulation.world.transfers import run_transfer

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

CENTURY_S = 100 * 365 * 86_400
TTLS_S = (-60, 0.001, 0.05, 0.3, 2, CENTURY_S)
"""A negative TTL stands for an absolute expiry in the past."""
CONCURRENT_REGISTER_CALLS_MAX = 2
"""A limit per batch, because the search for a valid order is exponential in concurrent calls."""

Sender = Client | Batch


class Interrupt(BaseException):
    """A user's Ctrl-C, which abandons the current action."""


class User:
    """A program that performs actions until the run's budget is exhausted."""

    def __init__(self, number: int, world: Simulation) -> None:
        self.name = f"c{number}"
        self.is_acting = False
        self._world, self._options = world, world.options
        self._rng = rng = random.Random(f"{self._options.seed} client {number}")
        self._values = (f"v{number}.{sequence}".encode() for sequence in count(1))
        self._contexts: dict[bytes, list[str]] = defaultdict(list)
        self._registers: dict[bytes, tuple[bytes | None, int]] = {}
        """The last value and revision that the user saw in each register."""
        skew_s = self._options.client_skew_ms / 1000
        self._session = Session(
            world,
            self.name,
            timeout_s=self._options.timeout_s,
            wall_ahead_s=rng.uniform(-skew_s, skew_s),
            dc=rng.choice(self._options.centers or [None]),
        )

    def run(self) -> None:
        """Perform actions, with a random think time before each. Run this as a task."""
        rng, options = self._rng, self._options
        while self._world.take_action():
            self._world.driver.sleep(rng.expovariate(1 / options.think_s))
            self.is_acting = True
            # The oracle judges the error of every request that was submitted.
            with suppress(Interrupt, ConditionFailedError, InvalidRequestError, *OUTAGES):
                self._act()
            self.is_acting = False
            for call in self._session.report():
                self._on_call(call)
            if rng.random() < options.reconnect_share:
                self._session.reconnect()
        self._session.close()

    def _act(self) -> None:
        rng, options, client = self._rng, self._options, self._session.client
        if options.transfers and rng.random() < options.transfer_share:
            run_transfer(self._pick(options.transfers), self._world, client, rng, self._values)
        elif rng.random() < options.batch_share:
            self._send_batch(client)
        else:
            self._send(client, self._pick(options.kinds), self._via())

    def _send_batch(self, client: Client) -> None:
        """Pipeline requests. Half of the batches use one kind of key, which makes its keys hot."""
        rng, via = self._rng, self._via()
        kinds = [self._pick(self._options.kinds) for _ in range(rng.choice([3, 6, 6, 20]))]
        if rng.random() < 0.5:
            kinds = [kinds[0]] * len(kinds)
        while kinds.count(Kind.REGISTER) > CONCURRENT_REGISTER_CALLS_MAX:
            kinds.remove(Kind.REGISTER)
        in_flight, ordered = rng.choice([4, None, None]), rng.random() < 0.2
        with client.batch(in_flight, ordered=ordered, raise_errors=False) as batch:
            for kind in kinds:
                self._world.take_action(0.5)
                self._send(batch, kind, via)

    def _send(self, sender: Sender, kind: Kind, via: str | None) -> None:
        rng = self._rng
        key = kind.key(rng.randint(1, self._options.keys))
        if kind in (Kind.COUNTER, Kind.SEQUENCE):
            sender.increment(*self._world.next_increment(kind), via=via)
        elif kind is Kind.REGISTER:
            self._use_register(sender, key, via)
        elif kind is Kind.SET:
            self._update_set(sender, key, via=via)
        elif kind is Kind.PLAIN or rng.random() < 0.4:
            self._use_value(sender, key, via)
        elif rng.random() < 0.5:
            sender.increment(key, rng.randint(-9, 9), via=via, **self._expiry())
        else:
            self._update_set(sender, key, via=via, **self._expiry())

    # ------------------------------------------------------------ Operations

    def _use_value(self, sender: Sender, key: bytes, via: str | None) -> None:
        rng, action = self._rng, self._pick(self._options.actions)
        if action in (Action.GET, Action.BLOCKING_GET):
            repair = "async" if action is Action.GET else "blocking"
            sender.get(key, via=via, repair=repair, explain=rng.random() < 0.1, **self._quorum("r"))
            return
        options = {"via": via, **self._quorum("w")}
        if action is Action.READ_MODIFY_WRITE and isinstance(sender, Client):
            options["context"] = sender.get(key, via=self._via(), **self._quorum("r")).context
        elif action is Action.BLIND:
            options["blind"] = True
        elif action is not Action.OVERWRITE and (action is not Action.DELETE or rng.random() < 0.5):
            options["context"] = self._context(key)
        if action is Action.DELETE:
            sender.delete(key, **options)
        else:
            sender.put(key, next(self._values), **options, **self._expiry())

    def _use_register(self, sender: Sender, key: bytes, via: str | None) -> None:
        rng = self._rng
        value, revision = self._registers.get(key, (None, 0))
        condition = rng.choice(
            [{}, {"if_revision": revision}, {"if_value": value}, {"context": self._context(key)}]
        )
        if rng.random() < 0.4:
            sender.get(key, via=via)
        elif rng.random() < 0.2:
            sender.delete(key, via=via, **condition)
        else:
            sender.put(key, next(self._values), via=via, **condition, **self._expiry())

    def _update_set(self, sender: Sender, key: bytes, **options: Any) -> None:
        """Add or remove an element. Elements go out of use, so an early error stays visible."""
        age = len(self._world.client_oracle.calls[key]) // 4
        update = sender.set_add if self._rng.random() < 0.6 else sender.set_remove
        update(key, b"e%d" % (age + self._rng.randrange(2)), **options)

    # ------------------------------------------------------------ Request options

    def _pick(self, weights: dict[Any, int]) -> Any:
        return self._rng.choices(list(weights), list(weights.values()))[0]

    def _via(self) -> str | None:
        if self._rng.random() < self._options.via_share:
            return self._rng.choice(self._world.members())
        return None

    def _quorum(self, name: str) -> dict[str, Any]:
        """Return the options for a read (`r`) or a write (`w`) quorum."""
        rng, quorum = self._rng, self._world.config.quorum
        if self._options.centers and rng.random() < 0.75:
            return {"level": rng.choice(["local", "local", "each"])}
        if rng.random() < 0.2:
            lowest = quorum.w if name == "w" and self._options.expendable else 1
            return {name: rng.randint(lowest, quorum.n)}
        return {}

    def _expiry(self) -> dict[str, Any]:
        if self._rng.random() >= self._options.ttl_share:
            return {}
        ttl_s = self._rng.choice(TTLS_S)
        return {"ttl_s": ttl_s} if ttl_s > 0 else {"expires_ms": self._world.wall_ms + ttl_s * 1000}

    def _context(self, key: bytes) -> str:
        """Return the user's latest causal context for the key, or sometimes an older one."""
        contexts = self._contexts[key] or [GetResult(key, b"", cluster_id=CLUSTER_ID).context]
        return self._rng.choice(contexts) if self._rng.random() < 0.2 else contexts[-1]

    # ------------------------------------------------------------ Results

    def _on_call(self, call: Call) -> None:
        request, key = call.request, call.request.key
        is_register = kind_of(key) is Kind.REGISTER
        if isinstance(call.error, ConditionFailedError):
            self._registers[key] = call.error.value, call.error.revision
        elif call.outcome is Outcome.INFO and isinstance(request, ClientUpdate):
            self._resend(request)
        elif isinstance(call.reply, GetDone):
            read = GetResult(key, call.reply.content, cluster_id=CLUSTER_ID)
            self._contexts[key].append(read.context)
            if is_register:
                self._registers[key] = read.value, read.revision or 0
        elif call.error is None:
            self._contexts[key].append(PutResult(key, call.reply, cluster_id=CLUSTER_ID).context)
            if is_register:
                self._registers[key] = request.value, call.reply.revision if request.value else 0

    def _resend(self, update: ClientUpdate) -> None:
        """Retry an update, which the wire protocol allows but kvctl's own client never does."""
        world = self._world
        retry = replace(update, attempt=1, may_forward=True, deadline_ms=world.wall_ms + 1000)
        via = self._rng.choice(world.members())
        world.time.after(0, lambda: world.send(via, retry))
