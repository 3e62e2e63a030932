"""The autoscaling policy, which decides from load samples whether to add or remove a node.

The policy depends only on the samples, which carry their own timestamps. It changes one node at a
time:

    out   the load was above `high` for 6 consecutive windows of 10 s
    in    the load was below `low` for 30 windows, and the load on the remaining nodes would stay
          below `LOAD_AFTER_SCALE_IN_MAX`

`AutoscaleConfig.speedup` divides every duration except `STALE_S`. If that were shortened too, a
sample that is merely slow to arrive would restart the smoothing.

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

from typing import Final, NamedTuple

from kvctl.text.plural import pluralize
from kvctl_node.config import AutoscaleConfig

HALF_LIFE_S: Final = 30.0
WINDOW_S: Final = 10.0
WINDOWS_OUT: Final = 6
WINDOWS_IN: Final = 30
WINDOWS_IN_MAX: Final = 480
BACKOFF_RESET_S: Final = 3600.0
LOAD_AFTER_SCALE_IN_MAX: Final = 0.65
COOLDOWN_S: Final = 120.0
STALE_S: Final = 15.0
"""The longest gap between samples before smoothing restarts."""
CPU_FULL: Final = 0.8
"""The fraction of a core that a node can use before requests start to queue."""

OUT, IN, STAY = "out", "in", "stay"


class NodeLoad(NamedTuple):
    """The load on one node since the previous sample."""

    name: str
    capacity: float
    ops_per_s: float = 0.0
    cpu: float = 0.0
    """CPU usage as a fraction of one core."""
    disk_bytes: int = 0


class Blocker(NamedTuple):
    """A reason not to change the cluster."""

    cause: str
    measurement: str = ""
    """A detail that can change with every sample while the cause stays the same."""

    def __str__(self) -> str:
        return f"{self.cause} ({self.measurement})" if self.measurement else self.cause


class Sample(NamedTuple):
    """The cluster's load and condition at one point in time."""

    at_s: float
    """The time of the sample, on the monotonic clock."""
    nodes: tuple[NodeLoad, ...]
    removable: str = ""
    """The node that the autoscaler added most recently and would remove next, or "" if none."""
    rebalancing: bool = False
    """Whether membership is changing, or nodes still hold records for ranges they do not own."""
    obstacles: tuple[Blocker, ...] = ()
    """The reasons that the cluster must not be scaled at the moment."""
    is_host_busy: bool = False
    """Whether the host's CPU usage is one of the obstacles."""


class Decision(NamedTuple):
    """A scaling decision and the reason for it."""

    action: str
    """One of `out`, `in` or `stay`."""
    load: float
    """The smoothed load, where 1 is full capacity."""
    why: str
    blocked: tuple[Blocker, ...] = ()
    """The reasons that a change is not made although the load calls for it."""
    next_step: str = ""
    """What the policy does now, or will do if the load stays where it is."""
    is_held_by_cpu: bool = False
    """Whether the host's CPU usage prevents a change that the load calls for."""


def cluster_load(config: AutoscaleConfig, nodes: tuple[NodeLoad, ...]) -> float:
    """Return the capacity-weighted mean load of the nodes, where 1 is full capacity."""
    total = sum(node.capacity for node in nodes)
    return sum(node.capacity * _node_load(config, node) for node in nodes) / total


def _node_load(config: AutoscaleConfig, node: NodeLoad) -> float:
    """Return the utilization of the node's busiest resource: requests, CPU or disk."""
    ops = node.ops_per_s / (config.ops_per_s * node.capacity)
    disk = node.disk_bytes / config.disk_bytes if config.disk_bytes else 0.0
    return max(ops, node.cpu / CPU_FULL, disk)


def _describe(action: str, sample: Sample) -> str:
    return "add a node" if action == OUT else f"remove {sample.removable}"


