"""The client's one retry of a write that a coordinator stored, but could not finish."""

from itertools import count
from statistics import median

import pytest
from msgspec.structs import replace

from kvctl.analysis.keys.history_text import describe_write
from kvctl.analysis.keys.key_history import trace_history
from kvctl.cli.commands.delete import _is_first_write
from kvctl.client.client import DEFAULT_TIMEOUT_S, prefer_first_replica
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl.transfer.writes.unknown_attempt import UnknownAttempt
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.idempotency import decode_idempotency_log
from kvctl_node.coordinator.validation import RequestValidator
from kvctl_node.errors import FailureKind, IndeterminateError
from kvctl_node.protocol.client_messages import Failed, PutDone
from kvctl_node.protocol.link_fault import CLIENT
from kvctl_node.protocol.peer_messages import ReplicaGet, ReplicaPut
from tests.scenarios.requests.test_key_events import key_events
from tests.scenarios.requests.test_primary_preference import DETECTION_S, Cluster, two_data_centers

pytestmark = pytest.mark.slow

RECOVERY_S = 8


class CutCluster(Cluster):
    """A cluster in which the first primary replica of the key has just been cut off."""

    def __init__(self, *, is_cut=True, **options):
        super().__init__(**options)
        self.first, self.second, self.third = self.primaries
        self.client.remember(100)
        if is_cut:
            self.cut_off_first()

    def cut_off_first(self):
        self.isolate([self.first, self.fallbacks[0]])

    @property
    def attempts(self):
        return [(node, put.attempt) for node, put in self.puts]

    def values_after_heal(self):
        self.heal()
        self.run_for(RECOVERY_S)
        return sorted(self.client.get(self.key, r=3).values)

    def put_with(self, node, value, **fields):
        """Send a put of the key from client 9 straight to a node, and return the reply."""
        request = replace(self.put_request("k", value, client=9, sequence=1), **fields)
        self.send(node, request)
        return self.await_reply(request.id)

    def siblings_on(self, node):
        record = self.hosts[node].storage.get(self.ring.partition_of(self.key), self.key)
        return decode_object(record.content).siblings


@pytest.mark.parametrize("mode", ["sloppy", "strict"])
@pytest.mark.parametrize("kind", ["plain", "blind", "context", "ttl"])
def test_a_delete_after_the_retry_removes_both_attempts(kind, mode):
    cluster = CutCluster(is_cut=False, mode=mode)
    client, key = cluster.client, cluster.key
    options = {
        "plain": {},
        "blind": {"blind": True},
        "context": {"context": client.get(key).context},
        "ttl": {"ttl_s": 600},
    }[kind]
    cluster.cut_off_first()
    assert client.put(key, "new", **options).coordinator == cluster.second
    assert cluster.attempts == [(cluster.first, 0), (cluster.second, 1)]
    [(_, first), (_, retry)] = cluster.puts
    for field in ("id", "client", "sequence", "started_ms", "expires_ms", "context"):
        assert getattr(first, field) == getattr(retry, field)
    client.delete(key)
    assert cluster.values_after_heal() == []


@pytest.mark.parametrize(("blind", "values"), [(False, [b"new"]), (True, [b"new", b"old"])])
def test_both_attempts_are_one_version(blind, values):
    cluster = CutCluster()
    cluster.client.put(cluster.key, "new", blind=blind)
    assert cluster.values_after_heal() == values


def test_the_history_shows_both_attempts_as_one_write():
    cluster = CutCluster()
    cluster.client.put(cluster.key, "new")
    cluster.client.delete(cluster.key)
    *_, first, retry, delete = trace_history(key_events(cluster, "k"))
    assert retry.earlier_attempts == (first.write,)
    assert "the client's retry of" in describe_write(retry)
    assert (retry.siblings, delete.siblings) == ((), ())


def test_a_finished_delete_leaves_no_tombstone_beside_a_later_value():
    cluster = CutCluster()
    cluster.client.delete(cluster.key)
    cluster.client.put(cluster.key, "later")
    assert cluster.values_after_heal() == [b"later"]


