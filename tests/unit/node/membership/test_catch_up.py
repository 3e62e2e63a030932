"""The two passes that end a catch-up."""

from __future__ import annotations

from kvctl_node.membership.catch_up import CatchUp

TIMEOUT_S = 2.0
PEERS = frozenset("ab")


def begun():
    catch_up = CatchUp(TIMEOUT_S)
    catch_up.restart(10.0)
    return catch_up


def confirm(catch_up, probed_s, peers=PEERS):
    """Let `peers` deny withholding writes, and return the passes that are left."""
    for peer in peers:
        catch_up.on_report(peer, withholds_writes=False, probed_s=probed_s)
    catch_up.advance(PEERS, probed_s)
    return catch_up.passes_left


def test_second_pass_begins_a_replica_timeout_after_the_first():
    catch_up = begun()
    assert [confirm(catch_up, probed_s) for probed_s in (9.9, 10.0, 11.9, 12.0)] == [2, 1, 1, 0]


def test_pass_needs_every_reachable_peer():
    catch_up = begun()
    assert [confirm(catch_up, 11, "a"), confirm(catch_up, 20, "b")] == [2, 1]
    assert [confirm(catch_up, 30, "b"), confirm(catch_up, 31, "a")] == [1, 0]


def test_withheld_writes_discard_all_progress():
    catch_up = begun()
    confirm(catch_up, 11)
    confirm(catch_up, 14, "a")
    catch_up.on_report("b", withholds_writes=True, probed_s=15)
    assert [confirm(catch_up, 14.5), confirm(catch_up, 16, "b"), confirm(catch_up, 17)] == [2, 2, 1]


def test_node_without_a_reachable_peer_makes_no_progress():
    catch_up = begun()
    catch_up.advance(frozenset(), 20)
    assert catch_up.passes_left == 2