class AutoscalePolicy:
    """The smoothed load and the scaling history. Call `decide` with every sample."""

    def __init__(self, config: AutoscaleConfig) -> None:
        self._config = config
        self._window_s = WINDOW_S / config.speedup
        self._cooldown_s = COOLDOWN_S / config.speedup
        self._half_life_s = HALF_LIFE_S / config.speedup
        self._backoff_reset_s = BACKOFF_RESET_S / config.speedup
        self._previous_sample_s: float | None = None
        self._load = 0.0
        self._window_ends_s = 0.0
        self._high_windows = self._low_windows = 0
        """The number of consecutive windows above `high` and below `low`."""
        self._windows_in = WINDOWS_IN
        """The number of low windows required for the first removal after an addition."""
        self._removed_s: float | None = None
        """The time of the last removal, or None if a node has been added since."""
        self._last_change_s: float | None = None
        """The time at which the last change completed, or None if there has been no change."""

    def decide(self, sample: Sample) -> Decision:
        """Record a sample, and return the resulting decision."""
        if sample.rebalancing:
            self._reset_smoothing()
            self._last_change_s = sample.at_s
            load, why = (
                cluster_load(self._config, sample.nodes),
                "a membership change is in progress",
            )
            return Decision(STAY, load, why, next_step="wait for the membership change to finish")
        self._smooth(sample)
        action, why = self._desired_action()
        if action == STAY:
            return self._stay(sample, why)
        blocked = (
            *self._size_blockers(action, sample),
            *self._cooldown_blockers(sample),
            *self._backoff_blockers(action),
            *sample.obstacles,
        )
        if blocked:
            return self._stay(sample, why, blocked)
        self._reset_smoothing()
        self._last_change_s = sample.at_s
        self._update_backoff(action, sample.at_s)
        return Decision(action, self._load, why, next_step=f"{_describe(action, sample)} now")

    def _stay(self, sample: Sample, why: str, blocked: tuple[Blocker, ...] = ()) -> Decision:
        """Return the decision to keep the current nodes for now."""
        is_high, is_low = self._load > self._config.high / 100, self._load < self._config.low / 100
        would_change = (is_high or is_low) and not self._size_blockers(
            OUT if is_high else IN, sample
        )
        is_held_by_cpu = would_change and sample.is_host_busy
        return Decision(STAY, self._load, why, blocked, self._forecast(sample), is_held_by_cpu)

    def _forecast(self, sample: Sample) -> str:
        """Describe the next change and its time, assuming that the load stays where it is."""
        config = self._config
        if self._load > config.high / 100:
            action, windows = OUT, WINDOWS_OUT - self._high_windows
            condition = f"if the load stays above {config.high}%"
        elif self._load < config.low / 100:
            needed = self._windows_in if self._removed_s is None else WINDOWS_IN
            action, windows = IN, needed - self._low_windows
            condition = f"if the load stays below {config.low}%"
        else:
            return f"no change while the load is between {config.low}% and {config.high}%"
        if limits := self._size_blockers(action, sample):
            return f"no change: {limits[0]}"
        if sample.obstacles:
            return f"{_describe(action, sample)}, but not while {sample.obstacles[0]}"
        due_s = self._window_ends_s + (windows - 1) * self._window_s
        if self._last_change_s is not None:
            due_s = max(due_s, self._last_change_s + self._cooldown_s)
        return f"{_describe(action, sample)} in {max(0, due_s - sample.at_s):.0f} s {condition}"

    def _update_backoff(self, action: str, at_s: float) -> None:
        """Delay the next removal if the previous one had to be reversed soon afterward."""
        if action == OUT and self._removed_s is not None:
            lasted = at_s - self._removed_s > self._backoff_reset_s
            self._windows_in = WINDOWS_IN if lasted else min(2 * self._windows_in, WINDOWS_IN_MAX)
        self._removed_s = at_s if action == IN else None

    def _reset_smoothing(self) -> None:
        self._previous_sample_s = None
        self._high_windows = self._low_windows = 0

    def _smooth(self, sample: Sample) -> None:
        """Update the moving average, and compare it with the thresholds at the end of a window."""
        load, previous_s = cluster_load(self._config, sample.nodes), self._previous_sample_s
        if previous_s is None or sample.at_s - previous_s > STALE_S:
            self._reset_smoothing()
            self._load, self._window_ends_s = load, sample.at_s + self._window_s
        else:
            weight = 1 - 0.5 ** ((sample.at_s - previous_s) / self._half_life_s)
            self._load += weight * (load - self._load)
        self._previous_sample_s = sample.at_s
        while sample.at_s >= self._window_ends_s:
            self._window_ends_s += self._window_s
            self._high_windows = (
                self._high_windows + 1 if self._load > self._config.high / 100 else 0
            )
            if self._load >= self._config.low / 100:
                self._low_windows = 0
            elif not sample.obstacles:
                self._low_windows += 1

    def _desired_action(self) -> tuple[str, str]:
        """Return the action that the load alone calls for, and the reason."""
        percent = f"{self._load:.0%}"
        if self._high_windows >= WINDOWS_OUT:
            seconds = self._high_windows * self._window_s
            return (
                OUT,
                f"load is {percent} and has been above {self._config.high}% for {seconds:.0f} s",
            )
        if self._low_windows >= WINDOWS_IN:
            seconds = self._low_windows * self._window_s
            return (
                IN,
                f"load is {percent} and has been below {self._config.low}% for {seconds:.0f} s",
            )
        return STAY, f"load is {percent}"

    def _size_blockers(self, action: str, sample: Sample) -> tuple[Blocker, ...]:
        count, config = len(sample.nodes), self._config
        if action == OUT:
            why = "the cluster is at its maximum size"
            return (Blocker(why, pluralize(count, "node")),) if count >= config.max else ()
        if count <= config.min:
            return (Blocker("the cluster is at its minimum size", pluralize(count, "node")),)
        if not sample.removable:
            return (Blocker("the autoscaler only removes nodes that it added, and there are none"),)
        total = sum(node.capacity for node in sample.nodes)
        removed = sum(node.capacity for node in sample.nodes if node.name == sample.removable)
        after = self._load * total / (total - removed)
        if after >= LOAD_AFTER_SCALE_IN_MAX:
            why = f"removing {sample.removable} would raise the load too much"
            return (Blocker(why, f"to {after:.0%}"),)
        return ()

    def _cooldown_blockers(self, sample: Sample) -> tuple[Blocker, ...]:
        if self._last_change_s is None:
            return ()
        left_s = self._last_change_s + self._cooldown_s - sample.at_s
        why = "the cooldown after the last change has not ended"
        return (Blocker(why, f"{left_s:.0f} s left"),) if left_s > 0 else ()

    def _backoff_blockers(self, action: str) -> tuple[Blocker, ...]:
        if action == OUT or self._removed_s is not None:
            return ()
        left_s = (self._windows_in - self._low_windows) * self._window_s
        why = "scale-in is delayed because a node had to be added soon after the last removal"
        return (Blocker(why, f"{left_s:.0f} s left"),) if left_s > 0 else ()
