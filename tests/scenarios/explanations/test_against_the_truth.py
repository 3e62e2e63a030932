"""Explanations and quorum errors under random settings, faults, clocks, changes and requests."""

import random

import pytest
from msgspec.structs import replace

from kvctl.cli.render.placement import explain_placement
from kvctl.client.client import fetch_description
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import StoreError
from kvctl_node.topology.cluster_map import Phase
from tests.scenarios.explanations.explained_cluster import KEY, Explained, ExplainedCluster
from tests.scenarios.explanations.surroundings_truth import check_placement, check_surroundings
from tests.scenarios.explanations.truth import check, check_nothing_was_repaired

REQUESTS_PER_SEED = 8
DEFAULT_SEEDS = 12
LEVELS = ("local", "quorum", "each")
HOUR_MS = 3_600_000


def random_cluster(seed: int, rng: random.Random) -> ExplainedCluster:
    mode = rng.choice(["strict", "sloppy"])
    if seed % 8 in (3, 7):
        dcs = rng.choice(["aaabb", "aaabbb", "aaaabb"])
        config = ExplainedCluster(dc=dcs, mode=mode, partitions=16).config
        return ExplainedCluster(config=replace(config, level=rng.choice(LEVELS)), seed=seed)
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


def start_membership_change(cluster: ExplainedCluster, rng: random.Random) -> None:
    """Add, remove or resize a node, and hold the change before or after reads switch over."""
    phase, node = rng.choice([Phase.PENDING, Phase.SWITCHED]), rng.choice(cluster.config.nodes[1:])
    peers = [spec for spec in cluster.config.nodes if spec.dc == node.dc]
    has_spare = len(peers) > cluster.config.replicas.get(node.dc, cluster.config.quorum.n)
    kind = rng.choice(["add", "remove", "resize"]) if has_spare else "add"
    if kind == "add":
        # A large node takes over replicas of most ranges.
        member = cluster.add_host(f"n{len(cluster.names) + 1}", node.dc)
        cluster.hold_change(phase, add=[replace(member, capacity=3.0)])
    elif kind == "remove":
        cluster.hold_change(phase, remove=[node.name])
    else:
        cluster.hold_change(phase, capacities={node.name: 0.1})


def skew_one_clock(cluster: ExplainedCluster, rng: random.Random) -> None:
    """Set one node's clock wrong, and let the node adopt the time of the majority."""
    cluster.hosts[rng.choice(cluster.names)].wall_ahead_ms = rng.choice([-HOUR_MS, HOUR_MS])
    cluster.run_for(3)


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
        size, options["level"] = None, rng.choice([None, *LEVELS])
    kind = rng.choice(["get", "get", "get", "put", "put", "del"])
    if kind == "get":
        repair = rng.choice(["async", "blocking", "none"])
        explained = cluster.read(r=size, repair=repair, **options)
        if repair == "none" and not config.linearizable:
            check_nothing_was_repaired(explained)
        return explained, None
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


SEEDS = [
    pytest.param(seed, marks=pytest.mark.slow if seed < DEFAULT_SEEDS else pytest.mark.long)
    for seed in range(96)
]


@pytest.mark.parametrize("seed", SEEDS)
def test_every_statement_is_true(seed: int) -> None:
    rng = random.Random(seed)
    cluster = random_cluster(seed, rng)
    if seed % 3 == 1:
        start_membership_change(cluster, rng)
    if seed % 5 in (0, 2):
        skew_one_clock(cluster, rng)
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
        check_surroundings(explained)


@pytest.mark.parametrize("seed", SEEDS)
def test_where_predicts_the_nodes_and_quorums_of_a_write(seed: int) -> None:
    rng = random.Random(seed)
    cluster = random_cluster(seed, rng)
    if seed % 4:
        start_membership_change(cluster, rng)
    ring = PartitionedRing.from_description(cluster.config, fetch_description(cluster.client))
    down = rng.sample(ring.locate(KEY).primaries, rng.randint(0, 1))
    for name in down:
        cluster.kill(name)
    cluster.run_for(0.5)
    place, config = ring.locate(KEY, down), cluster.config
    level, is_linearizable = config.level if config.replicas else "", bool(config.linearizable)
    lines = list(
        explain_placement(ring.active, KEY, config.quorum, level, is_linearizable=is_linearizable)
    )
    write = cluster.write(rng.choice(cluster.running()), "v", blind=not is_linearizable)
    print(place, *lines, *write.lines, sep="\n")
    uses_fallbacks = config.quorum.mode == "sloppy" and not is_linearizable
    check_placement(place, " ".join(lines), write, uses_fallbacks=uses_fallbacks)
