"""Experiments that check `kvctl config explain` against a simulated cluster with N=3."""

from itertools import count, product

import pytest
from msgspec.structs import asdict

from kvctl.cluster.config.explain import explain
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.client_messages import ClientUpdate, Failed, PutKind
from tests.scenarios.responses import context_token, values

N = 3
QUORUMS = [
    pytest.param(QuorumConfig(N, r, w, mode), id=f"r{r}-w{w}-{mode}")
    for r, w, mode in product((1, 2, 3), (1, 2, 3), ("strict", "sloppy"))
]
REQUESTS = {
    "without_read": ("put --context", "put --blind", "del --context"),
    "overwrite": ("put", "del"),
    "update": ("incr",),
}
"""The requests that each kind of write in the explanation stands for."""
PLAIN_WRITES = (*REQUESTS["overwrite"], *REQUESTS["update"])
WRITES = (*REQUESTS["without_read"], *PLAIN_WRITES)
DETECTION_S = 4.0
ROUND_TRIP_S = {"n1": 0.0, "n2": 0.1, "n3": 0.4}
"""The simulated delay between n1 and each replica."""


class Experiment:
    """A cluster in which each kind of request has its own key, stored on n1, n2 and n3."""

    def __init__(self, quorum: QuorumConfig, nodes: int) -> None:
        self.cluster = cluster = SimulatedCluster(nodes, **asdict(quorum))
        self.explanation = explain(quorum, nodes=nodes)
        self.holds = {item.name: item.holds for item in self.explanation.guarantees}
        candidates = (f"k{number}" for number in count())
        keys = (key for key in candidates if self._replicas(key) == {"n1", "n2", "n3"})
        self._keys = dict(zip(("get", *WRITES), keys, strict=False))
        self._contexts = {}
        for request, key in self._keys.items():
            if request != "incr":
                reply = cluster.put("n1", key, "old", w=N)
                self._contexts[request] = context_token(cluster, key, reply)

    def _replicas(self, key: str) -> set[str]:
        ring = self.cluster.ring
        return set(ring.owners_of(ring.partition_of(key.encode())))

    def send(self, request: str, via: str = "n1"):
        cluster, key = self.cluster, self._keys[request]
        if request == "get":
            return cluster.get(via, key)
        if request == "incr":
            put = cluster.put_request(key, "", kind=PutKind.UPDATE)
            cluster.send(via, ClientUpdate(**asdict(put), by=1))
            return cluster.await_reply(put.id)
        value = None if request.startswith("del") else "new"
        if request.endswith("--context"):
            context = self._contexts[request]
            return cluster.put(via, key, value, kind=PutKind.CONTEXT, context=context)
        kind = PutKind.BLIND if request.endswith("--blind") else PutKind.OVERWRITE
        return cluster.put(via, key, value, kind=kind)

    def succeeds(self, request: str, via: str = "n1") -> bool:
        return not isinstance(self.send(request, via), Failed)

    def kill(self, node: str) -> None:
        self.cluster.kill(node)
        self.cluster.run_for(0.1)

    def text(self, guarantee: str) -> str:
        return next(item.text for item in self.explanation.guarantees if item.name == guarantee)


@pytest.mark.parametrize("quorum", QUORUMS)
def test_each_request_waits_for_the_stated_number_of_replicas(quorum):
    experiment = Experiment(quorum, nodes=N)
    cluster, delays_s = experiment.cluster, sorted(ROUND_TRIP_S.values())
    for node, delay_s in ROUND_TRIP_S.items():
        cluster.network.quality[node, "n1"] = LinkQuality(delay_s=delay_s)

    expected_s = {"get": delays_s[experiment.explanation.r - 1]}
    for write in experiment.explanation.writes:
        rounds = (write.reads, write.acks) if write.kind == "update" else (write.waits_for,)
        total_s = sum(delays_s[replicas - 1] for replicas in rounds)
        expected_s |= dict.fromkeys(REQUESTS[write.kind], total_s)

    simulated_s = {}
    for request in ("get", *WRITES):
        began_s = cluster.time_s
        assert experiment.succeeds(request)
        simulated_s[request] = cluster.time_s - began_s
    assert simulated_s == pytest.approx(expected_s, abs=0.02)


@pytest.mark.parametrize("nodes", [3, 4, 5])
@pytest.mark.parametrize("quorum", QUORUMS)
def test_requests_tolerate_the_stated_number_of_failures(quorum, nodes):
    experiment = Experiment(quorum, nodes)
    explanation = experiment.explanation
    tolerated = dict.fromkeys(("get", *WRITES), 0)
    for replica in ("n3", "n2"):
        experiment.kill(replica)
        for request in tolerated:
            tolerated[request] += experiment.succeeds(request)

    assert explanation.read_failures_tolerated == tolerated["get"]
    assert experiment.holds["reads_survive_a_failure"] == (tolerated["get"] > 0)
    plain = min(tolerated[request] for request in PLAIN_WRITES)
    assert experiment.holds["writes_survive_a_failure"] == (plain > 0)

    # The numbers count only primary replicas. Each fallback node makes up for one more.
    fallbacks = nodes - N if quorum.mode == "sloppy" else 0
    assert min(explanation.write_failures_tolerated + fallbacks, N - 1) == plain
    for write in explanation.writes:
        for request in REQUESTS[write.kind]:
            assert min(write.failures_tolerated + fallbacks, N - 1) == tolerated[request], request

    for name, number in (("reads", tolerated["get"]), ("writes", plain)):
        if not fallbacks:
            stated = f"the failure of {number} of" if number else "every replica"
            assert stated in experiment.text(f"{name}_survive_a_failure").split(". ")[0]


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize("side", [("n1",), ("n1", "n4"), ("n1", "n4", "n5")], ids=len)
@pytest.mark.parametrize("quorum", QUORUMS)
def test_both_sides_of_a_partition_write_only_where_stated(quorum, side):
    """The cluster has 3, 4 or 6 nodes, split so that both sides have the best chance."""
    experiment = Experiment(quorum, nodes=max(N, 2 * len(side)))
    experiment.cluster.isolate(side)
    experiment.cluster.run_for(DETECTION_S)
    on_both_sides = {
        request: experiment.succeeds(request, "n1") and experiment.succeeds(request, "n2")
        for request in WRITES
    }
    assert experiment.holds["one_side_writes"] == (not any(on_both_sides.values()))
    needs_option = on_both_sides["put --blind"] and not on_both_sides["put"]
    assert needs_option == ("--blind" in experiment.text("one_side_writes"))


@pytest.mark.parametrize("quorum", QUORUMS)
def test_a_delete_misses_an_acknowledged_write_only_where_stated(quorum):
    """The write reaches only the first W replicas, and the delete starts at the other end."""
    cluster = SimulatedCluster(N, **asdict(quorum))
    behind = ["n1", "n2", "n3"][quorum.w :]
    for sender, receiver in product(["n1", "n2", "n3"][: quorum.w], behind):
        cluster.network.quality[sender, receiver] = LinkQuality(delay_s=0.3)
    assert not isinstance(cluster.put("n1", "k", "v", kind=PutKind.BLIND), Failed)
    assert not isinstance(cluster.put("n3", "k", None), Failed)
    cluster.run_for(1.0)
    has_survived = values(cluster.get("n1", "k", r=N)) == ["v"]

    guarantee = next(item for item in explain(quorum).guarantees if item.name == "read_your_writes")
    is_warned = "A delete can miss a write" in guarantee.text
    assert is_warned == (quorum.r + quorum.w <= N)
    assert has_survived == (max(quorum.r, quorum.w) + quorum.w <= N)
