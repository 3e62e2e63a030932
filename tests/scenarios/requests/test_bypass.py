"""The bypass rule: who is a straggler, what a bypass waits for, and how a catch-up ends."""

from __future__ import annotations

from itertools import count, islice

import pytest
from msgspec.structs import replace

from kvctl import ScanGaps
from kvctl_node.coordinator.validation import RequestValidator, deadline_exceeded
from kvctl_node.errors import IndeterminateError, UnavailableError
from kvctl_node.protocol.peer_messages import Lag, PingAck
from tests.scenarios.repair.test_restore_and_second_event import join
from tests.scenarios.requests.test_late_peers import LateCluster
from tests.simulation.slow_nodes.answers import TOO_LATE_S, Stage, apply_stage, between, names

pytestmark = pytest.mark.slow

PAIR = ("n1", "n2")


def lags(cluster):
    """Return the lag of each running node that has one."""
    reported = {
        name: cluster.node(name).parts.membership.liveness.lag for name in cluster.running()
    }
    return {name: lag for name, lag in reported.items() if lag}


def hold_hints(cluster, *, held=True):
    for name in cluster.running():
        cluster.node(name).parts.handoff.set_paused(held)


def set_links(cluster, links, seconds=10):
    apply_stage(cluster, Stage(seconds, links))
    cluster.run_for(seconds)


def bypassed_write(**options):
    """Return a healed cluster in which n1 and n2 still lack a write of n3, and its key."""
    cluster = LateCluster(**options)
    key = cluster.key_on(*names(3))
    hold_hints(cluster)
    cluster.slow_down("link", TOO_LATE_S, *PAIR)
    assert sorted(cluster.client.put(key, "v", w=3).hinted.values()) == [*PAIR]
    set_links(cluster, {})
    return cluster, key


def test_catch_up_lasts_until_the_hints_are_delivered():
    cluster, key = bypassed_write()
    assert lags(cluster) == dict.fromkeys(PAIR, Lag.CATCHING_UP)
    hold_hints(cluster, held=False)
    assert cluster.run_until(lambda: not lags(cluster), 10)
    assert cluster.client.get(key, via="n1", r=1).value == b"v"


@pytest.mark.parametrize("r", [1, 2])
@pytest.mark.parametrize("mode", ["sloppy", "strict"])
def test_node_that_is_catching_up_reads_every_primary(r, mode):
    cluster, key = bypassed_write()
    result = cluster.client.get(key, via="n1", r=r, mode=mode)
    assert result.value == b"v" and sorted(result.replied) == names(3)


def test_node_that_is_catching_up_does_not_batch():
    cluster, key = bypassed_write()
    set_links(cluster, between(PAIR, ["n3"], 0.05), 0)
    with cluster.client.batch() as batch:
        gets = [batch.get(key, via="n1") for _ in range(3)]
    assert [get.result().values for get in gets] == [(b"v",)] * 3


def test_replicas_that_are_catching_up_are_no_quorum_without_a_current_one():
    cluster, key = bypassed_write()
    set_links(cluster, between(PAIR, ["n3"], TOO_LATE_S))
    with pytest.raises(UnavailableError, match=r"n1, n2 are catching up.* needs n3"):
        cluster.client.get(key, via="n1")
    with pytest.raises(UnavailableError, match="catching up after a bypass"):
        list(cluster.client.scan(via="n1"))
    assert cluster.client.put(key, "w", via="n1", w=1, blind=True).acked == ("n1",)


def test_endless_catch_up_does_not_wait_for_a_late_primary_if_another_is_current():
    cluster, _ = bypassed_write()
    key = cluster.key_on("n1", "n3", "n4")
    set_links(cluster, {("n1", "n3"): TOO_LATE_S})
    cluster.client.put(key, "v", via="n1")
    assert sorted(cluster.client.get(key, via="n1").replied) == ["n1", "n4"]


def test_full_disk_neither_prolongs_a_catch_up_nor_fails_its_writes():
    cluster, key = bypassed_write()
    for name in names(5)[2:]:
        cluster.hosts[name].storage.full = True
    assert sorted(cluster.client.put(key, "w", via="n1", blind=True).acked) == [*PAIR]
    hold_hints(cluster, held=False)
    assert cluster.run_until(lambda: not lags(cluster), 15)


def test_write_that_bypasses_fails_if_the_last_primary_rejects_it():
    cluster = LateCluster()
    key = cluster.key_on(*names(3))
    cluster.slow_down("link", TOO_LATE_S, *PAIR)
    cluster.hosts["n3"].storage.full = True
    with pytest.raises(IndeterminateError, match="bypasses n1, n2 also needs n3"):
        cluster.client.put(key, "v", via="n4", blind=True)


def test_read_of_one_replica_succeeds_on_a_straggler_and_on_a_current_primary():
    cluster = LateCluster()
    key = cluster.key_on(*names(3))
    cluster.client.put(key, "v", w=3)
    cluster.slow_down("link", TOO_LATE_S, "n1")
    for node in ("n1", "n2"):
        assert cluster.client.get(key, via=node, r=1).replied == (node,)


