"""Replay of a recorded run's steps in the lab, in their original order.

The lab uses different random numbers and its steps take time, so its nodes may send different
messages or send them at different times. The replay therefore matches each message to the most
similar recorded one. It drops or duplicates the message if the recorded one was dropped or
duplicated, and schedules delivery for the recorded arrival time.
"""

import heapq
import random
from collections.abc import Iterator
from itertools import count, pairwise
from typing import NamedTuple

from kvctl.extensions.lab.steps.grammar import parse_step
from kvctl.extensions.lab.steps.in_flight import InFlightMessage
from kvctl.extensions.lab.steps.settings import Settings
from kvctl_node.errors import StoreError
from tests.simulation.lab_export.checked_session import CheckedCluster, CheckedRun
from tests.simulation.lab_export.recorded_run import Delivery, MessageClass, RecordedRun
from tests.simulation.simulation import CONVERGENCE_S_MAX
from tests.simulation.world.recording_hosts import RecordedStep

LAG_S = 0.004
"""How far the lab's clock may lag before the replay advances it."""
TYPICAL_CONVERGENCE_S = 5.0
"""The time in which a healed cluster usually converges."""
IDLE_S = 1.0
BEHIND_S_MAX = 3.0
JITTER = 0.5
DEFAULT_LATENCY_S = 0.0002
"""The latency of a message that is not in the recording."""
SEND_OFFSET_S_MAX = 0.25
"""How much earlier or later than in the recording the lab may send the same message."""
OVERRUN_S = 1.0
"""How long the replay continues past the recording, since the lab may take longer to fail."""


class Attempt(NamedTuple):
    """The parameters of one replay attempt."""

    key: str = ""
    """The only key whose client requests are replayed. Empty means all keys."""
    drops_unmatched: bool = True
    """Whether to drop, instead of deliver, messages about a key that match no recorded message."""
    holds_pings: bool = False
    """Whether pings also keep their recorded latency. This adds many steps."""
    seed: int = 0
    """The seed for latency jitter. Zero disables jitter."""


def replay(settings: Settings, recording: RecordedRun, attempt: Attempt) -> CheckedRun:
    """Replay the recording up to the first violation, skipping steps that the lab rejects."""
    run = CheckedRun(settings)
    for line in _Replay(run, recording, attempt).lines():
        try:
            run.take(line)
        except StoreError:
            continue
        if run.violation is not None:
            break
    return run


