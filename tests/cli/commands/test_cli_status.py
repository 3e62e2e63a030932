"""Tests of what `kvctl status` says that clients can do, on simulated nodes."""

from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kvctl.demos.command_executor import CommandResult, run_on_engine
from kvctl.engine.problems import ProblemKind
from kvctl.engine.reports import describe_unavailable
from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl.schemas.cluster import UnavailableKeyspace
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import CLIENT, LinkFault
from tests.unit.health.injected_faults import between


def cluster(*steps: str, nodes: int = 3) -> LabEngine:
    return LabEngine(Run(parse_settings(["partitions=16", f"nodes={nodes}"]), steps))


def status(engine: LabEngine, *options: str) -> CommandResult:
    return run_on_engine(engine, ["status", *options], b"")


def availability(engine: LabEngine, *options: str) -> object:
    return status(engine, "-o", "json", *options).document(["-o", "json"]).get("availability")


def document(readable: float, writable: float, *problems: str) -> dict[str, object]:
    return {"readable": readable, "writable": writable, "problems": [*problems], "caveats": []}


def with_fault(engine: LabEngine, **effect: object) -> LabEngine:
    """Make the engine report a fault on the link from the clients to each node, and back."""
    links = [link for name in engine.config.names for link in ((CLIENT, name), (name, CLIENT))]
    fault = LinkFault(**{"id": "f1", "kind": "link", "links": tuple(links)} | effect)
    engine.faults = lambda: (fault,)
    return engine


def test_a_healthy_cluster_gets_no_extra_line_or_request() -> None:
    engine = cluster()
    checked = status(engine, "--check-quorum")
    assert (checked.code, checked.stderr, availability(engine, "--check-quorum")) == (0, "", None)
    engine.ring = Mock(side_effect=AssertionError)
    assert (status(engine).stderr, availability(engine)) == ("", None)


def test_a_tolerated_failure_leaves_all_keys_available() -> None:
    engine = cluster("crash n1")
    assert status(engine).stderr == "all keys are available\n"
    assert availability(engine) == document(1, 1)


def test_the_reported_shares_follow_from_the_replicas_that_are_left() -> None:
    engine = cluster("crash n1", "crash n2", nodes=5)
    owners = engine.ring(timeout_s=1).partition_map.owners
    lost = sum({"n1", "n2"} <= set(replicas) for replicas in owners) / len(owners)
    problem = f"no read quorum in {lost:.0%} of the token ranges"
    assert availability(engine) == document(1 - lost, 1, problem)
    result = status(engine)
    assert result.code == 0
    assert result.stderr.splitlines() == [
        problem,
        f"clients can read {1 - lost:.0%} of keys; all writes have a quorum",
    ]
    assert status(engine, "-q").stderr == ""
    assert status(engine, "--check-quorum").code == 1


def test_corruption_is_reported_although_every_node_is_up() -> None:
    engine = cluster()
    report = engine.status(timeout_s=1)
    nodes = list(report.nodes)
    for index in (0, 1):
        snapshot = nodes[index].snapshot
        storage = replace(snapshot.storage, corrupt_sstables=1)
        nodes[index] = replace(
            nodes[index], snapshot=replace(snapshot, state="corrupt", storage=storage)
        )
    engine.status = Mock(return_value=replace(report, nodes=tuple(nodes)))
    stderr = status(engine).stderr
    assert "may have no read quorum: corrupt SSTables on n1, n2" in stderr
    assert "all keys are available" not in stderr


def test_linearizable_keys_are_described_apart_from_plain_ones() -> None:
    settings = parse_settings(["partitions=16", "nodes=5", "linearizable=lock:"])
    stderr = status(LabEngine(Run(settings, ("crash n1", "crash n2")))).stderr
    assert "no majority for linearizable keys" in stderr and "% of plain keys" in stderr


def test_no_responding_node_means_no_quorum() -> None:
    engine = cluster("crash n1", "crash n2", "crash n3")
    assert availability(engine) == document(0, 0, "no quorum: no node is responding")


