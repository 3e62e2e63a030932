"""Tests of real Redis and etcd servers with users who have only the manual's permissions."""

import json
import shutil
import time
from contextlib import closing

import pytest

from kvctl.errors import ExitCode
from kvctl.extensions.targets.registry import open_target
from kvctl.text.store_url import parse_url
from tests.cli.cli_run import Command
from tests.cluster.check import restricted_stores
from tests.cluster.check.external_stores import redis_cluster, redis_server
from tests.cluster.check.restricted_stores import RECENT_ETCD, add_redis_user, tls_redis_cluster
from tests.cluster.check.secured_stores import PASSWORD, write_certificates

pytestmark = pytest.mark.long
needs_redis = pytest.mark.skipif(
    not (shutil.which("redis-server") and shutil.which("openssl")),
    reason="Redis or OpenSSL is not installed",
)

RECORDS = [{"key": f"app/{number:03}", "value": "é", "enc": "utf-8"} for number in range(150)]
INPUT = "\n".join(map(json.dumps, RECORDS)).encode()
LOAD, DUMP, CLUSTER = (
    "+set +get +del",
    "+scan +get +pexpiretime",
    "+cluster|nodes +cluster|slots +command",
)


@pytest.fixture
def command(monkeypatch):
    return Command(monkeypatch)


def assert_round_trip(command, writer, reader):
    """Load records, of which one expires, as one user, and dump them as another."""
    expires_ms = int(time.time() + 3600) * 1000
    expiring = json.dumps({"key": "app/ttl", "value": "1", "expires_ms": expires_ms}).encode()
    loaded = command("load", "--in-flight=4", "--target", writer, stdin=INPUT + b"\n" + expiring)
    assert loaded.code == 0, loaded.stderr
    dumped = command("dump", "app/", "--sort", "--target", reader)
    assert dumped.code == 0, dumped.stderr
    assert dumped.lines[:-1] == RECORDS
    assert dumped.lines[-1]["expires_ms"] >= expires_ms


def assert_denied(result):
    assert result.code != 0
    assert "kvctl help records permissions" in result.stderr, result.stderr
    assert "free space" not in result.stderr


@pytest.fixture(
    scope="module",
    params=[pytest.param(run, marks=needs_redis) for run in (redis_server, redis_cluster)],
)
def redis_user(request, tmp_path_factory):
    """A function that adds a user with the given rules, and those that a cluster needs."""
    is_cluster = request.param is redis_cluster
    options = {"failover_ms": 60_000} if is_cluster else {}
    with request.param(tmp_path_factory.mktemp("redis") / "store", **options) as url:
        servers, extra = open_target(url).nodes, CLUSTER if is_cluster else ""
        yield lambda name, rules: add_redis_user(url, servers, name, f"{extra} {rules}")


@pytest.mark.parametrize(("writes", "reads"), [(LOAD, DUMP), ("+@all -@dangerous",) * 2])
def test_redis_users_load_and_dump_without_info(redis_user, command, writes, reads):
    assert_round_trip(command, redis_user("writer", writes), redis_user("reader", reads))


def test_redis_users_bench_and_check_with_the_documented_permissions(redis_user, command):
    bench = redis_user("bench", f"{LOAD} +scan ~bench/*")
    benched = command("bench", "--time=0.2s", "--keys=20", "--in-flight=2", "--target", bench)
    assert benched.code == 0, benched.stderr
    check = redis_user("check", f"{LOAD} +eval +info +cluster|info +readonly ~check-*")
    checked = command("check", "cas", "--time=1s", "--rate=100", "--target", check)
    assert (checked.code, "warning" in checked.stderr) == (0, False), checked.stderr


def test_a_missing_redis_permission_is_named(redis_user, command):
    reader = redis_user("reader", DUMP)
    assert_denied(command("load", "--in-flight=4", "--target", reader, stdin=INPUT))
    assert_denied(command("dump", "--target", redis_user("writer", LOAD)))
    unrouted = command("dump", "--target", redis_user("unrouted", "-cluster|slots"))
    assert_denied(unrouted)
    checked = command("check", "--target", redis_user("app", "+@all -@dangerous"))
    assert_denied(checked)
    assert (checked.code, checked.stdout) == (ExitCode.UNAVAILABLE, b"")


@needs_redis
def test_dump_finds_other_databases_without_info(command, tmp_path):
    with redis_server(tmp_path / "redis") as url:
        servers = parse_url(url).servers
        user = add_redis_user(url, servers, "user", "+@all -@dangerous")
        reader = add_redis_user(url, servers, "reader", DUMP)
        assert command("dump", "--target", user).code == 0
        for database in 1, 15:
            command("load", "--target", f"{url}/{database}", stdin=b'{"key": "k", "value": "1"}')
        refused = command("dump", "--target", user)
        assert refused.code == ExitCode.USAGE
        assert "database 1 has 1 key, database 15 has 1 key" in refused.stderr
        assert command("dump", "--target", f"{user}/0").code == 0
        assert command("dump", "--target", reader).code == 0, "it can read only database 0"
        assert_denied(command("load", "--target", f"{reader}/1", stdin=INPUT))