@pytest.mark.parametrize("nodes", [3, 5])
def test_straggler_redirects_even_a_request_that_needs_no_peer(nodes):
    cluster = LateCluster(nodes)
    cluster.slow_down("link", TOO_LATE_S, "n1")
    keys = [f"k{number}" for number in range(20)]
    assert "n1" not in {
        cluster.client.put(key, "v", ttl_s=60, w=1, blind=True).coordinator for key in keys
    }


@pytest.mark.parametrize(
    ("options", "links"),
    [
        pytest.param({"nodes": 4}, between(PAIR, ("n3", "n4"), TOO_LATE_S), id="two groups"),
        pytest.param({}, between(names(5), names(5), TOO_LATE_S), id="slow everywhere"),
        pytest.param({"nodes": 3}, between(["n1"], names(3), TOO_LATE_S), id="no fallback node"),
        pytest.param({"mode": "strict"}, between(["n1"], names(5), TOO_LATE_S), id="strict"),
        pytest.param({"w": 1}, between(["n1"], names(5), TOO_LATE_S), id="W=1"),
    ],
)
def test_no_node_reports_that_it_is_a_straggler(options, links):
    cluster = LateCluster(**options)
    set_links(cluster, links)
    assert Lag.STRAGGLER not in lags(cluster).values()
    assert not cluster.client.get(cluster.key_on("n1"), via="n1", r=1).found


def test_stragglers_are_bypassed_although_no_link_is_fast():
    cluster = LateCluster()
    others = names(5)[2:]
    set_links(cluster, between(others, others, 0.25) | between(PAIR, names(5), TOO_LATE_S), 15)
    assert cluster.client.put(cluster.key_on(*names(3)), "v", via="n3").hinted


def test_straggler_of_another_key_does_not_change_a_write():
    cluster = LateCluster(7)
    cluster.slow_down("link", TOO_LATE_S, "n7")
    cluster.kill("n1")
    cluster.hosts["n2"].storage.full = True
    cluster.run_for(1)
    ring = cluster.ring
    key = next(
        key
        for key in keys_on_first_three(cluster)
        if ring.preference_list(ring.partition_of(key)).fallbacks[0] != "n7"
    )
    assert "n3" in cluster.client.put(key, "v", via="n3", blind=True).acked


def test_nothing_is_bypassed_beside_a_node_of_an_older_release(monkeypatch):
    cluster = LateCluster()
    key = cluster.key_on("n1", "n2")
    outbox = cluster.node("n5").parts.outbox
    send = outbox.send

    def send_without_lag(peer, message):
        send(peer, replace(message, lag=None) if isinstance(message, PingAck) else message)

    monkeypatch.setattr(outbox, "send", send_without_lag)
    cluster.slow_down("link", TOO_LATE_S, "n1")
    assert not cluster.client.put(key, "v", via="n2").hinted
    cluster.kill("n5")
    cluster.run_for(1)
    assert "n1" in cluster.client.put(cluster.key_on("n1", "n2", "n3"), "v").hinted.values()


def keys_on_first_three(cluster):
    owners_of, partition_of = cluster.ring.owners_of, cluster.ring.partition_of
    keys = (b"k%d" % number for number in count())
    return islice((key for key in keys if {*owners_of(partition_of(key))} >= {*names(3)}), 10)


def test_fallback_of_a_straggler_is_in_its_data_center():
    cluster = LateCluster(dc="aaaabbbbb")
    cluster.slow_down("link", TOO_LATE_S, "n1")
    for key in keys_on_first_three(cluster):
        assert cluster.client.put(key, "v", w=6).hinted == {"n4": "n1"}


def test_last_primary_of_a_data_center_is_not_bypassed():
    cluster = LateCluster(dc="aaaaabbb")
    cluster.slow_down("link", TOO_LATE_S, *names(3))
    with pytest.raises(IndeterminateError):
        cluster.client.put(next(keys_on_first_three(cluster)), "v", via="n6", level="each")


def test_new_node_does_not_stream_only_from_a_replica_that_is_catching_up():
    cluster = LateCluster()
    hold_hints(cluster)
    cluster.slow_down("link", TOO_LATE_S, *PAIR)
    keys = [b"k%d" % number for number in range(200)]
    for key in keys:
        cluster.client.put(key, "v")
    set_links(cluster, {}, 3)
    join(cluster, "n6")
    assert all(cluster.client.get(key, via="n6").found for key in keys)


def test_scan_of_one_replica_succeeds_on_a_straggler():
    cluster = LateCluster(4)
    key = cluster.key_on("n1")
    cluster.client.put(key, "v", w=3)
    cluster.slow_down("link", TOO_LATE_S, "n1")
    gaps = ScanGaps()
    assert [result.key for result in cluster.client.scan(via="n1", r=1, gaps=gaps)] == [key]
    assert gaps.ranges.isdisjoint(cluster.ring.partitions_of("n1"))