def test_each_side_of_a_partition_is_described() -> None:
    engine = with_fault(cluster(), drop=True, links=(("n1", "n2"), ("n1", "n3")))
    assert "side n2,n3 can read and write 100% of keys, side n1 0%" in status(engine).stderr
    assert status(engine, "--check-quorum").code == 0


@pytest.mark.parametrize(
    ("effect", "sentence", "code"),
    [
        ({"delay_ms": 3000}, "at least 6s, and the default timeout is 5s", 1),
        ({"delay_ms": 2500}, "client links to n1,n2,n3 are too slow", 1),
        ({"drop": True}, "clients are cut off from n1,n2,n3", 1),
        ({"delay_ms": 50}, "all keys are available", 0),
        ({"delay_ms": 51}, "requests may fail because f1 delays messages", 0),
        ({"reset": True, "first": 2}, "requests may fail because f1 loses some messages", 0),
    ],
)
def test_a_client_link_is_not_blamed_on_the_quorums(
    effect: dict[str, object], sentence: str, code: int
) -> None:
    engine = with_fault(cluster(), **effect)
    stderr = status(engine).stderr
    assert sentence in stderr and "quorum" not in stderr and "more requests" not in stderr
    checked = status(engine, "--check-quorum")
    assert (checked.code, checked.stderr.count("warning:")) == (code, code)
    assert status(engine, "--check").code == code


@pytest.mark.parametrize("effect", ["drop", "reset"])
def test_keys_are_not_called_available_while_some_nodes_cannot_reply_to_clients(effect) -> None:
    links = (("n1", CLIENT), ("n2", CLIENT))
    engine = with_fault(cluster(), links=links, **{effect: True})
    assert status(engine).stderr.endswith("requests may fail because f1 cuts client links\n")
    checked = status(engine, "--check")
    assert checked.stderr.endswith("--check failed: clients are cut off from n1,n2\n")
    assert (checked.code, status(engine, "--check-quorum").code) == (1, 0)


@pytest.mark.parametrize("error", [ClusterUnreachableError, InvalidRequestError])
def test_a_ring_that_cannot_be_fetched_fails_only_a_check(error: type[Exception]) -> None:
    engine = cluster("crash n1")
    engine.ring = Mock(side_effect=error("no response"))
    assert (status(engine).code, availability(engine)) == (0, None)
    checked = status(engine, "--check-quorum")
    assert (checked.code, checked.stderr) == (1, "warning: cannot fetch the ring: no response\n")


def test_a_check_waits_longer_for_a_busy_node() -> None:
    engine = cluster("crash n1")
    engine.ring, engine.status = Mock(wraps=engine.ring), Mock(wraps=engine.status)

    def timeouts_s(*options: str) -> list[float]:
        status(engine, *options)
        return [query.call_args.kwargs["timeout_s"] for query in (engine.status, engine.ring)]

    assert timeouts_s() == [1, 1]
    assert timeouts_s("--check") == timeouts_s("--check-quorum") == [3, 3]
    assert timeouts_s("--check", "--timeout", "2s") == [2, 2]


def test_a_share_is_called_an_upper_bound_beside_a_slow_link() -> None:
    engine = with_fault(cluster("crash n1", "crash n2", nodes=5), delay_ms=700)
    summary = status(engine).stderr.splitlines()[-1]
    assert summary.startswith("clients can read at most ") and "have a quorum" not in summary
    assert summary.endswith("more requests may fail because f1 delays messages")
    assert availability(engine)["caveats"] == ["f1 delays messages"]


def after_unlisted_cut(*links: tuple[str, str]) -> LabEngine:
    """Return five nodes that have noticed a cut of which the list of faults says nothing."""
    run = Run(parse_settings(["partitions=16", "nodes=5"]), ())
    run.cluster.cut.update(links)
    run.cluster.run_for(8)
    engine = LabEngine(run)
    engine.faults = tuple
    return engine