def test_the_first_attempt_stays_removed_after_a_long_partition_with_many_writes():
    cluster = CutCluster()
    cluster.client.put(cluster.key, "new")
    for number in range(150):
        cluster.client.put(cluster.key, str(number))
    cluster.run_for(cluster.config.timing.retry_window_ms / 1000 + 5)
    cluster.client.delete(cluster.key)
    assert cluster.values_after_heal() == []


def test_a_forwarder_relays_the_names_of_the_coordinator_and_the_silent_replicas():
    cluster = CutCluster(is_cut=False)
    cluster.tap = lambda _, __, message: type(message) is not ReplicaPut
    reply = cluster.put(cluster.fallbacks[0], "k", "new")
    assert isinstance(reply, Failed) and reply.coordinator in cluster.primaries
    assert [*reply.silent] == [node for node in cluster.primaries if node != reply.coordinator]


def test_the_retry_stays_in_the_data_center_at_level_local():
    cluster, primaries = two_data_centers()
    cluster.pause(next(node for node in cluster.primaries if node not in primaries))
    cluster.client.remember(10)
    result, _ = cluster.timed_put(level="local")
    [pending] = [pending for pending in cluster.client.remembered if pending.key]
    assert pending.attempts.unfinished.silent == tuple(primaries[1:])
    assert [node for node, _ in cluster.puts] == list(primaries[:2])
    assert result.failover_dc is None


def test_no_node_can_apply_the_retry_after_the_timeout():
    cluster = CutCluster()
    cluster.client.put(cluster.key, "new")
    retry = cluster.puts[-1][1]
    latest_ms = retry.deadline_ms + cluster.config.timing.clock_skew_ms
    assert latest_ms - retry.started_ms == pytest.approx(DEFAULT_TIMEOUT_S * 1000, rel=0.025)


# ---------------------------------------------------------------- writes that are not retried


def pause_the_others(cluster):
    for node in cluster.primaries[1:]:
        cluster.pause(node)


def split_three_ways(cluster):
    for node in cluster.primaries:
        cluster.isolate([node])


def cut_off_the_client_too(cluster):
    cluster.cut_off_first()
    for node in cluster.primaries[1:]:
        cluster.driver.links.faults[CLIENT, node] = StreamFault(drop=True)


def refuse_on_one_replica(cluster):
    cluster.hosts[cluster.second].storage.full = True
    cluster.cut.add((cluster.first, cluster.third))


@pytest.mark.parametrize(
    ("fault", "options"),
    [
        (pause_the_others, {}),
        (cut_off_the_client_too, {}),
        (refuse_on_one_replica, {}),
        (CutCluster.cut_off_first, {"w": 3}),
        (CutCluster.cut_off_first, {"timeout_s": 1}),
    ],
)
def test_a_write_that_no_other_replica_can_finish_is_sent_once(fault, options):
    cluster = CutCluster(is_cut=False, mode="strict")
    fault(cluster)
    with pytest.raises(IndeterminateError, match=r"may still take effect$") as raised:
        cluster.client.put(cluster.key, "new", **options)
    assert cluster.attempts == [(cluster.first, 0)]
    assert "may still reappear" in raised.value.hint


@pytest.mark.parametrize("operation", ["via", "increment", "set_add"])
def test_via_counters_and_sets_keep_their_unknown_outcome(operation):
    cluster = CutCluster(is_cut=False)
    client, key = cluster.client, cluster.key
    client.delete(key, w=3)
    cluster.puts.clear()
    cluster.tap = lambda sender, _, message: (
        sender != cluster.first or type(message) is not ReplicaPut
    )
    send = {
        "via": lambda: client.put(key, "new", via=cluster.first),
        "increment": lambda: client.increment(key),
        "set_add": lambda: client.set_add(key, "element"),
    }[operation]
    with pytest.raises(IndeterminateError):
        send()
    assert cluster.attempts == [(cluster.first, 0)]