def test_snapshots_tell_a_straggler_from_a_peer_that_is_catching_up():
    cluster, _ = bypassed_write()
    cluster.slow_down("link", TOO_LATE_S, "n1")
    peers = cluster.node("n3").snapshot(cluster.now).peers
    assert [peers[name].lag for name in ("n1", "n2", "n4")] == ["straggler", "catching up", ""]


def test_read_that_bypasses_survives_the_rejection_of_a_primary():
    cluster = LateCluster()
    key = cluster.key_on(*names(3))
    cluster.slow_down("link", TOO_LATE_S, "n1")
    cluster.client.put(key, "v", w=3)
    cluster.node("n2").parts.authority.mark_unverified(key)
    assert cluster.client.get(key, via="n3").value == b"v"


def test_local_read_asks_the_straggler_of_its_own_data_center():
    cluster = LateCluster(dc="aaaaabbb")
    key = next(keys_on_first_three(cluster))
    cluster.client.put(key, "v", w=6)
    cluster.slow_down("disk", TOO_LATE_S, *PAIR)
    assert cluster.client.get(key, via="n3", level="local").value == b"v"


def test_read_does_not_wait_for_a_straggler_whose_links_are_too_slow():
    cluster = LateCluster()
    key = cluster.key_on(*names(3))
    cluster.slow_down("link", TOO_LATE_S, *PAIR)
    began_s = cluster.time_s
    with pytest.raises(UnavailableError, match="late: n1, n2"):
        cluster.client.get(key, via="n3", timeout_s=1)
    assert cluster.time_s - began_s < 1


def test_scan_of_one_replica_does_not_trust_a_straggler_if_w_is_all():
    cluster = LateCluster(4, r=1, w=3)
    cluster.slow_down("link", TOO_LATE_S, "n1")
    gaps = ScanGaps()
    list(cluster.client.scan(via="n1", gaps=gaps))
    assert gaps.ranges.issuperset(cluster.ring.partitions_of("n1"))


def test_hints_from_a_straggler_end_the_catch_up_of_the_other_primaries():
    cluster = LateCluster()
    key = cluster.key_on(*names(3))
    set_links(cluster, between(PAIR, names(5), TOO_LATE_S))
    assert "n3" in cluster.client.put(cluster.key_on(*PAIR, "n4"), "v", w=3).hinted
    set_links(cluster, between(names(3), names(5), TOO_LATE_S))
    set_links(cluster, between(["n3"], names(5), TOO_LATE_S), 20)
    assert lags(cluster) == {"n3": Lag.STRAGGLER}
    assert [*cluster.client.put(key, "v", w=3).hinted.values()] == ["n3"]


def test_increment_does_not_wait_for_a_late_primary_during_a_catch_up():
    cluster = LateCluster()
    key = cluster.key_on(*names(3))
    hold_hints(cluster)
    set_links(cluster, between(["n1"], names(5), TOO_LATE_S))
    cluster.client.increment(key)
    set_links(cluster, between(["n2"], names(5), 0.7))
    assert lags(cluster) == {"n1": Lag.CATCHING_UP}
    assert cluster.client.increment(key, via="n1").total == 2


def test_retry_that_arrives_after_the_deadline_does_not_hide_the_earlier_error(monkeypatch):
    cluster, key = bypassed_write()
    set_links(cluster, between(["n3"], names(5), TOO_LATE_S))
    validate, started_ms = RequestValidator.validate, cluster.now.wall_ms

    def expire_retries(validator, request, now):
        if now.wall_ms > started_ms + 1000:
            return replace(deadline_exceeded(request, now), wall_ms=0)
        return validate(validator, request, now)

    monkeypatch.setattr(RequestValidator, "validate", expire_retries)
    with pytest.raises(UnavailableError, match="n1, n2 are catching up"):
        cluster.client.get(key)


def test_request_that_expires_while_it_is_forwarded_blames_the_link():
    cluster = LateCluster()
    request = cluster.get_request(cluster.key_on(*names(3)).decode())
    set_links(cluster, between(["n4"], names(3), 0.1), 0)
    cluster.send("n4", replace(request, deadline_ms=cluster.now.wall_ms + 20))
    failed = cluster.await_reply(request.id)
    assert failed.message.startswith("n4 forwarded the request") and "clock" not in failed.hint


def test_read_waits_for_a_late_primary_if_the_prompt_one_cannot_answer():
    cluster = LateCluster()
    key = cluster.key_on(*names(3))
    hold_hints(cluster)
    set_links(cluster, between(["n1"], names(5), TOO_LATE_S))
    cluster.client.put(key, "v", w=3)
    set_links(cluster, between(["n3"], names(5), 0.7))
    assert lags(cluster) == {"n1": Lag.CATCHING_UP}
    cluster.corrupt_record("n2", key)
    assert cluster.client.get(key, via="n1", r=1).replied == ("n1", "n3")
