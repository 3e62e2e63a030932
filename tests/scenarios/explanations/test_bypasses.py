"""What explanations say about a request that bypasses a straggler."""

from __future__ import annotations

import pytest

from tests.scenarios.explanations.explained_cluster import KEY, ExplainedCluster
from tests.scenarios.requests.pinned_paces import PinnedCluster


class BypassingCluster(ExplainedCluster, PinnedCluster):
    """Five nodes, among which n1 coordinates the requests."""


@pytest.mark.parametrize("is_bypassing", [False, True])
def test_a_read_explains_whom_it_bypassed_and_awaited(is_bypassing: bool) -> None:
    cluster = BypassingCluster()
    preference = cluster.ring.preference_list(cluster.ring.partition_of(KEY))
    straggler, *awaited = sorted({*preference.primaries} - {"n1"})
    cluster.write("n1", "old", w=3)
    if is_bypassing:
        cluster.make_stragglers(straggler)
    read = cluster.read("n1")
    assert ("responding to n1 too late" in read.rows[straggler][1]) == is_bypassing
    assert (f"had to wait for {' and '.join(awaited)}," in read.prose) == is_bypassing
    assert (f"because it bypassed {straggler}," in read.prose) == is_bypassing
    assert (f"or on fallback node {preference.fallbacks[-1]}." in read.prose) == is_bypassing


def test_a_write_names_the_replica_that_is_catching_up() -> None:
    cluster = BypassingCluster(4)
    cluster.make_catching_up("n1")
    assert "because n1 is catching up" in cluster.write("n1", "v").prose


def test_a_straggler_that_keeps_its_place_is_not_said_to_be_catching_up() -> None:
    cluster = BypassingCluster(4)
    cluster.make_stragglers("n1")
    assert "because n1 is too late" in cluster.write("n1", "v").prose


@pytest.mark.parametrize("is_found", [False, True])
def test_unread_fallbacks_matter_without_a_bypass_if_a_key_or_a_replica_is_missing(
    is_found: bool,
) -> None:
    cluster = BypassingCluster(mode="strict")
    coordinator, _, absent = cluster.ring.preference_list(cluster.ring.partition_of(KEY)).primaries
    if is_found:
        cluster.write(coordinator, "old", w=3)
        cluster.stop(absent)
    assert "on fallback nodes" in cluster.read(coordinator).prose
