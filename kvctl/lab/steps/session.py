"""A run: a cluster, and the steps that were taken with it.

    run = Run(read_settings(["nodes=3", "seed=7"]))
    run.take("put cart apples --via n1").events    ("n1 stored cart = apples", ...)
    run.take("deliver n1>n2 put")
    run.back()                                     as if the last step had not been taken

A run is made of its settings and its steps alone: the same ones give the same run, on every
machine. So a step is taken back by repeating the others.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from kvctl.lab.steps.grammar import read_step
from kvctl.lab.steps.journal import Entry, event_lines
from kvctl.lab.steps.settings import Settings, read_settings
from kvctl.lab.steps.stepped_cluster import STEP_S, SteppedCluster
from kvctl_node.errors import StoreError

HERE = "here"
"""The line of a file at which it opens on the dashboard."""
FOLLOWERS = 12
"""So many more clusters follow the run, each a step behind the one before. A step back uses one up.
A cluster cannot be copied, because nodes wait inside generators. So when none is left, the whole
run is repeated."""


class Taken(NamedTuple):
    """A step that was taken."""

    line: str
    """As it was written."""
    events: tuple[str, ...]
    """What it changed, one line per event."""
    entries: tuple[Entry, ...]
    """What happened."""

    @property
    def said(self) -> str:
        """The events on one line, for output formats that have one record per step."""
        return "; ".join(self.events)


class Run:
    """A cluster whose time stands still between steps."""

    def __init__(self, settings: Settings | None = None, steps: Iterable[str] = ()) -> None:
        """Raises `StoreError` if one of the steps cannot be taken."""
        self.settings = settings or read_settings()
        self._cluster: SteppedCluster | None = self._begin()
        self.taken: list[Taken] = []
        self.undone: list[str] = []
        """Steps that were taken back, or that a file has for later, the next one last."""
        self._followers: list[SteppedCluster] = []
        """More clusters, some steps behind: the ways back, the nearest first."""
        for line in steps:
            self.take(line)

    def _begin(self) -> SteppedCluster:
        return SteppedCluster(self.settings.config, self.settings.seed)

    @property
    def cluster(self) -> SteppedCluster:
        """As it is after the steps. After steps back it is made when somebody looks, once."""
        if self._cluster is None:
            self._cluster = self._repeated()
        return self._cluster

    @property
    def lines(self) -> list[str]:
        """The steps, as they were written."""
        return [one.line for one in self.taken]

    @property
    def text(self) -> str:
        """The run as a file: it opens here, with the steps that were taken back still to come."""
        later = [HERE, *reversed(self.undone)] if self.undone else []
        return "".join(f"{line}\n" for line in (self.settings.line, *self.lines, *later))

    # ------------------------------------------------------------ forward

    def take(self, line: str) -> Taken:
        """Take a step. Raises `StoreError` if it is not possible; then nothing has changed."""
        taken = self._take(line)
        self.undone.clear()
        return taken

    def _take(self, line: str) -> Taken:
        told, before = len(self.cluster.journal), _progress(self.cluster)
        try:
            _apply(self.cluster, line)
        except StoreError:
            if _progress(self.cluster) != before:
                self._cluster = None  # it failed half-way
            raise
        entries = tuple(self.cluster.journal[told:])
        self.taken.append(Taken(line.strip(), event_lines(entries), entries))
        return self.taken[-1]

    def forth(self) -> Taken | None:
        """Take the step again that was taken back last; None if there is none.

        Raises `StoreError` if it is not possible; then nothing has changed.
        """
        if not self.undone:
            return None
        taken = self._take(self.undone[-1])
        self.undone.pop()
        return taken

    def possible(self) -> list[str]:
        """Steps that can be taken now, besides those of clients and operators."""
        cluster = self.cluster
        names = [name for name, _ in cluster.air.named()]
        steps = [f"{verb} {name}" for verb in ("deliver", "drop", "duplicate") for name in names]
        for name in cluster.config.names:
            steps.append(f"{'restart' if cluster.hosts[name].node is None else 'crash'} {name}")
        return [*steps, "time", *(["heal"] if cluster.faults else [])]

    # ------------------------------------------------------------ back

    def back(self, count: int = 1) -> None:
        """Take steps back."""
        kept = max(0, len(self.taken) - count)
        self.undone += reversed(self.lines[kept:])
        del self.taken[kept:]
        self._cluster = None
        self._followers = [one for one in self._followers if one.steps <= kept]

    def _repeated(self) -> SteppedCluster:
        """Another cluster that has taken all steps."""
        nearest = self._followers.pop(0) if self._followers else self._begin()
        for line in self.lines[nearest.steps :]:
            _apply(nearest, line)
        return nearest

    def prepare(self, steps_back: int = FOLLOWERS) -> bool:
        """Repeat one step ahead of time, for the next steps back. False: they are all prepared."""
        for place in range(min(steps_back, len(self.taken))):
            if place == len(self._followers):
                self._followers.append(self._begin())
                return True
            follower = self._followers[place]
            if follower.steps < len(self.taken) - place - 1:
                _apply(follower, self.taken[follower.steps].line)
                return True
        return False


def _progress(cluster: SteppedCluster) -> tuple[int, float, int]:
    """What has happened so far. Even a turn in which a node only refuses keeps a slow one busy."""
    return len(cluster.journal), cluster.time_s, sum(one.turns for one in cluster.hosts.values())


def _apply(cluster: SteppedCluster, line: str) -> None:
    """Take a step in a cluster."""
    kind, words = read_step(line)
    cluster.steps += 1
    try:
        kind.take(cluster, words)
    except StoreError:
        cluster.steps -= 1
        raise
    cluster.run_for(STEP_S)
