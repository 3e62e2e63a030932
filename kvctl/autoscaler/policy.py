"""The autoscaling policy, which decides from load samples whether to add or remove a node.

The policy depends only on the samples, which carry their own timestamps. It changes one node at a
time:

    out   the load was above `high` for 6 consecutive windows of 10 s
    in    the load was below `low` for 30 windows, and the load on the remaining nodes would stay
          below `LOAD_AFTER_SCALE_IN_MAX`

**Flap prevention.** The load is smoothed. After a change, the policy waits until the change is
complete and `COOLDOWN_S` has passed. Smoothing then restarts, because the earlier samples were for
a different number of nodes. Removing a node keeps the load on the others below `high`, because
`AutoscaleConfig.validate` requires `low * (min + 1) / min < high`.

A load that rises and falls every few minutes would still add a node at each peak and remove it
afterward, so the policy backs off. If a node is needed again within `BACKOFF_RESET_S` of a removal,
the next removal requires twice as many windows, up to `WINDOWS_IN_MAX`. Further consecutive
removals require only `WINDOWS_IN`. A removal that lasts longer than `BACKOFF_RESET_S` resets the
backoff.

**Obstacles.** The policy makes no change while a node is down or hints are pending, because
streaming adds load. During that time no window counts as below `low`: clients of a slow cluster
send fewer requests even though their demand is unchanged.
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
"""The longest gap between samples before smoothing restarts."""
CPU_FULL: Final = 0.8
"""The fraction of a core that a node can use before requests start to queue."""

OUT, IN, STAY = "out", "in", "stay"


class ServerLoad(NamedTuple):
    """The load on one node since the previous sample."""

    name: str
    capacity: float
    ops_per_s: float = 0.0
    cpu: float = 0.0
    """CPU usage as a fraction of one core."""
    disk_bytes: int = 0


class Sample(NamedTuple):
    """The cluster's load and condition at one point in time."""

    at_s: float
    """The time of the sample, on the monotonic clock."""
    servers: tuple[ServerLoad, ...]
    removable: str = ""
    """The node that the autoscaler added most recently and would remove next, or "" if none."""
    moving: bool = False
    """Whether membership is changing, or nodes still hold records for ranges they do not own."""
    obstacles: tuple[str, ...] = ()
    """Human-readable reasons that the cluster must not be scaled at the moment."""


class Decision(NamedTuple):
    """A scaling decision and the reason for it."""

    action: str
    """One of `out`, `in` or `stay`."""
    load: float
    """The smoothed load, where 1 is full capacity."""
    why: str
    blocked: tuple[str, ...] = ()
    """The reasons that a change is not made although the load calls for it."""


def load_of(config: AutoscaleConfig, servers: tuple[ServerLoad, ...]) -> float:
    """Return the capacity-weighted mean load of the nodes, where 1 is full capacity."""
    total = sum(node.capacity for node in servers)
    return sum(node.capacity * _load_of_one(config, node) for node in servers) / total


def _load_of_one(config: AutoscaleConfig, server: ServerLoad) -> float:
    """Return the utilization of the node's busiest resource: requests, CPU or disk."""
    ops = server.ops_per_s / (config.ops_per_s * server.capacity)
    disk = server.disk_bytes / config.disk_bytes if config.disk_bytes else 0.0
    return max(ops, server.cpu / CPU_FULL, disk)


class AutoscaleLaw:
    """The smoothed load and the scaling history. Call `decide` with every sample."""

    def __init__(self, config: AutoscaleConfig) -> None:
        self._config = config
        self._before_s: float | None = None
        self._load = 0.0
        self._window_ends_s = 0.0
        self._high = self._low = 0
        """The number of consecutive windows above `high` and below `low`."""
        self._windows_in = WINDOWS_IN
        """The number of low windows required for the first removal after an addition."""
        self._removed_s: float | None = None
        """The time of the last removal, or None if a node has been added since."""
        self._rests_since_s: float | None = None
        """The time at which the last change completed, or None if there has been no change."""

    def decide(self, sample: Sample) -> Decision:
        """Record a sample, and return the resulting decision."""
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
        """Delay the next removal if the previous one had to be reversed soon afterward."""
        if action == OUT and self._removed_s is not None:
            lasted = at_s - self._removed_s > STANDS_S
            self._windows_in = WINDOWS_IN if lasted else min(2 * self._windows_in, WINDOWS_IN_MAX)
        self._removed_s = at_s if action == IN else None

    def _begin_anew(self) -> None:
        self._before_s = None
        self._high = self._low = 0

    def _smooth(self, sample: Sample) -> None:
        """Update the moving average, and compare it with the thresholds at the end of a window."""
        load, previous_s = load_of(self._config, sample.servers), self._before_s
        if previous_s is None or sample.at_s - previous_s > STALE_S:
            self._begin_anew()
            self._load, self._window_ends_s = load, sample.at_s + WINDOW_S
        else:
            weight = 1 - 0.5 ** ((sample.at_s - previous_s) / HALF_LIFE_S)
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
        """Return the action that the load alone calls for, and the reason."""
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
        total = sum(node.capacity for node in sample.servers)
        removed = sum(node.capacity for node in sample.servers if node.name == sample.removable)
        after = self._load * total / (total - removed)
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
