"""Tests that commands and the Python client behave consistently on every engine.

The tests share one three-node cluster per engine, and must leave it healthy. The Cassandra cluster
is used both by name and by URL. To reuse one that is already running, set
`KVCTL_TEST_CASSANDRA_CLUSTER` to its directory.
"""

import asyncio
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from typing import Any

import pytest

import kvctl
from kvctl.engine.base import EngineOptions
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.registry import open_engine
from kvctl.errors import ExitCode
from kvctl.extensions.cassandra.engine import CassandraEngine
from kvctl.manual.pages import page_source
from tests.cluster.engines.contract_clusters import (
    CASSANDRA_URL,
    LOCAL_CASSANDRA,
    TIMEOUT_S,
    Running,
    Subject,
)
from tests.support.waiting import wait_until

pytestmark = pytest.mark.usefixtures("no_open_driver_clusters")

by_url = pytest.mark.parametrize("cluster", [CASSANDRA_URL], indirect=True)


# ------------------------------------------------------------------ data


def test_a_value_is_stored_overwritten_and_deleted(cluster: Subject, key: str) -> None:
    assert cluster("get", key).code == ExitCode.NO
    assert cluster.document("put", key, "first")["coordinator"] in cluster.nodes
    cluster.ok("put", key, "-", stdin=b"\x00\xff\n")
    assert cluster.ok("get", key).stdout == b"\x00\xff\n"
    assert [version["enc"] for version in cluster.document("get", key)["siblings"]] == ["base64"]
    cluster.ok("del", key)
    assert cluster("get", key).code == ExitCode.NO


@pytest.mark.parametrize("cluster", [LOCAL_CASSANDRA], indirect=True)
def test_conditions_work_on_any_cassandra_key(cluster: Subject, key: str) -> None:
    assert cluster("put", key, "alice", "--if-value", "").code == ExitCode.NO
    cluster.ok("put", key, "alice", "--if-absent")
    refused = cluster("put", key, "bob", "--if-absent")
    assert refused.code == ExitCode.NO
    assert "current value: alice" in refused.stderr
    cluster.ok("put", key, "bob", "--if-value", "alice")
    assert cluster("del", key, "--if-value", "alice").code == ExitCode.NO
    assert cluster("del", key, "--if-revision", "1").code == ExitCode.USAGE
    assert cluster.ok("get", key).stdout == b"bob"
    cluster.ok("del", key, "--if-value", "bob")
    assert cluster("get", key).code == ExitCode.NO


@pytest.mark.parametrize("cluster", [LOCAL_CASSANDRA], indirect=True)
def test_a_conditional_write_with_a_ttl_expires_the_entire_row(cluster: Subject, key: str) -> None:
    with kvctl.connect(cluster.selector, timeout_s=TIMEOUT_S) as client:
        client.put(key, "permanent", if_absent=True)
        client.put(key, "temporary", if_value="permanent", ttl_s=1)
        wait_until(lambda: not client.get(key).found)
        assert not list(client.scan(key, keys_only=True))
        client.put(key, "next", if_absent=True)


def test_one_process_handles_many_commands_and_keys(cluster: Subject, key: str) -> None:
    keys = [f"{key}:{number}" for number in range(70)]
    script = "".join(f"put {name} old\nput -- {name} -\nget {name}\n" for name in keys)
    assert cluster.ok("batch", stdin=script.encode()).text == "-\n" * len(keys)
    cluster.ok("del", *keys[::2])
    result = cluster("get", *keys)
    assert result.code == ExitCode.NO
    assert result.text == "".join(f"{name}\t-\n" for name in keys[1::2])
    assert cluster.ok("get", keys[1], "--wait", "1m").text == "-"
    assert cluster("get", keys[0], "--wait", "10ms").code == ExitCode.TIMED_OUT
    cluster.ok("del", *keys)


