"""Tests of an application's settings and schema on a real Cassandra node of each series."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

import kvctl
from kvctl.engine.up_options import UpOptions
from kvctl.extensions.cassandra.local.install import RELEASES, find_jars
from kvctl.extensions.cassandra.local.requirements import check_driver, find_java
from tests.cli.cli_run import Command

pytestmark = pytest.mark.slow

SETTINGS = {
    "materialized_views_enabled": True,
    "user_defined_functions_enabled": True,
    "authenticator": "PasswordAuthenticator",
    "authorizer": "CassandraAuthorizer",
}
SCHEMA = """\
CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3};
USE shop;  -- more replicas than nodes; as in production
CREATE TABLE items (id int PRIMARY KEY, name text);
CREATE MATERIALIZED VIEW by_name AS SELECT * FROM items
    WHERE name IS NOT NULL AND id IS NOT NULL PRIMARY KEY (name, id);
CREATE FUNCTION twice(x int) CALLED ON NULL INPUT RETURNS int LANGUAGE java
    AS $$ int y = x; return 2 * y; $$;
CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'a;b';
GRANT SELECT ON KEYSPACE shop TO app;
INSERT INTO items (id, name) VALUES (21, 'a;b');
"""


def skip_unless_installed(version: str) -> None:
    try:
        check_driver()
        find_java(version)
        if find_jars(version) is None:
            pytest.skip(f"run `python -m kvctl.extensions.cassandra.local.install {version}` first")
    except (kvctl.NodeStartError, kvctl.InvalidRequestError) as error:
        pytest.skip(error.message)


@pytest.fixture(
    scope="module", params=[pytest.param(release, marks=pytest.mark.long) for release in RELEASES]
)
def cluster(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[kvctl.Cluster]:
    version = request.param
    skip_unless_installed(version)
    schema = tmp_path_factory.mktemp("schema") / "shop.cql"
    schema.write_text(SCHEMA)
    options = {"cassandra_version": version, "settings": SETTINGS, "schema": schema}
    with kvctl.Cluster(1, engine="cassandra", timeout_s=120, **options) as running:
        with connect(running) as session:
            [(release,)] = session.execute("SELECT release_version FROM system.local")
            assert release.startswith(version)
        yield running


@contextmanager
def connect(cluster: kvctl.Cluster, *login: str) -> Iterator[Any]:
    from cassandra.auth import PlainTextAuthProvider
    from cassandra.cluster import Cluster

    variables = cluster.environment()
    login = login or (variables["CASSANDRA_USERNAME"], variables["CASSANDRA_PASSWORD"])
    with Cluster(
        [variables["CQLSH_HOST"]],
        port=int(variables["CQLSH_PORT"]),
        auth_provider=PlainTextAuthProvider(*login),
    ) as driver:
        session = driver.connect()
        session.default_timeout = 60
        yield session


def contents(session: Any) -> list[list[Any]]:
    queries = ("DESCRIBE SCHEMA", "LIST ROLES", "SELECT * FROM shop.by_name")
    return [list(session.execute(query)) for query in queries]


@pytest.mark.ci(even_if_long=True)
def test_views_functions_and_passwords_work(cluster: kvctl.Cluster) -> None:
    from cassandra.cluster import NoHostAvailable

    with connect(cluster, "app", "a;b") as session:
        assert list(session.execute("SELECT * FROM shop.by_name")) == [("a;b", 21)]
    with pytest.raises(NoHostAvailable, match="password"), connect(cluster, "app", "wrong"):
        pass
    with connect(cluster) as session:
        assert list(session.execute("SELECT shop.twice(id) FROM shop.items")) == [(42,)]
        session.execute("ALTER ROLE cassandra WITH PASSWORD = 'changed'")
    with cluster.client() as client:
        client.put("k", b"v")
        assert client.get("k").value == b"v"


@pytest.mark.parametrize(
    "changes",
    [
        [
            "INSERT INTO shop.items (id, name) VALUES (21, 'overwritten')",
            "CREATE TYPE shop.point (x int)",
            'CREATE TABLE shop."Extra" (k int PRIMARY KEY, v frozen<point>)',
            'CREATE INDEX ON shop."Extra" (v)',
            "CREATE ROLE extra",
        ],
        ["DROP KEYSPACE kvctl", "ALTER TABLE shop.items ADD price int"],
    ],
    ids=["additions", "alterations"],
)
def test_a_reset_returns_to_the_schema(cluster: kvctl.Cluster, changes: list[str]) -> None:
    with connect(cluster) as session:
        before = contents(session)
        for change in changes:
            session.execute(change)
        cluster.reset()
        assert contents(session) == before


@pytest.mark.parametrize("clients", ["1", "2"])
def test_bench_logs_in_verifies_its_writes_and_deletes_them(
    cluster: kvctl.Cluster, clients: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    run = Command(monkeypatch)
    monkeypatch.setenv("KVCTL_HOME", cluster.environment()["KVCTL_HOME"])
    options = f"--time 1s --keys 20 --workload mixed --verify -r all --clients {clients} -o json"
    outcome = run("-c", cluster.name, "bench", "--interval=300ms", *options.split())
    assert outcome.code == 0, outcome.stderr
    assert sum(row["ops"] for row in outcome.document["intervals"]) >= outcome.document["ops"] > 0
    assert (outcome.document["errors"], outcome.document["lost"]) == (0, 0)
    assert run("-c", cluster.name, "dump", "bench/").stdout == b""


def test_a_reset_without_a_schema_survives_a_dropped_keyspace(cluster: kvctl.Cluster) -> None:
    with connect(cluster) as session:
        session.execute("DROP KEYSPACE kvctl")
        kvctl.Cluster(name=cluster.name, home=cluster.home).reset()
        for table in ("kvctl.records", "shop.items"):
            assert not list(session.execute(f"SELECT * FROM {table}"))


def test_a_corrected_file_continues_from_the_line_of_its_error(
    cluster: kvctl.Cluster, tmp_path: Any
) -> None:
    path = tmp_path / "more.cql"
    text = "CREATE TYPE a (x int);\n\nCREATE TYPE b (\n  x int{}\n);"
    path.write_text(text.format(" int"))
    with pytest.raises(kvctl.InvalidRequestError, match=r"more\.cql, line 4: "):
        cluster.up(UpOptions(schema=path))
    path.write_text(text.format(""))
    for _ in range(2):
        cluster.up(UpOptions(schema=path))
    with connect(cluster) as session:
        assert set(session.cluster.metadata.keyspaces["kvctl"].user_types) == {"a", "b"}


def test_a_setting_that_cassandra_refuses_is_not_saved(cluster: kvctl.Cluster) -> None:
    state = cluster.directory.path / "cassandra.json"
    before = state.read_bytes()
    with pytest.raises(kvctl.ConfigError, match="no setting 'concurent_reads'") as raised:
        cluster.change_settings({"concurrent_writes": 8, "concurent_reads": 8})
    assert "`concurrent_reads`" in raised.value.hint
    assert state.read_bytes() == before
