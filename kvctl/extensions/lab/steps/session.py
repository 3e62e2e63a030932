"""A lab run: a simulated cluster and the history of steps applied to it.

Typical use:

    run = Run(parse_settings(["nodes=3", "seed=7"]))
    run.take("put cart apples --via n1").events    # ("n1 stored cart = apples", ...)
    run.take("deliver n1>n2 put")
    run.undo()                                     # reverts the delivery

A run is fully determined by its settings and steps, on every platform. Undo relies on this: it
replays all the steps except the last.
"""

from collections.abc import Iterable
from typing import NamedTuple

from kvctl.extensions.lab.steps.event_log import JournalEntry, event_lines
from kvctl.extensions.lab.steps.grammar import parse_step
from kvctl.extensions.lab.steps.settings import Settings, parse_settings
from kvctl.extensions.lab.steps.stepped_cluster import STEP_S, SteppedCluster
from kvctl_node.errors import StoreError

HERE = "here"
"""The marker line at which the dashboard stops when it opens a script."""
FOLLOWERS = 12
"""The number of spare clusters kept for undo, each one step behind the previous.

Every undo consumes a follower. Clusters cannot be copied because nodes hold suspended generators,
so the run is replayed from the start when no follower is left.
"""


class StepResult(NamedTuple):
    """An executed step and its effects."""

    line: str
    """The step as the user wrote it."""
    events: tuple[str, ...]
    """The step's effects, one line per event."""
    entries: tuple[JournalEntry, ...]
    """The journal entries that the step produced."""

    @property
    def summary(self) -> str:
        """The events on one line, for output formats that have one record per step."""
        return "; ".join(self.events)


class Run:
    """A simulated cluster that advances only when a step is taken, with undo and redo."""

    def __init__(self, settings: Settings | None = None, steps: Iterable[str] = ()) -> None:
        """Create a run and execute `steps`. Raise `StoreError` if a step is impossible."""
        self.settings = settings or parse_settings()
        self._cluster: SteppedCluster | None = self._new_cluster()
        self.history: list[StepResult] = []
        self.redo_stack: list[str] = []
        """Steps that were undone or that a script has yet to run. The next step is last."""
        self._followers: list[SteppedCluster] = []
        """Spare clusters that lag behind the run to make undo fast, most advanced first."""
        for line in steps:
            self.take(line)

    def _new_cluster(self) -> SteppedCluster:
        return SteppedCluster(self.settings.config, self.settings.seed)

    @property
    def cluster(self) -> SteppedCluster:
        """The cluster in its current state. After an undo, it is rebuilt on first access."""
        if self._cluster is None:
            self._cluster = self._replay()
        return self._cluster

    @property
    def lines(self) -> list[str]:
        """The executed steps, as the user wrote them."""
        return [step.line for step in self.history]

    @property
    def text(self) -> str:
        """The run as a script, with any undone steps after a `here` marker."""
        later = [HERE, *reversed(self.redo_stack)] if self.redo_stack else []
        return "".join(f"{line}\n" for line in (self.settings.line, *self.lines, *later))

    # ------------------------------------------------------------ execution and redo

    def take(self, line: str) -> StepResult:
        """Execute a step and clear the redo stack.

        Raise `StoreError` if the step is impossible, leaving the run unchanged.
        """
        result = self._take(line)
        self.redo_stack.clear()
        return result

    def _take(self, line: str) -> StepResult:
        journal_start, before = len(self.cluster.journal), _state_fingerprint(self.cluster)
        try:
            _apply(self.cluster, line)
        except StoreError:
            if _state_fingerprint(self.cluster) != before:
                self._cluster = None  # The step was partly applied, so force a replay.
            raise
        except Exception:  # After a bug, the cluster's state is unknown.
            self._cluster = None
            raise
        entries = tuple(self.cluster.journal[journal_start:])
        self.history.append(StepResult(line.strip(), event_lines(entries), entries))
        return self.history[-1]

    def redo(self) -> StepResult | None:
        """Execute the most recently undone step, or return None if there is none.

        Raise `StoreError` if the step is impossible, leaving the run unchanged.
        """
        if not self.redo_stack:
            return None
        result = self._take(self.redo_stack[-1])
        self.redo_stack.pop()
        return result

    def available_steps(self) -> list[str]:
        """Return the steps that are currently possible, excluding client and operator steps."""
        cluster = self.cluster
        names = [name for name, _ in cluster.in_flight.with_selectors()]
        steps = [f"{verb} {name}" for verb in ("deliver", "drop", "duplicate") for name in names]
        for name in cluster.config.names:
            steps.append(f"{'restart' if cluster.hosts[name].node is None else 'crash'} {name}")
        return [*steps, "time", *(["heal"] if cluster.faults else [])]

    # ------------------------------------------------------------ undo

    def undo(self, count: int = 1) -> None:
        """Undo the last `count` steps."""
        kept = max(0, len(self.history) - count)
        self.redo_stack += reversed(self.lines[kept:])
        del self.history[kept:]
        self._cluster = None
        self._followers = [follower for follower in self._followers if follower.steps <= kept]

    def _replay(self) -> SteppedCluster:
        """Return a cluster that has executed every step of the run.

        If possible, continue from a follower: a spare cluster that has already replayed earlier
        steps.
        """
        nearest = self._followers.pop(0) if self._followers else self._new_cluster()
        for line in self.lines[nearest.steps :]:
            _apply(nearest, line)
        return nearest

    def prepare_undo(self, steps_back: int = FOLLOWERS) -> bool:
        """Do one unit of replay work to speed up future undos. Return False if none is left."""
        for index in range(min(steps_back, len(self.history))):
            if index == len(self._followers):
                self._followers.append(self._new_cluster())
                return True
            follower = self._followers[index]
            if follower.steps < len(self.history) - index - 1:
                _apply(follower, self.history[follower.steps].line)
                return True
        return False


def _state_fingerprint(cluster: SteppedCluster) -> tuple[int, float, int]:
    """Return a value that changes whenever the cluster's state changes.

    The value includes the number of turns that the nodes have run. Even a turn that only rejects a
    request changes the state, because it keeps a slow node busy.
    """
    return len(cluster.journal), cluster.time_s, sum(host.turns for host in cluster.hosts.values())


def _apply(cluster: SteppedCluster, line: str) -> None:
    """Execute one step on a cluster, then advance the clock by `STEP_S`."""
    kind, args = parse_step(line)
    cluster.steps += 1
    try:
        kind.handler(cluster, args)
    except StoreError:
        cluster.steps -= 1
        raise
    cluster.run_for(STEP_S)
