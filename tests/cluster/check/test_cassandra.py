"""Tests for Cassandra as a target, on a real node with password authentication and TLS."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.bench.runner import run_bench
from kvctl.bench.worker import WorkerConfig
from kvctl.bench.workload import WorkloadOptions
from kvctl.extensions.check import Guarantee, Result
from kvctl.extensions.check_runner.options import Plan
from kvctl.extensions.targets.client_adapter import connect_external
from kvctl.extensions.targets.fault_schedule import FaultKind
from tests.cli.cli_run import Command
from tests.cluster.check.cassandra_nodes import cassandra_cluster, unavailable_reason
from tests.support.checked_runs import run_check

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("no_open_driver_clusters")]

PASSWORD = "cassandra"
"""The password of `cassandra`, the default superuser of a new cluster."""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    """The URL and certificate of a node that the tests share."""
    if unavailable_reason():
        pytest.skip(unavailable_reason())
    directory = tmp_path_factory.mktemp("stores")
    keystore, certificate = directory / "keys.p12", directory / "node.pem"
    for arguments in (
        "-genkeypair -keyalg EC -dname CN=node -storetype PKCS12",
        f"-exportcert -rfc -file {certificate}",
    ):
        command = f"keytool {arguments} -alias node -keystore {keystore} -storepass keysecret"
        subprocess.run(command.split(), check=True, capture_output=True)
    settings = {
        "authenticator": "PasswordAuthenticator",
        "authorizer": "CassandraAuthorizer",
        "client_encryption_options": f"{{enabled: true, keystore: '{keystore}', "
        "keystore_password: keysecret, store_type: PKCS12}",
    }
    with cassandra_cluster(directory / "cassandra", settings=settings) as url:
        yield url, certificate


@pytest.fixture
def url(node: tuple[str, Path], monkeypatch: pytest.MonkeyPatch) -> str:
    """The shared node's URL, with its credentials set in the environment."""
    monkeypatch.setenv("CASSANDRA_USERNAME", "cassandra")
    monkeypatch.setenv("CASSANDRA_PASSWORD", PASSWORD)
    monkeypatch.setenv("SSL_CERTFILE", str(node[1]))
    return node[0]


@pytest.mark.skipif(bool(unavailable_reason()), reason=unavailable_reason())
def test_startup_fails_immediately_if_java_exits(tmp_path: Path) -> None:
    without_memory = cassandra_cluster(tmp_path / "cassandra", heap_mb=1)
    with pytest.raises(AssertionError, match="Java exited with code 1"), without_memory:
        pass