@pytest.mark.slow
@pytest.mark.parametrize(
    ("links", "sentence"),
    [
        ([("n1", "n2")], "n1 cannot reach n2"),
        ([("n1", "n2"), ("n2", "n1")], "n1 and n2 cannot reach each other"),
        (
            between(["n1", "n2"], ["n3", "n4", "n5"]).links,
            "network partition: n1,n2 and n3,n4,n5 cannot reach each other",
        ),
        (
            [(name, "n1") for name in ("n2", "n3", "n4", "n5")],
            "network partition: n2,n3,n4,n5 cannot reach n1",
        ),
    ],
    ids=["one way", "both ways", "partition", "inward"],
)
def test_a_cut_is_described_from_the_reports_of_the_nodes(links, sentence: str) -> None:
    engine = after_unlisted_cut(*links)
    checked = status(engine, "--check")
    assert (checked.code, checked.stderr.splitlines()[0]) == (1, sentence)
    as_json = status(engine, "-o", "json")
    assert as_json.stderr == ""
    assert as_json.document(["-o", "json"])["unreachable_links"] == [[*link] for link in links]


def test_a_failed_check_says_why() -> None:
    engine = cluster("crash n1", "crash n2", "pause n3", nodes=5)
    result = status(engine, "--check")
    assert result.code == 1
    reasons = "--check failed: n1,n2 are dead; n3 is paused; no read quorum in "
    assert result.stderr.splitlines()[-1].startswith(reasons)
    assert "--check failed" not in status(engine).stderr
    engine = cluster()
    split = ProblemKind.SPLIT(nodes=("n1",), newest="n2")
    engine.status = Mock(return_value=engine.status(timeout_s=1).with_problems(split))
    assert f"--check failed: {split.summary}" in status(engine, "--check").stderr


@pytest.mark.parametrize("check", ["--check", "--check-quorum"])
def test_json_output_has_the_reasons_only_in_its_document(check: str) -> None:
    result = status(cluster("crash n1", "crash n2"), check, "-o", "json")
    assert (result.code, result.stderr) == (1, "")


@pytest.mark.parametrize("option", ["--check", "--check-quorum"])
def test_watch_rejects_a_check(option: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kvctl.cli.commands.status.time", Mock(sleep=Mock(side_effect=EOFError)))
    result = status(cluster(), "--watch", option)
    assert (result.code, option in result.stderr) == (2, True)


OUTAGE = UnavailableKeyspace(
    keyspace="shop", replication_factor=1, no_quorum=0.3, no_replica=0.3, unreachable=("n1",)
)


@pytest.mark.parametrize(
    ("crashed", "outages", "code"),
    [("n1", (OUTAGE,), 1), ("n1 n2", (), 0), ("n1 n2 n3", (), 1)],
)
def test_an_engine_that_reports_its_own_outages_decides_the_check(
    crashed: str, outages: tuple[UnavailableKeyspace, ...], code: int
) -> None:
    engine = cluster(*(f"crash {name}" for name in crashed.split()))
    engine.status = Mock(return_value=replace(engine.status(timeout_s=1), unavailable=outages))
    assert (status(engine, "--check-quorum").code, availability(engine)) == (code, None)


@pytest.mark.parametrize(
    ("outages", "marks_down", "problems"),
    [
        ((), (), []),
        ((OUTAGE,), (), [describe_unavailable(OUTAGE)]),
        ((), ("n2",), ["n2 cannot reach n1"]),
    ],
)
def test_the_check_needs_no_snapshots(outages, marks_down, problems: list[str]) -> None:
    engine = cluster()
    report = engine.status(timeout_s=1)
    first, *others = (replace(node, snapshot=None) for node in report.nodes)
    nodes = (replace(first, marks_down=marks_down), *others)
    engine.status = Mock(return_value=replace(report, nodes=nodes, unavailable=outages))
    result = status(engine, "--check", "-o", "json")
    assert (result.code, result.document(["-o", "json"])["problems"]) == (len(problems), problems)
