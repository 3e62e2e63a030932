"""Brings a failed run of the simulation into the lab, and makes it short."""

from __future__ import annotations

import heapq
import random
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import count, pairwise, product

import msgspec

from kvctl.experiments.check.checkers.fewest_parts import fewest
from kvctl.lab.search.shortening import play_until, shorten
from kvctl.lab.steps.air import Flight
from kvctl.lab.steps.message_words import text_of
from kvctl.lab.steps.script import HERE
from kvctl.lab.steps.settings import Settings, read_settings
from kvctl_node.errors import StoreError
from tests.simulation.in_lab.judged_run import CONVERGENCE_S_MAX, JudgedRun
from tests.simulation.in_lab.recorded_run import Kind, RecordedRun
from tests.simulation.options import Options
from tests.simulation.world.noted_hosts import SLOWER, Deed

LAG_S = 0.01
"""So far the clock of the lab may fall behind."""
SOON_S = 0.001
"""When a message arrives that the simulation did not have."""
LATE_S = 1.0
"""What the simulation was about to do is done, too: here it may take longer to go wrong."""
SECTIONS = ("timing", "repair", "limits")
SETTLED_S = 20.0
"""In this time a healed cluster settles, as a rule."""
IDLE_S = 5.0
SPREAD = 0.5
ATTEMPTS_MAX = 32


def open_failure(options: Options) -> str | None:
    """The file of a run that goes wrong like this one, None if the lab does not get there. If no
    attempt breaks the same promise, another will do: more is judged at the end of a run than
    before.

    It opens before the last step, which goes wrong.
    """
    recording = RecordedRun(options)
    recording.play()
    violation = recording.violation
    if violation is None:
        return None
    found: JudgedRun | None = None
    for number, key in product(range(ATTEMPTS_MAX), (text_of(violation.key), "")):
        run = replay(settings_of(options), recording, key, number)
        if run.violation is not None and run.violation.number == violation.number:
            found = run
            break
        if run.violation is not None:
            found = found or run
    return None if found is None else _text(_shortest(found))


def _shortest(run: JudgedRun) -> JudgedRun:
    """The fewest steps, and the fewest settings, with which the same promise is broken."""
    assert run.violation is not None
    promise = run.violation.number

    def is_broken(one: JudgedRun) -> bool:
        return one.violation is not None and one.violation.number == promise

    def with_settings(words: Sequence[str]) -> JudgedRun | None:
        try:
            return play_until(JudgedRun(read_settings(words)), short.lines, is_broken)
        except StoreError:  # they contradict each other
            return None

    short = shorten(run, is_broken)
    words = fewest(short.settings.words, lambda some: with_settings(some) is not None)
    return with_settings(words) or short


def _text(run: JudgedRun) -> str:
    first, *steps, last = run.text.splitlines()
    told = f"# {run.violation}\n{first}\n" + "".join(f"{line}\n" for line in steps)
    return f"{told}{HERE}\n# The next step goes wrong.\n{last}\n"


def settings_of(options: Options) -> Settings:
    """The cluster of a run, as the first line of a file has it."""
    config, usual = options.config(), read_settings().config
    quorum = msgspec.structs.asdict(config.quorum)
    words = [f"nodes={options.nodes}", *(f"{name}={value}" for name, value in quorum.items())]
    words += [f"partitions={config.partitions}"]
    words += [f"dc={options.centers}"] if options.centers else []
    words += [f"replicas.{center}={copies}" for center, copies in options.replicas.items()]
    for section in SECTIONS:
        before = msgspec.structs.asdict(getattr(usual, section))
        now = msgspec.structs.asdict(getattr(config, section))
        now |= {name: SLOWER * now[name] for name in now if name.endswith("_ms")}
        words += [f"{section}.{name}={now[name]}" for name in now if now[name] != before[name]]
    return read_settings(words)