def test_load_and_dump_round_trip_and_dry_run_prints_the_schema(
    url: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    kvctl, target = Command(monkeypatch), f"{url}/moved"
    lines = [{"key": f"k{number:03}", "value": "é", "enc": "utf-8"} for number in range(300)]
    lines += [{"key_base64": "/wA=", "value": "/wA=", "enc": "base64"}]
    records = tmp_path / "records.jsonl"
    records.write_text("".join(json.dumps(line) + "\n" for line in lines))
    planned = kvctl("load", "--dry-run", "--target", target)
    assert b"CREATE TABLE IF NOT EXISTS moved.records" in planned.stdout
    missing = kvctl("dump", "--target", target)
    assert (missing.code, "table moved.records does not exist" in missing.stderr) == (2, True)
    for _ in range(2):
        loaded = kvctl("load", str(records), "--target", target)
        assert (loaded.code, "verified 301 keys" in loaded.stderr) == (0, True)
    dumped = kvctl("dump", "--sort", "--target", target)
    assert (dumped.code, dumped.lines) == (0, lines)


@pytest.mark.parametrize("table", ["", "CREATE TABLE unrelated.items (id int PRIMARY KEY)"])
def test_a_dump_by_url_fails_if_there_is_no_records_table(
    table: str, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    target = f"{url}/unrelated"
    if table:
        with connect_external(target) as client:
            for statement in (client.target.missing_schema()[0], table):
                client.target.session.execute(statement)
    outcome = Command(monkeypatch)("-c", target, "dump", "-q")
    assert (outcome.code, outcome.stdout) == (2, b"")
    problem = "has no table" if table else "does not exist"
    assert f"error: keyspace 'unrelated' {problem}" in outcome.stderr


def test_siblings_are_rejected_unless_a_merge_rule_resolves_them(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    kvctl = Command(monkeypatch)
    conflict = b'{"key":"a cart","siblings":[{"value":"x"},{"value":"y"}]}'
    rejected = kvctl("load", "--target", url, stdin=conflict)
    assert rejected.code == 1
    assert "kvctl resolve 'a cart'" in rejected.stderr
    assert kvctl("load", "--target", url, "--merge", "wc -l", stdin=conflict).code == 0
    [line] = kvctl("dump", "a cart", "--target", url).lines
    assert line["value"].strip() == "2"


def test_load_verification_reports_a_value_with_a_future_timestamp(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with connect_external(f"{url}/ahead") as client:
        client.target.create_schema()
        client.target.session.execute(
            "INSERT INTO ahead.records (key, value) VALUES (0x61, 0x62) "
            "USING TIMESTAMP 9000000000000000"
        )
    loaded = Command(monkeypatch)(
        "load", "--target", f"{url}/ahead", stdin=b'{"key":"a","value":"new"}'
    )
    assert (loaded.code, "1 did not match: a" in loaded.stderr) == (1, True)


@pytest.mark.parametrize(
    ("record", "code", "told"),
    [
        ({"key": "k" * 70_000, "value": "v"}, 1, "longer than maximum"),
        ({"key": "k", "value": "v" * 17_000_000}, 1, "exceeds"),
    ],
)
def test_oversized_key_or_value_is_rejected(
    record: dict[str, str], code: int, told: str, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    rejected = Command(monkeypatch)("load", "--target", url, stdin=json.dumps(record).encode())
    assert (rejected.code, told in rejected.stderr) == (code, True), rejected.stderr


def test_wrong_password_is_reported_without_being_printed(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CASSANDRA_PASSWORD", "s3cret")
    rejected = Command(monkeypatch)("dump", "--target", url)
    assert rejected.code == 3
    assert "kvctl help cassandra" in rejected.stderr
    assert "s3cret" not in rejected.stderr


@pytest.mark.parametrize(
    ("workload", "faults", "result"),
    [
        ("register", (FaultKind.PAUSE,), Result.VALID),
        ("register", (FaultKind.CLOCK,), Result.INVALID),
        ("set", (), Result.INVALID),
    ],
)
def test_check_detects_last_write_wins_anomalies(
    workload: str,
    faults: tuple[FaultKind, ...],
    result: Result,
    url: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    if result is Result.INVALID:  # A single node has no hints, so wait for them in only one case.
        monkeypatch.setattr("kvctl.extensions.targets.cassandra.target.HINT_SETTINGS", {})
    plan = Plan(
        workload=workload,
        seed=1,
        seconds=3 if faults else 1,
        clients=4,
        rate_hz=300,
        own_keys=result is Result.VALID,
        faults=faults,
        target=url,
    )
    verdict = run_check(plan, out=tmp_path / "run").verdict
    assert verdict.result is result, verdict.why
    with connect_external(url) as client:
        assert not list(client.scan("check-"))
    if workload == "set":
        assert verdict.violations[0].guarantee is Guarantee.DURABILITY
        assert "was acknowledged and then lost" in verdict.why


def test_benchmark_runs_and_removes_its_keys(url: str) -> None:
    options = WorkloadOptions(workload="mixed", seconds=0.5, in_flight=16, keys=50)
    report = run_bench(WorkerConfig(options, target=url, r=1, w=1))
    assert report.ops > 0
    assert (report.errors, report.removed) == (0, 50)


RECORD = b'{"key":"a","value":"1"}'


@pytest.mark.parametrize("keyspace", ["MyApp", "order"])
def test_a_keyspace_can_have_capitals_or_a_reserved_name(
    keyspace: str, url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    kvctl, target = Command(monkeypatch), f"{url}/{keyspace}"
    loaded = kvctl("load", "--target", target, stdin=RECORD)
    assert loaded.code == 0, loaded.stderr
    assert [line["value"] for line in kvctl("dump", "--target", target).lines] == ["1"]


def test_a_system_keyspace_is_rejected(url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    rejected = Command(monkeypatch)("load", "--target", f"{url}/system", stdin=RECORD)
    assert (rejected.code, "is reserved" in rejected.stderr) == (2, True), rejected.stderr


def test_a_table_without_a_value_column_is_rejected(
    url: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with connect_external(url) as client:
        client.target.session.execute(
            'CREATE KEYSPACE "Shop" '
            "WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}"
        )
        client.target.session.execute('CREATE TABLE "Shop".records (key blob PRIMARY KEY)')
    rejected = Command(monkeypatch)("load", "--target", f"{url}/Shop", stdin=RECORD)
    assert (rejected.code, "column 'value' is missing" in rejected.stderr) == (2, True)


def test_cqlshrc_alone_is_enough_to_log_in_over_tls(
    node: tuple[str, Path], monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    url, certificate = node
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("CASSANDRA_USERNAME", "CASSANDRA_PASSWORD", "SSL_CERTFILE"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / ".cassandra").mkdir()
    (tmp_path / ".cassandra" / "cqlshrc").write_text(
        f"[authentication]\nusername = cassandra\npassword = {PASSWORD}\n"
        f"[connection]\nssl = true\n[certfiles]\n127.0.0.1 = {certificate}\n"
    )
    loaded = Command(monkeypatch)("load", "--target", url, stdin=RECORD)
    assert loaded.code == 0, loaded.stderr


def test_a_missing_tls_setting_is_named(
    url: str, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("SSL_CERTFILE")
    refused = Command(monkeypatch)("-c", url, "get", "a")
    assert (refused.code, "requires TLS" in refused.stderr) == (5, True), refused.stderr