def test_a_write_that_fails_in_its_second_round_is_not_retried():
    cluster = CutCluster(is_cut=False, mode="strict")
    cluster.tap = lambda _, to, message: to != cluster.first or type(message) is not ReplicaPut
    cluster.client.put(cluster.key, "missed", via=cluster.second)
    cluster.puts.clear()
    cluster.tap = lambda *sent: not is_replacement(sent[2])
    with pytest.raises(IndeterminateError):
        cluster.client.put(cluster.key, "new")
    assert cluster.attempts == [(cluster.first, 0)]


def is_replacement(message):
    return type(message) is ReplicaPut and any(
        sibling.replaces for sibling in decode_object(message.content).siblings
    )


# ---------------------------------------------------------------- retries that fail


def test_a_rejected_retry_leaves_the_outcome_unknown():
    cluster = CutCluster()
    cluster.tap = lambda _, __, message: type(message) is not ReplicaGet
    with pytest.raises(IndeterminateError, match=r"write quorum not met.*retry .* also failed"):
        cluster.client.put(cluster.key, "new")
    assert cluster.attempts[:2] == [(cluster.first, 0), (cluster.second, 1)]
    [pending] = [pending for pending in cluster.client.remembered if pending.key]
    attempt = UnknownAttempt(pending)
    assert cluster.first in attempt.receivers - attempt.rejected_by


def test_a_retry_that_is_left_unfinished_too_is_the_last():
    cluster = CutCluster(is_cut=False)
    cluster.tap = lambda _, __, message: type(message) is not ReplicaPut
    with pytest.raises(IndeterminateError):
        cluster.client.put(cluster.key, "new", timeout_s=30)
    assert cluster.attempts == [(cluster.first, 0), (cluster.second, 1)]


def test_a_replica_that_rejects_the_retry_passes_it_to_the_next(monkeypatch):
    cluster = CutCluster()
    validate = RequestValidator.validate

    def reject_on_second(validator, request, now):
        if validator._here.name == cluster.second and request.key:
            return Failed(request.id, FailureKind.OVERLOADED, "overloaded")
        return validate(validator, request, now)

    monkeypatch.setattr(RequestValidator, "validate", reject_on_second)
    assert cluster.client.put(cluster.key, "new").coordinator == cluster.third


def test_three_sides_leave_the_outcome_unknown():
    cluster = CutCluster(is_cut=False)
    split_three_ways(cluster)
    with pytest.raises(IndeterminateError):
        cluster.client.put(cluster.key, "new")
    assert [sibling.value for sibling in cluster.siblings_on(cluster.second)] == [b"old"]


# ---------------------------------------------------------------- a half-noticed partition


def half_noticed():
    """Return a cluster whose first primary has replaced the third, and has just lost the second."""
    cluster = CutCluster(is_cut=False)
    cluster.cut.update([(cluster.first, cluster.third), (cluster.third, cluster.first)])
    cluster.run_for(DETECTION_S)
    cluster.client.put(cluster.key, "old")  # The fallback node now has the key.
    cluster.puts.clear()
    cluster.isolate([cluster.first, *cluster.fallbacks])
    return cluster


def test_a_write_that_a_fallback_node_acknowledged_is_finished_on_the_primaries():
    cluster = half_noticed()
    result = cluster.client.put(cluster.key, "new")
    assert {*result.acked} == {cluster.second, cluster.third}
    assert cluster.attempts == [(cluster.first, 0), (cluster.second, 1)]
    cluster.client.delete(cluster.key)
    assert cluster.values_after_heal() == []


def test_a_finished_delete_does_not_claim_that_the_key_was_absent():
    """Only the first attempt finds the value, so the retry is the key's first write on its side."""
    cluster = half_noticed()
    ring = cluster.ring
    keys = (b"new%d" % number for number in count())
    key = next(key for key in keys if ring.partition_of(key) == ring.partition_of(cluster.key))
    cluster.client.put(key, "minority", blind=True, via=cluster.first, timeout_s=0.6)
    result = cluster.client.delete(key)
    assert (result.version, result.degraded) == ([(cluster.second, 1)], False)
    assert not result.was_absent
    assert not _is_first_write(result)