def test_quorums_can_be_numbers_or_names(cluster: Subject, key: str) -> None:
    cluster.ok("put", key, "value", "-w", "all")
    for quorum in ("one", "QUORUM", "all", "2"):
        assert cluster.ok("get", key, "-r", quorum).stdout == b"value"
    for quorum in ("4", "most", "0"):
        assert cluster("get", key, "-r", quorum).code == ExitCode.USAGE


@pytest.mark.ci
def test_a_request_uses_the_chosen_coordinator(cluster: Subject, key: str) -> None:
    cluster.ok("put", key, "value")
    for node in cluster.nodes:
        assert cluster.document("get", key, "--via", node)["coordinator"] == node
    assert cluster("get", key, "--via", "n9").code == ExitCode.USAGE


def test_an_explanation_names_the_replicas(cluster: Subject, key: str) -> None:
    cluster.ok("put", key, "value")
    result = cluster.ok("get", key, "--explain", "-r", "all")
    assert result.stdout == b"value"
    assert all(node in result.stderr for node in cluster.nodes)


def test_loaded_records_are_scanned_and_dumped(cluster: Subject, key: str) -> None:
    records = [{"key": f"{key}:{number % 40:02}", "value": str(number)} for number in range(80)]
    cluster.ok("load", "-w", "all", stdin="\n".join(map(json.dumps, records)).encode())
    cluster.ok("del", f"{key}:00")
    expected = records[41:]  # The last record for a key wins.
    dumped = cluster.ok("dump", key, "--sort", "-r", "quorum").lines
    assert dumped == [{**record, "enc": "utf-8"} for record in expected]
    keys = cluster.ok("scan", key, "--keys-only").text.split()
    assert sorted(keys) == [record["key"] for record in expected]
    assert len(cluster.ok("scan", key, "--limit", "7").text.splitlines()) == 7


