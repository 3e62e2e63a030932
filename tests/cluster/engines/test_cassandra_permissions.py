"""The engine contract by URL, on a Cassandra cluster that enforces permissions as in production.

Roles are read at Cassandra's default level, so a node without a quorum can check no login or
permission. The contract's tests that query such a node, or create a keyspace, do not apply.
"""

from collections.abc import Callable, Iterator

import pytest

import kvctl
from kvctl.errors import ExitCode
from tests.cluster.engines import test_engine_contract as contract
from tests.cluster.engines.contract_clusters import (
    CASSANDRA_URL,
    TIMEOUT_S,
    Running,
    Subject,
    skip_without_cassandra,
    three_nodes_of,
)
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.usefixtures("no_open_driver_clusters"),
    pytest.mark.parametrize("cluster", [CASSANDRA_URL], indirect=True),
]

SETTINGS = {
    "authenticator": "PasswordAuthenticator",
    "authorizer": "CassandraAuthorizer",
    "auth_read_consistency_level": "LOCAL_QUORUM",
}
ROLES = """
CREATE ROLE app WITH LOGIN = true AND PASSWORD = 'secret';
GRANT SELECT ON kvctl.records TO app;
GRANT MODIFY ON kvctl.records TO app;
CREATE ROLE operator WITH LOGIN = true AND PASSWORD = 'secret';
GRANT app TO operator;
GRANT SELECT ON KEYSPACE system_views TO operator;
"""


@pytest.fixture(scope="module")
def cassandra(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    skip_without_cassandra()
    schema = tmp_path_factory.mktemp("schema") / "roles.cql"
    schema.write_text(ROLES)
    home = tmp_path_factory.mktemp("secured")
    with three_nodes_of("cassandra", home, settings=SETTINGS, schema=schema) as running:
        yield running


@pytest.fixture(autouse=True)
def login(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CASSANDRA_USERNAME", "app")
    monkeypatch.setenv("CASSANDRA_PASSWORD", "secret")


def as_operator(cluster: Subject) -> Subject:
    return cluster._replace(selector=cluster.selector.replace("://", "://operator@"))


@pytest.mark.parametrize(
    "check",
    [
        contract.test_a_value_is_stored_overwritten_and_deleted,
        contract.test_conditions_work_on_any_cassandra_key,
        contract.test_quorums_can_be_numbers_or_names,
        contract.test_a_request_uses_the_chosen_coordinator,
        contract.test_loaded_records_are_scanned_and_dumped,
        contract.test_an_asyncio_client_moves_between_event_loops,
        contract.test_an_explanation_is_the_query_trace,
    ],
)
def test_data_needs_only_select_and_modify(
    cluster: Subject, key: str, check: Callable[[Subject, str], None]
) -> None:
    check(cluster, key)


def test_inspection_also_needs_the_virtual_tables(cluster: Subject, key: str) -> None:
    assert cluster("gossip").code == ExitCode.USAGE
    contract.test_a_healthy_cluster_is_reported_as_healthy(as_operator(cluster), key)


def test_a_denial_suggests_a_grant(cluster: Subject, key: str) -> None:
    denied = cluster._replace(selector=f"{cluster.selector}_absent")("put", key, "value")
    assert (denied.code, "GRANT" in denied.stderr) == (ExitCode.UNAVAILABLE, True)


def test_a_majority_serves_every_request(cluster: Subject, key: str) -> None:
    contract.test_a_majority_serves_every_request(as_operator(cluster), key, "partition")


def test_a_client_uses_every_node_after_a_full_restart(cluster: Subject, key: str) -> None:
    with kvctl.connect(cluster.selector, timeout_s=TIMEOUT_S) as client:

        def read(via: str | None = None) -> object:
            try:
                return client.get(key, via=via).value
            except (kvctl.ClusterUnreachableError, kvctl.UnavailableError) as error:
                return error.message

        client.put(key, "kept")
        cluster.by_name.ok("kill", "n1", "n2", "n3")
        cluster.by_name.ok("start", "n1")
        wait_until(lambda: "LOCAL_QUORUM" in str(read()), "n1 to fail to check the login")
        cluster.by_name.ok("start", "n2", "n3")
        wait_until(lambda: all(read(node) == b"kept" for node in cluster.nodes))