@pytest.mark.parametrize("needs_primaries", [True, False])
def test_the_acknowledgment_names_the_silent_primaries_and_pins_the_id(needs_primaries):
    cluster = half_noticed()
    reply = cluster.put_with(cluster.first, "new", needs_primaries=needs_primaries)
    assert isinstance(reply, PutDone)
    assert reply.silent == ((cluster.second, cluster.third) if needs_primaries else ())
    record = cluster.hosts[cluster.first].storage.get(cluster.ring.partition_of(b"k"), b"k")
    assert decode_idempotency_log(record.recent).has_pins == needs_primaries


@pytest.mark.parametrize("lost", [ReplicaGet, ReplicaPut])
def test_the_acknowledgment_stands_if_the_retry_fails(lost):
    cluster = half_noticed()
    cluster.tap = lambda sender, _, message: sender == cluster.first or type(message) is not lost
    assert cluster.client.put(cluster.key, "new").coordinator == cluster.first
    assert cluster.attempts[1] == (cluster.second, 1)
    cluster.puts.clear()
    cluster.tap = None
    cluster.client.put(cluster.key, "later")
    assert cluster.attempts[0] == (cluster.first, 0), "the key must not move to the failed retry"


def test_an_acknowledged_write_waits_until_its_unanswered_retry_has_expired():
    cluster = half_noticed()
    with cluster.client.batch() as batch:
        put = batch.put(cluster.key, "new")
        while len(cluster.puts) < 2:
            batch.wait(0.0001)
        cluster.pause(cluster.second)
    assert put.result().coordinator == cluster.first
    assert put.finished_at - put.started_at >= DEFAULT_TIMEOUT_S


def test_an_acknowledged_write_that_is_abandoned_during_its_retry_has_an_unknown_outcome():
    cluster = half_noticed()
    with cluster.client.batch(raise_errors=False) as batch:
        put = batch.put(cluster.key, "new")
        while len(cluster.puts) < 2:
            batch.wait(0.0001)
        cluster.client._loop.withdraw([put], "canceled")
        batch.outstanding = 0
    assert isinstance(put.error, IndeterminateError)


def test_the_retry_does_not_replace_a_write_that_has_superseded_the_first_attempt():
    cluster = half_noticed()
    other = cluster.driver.client("other")
    with cluster.client.batch() as batch:
        put = batch.put(cluster.key, "new")
        batch.wait(0.1)
        seen = other.get(cluster.key, r=1, via=cluster.first)
        assert seen.value == b"new"
        other.put(cluster.key, "successor", context=seen.context, via=cluster.second)
    assert (put.result().coordinator, cluster.attempts[-1]) == (cluster.first, (cluster.second, 1))
    assert cluster.values_after_heal() == [b"successor"]


def test_the_retry_does_not_replace_a_write_that_has_superseded_a_later_attempt():
    cluster = half_noticed()
    reply = cluster.put_with(cluster.first, "new", attempt=1, needs_primaries=True)
    seen = cluster.client.get(cluster.key, r=1, via=cluster.first)
    assert seen.value == b"new"
    cluster.client.put(cluster.key, "successor", context=seen.context, via=cluster.second)
    cluster.put_with(cluster.second, "new", attempt=2, stored_as=reply.stored_as)
    assert cluster.values_after_heal() == [b"successor"]


def test_a_dead_and_a_paused_replica_delay_a_write_only_until_the_fallback_node_counts():
    cluster = CutCluster(is_cut=False)
    cluster.kill(cluster.third)
    cluster.run_for(DETECTION_S)
    cluster.client.put(cluster.key, "old")
    cluster.pause(cluster.second)
    result, took_s = cluster.timed_put()
    assert result.coordinator == cluster.first
    assert 1.5 < took_s < 1.8


# ---------------------------------------------------------------- a busy key


def write_from_many_clients(cluster, node):
    """Write the key until the oldest request IDs are evicted, within the allowance for skew."""
    for number in range(140):
        assert isinstance(cluster.put(node, "k", "other", client=100 + number), PutDone)