def test_the_python_client_reads_and_writes(
    cluster: Subject, key: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with kvctl.connect(cluster.selector, timeout_s=TIMEOUT_S) as client:
        client.put(key, "", w="all")
        assert client.get(key, r="one").value == b""
        assert [result.text for result in client.scan(key, r="quorum")] == [key]
        for invalid in ("most", 4):
            with pytest.raises(kvctl.InvalidRequestError):
                client.get(key, r=invalid)  # type: ignore[arg-type]
        with pytest.raises(kvctl.InvalidRequestError):
            client.put("", "value")
        client.delete(key, w="quorum")
    with pytest.raises(kvctl.InvalidRequestError):
        client.get(key)
    monkeypatch.setenv("KVCTL_CLUSTER", cluster.selector)
    with kvctl.connect(timeout_s=TIMEOUT_S) as client:
        assert not client.get(key).found
    assert cluster.command("get", key).code == ExitCode.NO


def run_the_manuals_asyncio_program(cluster: Subject) -> None:
    """Run the program that the `cassandra` page shows, which checks its own results."""
    [program] = re.findall(r"```python\n(.*?)```", page_source("cassandra"), re.DOTALL)
    environment = {**os.environ, "KVCTL_CLUSTER": cluster.selector}
    subprocess.run([sys.executable, "-c", program], env=environment, check=True)


@pytest.mark.ci
def test_one_asyncio_program_runs_on_every_engine(cluster: Subject) -> None:
    run_the_manuals_asyncio_program(cluster)


def test_an_asyncio_client_moves_between_event_loops(cluster: Subject, key: str) -> None:
    client = kvctl.connect_async(cluster.selector, timeout_s=TIMEOUT_S)
    keys = [f"{key}:{number}" for number in range(client.usual_in_flight + 1)]

    async def write() -> None:
        await asyncio.gather(*(client.put(each, each) for each in keys))

    async def read_and_delete() -> None:
        async with client:
            assert sorted([result.text async for result in client.scan(key)]) == sorted(keys)
            assert len([result async for result in client.scan(key, limit=7)]) == 7
            await asyncio.gather(*map(client.delete, keys))

    with closing(client):
        asyncio.run(write())
        asyncio.run(read_and_delete())
        with pytest.raises(kvctl.InvalidRequestError):
            asyncio.run(client.get(key))


# ------------------------------------------------------------------ faults, with any coordinator

FAULTS_OF_A_MINORITY = {
    "kill": (("kill", "n1"), ("start", "n1")),
    "pause": (("pause", "n1"), ("resume", "n1")),
    "partition": (("partition", "n1", "n2,n3"), ("heal",)),
}
"""Each fault and the command that undoes it. n1 is the first contact point of the URL."""
BRIEFLY = ("--timeout", "5s")
"""The timeout of a command that waits that long for a node that hangs."""


@pytest.mark.long
@pytest.mark.parametrize("fault", FAULTS_OF_A_MINORITY)
def test_a_majority_serves_every_request(cluster: Subject, key: str, fault: str) -> None:
    keys = [f"{key}:{number:02}" for number in range(30)]  # Some are routed to n1 first.
    records = "\n".join(json.dumps({"key": each, "value": "loaded"}) for each in keys)
    with kvctl.connect(cluster.selector, timeout_s=TIMEOUT_S) as connected_before:
        connected_before.put(key, "before", w="all")
        with cluster.broken(*FAULTS_OF_A_MINORITY[fault]):
            cluster.ok("wait", "noticed")
            views = cluster.document("gossip", *BRIEFLY)["views"]
            assert all(views[node][cluster.nodes[0]]["state"] != "up" for node in cluster.nodes[1:])
            cluster.ok("status", "--check-quorum", *BRIEFLY)

            cluster.ok("load", stdin=records.encode())
            cluster.ok("put", keys[0], "put")
            assert cluster.ok("get", keys[0]).stdout == b"put"
            cluster.ok("del", keys[0])
            assert sorted(cluster.ok("scan", f"{key}:", "--keys-only").text.split()) == keys[1:]
            assert len(cluster.ok("dump", f"{key}:").lines) == len(keys[1:])

            for each in keys:
                connected_before.put(each, "again")
                assert connected_before.get(each).value == b"again"
            assert len(list(connected_before.scan(f"{key}:"))) == len(keys)
            run_the_manuals_asyncio_program(cluster)


@pytest.mark.long
def test_without_a_majority_every_request_is_rejected(cluster: Subject, key: str) -> None:
    lock = f"lock:{key}"
    with cluster.broken(("partition", "n1", "n2", "n3")):
        cluster.ok("wait", "noticed")
        assert cluster("status", "--check-quorum").code != ExitCode.DONE
        for command in (
            ("put", key, "lost"),
            ("put", lock, "lost", "--if-absent"),
            ("del", key),
            ("get", key),
            ("scan", key, "--via", cluster.nodes[0]),  # A built-in scan would combine the sides.
        ):
            assert cluster(*command, *BRIEFLY).code == ExitCode.UNAVAILABLE, command
    assert cluster("get", key, "-r", "all").code == ExitCode.NO
    cluster.ok("put", lock, "first", "--if-absent")


@pytest.mark.parametrize("cluster", [LOCAL_CASSANDRA], indirect=True)
def test_the_minority_side_of_a_noticed_partition(cluster: Subject, key: str) -> None:
    with cluster.broken(("partition", "n1", "n2,n3")):
        cluster.ok("wait", "noticed")
        assert cluster("put", key, "lost", "--via", "n1").code == ExitCode.UNAVAILABLE
        cluster.ok("put", key, "kept")
        stale = cluster("get", key, "--via", "n1", "-r", "1", "--explain")
        assert stale.code == ExitCode.NO
        assert "never written" not in stale.stderr
        assert "`-r all`" in stale.stderr
        # The majority accepts the proposal, and only then finds too few replicas for the commit.
        at_commit = cluster("put", f"lock:{key}", "mine", "--if-absent", "-w", "all")
        assert at_commit.code == ExitCode.INDETERMINATE
        assert "current value: mine" in cluster("put", f"lock:{key}", "x", "--if-absent").stderr


# ------------------------------------------------------------------ inspection


def test_a_healthy_cluster_is_reported_as_healthy(cluster: Subject, key: str) -> None:
    cluster.ok("wait", "ready")
    all_up = dict.fromkeys(cluster.nodes, "up")
    status = cluster.document("status", "--check")
    assert {node["id"]: node["state"] for node in status["nodes"]} == all_up
    assert status["quorum"]["n"] == 3
    views = cluster.document("gossip")["views"]
    for node in cluster.nodes:
        assert {peer: view["state"] for peer, view in views[node].items()} == all_up
    shares = {owner["node"]: owner["share"] for owner in cluster.document("ring")["owners"]}
    assert shares == pytest.approx(dict.fromkeys(cluster.nodes, 1 / 3))
    assert sorted(cluster.document("where", key)["primaries"]) == sorted(cluster.nodes)
    assert cluster("wait", "seen", "n9=down").code == ExitCode.USAGE
    timed_out = cluster("wait", "seen", f"{cluster.nodes[0]}=down", "--timeout", "1ms")
    assert timed_out.code == ExitCode.TIMED_OUT


def test_a_partition_produces_hints_and_heals(cluster: Subject, key: str) -> None:
    n1, n2, n3 = cluster.nodes

    def queues(subject: Subject) -> set[tuple[str, str]]:
        return {(queue["holder"], queue["target"]) for queue in subject.document("hints")["queues"]}

    with cluster.broken(("isolate", "n3")):
        cluster.ok("wait", "seen", f"{n3}=down")
        cluster.ok("wait", "noticed")
        views = cluster.document("gossip")["views"]
        assert (views[n1][n2]["state"], views[n1][n3]["state"]) == ("up", "down")
        briefly = ("--timeout", "3s")
        assert cluster("put", key, "lost", "--via", n3, *briefly).code == ExitCode.UNAVAILABLE
        assert cluster("get", key, "-r", "all", *briefly).code == ExitCode.UNAVAILABLE
        cluster.ok("put", key, "kept", "--via", n1, "-w", "quorum")
        wait_until(lambda: queues(cluster) & {(n1, n3), (n2, n3)})
        # By URL, Cassandra may not list the hints yet. The manager of the nodes can see them.
        wait_until(lambda: queues(cluster.by_name) & {("n1", "n3"), ("n2", "n3")})
        assert cluster("wait", "hints=0", "--timeout", "1ms").code == ExitCode.TIMED_OUT
    cluster.ok("wait", "hints=0")
    assert cluster.document("hints")["total"] == 0
    assert cluster.ok("get", key, "--via", n3, "-r", "one").stdout == b"kept"


@pytest.mark.parametrize("cluster", ["builtin", LOCAL_CASSANDRA], indirect=True)
def test_a_killed_node_recovers_its_acknowledged_writes(cluster: Subject, key: str) -> None:
    """No hint or repair can hide a loss, because every replica acknowledged the write."""
    cluster.ok("put", key, "kept", "-w", "all")
    with cluster.broken(("kill", "n3"), undo=("start", "n3")):
        assert cluster.ok("get", key).stdout == b"kept"
    with cluster.broken(("isolate", "n3")):
        cluster.ok("wait", "noticed")
        assert cluster.ok("get", key, "--via", "n3", "-r", "one").stdout == b"kept"


@pytest.mark.parametrize("cluster", [LOCAL_CASSANDRA], indirect=True)
def test_repair_and_guards_follow_an_altered_keyspace(cluster: Subject) -> None:
    replication = "WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}"
    with closing(open_engine(EngineOptions(cluster.name))) as engine:
        assert isinstance(engine, CassandraEngine)
        connection = engine.connection
        execute = partial(connection.session.execute, timeout=TIMEOUT_S)
        execute(f"CREATE KEYSPACE app {replication % 1}")
        try:
            execute("CREATE TABLE app.rows (id int PRIMARY KEY)")
            for number in range(100):
                execute("INSERT INTO app.rows (id) VALUES (%s)", [number])
            assert "'app' has no other replica" in cluster("wipe", "n2").stderr
            execute(f"ALTER KEYSPACE app {replication % 2}")
            assert "`kvctl repair` has not run" in cluster("wipe", "n2").stderr
            assert cluster("merkle", "n1", "n2", "-o", "json").document["state"] == "different"
            cluster.ok("repair")
            for host in connection.hosts().values():
                assert execute("SELECT count(*) FROM app.rows", host=host).one() == (100,)
            assert engine.members().cost(MembershipChange(leaving=("n2",))).partitions == 0
        finally:
            execute("DROP KEYSPACE app")


@pytest.mark.parametrize("cluster", [LOCAL_CASSANDRA], indirect=True)
def test_the_views_and_storage_commands_cover_other_keyspaces(cluster: Subject) -> None:
    named = kvctl.Cluster(name=cluster.name)
    with closing(open_engine(EngineOptions(cluster.name))) as engine:
        assert isinstance(engine, CassandraEngine)
        execute = partial(engine.connection.session.execute, timeout=TIMEOUT_S)
        strategy = "{'class': 'SimpleStrategy', 'replication_factor': 1}"
        execute(f"CREATE KEYSPACE shop WITH replication = {strategy}")
        try:
            execute("CREATE TABLE shop.orders (id int, region text, PRIMARY KEY ((id, region)))")
            execute("INSERT INTO shop.orders (id, region) VALUES (7, 'eu')")
            [token] = execute("SELECT token(id, region) FROM shop.orders").one()
            place = named.where("7:eu", keyspace="shop")
            assert (place.keyspace, place.token) == ("shop", str(token))
            [replica] = place.primaries
            [flushed] = named.flush(replica, timeout_s=TIMEOUT_S).nodes
            assert flushed.sstables > flushed.sstables_before
            assert list(named.directory.node(replica).glob("data/shop/orders-*/*-Data.db"))

            ring = cluster.document("ring", "--keyspace", "SHOP")
            assert (ring["keyspace"], ring["owners"][0]["replicas"]) == ("shop", 4)
            status = cluster.document("status", "--keyspace", "shop")
            assert (status["quorum"]["n"], status["unavailable"]) == (1, [])
            assert cluster("ring", "--keyspace", "absent").code == ExitCode.USAGE
            with cluster.broken(("isolate", "n3")):
                status = named.status()
            assert status.keyspace == "kvctl"
            assert [(found.keyspace, found.unreachable) for found in status.unavailable] == [
                ("shop", ("n3",))
            ]
        finally:
            execute("DROP KEYSPACE shop")


@pytest.mark.ci
@pytest.mark.parametrize("cluster", ["builtin"], indirect=True)
def test_only_cassandra_has_keyspaces(cluster: Subject) -> None:
    assert cluster("where", "k", "--keyspace", "shop").code == ExitCode.USAGE
    assert cluster.document("status").keys().isdisjoint({"keyspace", "unavailable"})
    with pytest.raises(kvctl.InvalidRequestError, match="keyspaces"):
        kvctl.Cluster(name=cluster.name).where("k", keyspace="shop")


# ------------------------------------------------------------------ Cassandra by URL


@by_url
def test_a_write_timeout_is_indeterminate(cluster: Subject, key: str) -> None:
    """Gossip flows through n2, so n1 still considers n3 up and sends it the write."""
    with cluster.broken(("link", "n1>n3", "--drop")):
        result = cluster("put", key, "value", "-w", "all", "--via", cluster.nodes[0])
        assert result.code == ExitCode.INDETERMINATE
    assert cluster.ok("get", key, "-r", "all").stdout == b"value"


@by_url
def test_inspection_continues_while_a_node_hangs(cluster: Subject) -> None:
    n1, n2, n3 = cluster.nodes
    with cluster.broken(("pause", "n3"), undo=("resume", "n3")):
        nodes = cluster.document("status", "--timeout", "3s")["nodes"]
        states = {node["id"]: node["state"] for node in nodes}
        assert states == {n1: "up", n2: "up", n3: "unresponsive"}
        assert [node["hints"] for node in nodes if node["id"] == n3] == [None]
        assert cluster.document("hints", "--timeout", "3s")["silent"] == [n3]


@by_url
def test_reads_and_inspection_create_no_keyspace(cluster: Subject, key: str) -> None:
    url = f"{cluster.selector.rpartition('/')[0]}/absent"
    absent = cluster._replace(selector=url)
    for command in (("status",), ("ring",), ("where", key), ("gossip",), ("hints",)):
        absent.ok(*command)
    assert absent("dump").code == ExitCode.USAGE
    assert absent("get", key).code == ExitCode.NO
    assert "keyspace 'absent' does not exist" in absent.ok("ring").stderr


@by_url
def test_the_first_write_creates_the_keyspace(cluster: Subject, key: str) -> None:
    url = f"{cluster.selector.rpartition('/')[0]}/fresh"
    with closing(CassandraEngine(EngineOptions(url))) as engine:
        try:
            with kvctl.connect(url, timeout_s=TIMEOUT_S) as reader:
                assert not reader.get(key).found
                assert "CREATE TABLE" in cluster._replace(selector=url).ok("put", key, "v").stderr
                assert reader.get(key).value == b"v"
        finally:
            engine.connection.session.execute("DROP KEYSPACE IF EXISTS fresh", timeout=TIMEOUT_S)


@by_url
def test_a_snapshot_counts_requests(cluster: Subject, key: str) -> None:
    n1 = cluster.nodes[0]
    with closing(CassandraEngine(EngineOptions(cluster.selector))) as engine:
        before = engine.inspector().snapshot(timeout_s=TIMEOUT_S).nodes[n1]
        cluster.ok("put", key, "value", "--via", n1)
        after = engine.inspector().snapshot(timeout_s=TIMEOUT_S).nodes[n1]
    assert before.writes
    assert after.writes
    assert after.writes.total > before.writes.total
    assert None not in (after.repairs, after.validations)


@pytest.mark.parametrize("cluster", [LOCAL_CASSANDRA, CASSANDRA_URL], indirect=True)
def test_a_survey_covers_every_node_and_the_entire_ring(cluster: Subject) -> None:
    with closing(open_engine(EngineOptions(cluster.selector))) as engine:
        survey = engine.survey()
    assert {node.id for node in survey.status.nodes} == survey.reports.keys() == {*cluster.nodes}
    assert sum(part.fraction for part in survey.ranges) == pytest.approx(1)
    assert {part.replicas[0] for part in survey.ranges} == {*cluster.nodes}


@by_url
def test_check_partitions_only_a_local_cluster(cluster: Subject) -> None:
    check = ("check", "--faults", "partition", "--time", "5s", "--own-keys", "--rate", "40")
    refused = cluster(*check)
    assert refused.code == 2
    assert "does not support partition faults" in refused.stderr
    # The verdict is valid only if the partition blocked some traffic.
    cluster.by_name.ok(*check, "--demand", "recency,durability")
    assert cluster.by_name.document("faults")["faults"] == []


@by_url
def test_unknown_values_are_null(cluster: Subject, key: str) -> None:
    status = cluster.document("status")
    assert status["epoch"] is None
    assert {(node["pid"], node["keys"]) for node in status["nodes"]} == {(None, None)}
    n1, n2, _ = cluster.nodes
    assert cluster.document("gossip")["views"][n1][n2].keys() == {
        "state",
        "generation",
        "heartbeat",
    }
    assert cluster.document("put", key, "value")["acked"] is None


@by_url
def test_an_explanation_is_the_query_trace(cluster: Subject, key: str) -> None:
    cluster.ok("put", key, "value")
    trace = cluster.document("get", key, "--explain")["trace"]
    assert trace["level"] == "QUORUM"
    assert trace["events"]
    assert {event["node"] for event in trace["events"]} <= set(cluster.nodes)


@by_url
def test_siblings_are_rejected_rather_than_dropped(cluster: Subject, key: str) -> None:
    record = {"key": key, "siblings": [{"value": "a"}, {"value": "b"}]}
    result = cluster("load", stdin=json.dumps(record).encode())
    assert result.code == ExitCode.NO
    assert "2 siblings" in result.stderr
    with kvctl.connect(cluster.selector) as client:
        with pytest.raises(kvctl.InvalidRequestError, match="causal contexts"):
            client.put(key, "value", context="token")
        assert not client.get(key).found


# ------------------------------------------------------------------ faults on CQL connections


@pytest.mark.long
def test_a_cassandra_driver_sees_a_delay_a_lost_reply_and_a_reset(cassandra: Running) -> None:
    from cassandra import OperationTimedOut
    from cassandra.cluster import Cluster as Driver
    from cassandra.cluster import NoHostAvailable

    cluster = kvctl.Cluster(name=cassandra.name, home=cassandra.home)
    cluster.wait("ready", timeout_s=TIMEOUT_S)
    ports = [spec.client_port for spec in cluster.config.nodes]
    insert = "INSERT INTO kvctl.client_faults (key) VALUES (%s)"
    select = "SELECT key FROM kvctl.client_faults WHERE key = %s"

    @contextmanager
    def connect() -> Iterator[Any]:
        """Yield a session that is given one node, and discovers the others."""
        with Driver(["127.0.0.1"], port=ports[0], connect_timeout=TIMEOUT_S) as driver:
            yield driver.connect(wait_for_all_pools=True)

    with connect() as session:
        hosts = session.cluster.metadata.all_hosts()
        assert sorted(host.endpoint.port for host in hosts) == sorted(ports)
        session.execute(
            "CREATE TABLE kvctl.client_faults (key text PRIMARY KEY)", timeout=TIMEOUT_S
        )
        with cluster.link("client<>*", delay="300ms"):
            for host in hosts:
                with pytest.raises(OperationTimedOut):
                    session.execute(select, ["delayed"], host=host, timeout=0.5)
            session.execute(insert, ["delayed"], timeout=TIMEOUT_S)
        with cluster.link("*>client", drop=True):
            for host in hosts:
                with pytest.raises(OperationTimedOut):
                    session.execute(insert, [f"lost {host}"], host=host, timeout=0.5)
            assert [node.state for node in cluster.status(timeout_s=30).nodes] == ["up"] * 3
            cluster.wait("ready", timeout_s=TIMEOUT_S)
    was_reset = pytest.raises(NoHostAvailable, match="reset by peer")
    with connect() as session, cluster.link("*>client", reset=True), was_reset:
        session.execute(insert, ["reset"], timeout=TIMEOUT_S)
    with connect() as session:
        for key in ("delayed", "reset", *(f"lost {host}" for host in hosts)):
            wait_until(lambda key=key: session.execute(select, [key]).one())
        session.execute("DROP TABLE kvctl.client_faults", timeout=TIMEOUT_S)
    with cluster.client(timeout_s=TIMEOUT_S) as client:
        client.put("client-faults", b"before")
        with cluster.link("*>client", reset=True), pytest.raises(kvctl.IndeterminateError):
            client.put("client-faults", b"after")
    with cluster.client(timeout_s=TIMEOUT_S) as client:
        wait_until(lambda: client.get("client-faults").value == b"after")
