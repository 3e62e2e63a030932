"""Peers that are reachable but late: quorums, redirects, recovery, and what must not change."""

from itertools import count, permutations

import msgspec
import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.coordinator.validation import RequestValidator, deadline_exceeded
from kvctl_node.errors import IndeterminateError, UnavailableError
from kvctl_node.membership.local_health import WARM_UP_ROUNDS, LocalHealth
from kvctl_node.protocol.client_messages import (
    ClientConditionalPut,
    ClientExpiringPut,
    ClientGet,
    ClientPut,
    ClientUpdate,
    Failed,
)
from tests.simulation.slow_nodes.answers import Stage, apply_stage, between, draw_slow_fault, names
from tests.simulation.slow_nodes.lasting_faults import LastingFault, inject

pytestmark = pytest.mark.slow


class LateCluster(SimulatedCluster):
    def __init__(self, nodes=5, mode="sloppy", **options):
        super().__init__(nodes, mode=mode, **options)
        self.driver = Driver(self, 0)
        self.client = self.driver.client("app")

    def slow_down(self, kind, delay_s, *victims):
        """Inject a fault, and wait until the nodes have noticed it."""
        inject(self, LastingFault(len(self.hosts), victims, kind, delay_s))
        for victim in victims * 2 if kind == "disk" else ():
            self.hosts[victim].storage.sync()
            self.run_for(delay_s + 1)
        self.run_for(10)

    def key_on(self, *replicas):
        """Return a key whose preference list starts with these nodes."""
        keys = (b"k%d" % number for number in count())
        owners_of, partition_of = self.ring.owners_of, self.ring.partition_of
        return next(key for key in keys if {*owners_of(partition_of(key))} >= {*replicas})

    def paces_of(self, peer):
        observers = [name for name in self.running() if name != peer]
        return {self.node(name).snapshot(self.now).peers[peer].pace for name in observers}

    def failed_attempts(self):
        counts = [self.node(name).meter.snapshot().values() for name in self.running()]
        return sum(each.rejected + each.unknown for by_node in counts for each in by_node)


@pytest.mark.parametrize("kind", ["link", "disk"])
def test_one_slow_primary_fails_no_request(kind):
    cluster = LateCluster()
    key = cluster.key_on("n1")
    cluster.slow_down(kind, 1.5, "n1")
    for value in (b"first", b"second"):
        assert not cluster.client.put(key, value).degraded
        assert cluster.client.get(key).values == (value,)
    assert cluster.failed_attempts() == 0, "a redirect is not a failure"


@pytest.mark.parametrize("remedy", ["kill", "isolate"])
def test_fallback_replaces_a_slow_primary_only_once_it_is_unreachable(remedy):
    cluster = LateCluster()
    key = cluster.key_on("n1", "n2", "n3")
    cluster.slow_down("link", 1.2, "n1", "n2")
    with pytest.raises(IndeterminateError, match="no acknowledgment from n1, n2"):
        cluster.client.put(key, "v", via="n3", blind=True)
    for name in ("n1", "n2"):
        cluster.kill(name) if remedy == "kill" else cluster.isolate([name])
    cluster.run_for(6)
    assert sorted(cluster.client.put(key, "v", via="n3", w=3).hinted.values()) == ["n1", "n2"]


def hold_hints(cluster):
    for name in cluster.running():
        cluster.node(name).parts.handoff.set_paused(True)


def pass_through(cluster, *stages):
    for stage in stages:
        apply_stage(cluster, stage)
        cluster.run_for(stage.seconds)


@pytest.mark.sample("1", "2", ci=["3", "4", "5"])
@pytest.mark.parametrize("seed", range(1, 21))
def test_request_waits_only_for_its_quorum_after_a_slow_fault(seed):
    fault = draw_slow_fault(seed)
    cluster = LateCluster(fault.nodes, dc=fault.dcs, seed=seed)
    hold_hints(cluster)
    keys = [b"k%d" % number for number in range(10)]
    for stage in fault.stages:
        pass_through(cluster, stage)
        with cluster.client.batch(raise_errors=False) as batch:
            for key in keys:
                batch.put(key, "slow")
    pass_through(cluster, Stage(6))
    for key in keys:
        primaries = cluster.ring.owners_of(cluster.ring.partition_of(key))
        for coordinator, silent in permutations(primaries[:3], 2):
            cluster.tap = lambda sender, *_, silent=silent: sender != silent
            cluster.client.put(key, "healed", via=coordinator, blind=True, timeout_s=0.2)
            assert b"healed" in cluster.client.get(key, via=coordinator, timeout_s=0.2).values


