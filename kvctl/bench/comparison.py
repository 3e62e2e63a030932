"""A benchmark that measures several quorum settings side by side, for `kvctl bench --compare`.

All settings meet the same conditions. They run at the same time, each with its own clients and keys
(see `quorum_load`), and the keys of every setting have the same replicas, in the same order. Those
replicas are a stratified sample of the ring, so a share of the keys is close to the same share of
the token ranges, which is what a dry run predicts.
"""

import asyncio
import random
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from itertools import count
from typing import NamedTuple

from kvctl.bench.cleanup import new_run_id, remove_keys
from kvctl.bench.quorum_load import QuorumLoad
from kvctl.bench.run_lock import marked_as_running
from kvctl.bench.worker import WorkerConfig
from kvctl.bench.workload import KEY_PREFIX
from kvctl.client.async_client import connect_async
from kvctl.health.quorum_costs import compare_quorums
from kvctl.health.request_model import RequestModel
from kvctl.schemas.reports import ComparedQuorum
from kvctl_node.errors import StoreError
from kvctl_node.ring.partition_map import PartitionMap

PUTS_PER_S = 10
"""The rate of each setting. A probe and a get follow each put."""
PASS_S = 5.0
"""The usual time between two puts of a key."""
_PROGRESS_INTERVAL_S = 0.25


class Comparison(NamedTuple):
    """The results of `run_comparison`."""

    run_id: int
    quorums: tuple[ComparedQuorum, ...] = ()
    interrupted: bool = False
    removed: int = 0
    """The number of keys deleted after the run."""
    cleanup_error: str | None = None


def run_comparison(
    config: WorkerConfig, model: RequestModel, on_progress: Callable[[float], None]
) -> Comparison:
    """Measure the settings of a dry run of `model`, and then delete the keys.

    Of the workload options, only the duration applies. `on_progress` receives the seconds that have
    passed. An interrupt ends the run early, and leaves the keys.
    """
    seconds, run_id = config.options.seconds, new_run_id()
    passes = max(2, round(seconds / PASS_S))
    replicas = sample_replicas(model.ring, max(1, round(PUTS_PER_S * seconds / passes)))
    loads = []
    with marked_as_running(run_id), ExitStack() as clients:
        for number, setting in enumerate(compare_quorums(model, model), 1):
            client, prober = (
                connect_async(config.cluster, timeout_s=config.timeout_s, dc=config.dc)
                for _ in range(2)
            )
            clients.callback(client.close)
            clients.callback(prober.close)
            keys = find_keys(model.ring, f"{KEY_PREFIX}{run_id:x}/{number}/", replicas)
            live = model.impairments.open_to_clients
            loads.append(QuorumLoad(setting, keys, live, client=client, prober=prober))
        try:
            asyncio.run(_measure(loads, config, passes, on_progress))
            result = _clean_up(loads, config, run_id)
        except KeyboardInterrupt:
            result = Comparison(run_id, interrupted=True)
    return result._replace(quorums=tuple(load.summary() for load in loads))


def sample_replicas(ring: PartitionMap, size: int) -> list[tuple[str, ...]]:
    """Return the replicas of `size` token ranges in random order, each set in its proportion."""
    ranges = sorted(ring.owners, key=lambda replicas: (sorted(replicas), replicas))
    sample = [ranges[int((index + 0.5) * len(ranges) / size)] for index in range(size)]
    random.shuffle(sample)
    return sample


def find_keys(
    ring: PartitionMap, prefix: str, replicas: Sequence[tuple[str, ...]]
) -> dict[bytes, tuple[str, ...]]:
    """Return a key for each item of `replicas`, in that order, with that item as its value."""
    missing = Counter(replicas)
    found: defaultdict[tuple[str, ...], list[bytes]] = defaultdict(list)
    candidates = (f"{prefix}{index}".encode() for index in count())
    while missing:
        key = next(candidates)
        if (owners := ring.owners_of(ring.partition_of(key))) in missing:
            found[owners].append(key)
            missing -= Counter([owners])
    return {found[owners].pop(): owners for owners in replicas}


async def _measure(
    loads: Sequence[QuorumLoad],
    config: WorkerConfig,
    passes: int,
    on_progress: Callable[[float], None],
) -> None:
    await asyncio.gather(*(load.connect() for load in loads))
    started_s, seconds = time.monotonic(), config.options.seconds
    pass_s = seconds / passes
    starts = [started_s + number * pass_s for number in range(passes)]
    gives_up_s = started_s + seconds + config.timeout_s
    running = asyncio.gather(*(load.run(starts, pass_s, gives_up_s) for load in loads))
    while not running.done():
        on_progress(time.monotonic() - started_s)
        await asyncio.wait([running], timeout=_PROGRESS_INTERVAL_S)
    await running


def _clean_up(loads: Sequence[QuorumLoad], config: WorkerConfig, run_id: int) -> Comparison:
    """Delete the known writes, and search for the others only if there may be any."""

    async def delete_keys() -> list[bool]:
        return await asyncio.gather(*(load.delete_keys() for load in loads))

    is_complete = all(asyncio.run(delete_keys()))
    removed = sum(load.removed for load in loads)
    try:
        if not is_complete:
            with config.connect() as client:
                removed += remove_keys(client, run_id)
    except StoreError as error:
        return Comparison(run_id, removed=removed, cleanup_error=error.message)
    return Comparison(run_id, removed=removed)
