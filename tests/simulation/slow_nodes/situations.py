"""Probes for the situations in which pinned seeds once failed.

A change to `draw_scenario` or to the timing gives a seed another run, which may pass without
testing anything. Each probe returns a list that gets an entry whenever its situation occurs.
"""

from kvctl.client.client import Client
from kvctl.client.hedging import HEDGE_AFTER_S
from kvctl.client.slow_nodes import PROMPT_S, SlowNodeDetector
from kvctl.client.timeouts import TimeoutHandler
from kvctl.client.write_order import WriteOrder
from tests.support.probes import probe


def _has_recovered_since(loop, attempt):
    connection = loop.router.connections.get(attempt.node)
    return connection and connection.healthy and attempt.started_at < connection.recovered_at


def older_attempt_times_out_after_a_recovery(patch):
    def occurs(loop, now):
        return any(
            now >= pending.attempt_ends and _has_recovered_since(loop, pending)
            for pending in loop._in_flight.values()
            if pending.writes
        )

    return probe(patch, TimeoutHandler, "_sweep", occurs)


def older_fence_expires_after_a_recovery(patch):
    def occurs(loop, now):
        return any(
            now >= fence.expires_at and _has_recovered_since(loop, fence)
            for fence in loop.router.write_order.fences.values()
        )

    return probe(patch, TimeoutHandler, "_expire_fences", occurs)


def hedge_is_due_before_the_verdict(patch):
    def occurs(detector, suspect, now, *, is_stuck):
        return (
            is_stuck
            and not suspect.stalled.writes
            and now - suspect.stalled.started_at >= HEDGE_AFTER_S
            and now - suspect.checks[0].started_at < PROMPT_S
            and any(check.reply for check in suspect.peer_checks)
            and not any(check.reply for check in suspect.checks)
        )

    return probe(patch, SlowNodeDetector, "_judge", occurs)


def unanswered_writes_of_a_key_are_at_different_nodes(patch):
    def occurs(order, pending, replicas):
        earlier = [write for write in order._pinned.get(pending.key, ()) if write is not pending]
        nodes = {write.node for write in earlier if not write.done}
        return pending.writes and sum(replica.name in nodes for replica in replicas) > 1

    return probe(patch, WriteOrder, "pinned_to", occurs)


def batch_starts_during_a_topology_refresh(patch):
    def occurs(client, *_, **__):
        refresher, slow_nodes = client._loop.refresher, client._loop.router.detours.slow_nodes
        return slow_nodes and refresher.is_current and not refresher.last_request.done

    return probe(patch, Client, "batch", occurs)
