"""What explanations and quorum errors say about the anomalies that users cause on purpose."""

import msgspec
import pytest

from kvctl.cli.request_explanation.text import explain_request
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import IndeterminateError, UnavailableError
from kvctl_node.protocol import repair_messages
from kvctl_node.protocol.peer_messages import ReplicaPut
from kvctl_node.topology.cluster_map import Phase
from tests.scenarios.explanations.explained_cluster import KEY, ExplainedCluster
from tests.scenarios.explanations.surroundings_truth import check_surroundings

DETECTION_S = 8


def slow_down(cluster: ExplainedCluster, node: str, delay_s: float) -> None:
    cluster.network.quality[node, "n1"] = LinkQuality(delay_s=delay_s)


def make_n3_stale(cluster: ExplainedCluster) -> None:
    """Let n3 miss a write. Its hint is not stored until the write's deadline."""
    cluster.write("n1", "old", w=3)
    cluster.cut.add(("n1", "n3"))
    cluster.client.put(KEY, "new", via="n1")
    cluster.heal()


def test_a_stale_read_names_the_replica_that_it_did_not_hear_from() -> None:
    cluster = ExplainedCluster()
    cluster.write("n1", "old", w=3)
    cluster.isolate(["n1"])
    cluster.write("n1", "new", w=1, blind=True)
    read = cluster.read("n2")
    assert read.rows["n2"] == read.rows["n3"] == ("yes", "returned 'old' (n1:1)")
    assert "would miss a write stored only on n1." in read.prose


def test_a_late_response_shows_what_the_read_missed() -> None:
    cluster = ExplainedCluster()
    make_n3_stale(cluster)
    read = cluster.read("n3", r=1)
    assert read.rows["n3"] == ("yes", "returned 'old' (n1:1); repaired by this read")
    assert read.rows["n1"] == (
        "no",
        "returned 'new' (n1:2), which the result misses; its response came too late to count",
    )
    assert "misses a version that is stored on n1 and n2." in read.prose


def test_a_missing_key_may_be_on_the_other_side_of_a_partition() -> None:
    cluster = ExplainedCluster(5, mode="sloppy")
    primaries, fallbacks = cluster.ring.preference_list(cluster.ring.partition_of(KEY))
    cluster.isolate(fallbacks)
    cluster.run_for(DETECTION_S)
    write = cluster.write(fallbacks[0], "alice")
    assert all(write.rows[node][1].startswith("fallback node for") for node in fallbacks)
    read = cluster.read(primaries[0])
    assert not read.evidence.outcome.found
    assert f"stored only on fallback nodes {' and '.join(sorted(fallbacks))}." in read.prose


def test_a_write_that_times_out_has_an_unknown_outcome() -> None:
    cluster = ExplainedCluster()
    for node in ("n2", "n3"):
        slow_down(cluster, node, 2.2)
    write = cluster.write("n1", "v")
    assert isinstance(write.evidence.outcome, IndeterminateError)
    assert write.rows["n2"] == (
        "no",
        "stored the write; its acknowledgment came after the deadline",
    )
    assert (
        "outcome is unknown: the write was not confirmed, but n1, n2 and n3 stored" in write.prose
    )


def test_blocking_read_repair_reports_the_record_that_it_replaced() -> None:
    cluster = ExplainedCluster()
    make_n3_stale(cluster)
    read = cluster.read("n3", r=3, repair="blocking")
    assert read.rows["n3"] == (
        "yes",
        "returned 'old' (n1:1), which is stale; repaired before the read returned",
    )
    explanation = read.evidence.outcome.explanation
    assert (explanation["answers"]["n3"]["current"], explanation["repair"]) == (False, ["n3"])


def test_siblings_are_named_by_their_dots() -> None:
    cluster = ExplainedCluster()
    for node in ("n1", "n2"):
        cluster.write(node, node, blind=True, w=3)
    read = cluster.read("n1")
    assert read.rows["n1"] == ("yes", "returned 'n1' (n1:1) and 'n2' (n2:1)")
    assert "2 concurrent versions as siblings: n1:1 and n2:1." in read.prose