def test_a_write_of_a_busy_key_is_finished():
    cluster = CutCluster(is_cut=False)
    write_from_many_clients(cluster, cluster.first)
    cluster.cut_off_first()
    assert cluster.client.put(cluster.key, "new").coordinator == cluster.second
    cluster.client.delete(cluster.key)
    assert cluster.values_after_heal() == []


def test_a_retry_is_not_applied_again_after_its_first_attempt_was_evicted():
    cluster = CutCluster(is_cut=False)
    cluster.put_with(cluster.first, "once")
    record = cluster.hosts[cluster.first].storage.get(cluster.ring.partition_of(b"k"), b"k")
    applied = decode_idempotency_log(record.recent).applied[-1]
    stored_as = applied.stamp_ms, "pruned actor", applied.counter
    write_from_many_clients(cluster, cluster.first)
    reply = cluster.put_with(cluster.second, "once", attempt=1, stored_as=stored_as)
    assert isinstance(reply, Failed) and reply.kind == FailureKind.INDETERMINATE
    assert cluster.values_after_heal() == [b"other"]


def test_only_the_first_attempt_has_a_known_time():
    cluster = CutCluster(is_cut=False)
    write_from_many_clients(cluster, cluster.first)
    stored_as = cluster.now.wall_ms, "unknown actor", 1
    reply = cluster.put_with(cluster.second, "new", attempt=2, stored_as=stored_as)
    assert isinstance(reply, Failed) and reply.kind == FailureKind.INDETERMINATE
    cluster.tap = lambda _, __, message: type(message) is not ReplicaPut
    cluster.run_for(1)
    sent_ms = cluster.now.wall_ms
    reply = cluster.put_with(cluster.second, "new", attempt=1, started_ms=sent_ms)
    assert reply.silent and reply.stored_as[0] == sent_ms - cluster.config.timing.clock_skew_ms


# ---------------------------------------------------------------- later writes of the key


def test_the_next_write_follows_the_retry_until_the_nodes_have_noticed():
    cluster = CutCluster()
    cluster.timed_put()
    result, took_s = cluster.timed_put()
    assert (result.coordinator, took_s < 0.1) == (cluster.second, True)
    cluster.heal()
    cluster.run_for(DETECTION_S)
    assert cluster.timed_put()[0].coordinator == cluster.first


def test_a_write_that_begins_during_the_retry_is_applied_after_it():
    cluster = CutCluster()
    cluster.network.quality[cluster.second, cluster.third] = LinkQuality(delay_s=0.2)
    with cluster.client.batch() as batch:
        earlier = batch.put(cluster.key, "earlier")
        while len(cluster.puts) < 2:
            batch.wait(0.01)
        assert not earlier.done
        batch.put(cluster.key, "later")
    assert cluster.values_after_heal() == [b"later"]


def test_the_concurrent_writes_of_a_busy_key_all_succeed_in_order():
    cluster = CutCluster()
    with cluster.client.batch() as batch:
        for number in range(100):
            batch.put(cluster.key, str(number))
            next_s = cluster.time_s + 0.05
            batch.wait(0.05)
            cluster.run_for(max(0, next_s - cluster.time_s))
    assert cluster.values_after_heal() == [b"99"]


# ---------------------------------------------------------------- the documented exceptions


def test_a_coordinator_that_can_only_send_leaves_the_write_that_it_missed():
    cluster = CutCluster(is_cut=False)
    cluster.cut.update((node, cluster.first) for node in cluster.hosts if node != cluster.first)
    cluster.client.put(cluster.key, "missed", via=cluster.second)
    with pytest.raises(IndeterminateError):
        cluster.client.put(cluster.key, "new")
    assert cluster.values_after_heal() == [b"missed", b"new"]


