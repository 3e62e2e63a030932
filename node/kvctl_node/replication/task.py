"""Conversations: what a node does with others over many turns, told from top to bottom.

A node never waits: it handles a message, and its turn is over. What takes several questions would
have to remember how far it has come, and to look that up whenever an answer arrives. A generator
does that by itself. So each such task is a `Story`, which reads like a program that waits:

    answers = yield from talk.ask({"n2": question, "n3": question}, Answer)
    yield talk.now.monotonic_s + 1.5

It goes on in the turn of the last answer, or when the time is over: then answers are missing. Other
turns lie between, so whatever it knew before it waited may have changed.
"""

from __future__ import annotations

import math
from collections.abc import Generator, Iterator, Mapping
from typing import Any, Protocol, TypeVar

from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox

T = TypeVar("T")
Story = Generator[float, None, T]
"""It yields until when it waits, on the monotonic clock."""


class _Answer(Protocol):
    @property
    def id(self) -> int: ...


A = TypeVar("A", bound=_Answer)
Awaited = tuple[str, int]
"""Who is to answer, and the id of the question."""


class Conversation:
    """One story at a time, and the answers that it waits for."""

    def __init__(self, outbox: Outbox, timeout_ms: int) -> None:
        """`timeout_ms`: how long answers are waited for."""
        self.now = Instant(0.0, 0)
        """The time of the turn in which the story goes on."""
        self.next_s = math.inf
        """When it goes on, if nobody answers before."""
        self._outbox = outbox
        self._timeout_s = timeout_ms / 1000
        self._story: Iterator[float] = iter(())
        self._awaited: set[Awaited] = set()
        self._expected: type = type(None)
        self._answers: dict[Awaited, Any] = {}

    def begin(self, story: Story[None]) -> None:
        """Tell this one from the next tick on, in place of any other."""
        self._story, self._awaited, self.next_s = story, set(), 0.0

    def wake(self) -> None:
        """End a pause; answers are waited for all the same."""
        if not self._awaited:
            self.next_s = 0.0

    def on_tick(self, now: Instant) -> None:
        """Go on if it is time."""
        if now.monotonic_s >= self.next_s:
            self._go_on(now)

    def on_answer(self, sender: str, message: _Answer, now: Instant) -> None:
        """Go on if this was the last answer; one that nobody waits for is ignored."""
        answer = (sender, message.id)
        if answer in self._awaited and type(message) is self._expected:
            self._awaited.remove(answer)
            self._answers[answer] = message
            if not self._awaited:
                self._go_on(now)

    def _go_on(self, now: Instant) -> None:
        self.now = now
        self.next_s = next(self._story, math.inf)

    def ask(self, questions: Mapping[str, Any], expected: type[A]) -> Story[dict[str, A]]:
        """Send each node its message; returns the answers that came in time, by node."""
        for node, message in questions.items():
            self._outbox.send(node, message)
        awaited = {(node, message.id) for node, message in questions.items()}
        answers = yield from self.wait_for(awaited, expected)
        return {node: answers[node, id_] for node, id_ in answers}

    def wait_for(self, awaited: set[Awaited], expected: type[A]) -> Story[dict[Awaited, A]]:
        """The answers that came in time."""
        answers: dict[Awaited, A] = {}
        self._awaited, self._answers, self._expected = awaited, answers, expected
        if awaited:
            yield self.now.monotonic_s + self._timeout_s
        self._awaited = set()
        return answers

    def check_invariants(self, own_name: str) -> None:
        """Assert that this node does not wait for itself."""
        assert all(node != own_name for node, _ in self._awaited)