@pytest.mark.parametrize("has_facts", [True, False])
def test_expiry_is_told_from_deletion(has_facts: bool) -> None:
    def conclusion() -> str:
        evidence = cluster.read("n1").evidence
        return " ".join(explain_request(evidence if has_facts else evidence._replace(attempts=())))

    cluster = ExplainedCluster()
    assert "found no record" in conclusion()
    cluster.write("n1", "v", ttl_s=1)
    assert "the read found has expired" in conclusion()
    cluster.explain("delete", lambda client: client.delete(KEY))
    assert "The key was deleted" in conclusion()


def test_only_the_first_read_of_an_expired_linearizable_key_can_tell() -> None:
    nodes = tuple(map(NodeSpec, ("n1", "n2", "n3")))
    config = ClusterConfig(nodes=nodes, partitions=16, cluster_id="c", linearizable=("k",))
    cluster = ExplainedCluster(config=config)
    cluster.write("n1", "v", ttl_s=1)
    assert "The key has expired" in cluster.read("n1").prose
    assert "cannot tell whether it was deleted" in cluster.read("n1").prose


def test_a_read_that_misses_its_quorum_is_explained() -> None:
    cluster = ExplainedCluster()
    cluster.write("n1", "v", w=3)
    cluster.pause("n2")
    cluster.kill("n3")
    assert cluster.read("n1").rows == {
        "n1": ("yes", "returned 'v' (n1:1)"),
        "n2": ("no", "no response reached n1 before the deadline"),
        "n3": ("no", "not contacted, because n1 considers it unreachable"),
    }


def test_a_dot_has_the_same_number_in_its_row_and_in_the_result() -> None:
    """After a wipe, n1 counts under a new actor, which only the merged clock puts in order."""
    cluster = ExplainedCluster()
    cluster.write("n1", "first", w=3)
    cluster.kill("n1")
    cluster.wipe("n1")
    cluster.tap = lambda _, __, message: type(message).__module__ != repair_messages.__name__
    cluster.start("n1")
    cluster.run_for(DETECTION_S)
    cluster.client.put(KEY, "second", via="n1", w=1, blind=True)
    read = cluster.read("n1")
    assert "returned 'second' (n1:2)" in read.rows["n1"][1]


def test_a_local_read_does_not_blame_the_other_data_center() -> None:
    cluster = ExplainedCluster(dc="aab")
    cluster.kill("n3")
    assert "the consistency level" in cluster.read("n1", level="local").rows["n3"][1]


def test_values_are_shortened_and_escaped() -> None:
    cluster = ExplainedCluster()
    cluster.write("n1", "\x1b\n" + 100 * "x")
    assert cluster.read("n1").rows["n1"][1] == f"returned '\\x1b\\n{22 * 'x'}'... (n1:1)"


def test_rows_wrap_within_their_column() -> None:
    cluster = ExplainedCluster()
    make_n3_stale(cluster)
    lines = list(explain_request(cluster.read("n1", r=3).evidence, 60))
    table = [line for line in lines if line.startswith("  ")]
    assert max(map(len, table)) <= 60
    assert table[-1].index("by this read") > table[0].index("WHAT") - 1


# ------------------------------------------------------------ errors and advice


def test_an_error_blames_only_the_replica_that_is_down() -> None:
    cluster = ExplainedCluster(r=3, w=1)
    cluster.kill("n3")
    with pytest.raises(UnavailableError) as failure:
        cluster.client.put(KEY, "v", via="n1")
    assert "at most 2 of R=3 required replicas available (unavailable: n3)" in failure.value.message
    assert "`--context TOKEN`" in failure.value.hint
    cluster.client.put(KEY, "v", via="n1", blind=True)  # The advice works.