def test_the_first_attempt_returns_if_the_retry_is_only_overtaken():
    """The third replica misses the retry, so its overwrite replaces it only in a second round."""
    cluster = CutCluster()
    cluster.tap = lambda _, to, message: to != cluster.third or type(message) is not ReplicaPut
    cluster.run_for(DETECTION_S)
    first = {"client": 9, "sequence": 1}
    cluster.put(cluster.first, "k", "twice", **first)
    cluster.put(cluster.second, "k", "twice", attempt=1, **first)
    cluster.tap = None
    assert isinstance(cluster.put(cluster.third, "k", "later"), PutDone)
    assert [sibling.value for sibling in cluster.siblings_on(cluster.third)] == [b"later"]
    assert cluster.values_after_heal() == [b"later", b"twice"]


def test_a_first_attempt_with_a_replacement_dot_outlives_its_retry():
    """A fallback node's report gives the first attempt a second dot that the others never see."""
    cluster = CutCluster()
    cluster.run_for(DETECTION_S)
    cluster.tap = lambda _, to, message: to != cluster.first or type(message) is not ReplicaPut
    cluster.put(cluster.fallbacks[0], "k", "missed", w=1)
    first = {"client": 9, "sequence": 1}
    cluster.put(cluster.first, "k", "twice", **first)
    cluster.tap = None
    assert [bool(sibling.replaces) for sibling in cluster.siblings_on(cluster.first)] == [True]
    cluster.put(cluster.second, "k", "twice", attempt=1, **first)
    cluster.put(cluster.second, "k", "later")
    assert cluster.values_after_heal() == [b"later", b"twice"]


# ---------------------------------------------------------------- a new client's first write


def put_as_the_cli_does(cluster):
    with cluster.driver.client("cli") as client:
        prefer_first_replica(client, cluster.key, DEFAULT_TIMEOUT_S)
        return client.put(cluster.key, "new").coordinator


def test_the_key_decides_the_coordinator_of_a_new_client():
    cluster = CutCluster(is_cut=False)
    assert {put_as_the_cli_does(cluster) for _ in range(10)} == {cluster.first}
    assert {node for node, _ in cluster.puts} == {cluster.first}


@pytest.mark.parametrize("fault", ["kill", "pause", "drop", "reset"])
def test_a_new_client_avoids_a_first_replica_that_does_not_answer(fault):
    cluster = CutCluster(is_cut=False)
    if fault in ("kill", "pause"):
        getattr(cluster, fault)(cluster.first)
    else:
        cluster.driver.links.faults[cluster.first, CLIENT] = StreamFault(**{fault: True})
    cluster.run_for(DETECTION_S)
    for _ in range(5):
        began_s = cluster.time_s
        put_as_the_cli_does(cluster)
        assert cluster.time_s - began_s < 1
    assert cluster.first not in {node for node, _ in cluster.puts}


@pytest.mark.parametrize("fault", ["pause", "delay", "drop"])
def test_a_new_client_soon_turns_to_the_second_replica(fault):
    cluster = CutCluster(is_cut=False)
    if fault == "pause":
        cluster.pause(cluster.first)
    else:
        link_fault = StreamFault(drop=fault == "drop", delay_s=0.1)
        cluster.driver.links.faults[cluster.first, CLIENT] = link_fault
    times_s = []
    for _ in range(5):
        began_s = cluster.time_s
        assert put_as_the_cli_does(cluster) == cluster.second
        times_s.append(cluster.time_s - began_s)
    assert median(times_s) < 0.1


def test_a_new_client_keeps_the_first_replica_if_all_are_equally_slow():
    cluster = CutCluster(is_cut=False)
    for node in cluster.hosts:
        cluster.driver.links.faults[node, CLIENT] = StreamFault(delay_s=0.12)
    assert {put_as_the_cli_does(cluster) for _ in range(5)} == {cluster.first}


def test_a_new_client_uses_another_node_if_no_replica_answers():
    cluster = CutCluster(is_cut=False)
    for node in cluster.primaries:
        cluster.driver.links.faults[node, CLIENT] = StreamFault(drop=True)
    put_as_the_cli_does(cluster)
    assert {node for node, _ in cluster.puts} <= {*cluster.fallbacks}
