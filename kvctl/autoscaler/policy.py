"""The control law of autoscaling: it decides from samples of the load whether to add a server,
remove one, or do neither.

It depends on the samples alone, which also contain the time. It changes one server at a time:

    out   the load was above `high` for 6 windows of 10 s in a row
    in    the load was below `low` for 30 windows, and the remaining servers would stay below
          `AFTER_IN_MAX`

**Why it does not flap.** The load is smoothed. After a change, the law waits until the change is
complete and `COOLDOWN_S` have passed. Smoothing starts again, because the old figures were for
another number of servers. When a server is removed, the load of the others stays below `high`:
`AutoscaleConfig.validate` demands `low * (min + 1) / min < high`.

A load that rises and falls every few minutes would still add a server at each peak and remove it
after each. So the law learns: if a server is needed again within `STANDS_S` of a removal, the next
removal takes twice as many windows, up to `WINDOWS_IN_MAX`. Those that follow it take `WINDOWS_IN`.
A removal that stood for longer ends this.

**Obstacles.** The law changes nothing while a node is down or hints are waiting, because moving
partitions adds load. Meanwhile, no window counts as below `low`: clients that wait for a slow
cluster send less, although they have as much to do.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from kvctl.text.plural import counted
from kvctl_node.config import AutoscaleConfig

HALF_LIFE_S: Final = 30.0
WINDOW_S: Final = 10.0
WINDOWS_OUT: Final = 6
WINDOWS_IN: Final = 30
WINDOWS_IN_MAX: Final = 480
STANDS_S: Final = 3600.0
AFTER_IN_MAX: Final = 0.65
COOLDOWN_S: Final = 120.0
STALE_S: Final = 15.0
"""Smoothing starts again after a longer time without a sample."""
CPU_FULL: Final = 0.8
"""Share of a core that a server can use before its clients wait."""

OUT, IN, STAY = "out", "in", "stay"


class ServerLoad(NamedTuple):
    """The load of one server since the previous sample."""

    name: str
    capacity: float
    ops_per_s: float = 0.0
    cpu: float = 0.0
    """Share of a core."""
    disk_bytes: int = 0


class Sample(NamedTuple):
    """The cluster at one moment."""

    at_s: float
    """Monotonic."""
    servers: tuple[ServerLoad, ...]
    removable: str = ""
    """The server to remove: the last one that autoscaling added; "" if there is none."""
    moving: bool = False
    """Whether members are changing, or nodes still hold copies that they do not own."""
    obstacles: tuple[str, ...] = ()
    """Why nothing may be changed now: clauses for people."""


class Decision(NamedTuple):
    """What to do now, and why."""

    action: str
    """`out`, `in` or `stay`."""
    load: float
    """Smoothed; 1 is full capacity."""
    why: str
    blocked: tuple[str, ...] = ()
    """Why a change that the load requires is not made."""


def load_of(config: AutoscaleConfig, servers: tuple[ServerLoad, ...]) -> float:
    """The load of the cluster: the mean over its servers, weighted by capacity; 1 is full."""
    total = sum(one.capacity for one in servers)
    return sum(one.capacity * _load_of_one(config, one) for one in servers) / total


def _load_of_one(config: AutoscaleConfig, server: ServerLoad) -> float:
    """The load of the busiest resource."""
    ops = server.ops_per_s / (config.ops_per_s * server.capacity)
    disk = server.disk_bytes / config.disk_bytes if config.disk_bytes else 0.0
    return max(ops, server.cpu / CPU_FULL, disk)


class AutoscaleLaw:
    """Smooths the load. Call `decide` with every sample."""

    def __init__(self, config: AutoscaleConfig) -> None:
        self._config = config
        self._before_s: float | None = None
        self._load = 0.0
        self._window_ends_s = 0.0
        self._high = self._low = 0
        """Windows above `high`, and below `low`, since the last one that was not."""
        self._windows_in = WINDOWS_IN
        """How many windows below `low` the first removal after an addition takes."""
        self._removed_s: float | None = None
        """When a server was removed; None if one was added since."""
        self._rests_since_s: float | None = None
        """When the last change was complete; None before the first one."""

    def decide(self, sample: Sample) -> Decision:
        """Add a sample, and decide."""
        if sample.moving:
            self._begin_anew()
            self._rests_since_s = sample.at_s
            return Decision(
                STAY, load_of(self._config, sample.servers), "a membership change is in progress"
            )
        self._smooth(sample)
        action, why = self._wish()
        if action == STAY:
            return Decision(STAY, self._load, why)
        blocked = (
            *self._bounds(action, sample),
            *self._cooldown(sample),
            *self._patience(action),
            *sample.obstacles,
        )
        if blocked:
            return Decision(STAY, self._load, why, blocked)
        self._begin_anew()
        self._rests_since_s = sample.at_s
        self._learn(action, sample.at_s)
        return Decision(action, self._load, why)

    def _learn(self, action: str, at_s: float) -> None:
        """Be slower to remove a server after a removal that is taken back."""
        if action == OUT and self._removed_s is not None:
            stood = at_s - self._removed_s > STANDS_S
            self._windows_in = WINDOWS_IN if stood else min(2 * self._windows_in, WINDOWS_IN_MAX)
        self._removed_s = at_s if action == IN else None

    def _begin_anew(self) -> None:
        self._before_s = None
        self._high = self._low = 0

    def _smooth(self, sample: Sample) -> None:
        """Update the exponential mean; at the end of a window, compare it with the thresholds."""
        load, before_s = load_of(self._config, sample.servers), self._before_s
        if before_s is None or sample.at_s - before_s > STALE_S:
            self._begin_anew()
            self._load, self._window_ends_s = load, sample.at_s + WINDOW_S
        else:
            weight = 1 - 0.5 ** ((sample.at_s - before_s) / HALF_LIFE_S)
            self._load += weight * (load - self._load)
        self._before_s = sample.at_s
        if sample.at_s >= self._window_ends_s:
            self._window_ends_s += WINDOW_S
            self._high = self._high + 1 if self._load > self._config.high / 100 else 0
            if self._load >= self._config.low / 100:
                self._low = 0
            elif not sample.obstacles:
                self._low += 1

    def _wish(self) -> tuple[str, str]:
        """The action that the load alone requires, and why."""
        percent = f"{self._load:.0%}"
        if self._high >= WINDOWS_OUT:
            seconds = self._high * WINDOW_S
            return (
                OUT,
                f"load is {percent} and has been above {self._config.high}% for {seconds:.0f} s",
            )
        if self._low >= WINDOWS_IN:
            seconds = self._low * WINDOW_S
            return (
                IN,
                f"load is {percent} and has been below {self._config.low}% for {seconds:.0f} s",
            )
        return STAY, f"load is {percent}"

    def _bounds(self, action: str, sample: Sample) -> tuple[str, ...]:
        count, config = len(sample.servers), self._config
        if action == OUT:
            why = f"the cluster is at its maximum size ({counted(count, 'node')})"
            return (why,) if count >= config.max else ()
        if count <= config.min:
            return (f"the cluster is at its minimum size ({counted(count, 'node')})",)
        if not sample.removable:
            return ("the autoscaler only removes nodes that it added, and there are none",)
        total = sum(one.capacity for one in sample.servers)
        goes = sum(one.capacity for one in sample.servers if one.name == sample.removable)
        after = self._load * total / (total - goes)
        if after >= AFTER_IN_MAX:
            return (f"removing {sample.removable} would raise the load too much (to {after:.0%})",)
        return ()

    def _cooldown(self, sample: Sample) -> tuple[str, ...]:
        if self._rests_since_s is None:
            return ()
        left_s = self._rests_since_s + COOLDOWN_S - sample.at_s
        why = "the cooldown after the last change has not ended"
        return (f"{why} ({left_s:.0f} s left)",) if left_s > 0 else ()

    def _patience(self, action: str) -> tuple[str, ...]:
        if action == OUT or self._removed_s is not None:
            return ()
        left_s = (self._windows_in - self._low) * WINDOW_S
        why = "scale-in is delayed because a node had to be added soon after the last removal"
        return (f"{why} ({left_s:.0f} s left)",) if left_s > 0 else ()
