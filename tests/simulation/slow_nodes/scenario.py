"""The habits of an application, and the fault that it meets. Times are in simulated seconds."""

import random
from dataclasses import dataclass

VICTIM = "n2"
NODE_FAULTS = (
    *("pause", "slow turns", "isolate", "slow peer links"),
    *("lost requests", "lost replies", "slow replies"),
)
"""Faults that affect only `VICTIM`, so that its peers can take over."""
CLUSTER_FAULTS = ("slow network", "partition")
"""Faults from which no choice of coordinator protects the client."""
DEFAULT_TIMEOUT_S = 5.0


@dataclass(frozen=True)
class Scenario:
    seed: int = 0
    """Determines the latencies, and the kind and the key of each request."""
    nodes: int = 3
    mode: str = "sloppy"
    interface: str = "blocking"
    """One of blocking, batch and asyncio."""
    overlaps: bool = False
    """Whether a request starts on schedule, instead of after the previous one has ended."""
    gap_s: float = 0.25
    """The average time between two requests."""
    jitter: float = 0.0
    """The share by which each gap may differ from the average."""
    keys: int = 1
    put_share: float = 1.0
    timeout_s: float = DEFAULT_TIMEOUT_S
    cancel_after_s: float | None = None
    fault: str = "slow peer links"
    delay_s: float = 0.6
    """The delay of a fault that slows something down."""
    episodes: tuple[tuple[float, float], ...] = ((0.5, 8.0),)
    """The start and the end of each period in which the fault applies."""

    @property
    def patience_s(self) -> float:
        """The longest time for which the application waits for a request."""
        return min(self.timeout_s, self.cancel_after_s or self.timeout_s)


def draw_scenario(seed: int) -> Scenario:
    rng = random.Random(f"slow nodes {seed}")
    interface = rng.choice(["blocking", "batch", "asyncio"])
    gap_s = rng.choice([0.04, 0.07, 0.12, 0.25, 0.25, 0.6, 2.2])
    habit = rng.choice(["waits", "waits", "times out", "cancels"])
    patience_s = rng.choice([0.02, 0.08, 0.15, 0.15, 0.4, 1.0])
    fault = rng.choice([*NODE_FAULTS, *NODE_FAULTS, *CLUSTER_FAULTS])
    return Scenario(
        seed=seed,
        nodes=5 if fault == "partition" else rng.choice([3, 3, 3, 5]),
        mode=rng.choice(["sloppy", "sloppy", "strict"]),
        interface=interface,
        overlaps=interface != "blocking" and rng.random() < 0.5,
        gap_s=gap_s,
        jitter=rng.choice([0.0, 0.9]),
        keys=rng.choice([1, 1, 8]),
        put_share=rng.choice([0.0, 0.5, 1.0, 1.0]),
        timeout_s=max(patience_s, 0.08) if habit == "times out" else DEFAULT_TIMEOUT_S,
        cancel_after_s=patience_s if habit == "cancels" else None,
        fault=fault,
        delay_s=rng.choice([0.06, 0.12, 0.3, 0.6, 0.6, 0.9]),
        episodes=_draw_episodes(rng, gap_s),
    )


def _draw_episodes(rng: random.Random, gap_s: float) -> tuple[tuple[float, float], ...]:
    """Return one long episode, or several short ones for a fault that comes and goes."""
    start_s = rng.uniform(0.1, 0.5)
    if rng.random() < 0.7:
        return ((start_s, start_s + rng.uniform(3, 4) + 6 * gap_s),)
    episodes = []
    for _ in range(rng.randint(2, 4)):
        end_s = start_s + rng.uniform(0.1, 1.2) + gap_s
        episodes.append((start_s, end_s))
        start_s = end_s + rng.uniform(0.1, 0.8) + gap_s
    return tuple(episodes)
