"""Tests for Redis and etcd as they are deployed: secured, distant, and with dead members."""

import json
import re
import shutil
from contextlib import closing

import pytest

from kvctl.errors import ExitCode
from kvctl.extensions.targets.redis_clients import server_client
from kvctl.extensions.targets.registry import open_target
from kvctl.text.store_url import parse_url
from tests.cli.cli_run import Command
from tests.cluster.check import secured_stores
from tests.cluster.check.secured_stores import PASSWORD, secured_redis, with_latency
from tests.support.ports import free_ports
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.ci,
    pytest.mark.skipif(
        not all(map(shutil.which, ["openssl", "redis-server", "etcd"])),
        reason="OpenSSL, Redis or etcd is not installed",
    ),
]
RECORDS = [{"key": f"k{number:03}", "value": "é", "enc": "utf-8"} for number in range(250)]
INPUT = "\n".join(map(json.dumps, RECORDS)).encode()


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    directory = tmp_path_factory.mktemp("certificates")
    secured_stores.write_certificates(directory)
    return directory


@pytest.fixture(scope="module", params=[secured_redis, secured_stores.secured_etcd])
def url(request, tmp_path_factory, certificates):
    with request.param(tmp_path_factory.mktemp("secured") / "store", certificates) as url:
        yield url


@pytest.fixture
def command(monkeypatch):
    return Command(monkeypatch)


def with_dead_first_server(url):
    return url.replace("@", f"@127.0.0.1:{free_ports(1)[0]},")


def redis_client(url):
    parsed = parse_url(url)
    return server_client(parsed.servers[0], parsed)


@pytest.mark.long
def test_load_dump_and_check_work_on_a_distant_server(url, command, tmp_path):
    with with_latency(url, 0.08) as distant:
        assert command("load", "--target", distant, stdin=INPUT).code == 0
        assert command("dump", "k", "--sort", "--target", distant).lines == RECORDS
        checked = command("check", "--time=2s", f"--target={distant}", f"--out={tmp_path}/run")
    assert checked.code == 0, checked.stderr
    saved = json.loads((tmp_path / "run" / "plan.json").read_text())["target"]
    assert parse_url(saved) == parse_url(distant)._replace(password="")


@pytest.mark.parametrize(
    ("right", "wrong", "code", "hint"),
    [
        ("/ca.pem", "/other-ca.pem", ExitCode.UNAVAILABLE, "cacert="),
        ("cacert=[^&]*", "", ExitCode.UNAVAILABLE, "cacert="),
        ("127.0.0.1", "localhost", ExitCode.UNAVAILABLE, "host name"),
        ("&cert=.*", "", ExitCode.UNAVAILABLE, "key="),
        ("@", "x@", ExitCode.UNAVAILABLE, "check the user name"),
        (r"s(://.*)\?cacert.*", r"\1", ExitCode.UNAVAILABLE, "requires TLS"),
        ("s://", "://", ExitCode.USAGE, "TLS"),
        ("/ca.pem", "/missing.pem", ExitCode.USAGE, "cacert"),
        ("client.key", "server.key", ExitCode.USAGE, "matching"),
        ("&cert=[^&]*", "", ExitCode.USAGE, "cert="),
    ],
)
def test_a_wrong_setting_is_refused_with_its_own_hint(url, command, right, wrong, code, hint):
    record = b'{"key": "refused", "value": "1"}'
    result = command("load", "-o", "json", "--target", re.sub(right, wrong, url), stdin=record)
    assert (result.code, PASSWORD in result.stderr) == (code, False)
    assert hint in result.error["hint"], result.error
    dumped = command("dump", "refused", "--target", url)
    assert (dumped.code, dumped.lines) == (0, [])


def test_verification_is_skipped_only_on_request(url, command):
    untrusted = url.replace("/ca.pem", "/other-ca.pem")
    codes = [
        command("dump", "--target", f"{untrusted}&insecure={value}").code
        for value in ("true", "false", "no")
    ]
    assert codes == [ExitCode.DONE, ExitCode.UNAVAILABLE, ExitCode.USAGE]


@pytest.mark.parametrize("name", ["load", "dump", "bench"])
def test_a_server_that_is_slower_than_the_timeout_is_unavailable(url, command, name):
    with with_latency(url, 0.5) as distant:
        result = command(name, "--timeout", "10ms", "--target", distant, stdin=INPUT)
    assert result.code == ExitCode.UNAVAILABLE


@pytest.mark.long
def test_the_default_timeout_outlasts_a_stall(certificates, command, tmp_path):
    with secured_redis(tmp_path / "redis", certificates) as url, redis_client(url) as client:
        client.client_pause(2500)
        assert command("dump", "--target", url).code == 0


@pytest.mark.long
def test_a_load_abandons_its_queue_if_the_store_hangs(certificates, command, tmp_path, monkeypatch):
    monkeypatch.setattr("kvctl.extensions.targets.load.STALL_S", 0)
    with secured_redis(tmp_path / "redis", certificates) as url, redis_client(url) as client:
        client.client_pause(600_000, all=False)
        result = command("load", "--timeout=2s", "-o", "json", "--target", url, stdin=INPUT)
        connections = client.info("stats")["total_connections_received"]
    assert (result.code, result.lines[0]["loaded"]) == (ExitCode.INDETERMINATE, 0)
    assert connections < len(RECORDS)  # Each attempt needs a new connection.


def test_a_dump_reads_a_page_of_values_at_once(url, command):
    assert command("load", "--in-flight=4", "--target", url, stdin=INPUT).code == 0
    with closing(open_target(url).open_store()) as store:
        records = store.records("k00")
        next(records)
        for record in RECORDS[:10]:
            store.write(record["key"], None)
        assert sum(record.found for record in records) == 9


def test_a_dead_first_server_is_skipped_unless_it_is_a_redis_master(url, command):
    degraded = with_dead_first_server(url)
    expected = ExitCode.DONE if url.startswith("etcd") else ExitCode.UNAVAILABLE
    assert command("dump", "--target", degraded).code == expected
    assert command("check", "--target", degraded).code == ExitCode.UNAVAILABLE
    untrusted = degraded.replace("/ca.pem", "/other-ca.pem")
    assert "cacert=" in command("dump", "-o", "json", "--target", untrusted).error["hint"]


@pytest.mark.long
def test_a_redis_cluster_is_reached_through_its_second_address(certificates, command, tmp_path):
    options = f"--cluster-enabled yes --tls-cluster yes --cluster-port {free_ports(1)[0]}"
    with secured_redis(tmp_path / "redis", certificates, options) as url:
        with redis_client(url) as client:
            client.execute_command("CLUSTER ADDSLOTSRANGE", 0, 16383)
            wait_until(lambda: client.cluster("INFO")["cluster_state"] == "ok")
        degraded = with_dead_first_server(url)
        assert command("load", "--in-flight=4", "--target", degraded, stdin=INPUT).code == 0
        assert command("dump", "--sort", "--target", degraded).lines == RECORDS


def test_dump_fails_on_several_databases_unless_the_url_names_one(certificates, command, tmp_path):
    with secured_redis(tmp_path / "redis", certificates) as url:
        with redis_client(url.replace("?cacert", "/12?cacert")) as client:
            client.set("a", 1)
        unnamed = command("dump", "--target", url)
        named = command("dump", "--target", url.replace("?cacert", "/0?cacert"))
    assert (unnamed.code, unnamed.lines, "/12" in unnamed.stderr) == (2, [], True)
    assert (named.code, "/12" in named.stderr) == (0, False)