def test_restart_after_a_slow_fault_causes_no_stale_read():
    cluster = LateCluster()
    key = cluster.key_on("n1", "n2", "n3")
    cluster.client.put(key, "old", w=3)
    hold_hints(cluster)
    cluster.slow_down("link", 1.2, "n1", "n2")
    outcome = cluster.put("n3", key.decode(), "new")
    pass_through(cluster, Stage(5))
    cluster.kill("n1")
    cluster.start("n1")
    cluster.run_for(2)
    pass_through(cluster, Stage(0, between(["n3"], ["n1"], 0.1)))
    assert isinstance(outcome, Failed) or cluster.client.get(key, via="n1").values == (b"new",)


def test_local_write_never_waits_for_another_data_center():
    cluster = LateCluster(dc="aaaabbb")
    key = cluster.key_on("n1", "n2", "n3")
    hold_hints(cluster)
    cluster.slow_down("link", 1.2, "n1")
    cluster.client.put(key, "v", via="n2")
    pass_through(cluster, Stage(10, between(names(4), names(7)[4:], 1.2)))
    cluster.hosts["n3"].storage.full = True
    written = cluster.client.put(key, "w", via="n1", level="local", timeout_s=0.5)
    assert sorted(written.acked) == ["n1", "n2"]


def test_idle_primaries_with_slow_disks_still_answer_reads():
    cluster = LateCluster()
    key = cluster.key_on("n1", "n2")
    cluster.client.put(key, "old", w=3)
    cluster.slow_down("disk", 1.5, "n1", "n2")
    assert cluster.paces_of("n1") == {"too late"}
    assert cluster.client.get(key).value == cluster.client.get(key, r=3).value == b"old"


def test_dead_primary_gets_the_only_fallback_and_the_late_one_is_still_awaited():
    cluster = LateCluster(4)
    key = cluster.key_on("n1", "n2", "n3")
    cluster.kill("n3")
    cluster.slow_down("link", 1.5, "n2")
    assert cluster.client.put(key, "v", blind=True).hinted == {"n4": "n3"}
    with pytest.raises(IndeterminateError):
        cluster.client.put(key, "v", blind=True, w=3)


@pytest.mark.parametrize(("nodes", "mode"), [(3, "sloppy"), (5, "strict")])
@pytest.mark.parametrize("options", [{"w": 3}, {"via": "n2"}], ids=["w=3", "via"])
def test_outcome_stays_unknown_without_a_better_node(nodes, mode, options):
    cluster = LateCluster(nodes, mode)
    cluster.slow_down("link", 1.5, "n2")
    with pytest.raises(IndeterminateError):
        cluster.client.put(cluster.key_on("n2"), "v", **options)


def test_timeout_names_the_coordinator_only_if_it_is_the_slow_node():
    cluster = LateCluster(3)
    cluster.slow_down("link", 1.5, "n2")
    assert cluster.put("n2", "k", "v").message.startswith("coordinator n2 is slow")
    assert "is slow" not in cluster.put("n1", "k", "v", w=3).message


@pytest.mark.parametrize("delay_s", [0.35, 0.7, 1.5])
def test_cluster_that_is_slow_everywhere_redirects_nothing(delay_s):
    cluster = LateCluster(latency_s=(0.0005, 0.1))
    cluster.network.default_quality = LinkQuality(delay_s=delay_s)
    cluster.run_for(10)
    cluster.client.remember(100)
    with cluster.client.batch(raise_errors=False) as batch:
        puts = [batch.put(f"k{number}", "v") for number in range(30)]
    assert not any(
        put.attempts.redirected or (put.error is None and put.result().hinted) for put in puts
    )
    assert all((put.error is None) == (delay_s < 1) for put in puts)


def test_distant_data_center_is_not_preferred():
    cluster = LateCluster(dc="aaabbbbb")
    for near in ("n1", "n2", "n3"):
        for far in ("n4", "n5", "n6", "n7", "n8"):
            for link in ((near, far), (far, near)):
                cluster.network.quality[link] = LinkQuality(delay_s=1.5)
    cluster.run_for(10)
    written = cluster.client.put("k", "v", level="local")
    assert written.coordinator in ("n1", "n2", "n3") and not written.degraded
    cluster.client.remember(1)
    with pytest.raises(IndeterminateError):
        cluster.client.put("k", "v", level="each")
    assert not cluster.client.remembered[-1].attempts.redirected


def test_client_returns_to_the_slow_node_if_all_others_reject_the_request():
    cluster = LateCluster(3)
    cluster.slow_down("link", 0.45, "n2")
    for node in ("n1", "n3"):
        cluster.node(node).parts.requests.in_flight.backpressure_limit = 0
    cluster.client.remember(1)
    assert cluster.client.put("k", "v").coordinator == "n2"
    assert cluster.client.remembered[-1].attempts.redirected == ["n2"]