@pytest.mark.parametrize(("w", "is_advised"), [(1, True), (2, True), (3, False)])
def test_a_timed_out_put_is_advised_only_if_it_met_its_write_quorum(w: int, is_advised) -> None:
    cluster = ExplainedCluster(r=3, w=1)
    cluster.pause("n3")
    with pytest.raises(IndeterminateError) as failure:
        cluster.client.put(KEY, "v", via="n1", w=w)
    assert "from n3)" in failure.value.message
    assert (f"only W={w}" in failure.value.hint) == is_advised


def test_deletes_and_increments_are_not_advised_to_use_options_that_they_lack() -> None:
    cluster = ExplainedCluster(r=3, w=1)
    cluster.kill("n3")
    for request in (cluster.client.delete, cluster.client.increment):
        with pytest.raises(UnavailableError) as failure:
            request(KEY, via="n1")
        assert "--blind" not in failure.value.hint


@pytest.mark.parametrize(
    ("r", "options", "is_advised"),
    [(3, {}, True), (3, {"blind": True}, False), (3, {"w": 3}, False), (1, {}, False)],
)
def test_a_put_that_waited_for_r_is_told_the_faster_way(r: int, options, is_advised) -> None:
    write = ExplainedCluster(r=r, w=1).write("n1", "v", **options)
    assert ("--blind" in write.prose) == is_advised


def test_a_blocking_read_reports_the_quorum_that_it_needed() -> None:
    cluster = ExplainedCluster(r=1)
    cluster.pause("n3")
    with pytest.raises(UnavailableError, match=r"2 of 3 required replicas .*no response from n3"):
        cluster.client.get(KEY, via="n1", repair="blocking")


def test_a_blocking_read_whose_repair_fails_says_so() -> None:
    cluster = ExplainedCluster()
    make_n3_stale(cluster)
    cluster.kill("n2")
    cluster.tap = lambda _, __, message: not isinstance(message, ReplicaPut)
    with pytest.raises(UnavailableError, match="1 of 2 required replicas confirmed the result"):
        cluster.client.get(KEY, via="n1", repair="blocking")


def test_an_expired_version_does_not_show_that_the_key_has_expired() -> None:
    cluster = ExplainedCluster()
    cluster.write("n1", "old", w=3, ttl_s=1)
    cluster.isolate(["n1"])
    cluster.write("n1", "new", w=1, blind=True)
    prose = cluster.read("n2").prose
    assert "The newest data that the read found has expired" in prose
    assert "key has expired" not in prose


def test_a_response_that_follows_a_failure_is_not_blamed_for_it() -> None:
    cluster = ExplainedCluster(r=3, w=1)
    cluster.kill("n3")
    assert cluster.write("n1", "v").rows["n2"] == (
        "no",
        "returned no record; its response came after the request had failed",
    )


def test_a_node_that_rejects_a_request_at_once_is_not_called_slow_or_down() -> None:
    cluster = ExplainedCluster(5, mode="sloppy")
    _, fallbacks = cluster.ring.preference_list(cluster.ring.partition_of(KEY))
    cluster.isolate(fallbacks)
    cluster.run_for(DETECTION_S)
    increment = cluster.explain("increment", lambda client: client.increment(KEY, via=fallbacks[0]))
    assert "cannot reach any replica" in increment.evidence.outcome.message
    assert increment.lines == [
        "The increment was not applied.",
        "No node reported that it coordinated the increment.",
    ]


@pytest.mark.parametrize("operation", ["write", "increment"])
def test_a_request_that_was_sent_once_is_not_said_to_have_been_retried(operation) -> None:
    cluster = ExplainedCluster()
    slow_down(cluster, "n2", 0.5)
    slow_down(cluster, "n3", 0.5)
    cluster.driver.clock.after(0.2, lambda: cluster.kill("n1"))
    if operation == "write":
        request = cluster.write("n1", "v")
    else:
        request = cluster.explain(operation, lambda client: client.increment(KEY, via="n1"))
    assert isinstance(request.evidence.outcome, IndeterminateError)
    assert request.evidence.spans[0].attributes["kvctl.attempts"] == 1


