"""The steps of a recorded run in the lab: what happened there, in the same order.

The lab has other chance, and its steps take time, so its nodes may send a message earlier or later,
or another one. Each message gets the fate of the recorded one that is most like it.
"""

from __future__ import annotations

import heapq
import random
from collections.abc import Iterator
from itertools import count, pairwise
from typing import NamedTuple

from kvctl.lab.steps.grammar import parse_step
from kvctl.lab.steps.in_flight import InFlightMessage
from kvctl.lab.steps.settings import Settings
from kvctl_node.errors import StoreError
from tests.simulation.lab_export.checked_session import JudgedRun
from tests.simulation.lab_export.recorded_run import Fate, Kind, RecordedRun
from tests.simulation.simulation import CONVERGENCE_S_MAX
from tests.simulation.world.recording_hosts import Deed

LAG_S = 0.004
"""So far the clock of the lab may fall behind."""
SETTLED_S = 5.0
"""In this time a healed cluster settles, as a rule."""
IDLE_S = 1.0
BEHIND_S_MAX = 3.0
SPREAD = 0.5
SOON_S = 0.0002
"""When a message arrives that the recording does not have."""
APART_S_MAX = 0.25
"""So much earlier or later a timer of the lab may send the same message."""
LATE_S = 1.0
"""What the simulation was about to do is done, too: here it may take longer to go wrong."""


class Attempt(NamedTuple):
    """One way to repeat a run."""

    key: str = ""
    """The only one that clients ask for; "": all."""
    loses_others: bool = True
    """Whether a message about a key is lost if the recording has none like it. Else it arrives."""
    holds_pings: bool = False
    """Whether pings take as long as they did, too. That needs many steps."""
    seed: int = 0
    """Unless it is 0, messages take a bit longer, or less long."""


def replay(settings: Settings, recording: RecordedRun, attempt: Attempt) -> JudgedRun:
    """The same steps in the lab, up to a broken promise. What is not possible there is left out."""
    run = JudgedRun(settings)
    for line in _Replay(run, recording, attempt).lines():
        try:
            run.take(line)
        except StoreError:
            continue
        if run.violation is not None:
            break
    return run


class _Replay:
    """Finds the next step while a run goes on. It plans by the clock of the recording."""

    def __init__(self, run: JudgedRun, recording: RecordedRun, attempt: Attempt) -> None:
        self._cluster = run.cluster
        self._attempt = attempt
        self._rng = random.Random(attempt.seed)
        self._order = count()
        self._planned: list[tuple[float, int, str, InFlightMessage | None]] = []
        self._now_s = 0.0
        self._ends_s = recording.time.time_s + LATE_S
        self._later_s = 0.0
        """How much later all happens in the lab than planned."""
        self._met: set[InFlightMessage] = set()
        self._fates = {kind: list(fates) for kind, fates in recording.fates.items()}
        self._plan_deeds(recording.deeds)
        for kind, fates in recording.fates.items():
            is_held_ping = attempt.holds_pings and kind.word == "ping"
            if is_held_ping or (kind.key and attempt.key in ("", kind.key)):
                for fate in fates:
                    self._plan(fate.sent_s, "")  # time stops there, in case a timer sends it

    def _plan_deeds(self, deeds: list[Deed]) -> None:
        if self._attempt.holds_pings:
            self._plan(0.0, "hold pings")
        key = self._attempt.key
        steps = [one for one in deeds if not one.line.startswith("#")]
        steps = [one for one in steps if not key or one.key in ("", key)]
        for deed, later in pairwise([*steps, Deed(0.0, "")]):
            shares = deed.frame and deed.frame == later.frame
            self._plan(deed.at_s, deed.line + (" --with-next" if shares else ""))

    def _plan(self, at_s: float, line: str, flight: InFlightMessage | None = None) -> None:
        heapq.heappush(self._planned, (at_s, next(self._order), line, flight))

    def lines(self) -> Iterator[str]:
        """All steps, and then whatever it takes until all has settled."""
        air = self._cluster.in_flight
        while True:
            yield from self._meet()
            if not self._planned or self._planned[0][0] > self._ends_s or self._is_swamped():
                break
            at_s, _, line, flight = heapq.heappop(self._planned)
            self._now_s = max(self._now_s, at_s)
            yield from self._wait()
            if flight in air.flights:
                yield f"{line} {air.selector_for(flight)}"
            elif line and flight is None:
                yield self._possible(line)
        yield from self._settle()

    def _possible(self, line: str) -> str:
        """A client that has seen nothing of a key here writes blindly."""
        if " --context " not in line:
            return line
        _, words = parse_step(line)
        has_seen = (
            words.options["as"],
            words.positional[0].encode(),
        ) in self._cluster.context_tokens
        return line if has_seen else line.replace(" --context ", " --blind ")

    def _is_swamped(self) -> bool:
        """Whether nodes ping faster than steps can deliver it: then the lab never catches up."""
        behind_s = self._cluster.time_s - self._later_s - self._now_s
        return self._attempt.holds_pings and behind_s > BEHIND_S_MAX

    def _settle(self) -> Iterator[str]:
        """Heal all, and wait. A node that was to crash may still do so meanwhile."""
        cluster = self._cluster
        yield "heal"
        yield "pass pings"
        for seconds in (SETTLED_S, CONVERGENCE_S_MAX):
            for host in cluster.hosts.values():
                if host.turn_s:
                    yield f"slow {host.name}"
                if host.storage.full:
                    yield f"disk {host.name} free"
                yield f"{'restart' if host.node is None else 'resume'} {host.name}"
            yield f"settle {seconds:g}s"
            if not cluster.unsettled()[1]:
                return

    def _wait(self) -> Iterator[str]:
        """Let time pass. Where nothing happens for long, somebody waits for all to settle, and here
        that may take longer."""
        lag_s = self._now_s + self._later_s - self._cluster.time_s
        if lag_s > IDLE_S:
            self._later_s += lag_s / 2
            yield f"settle {1.5 * lag_s:.1f}s"
        elif lag_s > LAG_S:
            yield f"time {round(lag_s * 1000)}ms"

    def _meet(self) -> Iterator[str]:
        """Plan the fate of each message that was not there before."""
        air = self._cluster.in_flight
        for flight in [one for one in air.flights if one not in self._met]:
            self._met.add(flight)
            fate = self._fate_of(flight)
            if not fate.arrivals_s:
                self._plan(self._now_s, "drop", flight)
            for place, arrives_s in enumerate(fate.arrivals_s):
                one = flight
                if place:
                    yield f"duplicate {air.selector_for(flight)}"
                    one = air.flights[air.flights.index(flight) + 1]
                    self._met.add(one)
                spread = self._rng.uniform(-SPREAD, SPREAD) if self._attempt.seed else 0.0
                self._plan(arrives_s + spread * (arrives_s - fate.sent_s), "deliver", one)

    def _fate_of(self, flight: InFlightMessage) -> Fate:
        """Of the recorded messages of its kind, one that carries the same, and was sent nearest."""
        told, now_s = flight.label, self._now_s
        left = self._fates.get(Kind(flight.sender, flight.receiver, told.kind.word, told.key), [])
        near = [one for one in left if abs(one.sent_s - now_s) < APART_S_MAX]
        if not near:
            is_lost = self._attempt.loses_others and told.key
            return Fate(told.text, now_s, [] if is_lost else [now_s + SOON_S])
        fate = min(near, key=lambda one: (one.carries != told.text, abs(one.sent_s - now_s)))
        left.remove(fate)
        return fate