def test_redirected_increment_is_applied_once():
    cluster = LateCluster(3)
    cluster.slow_down("link", 0.7, "n2")
    totals = [cluster.client.increment(f"c{number % 10}").total for number in range(20)]
    assert totals == [1] * 10 + [2] * 10


def test_idle_node_with_a_slow_disk_returns_only_after_a_fast_commit():
    cluster = LateCluster()
    cluster.slow_down("disk", 3.0, "n2")
    cluster.events.clear()
    cluster.run_for(30)
    assert ("n1", "peer_prompt") not in {(node, kind) for node, kind, _ in cluster.events}
    cluster.hosts["n2"].storage.commit_delay_s = 0.0
    assert cluster.run_until(lambda: cluster.paces_of("n2") == {"prompt"}, 15)


def test_resumed_node_is_not_late():
    cluster = LateCluster()
    cluster.run_for(3)
    cluster.pause("n2")
    cluster.run_for(20)
    cluster.resume("n2")
    cluster.run_for(5)
    assert "peer_late" not in {kind for _, kind, _ in cluster.events}


@pytest.mark.parametrize(
    "message", [ClientGet, ClientPut, ClientExpiringPut, ClientConditionalPut, ClientUpdate]
)
def test_redirect_flags_follow_every_released_field(message):
    fields = [field.name for field in msgspec.structs.fields(message)]
    later = [] if message is ClientGet else ["checks_ttl", "stored_as"]
    assert fields[fields.index("may_redirect") + 1 :] == ["needs_primaries", *later]


def test_large_cluster_ignores_the_round_trips_of_its_start_up():
    cluster = LateCluster(21, partitions=32)
    cluster.kill("n1")
    cluster.start("n1")
    inject(cluster, LastingFault(21, ("n1",), "link", 0.5))
    cluster.run_for(2.5)
    cluster.network.quality.clear()
    cluster.run_for(4)
    assert "peer_late" not in {kind for node, kind, _ in cluster.events if node == "n1"}


def test_large_cluster_notices_a_recovery_without_waiting_for_each_turn():
    cluster = LateCluster(21, partitions=32)
    liveness = cluster.node("n1").parts.membership.liveness
    inject(cluster, LastingFault(21, ("n1",), "link", 0.5))
    assert cluster.run_until(lambda: len(liveness.late) == 20, 30)
    cluster.network.quality.clear()
    assert cluster.run_until(lambda: not liveness.late, 2)


@pytest.mark.parametrize(
    ("nodes", "is_full", "commits"), [(5, False, 1), (5, True, 0), (3, False, 0)]
)
def test_slow_disk_gets_a_test_commit_only_if_writes_may_miss_it(
    nodes, is_full, commits, monkeypatch
):
    cluster = LateCluster(nodes)
    cluster.run_for(2)
    storage, synced = cluster.hosts["n1"].storage, []
    storage.commit_durations_s, storage.full = (3.0, 3.0), is_full
    monkeypatch.setattr(storage, "sync", lambda: synced.append(cluster.time_s))
    cluster.run_for(7)
    assert not synced
    cluster.run_for(7)
    assert len(synced) == commits


def test_peer_that_returns_does_not_extend_the_warm_up_again():
    health = LocalHealth(1.0)
    health.on_peer_reachable("n2", 21)
    for _ in range(WARM_UP_ROUNDS):
        assert health.warm_up_rounds
        health.on_round(0, 21)
    health.on_peer_reachable("n2", 21)
    health.on_peer_reachable("n3", 20)
    assert not health.warm_up_rounds


def test_request_that_expires_while_it_is_forwarded_blames_the_link():
    cluster = LateCluster()
    request = cluster.get_request(cluster.key_on(*names(3)).decode())
    apply_stage(cluster, Stage(0, between(["n4"], names(3), 0.1)))
    cluster.send("n4", replace(request, deadline_ms=cluster.now.wall_ms + 20))
    failed = cluster.await_reply(request.id)
    assert failed.message.startswith("n4 forwarded the request") and "clock" not in failed.hint


def test_retry_that_arrives_after_the_deadline_does_not_hide_the_earlier_error(monkeypatch):
    cluster = LateCluster(3)
    pass_through(cluster, Stage(10, between(names(3), names(3), 1.2)))
    validate, started_ms = RequestValidator.validate, cluster.now.wall_ms

    def expire_retries(validator, request, now):
        if now.wall_ms > started_ms + 1000:
            return replace(deadline_exceeded(request, now), wall_ms=0)
        return validate(validator, request, now)

    monkeypatch.setattr(RequestValidator, "validate", expire_retries)
    with pytest.raises(UnavailableError, match="no response from"):
        cluster.client.get("k")