@needs_redis
def test_a_dump_that_meets_a_forbidden_redis_key_suggests_a_prefix(command, tmp_path):
    with redis_server(tmp_path / "redis") as url:
        command("load", "--target", url, stdin=b'{"key": "other", "value": "1"}')
        reader = add_redis_user(url, parse_url(url).servers, "reader", DUMP)
        assert "prefix" in command("dump", "-o", "json", "--target", reader).error["hint"]
        assert command("dump", "app/", "--target", reader).code == 0


@needs_redis
@pytest.mark.parametrize("form", ["{}", "{}/1", ":secret@{}", "app:secret@{}/1"])
def test_a_sentinel_is_named(command, tmp_path, form):
    with restricted_stores.redis_sentinel(tmp_path / "sentinel") as address:
        result = command("dump", "-o", "json", "--target", f"redis://{form.format(address)}")
    assert result.code == ExitCode.UNAVAILABLE
    assert "SENTINEL MASTERS" in result.error["hint"], result.error


@needs_redis
def test_a_redis_server_without_hello_is_usable(command, tmp_path):
    options = f"--requirepass {PASSWORD} --rename-command HELLO hidden"
    with redis_server(tmp_path / "redis", options) as anonymous:
        url = anonymous.replace("://", f"://:{PASSWORD}@")
        assert_round_trip(command, url, url)


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    directory = tmp_path_factory.mktemp("certificates")
    write_certificates(directory)
    return directory


@needs_redis
@pytest.mark.parametrize(("listed", "announced"), [("localhost", ""), ("second.localhost",) * 2])
def test_a_cluster_member_may_have_the_urls_host_name_or_the_announced_one(
    certificates, command, tmp_path, listed, announced
):
    with tls_redis_cluster(tmp_path / "redis", certificates, listed, announced) as url:
        assert_round_trip(command, url, url)
        checked = command("check", "--time=1s", "--rate=100", "--target", url)
    assert checked.code == 0, checked.stderr


@needs_redis
def test_a_cluster_member_with_another_name_stops_a_load_before_it_starts(
    certificates, command, tmp_path
):
    with tls_redis_cluster(tmp_path / "redis", certificates, "other.localhost") as url:
        result = command("load", "-o", "json", "--in-flight=4", "--target", url, stdin=INPUT)
        dumped = command("dump", "--target", f"{url}&insecure=true")
    assert (result.code, dumped.code, dumped.lines) == (ExitCode.UNAVAILABLE, 0, [])
    assert "certificate" in result.error["hint"]


@needs_redis
def test_an_intermediate_ca_is_trusted_only_for_what_it_signed(certificates, command, tmp_path):
    for name, issuer, extension in [
        ("intermediate", "ca", "basicConstraints=CA:TRUE"),
        ("sibling", "ca", "basicConstraints=CA:TRUE"),
        ("leaf", "intermediate", "subjectAltName=IP:127.0.0.1"),
    ]:
        restricted_stores.write_certificate(certificates, name, issuer, extension)
    with restricted_stores.tls_redis(tmp_path / "redis", certificates, "leaf") as url:
        codes = [
            command("dump", "--target", f"{url}?cacert={certificates}/{name}.pem").code
            for name in ("intermediate", "sibling")
        ]
    assert codes == [ExitCode.DONE, ExitCode.UNAVAILABLE]


@pytest.fixture(params=["system", RECENT_ETCD])
def etcd(request, tmp_path):
    program = restricted_stores.find_etcd(request.param)
    with restricted_stores.etcd_with_jwt(tmp_path / "etcd", program) as server:
        yield server


def test_etcd_users_load_dump_and_bench_within_their_prefix(etcd, command):
    writer, reader = etcd.add_user("writer", "READWRITE"), etcd.add_user("reader", "READ")
    assert_round_trip(command, writer, reader)
    assert_denied(everything := command("dump", "--target", reader))
    assert "prefix" in everything.stderr
    assert_denied(command("load", "--in-flight=4", "--target", reader, stdin=INPUT))
    bench = etcd.add_user("bench", "READWRITE", b"bench/")
    benched = command("bench", "--time=0.2s", "--keys=20", "--in-flight=2", "--target", bench)
    assert benched.code == 0, benched.stderr


@pytest.mark.parametrize("etcd", [RECENT_ETCD], indirect=True)
def test_a_check_of_a_recent_etcd_asks_for_root_before_it_starts(etcd, command):
    result = command("check", "-o", "json", "--target", etcd.add_user("app", "READWRITE"))
    assert (result.code, result.stdout) == (ExitCode.UNAVAILABLE, b"")
    assert "root" in result.error["hint"]


def test_an_etcd_client_outlasts_changes_to_the_users_and_to_authentication(etcd):
    with closing(open_target(etcd.url("root")).open_store()) as store:
        store.write("key", b"first")
        for path, body in [
            ("auth/user/add", {"name": "new", "password": "new"}),
            ("auth/disable", {}),
            ("auth/enable", {}),
        ]:
            etcd.request(path, **body)
            store.write("key", path.encode())
            assert store.read("key").values == (path.encode(),)