class _Replay:
    """A generator of lab steps, scheduled by the recording's clock as the run progresses."""

    def __init__(self, run: CheckedRun, recording: RecordedRun, attempt: Attempt) -> None:
        assert isinstance(run.cluster, CheckedCluster)
        self._cluster = run.cluster
        self._attempt = attempt
        self._rng = random.Random(attempt.seed)
        self._order = count()
        self._planned: list[tuple[float, int, str, InFlightMessage | None]] = []
        self._now_s = 0.0
        self._ends_s = recording.time.time_s + OVERRUN_S
        self._offset_s = 0.0
        """How far the lab's clock runs ahead of the schedule."""
        self._seen: set[InFlightMessage] = set()
        self._deliveries = {
            kind: list(deliveries) for kind, deliveries in recording.deliveries.items()
        }
        self._plan_steps(recording.steps)
        for kind, deliveries in recording.deliveries.items():
            is_held_ping = attempt.holds_pings and kind.word == "ping"
            if is_held_ping or (kind.key and attempt.key in ("", kind.key)):
                for delivery in deliveries:
                    self._plan(delivery.sent_s, "")  # Stop the clock here in case a timer sends it.

    def _plan_steps(self, recorded: list[RecordedStep]) -> None:
        if self._attempt.holds_pings:
            self._plan(0.0, "hold pings")
        key = self._attempt.key
        steps = [entry for entry in recorded if not entry.line.startswith("#")]
        steps = [entry for entry in steps if not key or entry.key in ("", key)]
        for step, next_step in pairwise([*steps, RecordedStep(0.0, "")]):
            shares_frame = step.frame and step.frame == next_step.frame
            self._plan(step.at_s, step.line + (" --with-next" if shares_frame else ""))

    def _plan(self, at_s: float, line: str, flight: InFlightMessage | None = None) -> None:
        heapq.heappush(self._planned, (at_s, next(self._order), line, flight))

    def lines(self) -> Iterator[str]:
        """Yield the recorded steps, followed by the steps that heal and converge the cluster."""
        in_flight = self._cluster.in_flight
        while True:
            yield from self._plan_new_messages()
            if not self._planned or self._planned[0][0] > self._ends_s or self._is_falling_behind():
                break
            at_s, _, line, flight = heapq.heappop(self._planned)
            self._now_s = max(self._now_s, at_s)
            yield from self._wait()
            if flight in in_flight.flights:
                yield f"{line} {in_flight.selector_for(flight)}"
            elif line and flight is None:
                yield self._adapt_context(line)
        yield from self._heal_and_converge()

    def _adapt_context(self, line: str) -> str:
        """Turn a put with a causal context into a blind put if the client has no context."""
        if " --context " not in line:
            return line
        _, arguments = parse_step(line)
        has_context = (
            arguments.options["as"],
            arguments.positional[0].encode(),
        ) in self._cluster.context_tokens
        return line if has_context else line.replace(" --context ", " --blind ")

    def _is_falling_behind(self) -> bool:
        """Return True if nodes send pings faster than steps can deliver them."""
        behind_s = self._cluster.time_s - self._offset_s - self._now_s
        return self._attempt.holds_pings and behind_s > BEHIND_S_MAX

    def _heal_and_converge(self) -> Iterator[str]:
        """Heal all faults and wait. Try twice, because a scheduled crash may occur meanwhile."""
        cluster = self._cluster
        yield "heal"
        yield "pass pings"
        for seconds in (TYPICAL_CONVERGENCE_S, CONVERGENCE_S_MAX):
            for host in cluster.hosts.values():
                if host.turn_s:
                    yield f"slow {host.name}"
                if host.storage.full:
                    yield f"disk {host.name} free"
                yield f"{'restart' if host.node is None else 'resume'} {host.name}"
            yield f"settle {seconds:g}s"
            if not cluster.find_divergence()[1]:
                return

    def _wait(self) -> Iterator[str]:
        """Advance the lab's clock. A long gap is a wait for convergence, so allow extra time."""
        lag_s = self._now_s + self._offset_s - self._cluster.time_s
        if lag_s > IDLE_S:
            self._offset_s += lag_s / 2
            yield f"settle {1.5 * lag_s:.1f}s"
        elif lag_s > LAG_S:
            yield f"time {round(lag_s * 1000)}ms"

    def _plan_new_messages(self) -> Iterator[str]:
        """Schedule the delivery or loss of each newly sent message."""
        in_flight = self._cluster.in_flight
        for flight in [message for message in in_flight.flights if message not in self._seen]:
            self._seen.add(flight)
            delivery = self._match_delivery(flight)
            if not delivery.arrivals_s:
                self._plan(self._now_s, "drop", flight)
            for index, arrives_s in enumerate(delivery.arrivals_s):
                message = flight
                if index:
                    yield f"duplicate {in_flight.selector_for(flight)}"
                    message = in_flight.flights[in_flight.flights.index(flight) + 1]
                    self._seen.add(message)
                jitter = self._rng.uniform(-JITTER, JITTER) if self._attempt.seed else 0.0
                self._plan(arrives_s + jitter * (arrives_s - delivery.sent_s), "deliver", message)

    def _match_delivery(self, flight: InFlightMessage) -> Delivery:
        """Remove and return the recorded delivery that best matches a message.

        Deliveries with the same content are preferred. Ties go to the nearest send time.
        """
        label, now_s = flight.label, self._now_s
        unmatched = self._deliveries.get(
            MessageClass(flight.sender, flight.receiver, label.kind.word, label.key), []
        )
        candidates = [
            candidate
            for candidate in unmatched
            if abs(candidate.sent_s - now_s) < SEND_OFFSET_S_MAX
        ]
        if not candidates:
            is_lost = self._attempt.drops_unmatched and label.key
            return Delivery(label.text, now_s, [] if is_lost else [now_s + DEFAULT_LATENCY_S])
        delivery = min(
            candidates,
            key=lambda candidate: (candidate.summary != label.text, abs(candidate.sent_s - now_s)),
        )
        unmatched.remove(delivery)
        return delivery