def test_a_rejected_retry_does_not_say_that_nothing_was_stored() -> None:
    cluster = ExplainedCluster(5, mode="sloppy")
    primaries, fallbacks = cluster.ring.preference_list(cluster.ring.partition_of(KEY))
    cluster.tap = lambda _, receiver, __: receiver not in fallbacks
    write = cluster.write(fallbacks[0], "v")
    assert any(cluster.record(node).siblings for node in primaries)
    assert "the retry failed" in write.evidence.outcome.message
    assert "nothing was stored" not in write.evidence.outcome.message


def test_remote_acknowledgments_are_not_late_at_level_local():
    cluster = ExplainedCluster(dc="aaabbb")
    for node, delay_s in {"n2": 0.1, "n3": 0.1, "n6": 0.5}.items():
        slow_down(cluster, node, delay_s)  # n4 and n5 acknowledge before the response, n6 after it.
    write = cluster.write("n1", "v", level="local")
    check_surroundings(write)
    for node in ("n4", "n5", "n6"):
        counted, text = write.rows[node]
        assert counted == "no" and "too late" not in text and "only data center a counts" in text


def test_write_to_a_moving_range_needs_a_quorum_of_both_replica_sets():
    cluster = ExplainedCluster(3)
    member = msgspec.structs.replace(cluster.add_host("n4"), capacity=10.0)
    cluster.hold_change(Phase.PENDING, add=[member])
    write = cluster.write("n1", "v", blind=True)
    assert (
        "W=2 acknowledgments from the old replicas (n1, n2, n3) and 2 from the new" in write.prose
    )
    assert write.rows["n4"][1].startswith("incoming replica")


@pytest.mark.parametrize("ahead_ms", [-3_600_000, 3_600_000])
def test_expiry_is_not_attributed_to_a_clock_that_the_node_ignores(ahead_ms):
    cluster = ExplainedCluster(3)
    cluster.hosts["n1"].wall_ahead_ms = ahead_ms
    cluster.run_for(3)
    cluster.write("n2", "v", ttl_s=1)
    read = cluster.read("n1")
    assert "has expired" in read.prose
    check_surroundings(read)


def test_overlap_is_mentioned_only_if_a_read_could_miss_a_write():
    cluster = ExplainedCluster(4, mode="sloppy")
    first, second, third = cluster.ring.owners_of(cluster.ring.partition_of(KEY))
    assert "R+W" not in cluster.write(first, "v").prose + cluster.read(first).prose
    cluster.kill(second)
    assert "R+W" in cluster.read(first).prose
    cluster.kill(third)
    assert "R+W" in cluster.write(first, "w").prose
    assert "R+W" not in cluster.read(first, mode="strict").prose


@pytest.mark.parametrize("is_found", [False, True])
def test_unread_fallbacks_matter_if_a_key_or_a_replica_is_missing(is_found: bool) -> None:
    cluster = ExplainedCluster(5, mode="strict")
    coordinator, _, absent = cluster.ring.owners[cluster.ring.partition_of(KEY)]
    if is_found:
        cluster.write(coordinator, "old", w=3)
        cluster.kill(absent)
        cluster.run_for(0.1)
    assert "on fallback nodes" in cluster.read(coordinator).prose


def test_a_redirect_is_explained_and_is_not_a_retry() -> None:
    cluster = ExplainedCluster(5, mode="sloppy")
    primaries, fallbacks = cluster.ring.preference_list(cluster.ring.partition_of(KEY))
    for node in primaries:
        cluster.write(node, "old", w=3)
    cluster.isolate([primaries[0], fallbacks[0]])
    cluster.run_for(DETECTION_S)
    write = cluster.explain("write", lambda client: client.put(KEY, "new"))
    assert f"was redirected: {primaries[0]} reaches too few primary replicas" in write.prose
    assert write.rows[primaries[1]][0] == write.rows[primaries[2]][0] == "R and W"
    assert "more than one attempt" not in write.prose