def replay(settings: Settings, recording: RecordedRun, key: str = "", number: int = 0) -> JudgedRun:
    """The same steps in the lab, up to a broken promise. What is not possible there is left out.

    `key`: the only one that clients ask for; "": all. `number`: each has messages that take a bit
    longer, or less long; 0 has none.
    """
    run = JudgedRun(settings)
    for line in _Replay(run, recording, key, number).lines():
        try:
            run.take(line)
        except StoreError:
            continue
        if run.violation is not None:
            break
    return run


class _Replay:
    """Finds the next step while a run goes on: deeds at their time, and messages after as long as
    those took that were like them."""

    def __init__(self, run: JudgedRun, recording: RecordedRun, key: str, number: int) -> None:
        self._cluster = run.cluster
        self._rng = random.Random(number)
        self._spread = SPREAD if number else 0.0
        self._order = count()
        self._planned: list[tuple[float, int, str, Flight | None]] = []
        self._later_s = 0.0
        """How much later all happens than planned."""
        self._met: set[Flight] = set()
        self._fates = {kind: deque(fates) for kind, fates in recording.fates.items()}
        deeds = [
            one
            for one in recording.deeds
            if one.key in ("", key or one.key) and not one.line.startswith("#")
        ]
        for deed, later in pairwise([*deeds, Deed(0.0, "")]):
            shares = deed.frame and deed.frame == later.frame
            self._plan(deed.at_s * SLOWER, deed.line + (" --with-next" if shares else ""))
        self._ends_s = (recording.time.time_s + LATE_S) * SLOWER

    def _plan(self, at_s: float, line: str, flight: Flight | None = None) -> None:
        heapq.heappush(self._planned, (at_s, next(self._order), line, flight))

    def lines(self) -> Iterator[str]:
        """All steps, and then whatever it takes until all has settled."""
        cluster = self._cluster
        while True:
            yield from self._meet()
            if not self._planned or self._planned[0][0] > self._ends_s:
                break
            at_s, _, line, flight = heapq.heappop(self._planned)
            yield from self._wait(at_s)
            if flight is None:
                yield line
            elif flight in cluster.air.flights:
                yield f"{line} {cluster.air.name_of(flight)}"
        yield "heal"
        for host in cluster.hosts.values():
            if host.storage.full:
                yield f"disk {host.name} free"
            yield f"{'restart' if host.node is None else 'resume'} {host.name}"
        for seconds in (SETTLED_S, CONVERGENCE_S_MAX):
            if seconds == SETTLED_S or cluster.unsettled()[1]:
                yield f"settle {seconds:g}s"

    def _wait(self, at_s: float) -> Iterator[str]:
        """Let time pass. Where nothing happens for long, somebody waits for all to settle, and here
        that may take longer."""
        lag_s = at_s + self._later_s - self._cluster.time_s
        if lag_s > IDLE_S:
            self._later_s += lag_s / 2
            yield f"settle {1.5 * lag_s:.1f}s"
        elif lag_s > LAG_S:
            yield f"time {round(lag_s * 1000)}ms"

    def _meet(self) -> Iterator[str]:
        """Plan the fate of each message that was not there before."""
        air = self._cluster.air
        now_s = self._cluster.time_s - self._later_s
        for flight in [one for one in air.flights if one not in self._met]:
            told = flight.told
            fates = self._fates.get(Kind(flight.sender, flight.receiver, told.kind.word, told.key))
            fate = fates.popleft() if fates else [SOON_S]
            self._met.add(flight)
            if not fate:
                self._plan(now_s, "drop", flight)
            for place, delay_s in enumerate(fate):
                one = flight
                if place:
                    yield f"duplicate {air.name_of(flight)}"
                    one = air.flights[air.flights.index(flight) + 1]
                    self._met.add(one)
                spread = self._rng.uniform(1 - self._spread, 1 + self._spread)
                self._plan(now_s + delay_s * SLOWER * spread, "deliver", one)
