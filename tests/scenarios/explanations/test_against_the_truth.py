"""Explanations and quorum errors under random settings, faults and requests."""

from __future__ import annotations

import random

import pytest

from kvctl.sim.network import LinkQuality
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import StoreError
from tests.scenarios.explanations.explained_cluster import KEY, Explained, ExplainedCluster
from tests.scenarios.explanations.truth import check

REQUESTS_PER_SEED = 8
DEFAULT_SEEDS = 12


def random_cluster(seed: int, rng: random.Random) -> ExplainedCluster:
    mode = rng.choice(["strict", "sloppy"])
    if seed % 8 == 7:
        return ExplainedCluster(dc="aaabb", mode=mode, seed=seed)
    nodes = rng.randint(3, 5)
    n = rng.randint(2, min(nodes, 4))
    config = ClusterConfig(
        nodes=tuple(NodeSpec(f"n{index + 1}") for index in range(nodes)),
        quorum=QuorumConfig(n, rng.randint(1, n), rng.randint(1, n), mode),
        partitions=16,
        cluster_id="virtual",
        linearizable=("k",) if seed % 8 == 6 else (),
    )
    return ExplainedCluster(config=config, seed=seed)


def heal(cluster: ExplainedCluster) -> None:
    cluster.heal()
    cluster.network.quality.clear()
    for name, host in cluster.hosts.items():
        host.storage.full = False
        if host.node is None:
            cluster.start(name)
        elif host.paused:
            cluster.resume(name)


def inject_fault(cluster: ExplainedCluster, rng: random.Random) -> None:
    name, peer = rng.sample(cluster.names, 2)
    fault = rng.choice(
        ["kill", "pause", "split", "cut", "slow", "lossy", "full", "wipe", "corrupt"]
    )
    if fault in ("kill", "wipe") and name in cluster.running()[1:]:
        cluster.kill(name)
        if fault == "wipe":
            cluster.wipe(name)
            cluster.start(name)
    elif fault == "pause" and name in cluster.running()[1:]:
        cluster.pause(name)
    elif fault == "split":
        cluster.isolate([name, peer][: rng.randint(1, 2)])
    elif fault == "cut":
        cluster.cut.add((name, peer))
    elif fault in ("slow", "lossy"):
        slow = LinkQuality(delay_s=rng.choice([0.05, 0.7, 2.2]))
        quality = slow if fault == "slow" else LinkQuality(loss=0.4, duplicates=0.3)
        cluster.network.quality |= {(name, other): quality for other in cluster.names}
    elif fault == "full":
        cluster.hosts[name].storage.full = True
    elif fault == "corrupt" and cluster.record(name).siblings:
        cluster.corrupt_record(name, KEY)


def make_request(
    cluster: ExplainedCluster, rng: random.Random, value: str, *, is_counter: bool
) -> tuple[Explained, str | None]:
    """Make a random request. Return its explanation, and the value if it is a put."""
    config = cluster.config
    options = {"via": rng.choice([None, *cluster.running()])}
    size = rng.choice([None, rng.randint(1, config.quorum.n)])
    if config.replicas:
        size, options["level"] = None, rng.choice(["local", "quorum", "each"])
    kind = rng.choice(["get", "get", "get", "put", "put", "del"])
    if kind == "get":
        repair = rng.choice(["async", "blocking"])
        return cluster.read(r=size, repair=repair, **options), None
    if kind == "del":
        return cluster.explain("delete", lambda client: client.delete(KEY, w=size, **options)), None
    if is_counter:
        increment = cluster.explain(
            "increment", lambda client: client.increment(KEY, w=size, **options)
        )
        return increment, None
    blind = not config.linearizable and rng.random() < 0.3
    ttl_s = rng.choice([None, None, 1])
    return cluster.write(value=value, w=size, blind=blind, ttl_s=ttl_s, **options), value


@pytest.mark.parametrize(
    "seed",
    [
        pytest.param(seed, marks=pytest.mark.slow if seed < DEFAULT_SEEDS else pytest.mark.long)
        for seed in range(64)
    ],
)
def test_every_statement_is_true(seed: int) -> None:
    rng = random.Random(seed)
    cluster = random_cluster(seed, rng)
    for number in range(REQUESTS_PER_SEED):
        if rng.random() < 0.5:
            heal(cluster)
        for _ in range(rng.choice([0, 1, 1, 2])):
            inject_fault(cluster, rng)
        cluster.run_for(rng.choice([0, 0, 0.1, 4]))  # Only the last lets nodes detect a fault.
        explained, value = make_request(cluster, rng, f"v{number}", is_counter=seed % 8 == 5)
        outcome = explained.evidence.outcome
        print(*explained.lines, outcome if isinstance(outcome, StoreError) else "", sep="\n")
        check(explained, value)
