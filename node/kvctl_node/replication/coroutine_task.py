"""Generator-based tasks, for protocols that span several turns of the event loop.

A node never blocks: it handles a message and ends its turn. A protocol with several round trips
would need an explicit state machine to track its progress between responses. A generator tracks
that state implicitly, so a `Task` reads like blocking code:

    responses = yield from runner.request({"n2": query, "n3": query}, Response)
    yield runner.now.monotonic_s + 1.5

A task resumes in the turn of the last response, or at the timeout with some responses missing.
Other turns run in between, so any state that the task read before it yielded may have changed.
"""

import math
from collections.abc import Generator, Iterator, Mapping
from typing import Any, Protocol

from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox

type Task[T] = Generator[float, None, T]
"""A generator that yields the monotonic time at which it wants to resume."""


class Response(Protocol):
    @property
    def id(self) -> int: ...


Awaited = tuple[str, int]
"""An expected response, as (node name, request ID)."""


class TaskRunner:
    """A runner for one task at a time, which collects the responses that the task awaits."""

    def __init__(self, outbox: Outbox, timeout_ms: int) -> None:
        """Create a runner that waits up to `timeout_ms` for responses."""
        self.now = Instant(0.0, 0)
        """The time of the turn in which the task last resumed."""
        self.next_s = math.inf
        """When the task resumes, unless its last response arrives earlier."""
        self._outbox = outbox
        self._timeout_s = timeout_ms / 1000
        self._task: Iterator[float] = iter(())
        self._awaited: set[Awaited] = set()
        self._expected: type = type(None)
        self._responses: dict[Awaited, Any] = {}

    def start(self, task: Task[None]) -> None:
        """Run `task` from the next tick on, replacing any current task."""
        self._task, self._awaited, self.next_s = task, set(), 0.0

    def wake(self) -> None:
        """End the task's sleep early. This has no effect while it is waiting for responses."""
        if not self._awaited:
            self.next_s = 0.0

    def on_tick(self, now: Instant) -> None:
        """Resume the task if its sleep or timeout has elapsed."""
        if now.monotonic_s >= self.next_s:
            self._resume(now)

    def on_response(self, sender: str, message: Response, now: Instant) -> None:
        """Record a response that the task is waiting for, and ignore any other message.

        The task resumes when the last awaited response arrives.
        """
        key = (sender, message.id)
        if key in self._awaited and type(message) is self._expected:
            self._awaited.remove(key)
            self._responses[key] = message
            if not self._awaited:
                self._resume(now)

    def _resume(self, now: Instant) -> None:
        self.now = now
        self.next_s = next(self._task, math.inf)

    def request[A: Response](
        self, messages: Mapping[str, Any], expected: type[A]
    ) -> Task[dict[str, A]]:
        """Send each node its message, and return the responses that arrive in time, by node."""
        for node, message in messages.items():
            self._outbox.send(node, message)
        awaited = {(node, message.id) for node, message in messages.items()}
        responses = yield from self.wait_for(awaited, expected)
        return {node: responses[node, id_] for node, id_ in responses}

    def wait_for[A: Response](
        self, awaited: set[Awaited], expected: type[A], *, timeout_s: float | None = None
    ) -> Task[dict[Awaited, A]]:
        """Return the `awaited` responses that arrive within `timeout_s`, or the usual timeout."""
        responses: dict[Awaited, A] = {}
        self._awaited, self._responses, self._expected = awaited, responses, expected
        if awaited:
            yield self.now.monotonic_s + (timeout_s or self._timeout_s)
        self._awaited = set()
        return responses

    def check_invariants(self, own_name: str) -> None:
        """Assert that this node is not waiting for a response from itself."""
        assert all(node != own_name for node, _ in self._awaited)
