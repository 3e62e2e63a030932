"""Tests for parsing external store URLs without exposing their passwords."""

import json
from pathlib import Path

import pytest

from kvctl.extensions.check_runner.artifacts import RunDirectory
from kvctl.extensions.check_runner.options import Plan
from kvctl.text.store_url import (
    StoreUrl,
    is_store_url,
    parse_url,
    printable_url,
    split_server,
    without_password,
    without_secrets,
)
from kvctl_node.errors import InvalidRequestError
from tests.cli.cli_run import Command

SERVERS = ("127.0.0.1:1",)


@pytest.mark.parametrize(
    ("text", "url", "shown"),
    [
        ("redis://127.0.0.1:1", StoreUrl("redis", SERVERS), "redis://127.0.0.1:1"),
        (
            "redis://127.0.0.1:1/0",
            StoreUrl("redis", SERVERS, database="0"),
            "redis://127.0.0.1:1/0",
        ),
        (
            "redis://default:a%2Fb%40c@127.0.0.1:1/12",  # the form that `kvctl exec` provides
            StoreUrl("redis", SERVERS, "default", "a/b@c", "12"),
            "redis://default@127.0.0.1:1/12",
        ),
        (
            "redis://:p/@:@127.0.0.1:1",
            StoreUrl("redis", SERVERS, "", "p/@:"),
            "redis://127.0.0.1:1",
        ),
        ("redis://:p?a=b@a:1", StoreUrl("redis", ("a:1",), "", "p?a=b"), "redis://a:1"),
        ("etcd://a:1/, b:2/", StoreUrl("etcd", ("a:1", "b:2")), "etcd://a:1/, b:2/"),
        (
            "etcd://root:pw@a:1,b:2",
            StoreUrl("etcd", ("a:1", "b:2"), "root", "pw"),
            "etcd://root@a:1,b:2",
        ),
        ("cassandra://a", StoreUrl("cassandra", ("a:9042",)), "cassandra://a"),
        ("cassandra://[::1]", StoreUrl("cassandra", ("[::1]:9042",)), "cassandra://[::1]"),
        ("redis://:pw@[::1]:1", StoreUrl("redis", ("[::1]:1",), "", "pw"), "redis://[::1]:1"),
        (
            "cassandra://fred@a,b:1,c:2/ks_1",
            StoreUrl("cassandra", ("a:2", "b:1", "c:2"), "fred", database="ks_1"),
            "cassandra://fred@a,b:1,c:2/ks_1",
        ),
    ],
)
def test_password_is_parsed_but_not_displayed(text: str, url: StoreUrl, shown: str) -> None:
    assert parse_url(text) == url
    assert without_password(text) == shown


@pytest.mark.parametrize(
    ("text", "url"),
    [
        ("redis://a:65535,,/", StoreUrl("redis", ("a:65535",))),
        ("etcd://a:1/,b:2", StoreUrl("etcd", ("a:1", "b:2"))),
        ("etcd://a%40b:c:d@a:1", StoreUrl("etcd", ("a:1",), "a@b", "c:d")),
        ("etcds://ann@a:1", StoreUrl("etcd", ("a:1",), "ann", uses_tls=True)),
        ("rediss://a:1", StoreUrl("redis", ("a:1",), uses_tls=True)),
        ("rediss://ann:pw@a:1", StoreUrl("redis", ("a:1",), "ann", "pw", uses_tls=True)),
        ("cassandra://X,[::1]:7", StoreUrl("cassandra", ("X:7", "[::1]:7"))),
        (
            "rediss://a:1?&cacert=/a%40b=c?d&insecure=true",
            StoreUrl(
                "redis",
                ("a:1",),
                parameters=(("cacert", "/a@b=c?d"), ("insecure", "true")),
                uses_tls=True,
            ),
        ),
        (
            "cassandra://a?level=quorum",
            StoreUrl("cassandra", ("a:9042",), parameters=(("level", "quorum"),)),
        ),
    ],
)
def test_servers_login_and_query_are_parsed(text: str, url: StoreUrl) -> None:
    assert parse_url(text) == url


@pytest.mark.parametrize(
    ("text", "shown", "problem", "remedy"),
    [
        ("valkey://u:p@a:1/0?x=y", "valkey://...@a:1/0?...", "scheme", "redis://HOST:PORT"),
        ("redis://", "redis://", "host", "HOST:PORT"),
        ("redis://:1", "redis://...", "host", "HOST:PORT"),
        ("redis://a:0", "redis://a:0", "port", "HOST:PORT"),
        ("redis://a:1,b:65536", "redis://a:1,b:65536", "port", "HOST:PORT"),
        ("redis://a=b:1", "redis://...", "host", "HOST:PORT"),
        ("redis://[::1:1", "redis://...", "host", "brackets"),
        ("redis://a:1/x", "redis://a:1/x", "database", "HOST:PORT"),
        ("redis://a:1/0/1", "redis://...", "database", "HOST:PORT"),
        ("etcd://a:1/0", "etcd://a:1/0", "database", "HOST:PORT"),
        ("rediss://ann@a:1", "rediss://...@a:1", "no password", "REDISCLI_AUTH"),
        ("rediss://a:1?cacert=me@home", "rediss://...", "'@'", "%40"),
        ("cassandra://a?dc=me@home", "cassandra://...", "'@'", "%40"),
        ("etcd://a:1?password=p", "etcd://a:1?...", "password", "ETCDCTL_PASSWORD"),
        ("etcd://a:1?cacert=c?d", "etcd://a:1?...", "'cacert'", "etcds://"),
        ("etcd://a:1?x=y", "etcd://a:1?...", "parameter", "remove"),
        ("cassandra://a?x=y", "cassandra://a?...", "parameter", "dc, level"),
        ("cassandra://a?dc=", "cassandra://a?...", "'dc'", "dc=VALUE"),
        ("cassandra://a?dc=a&dc=b", "cassandra://a?...", "'dc'", "dc=VALUE"),
        ("cassandra://a?level=most", "cassandra://a?...", "level", "quorum, each"),
        ("cassandra://a?level=local", "cassandra://a?...", "data center", "dc=NAME"),
    ],
)
def test_a_rejected_url_is_shown_with_its_problem_and_a_remedy(
    text: str, shown: str, problem: str, remedy: str
) -> None:
    with pytest.raises(InvalidRequestError) as caught:
        parse_url(text)
    assert problem in caught.value.message.partition(f"{shown!r}: ")[2]
    assert remedy in caught.value.hint
    assert printable_url(text) == shown


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("redis://ann:pw@a:1/2", "redis://ann@a:1/2"),
        ("redis://maybe-a-password@a:1", "redis://...@a:1"),
        ("etcd://ann@a:1", "etcd://ann@a:1"),
        ("rediss://a:1?cacert=ca.pem", "rediss://a:1?cacert=ca.pem"),
    ],
)
def test_a_valid_url_is_printed_without_what_may_be_a_password(text: str, shown: str) -> None:
    assert printable_url(text) == shown


def test_a_store_url_is_recognized_by_its_scheme_alone() -> None:
    assert all(map(is_store_url, ["redis://", "ETCDS://a", "cassandra://a://b"]))
    assert not any(map(is_store_url, ["redis", "https://a", "key/redis://a"]))


def test_a_secret_is_removed_in_every_spelling_but_not_from_a_longer_word() -> None:
    secret = "é\"'\n."
    for spelling in (secret, json.dumps(secret, ensure_ascii=False), json.dumps(secret)):
        assert without_secrets(f"<{spelling}>", "", secret).replace('"', "") == "<...>"
    assert without_secrets(f"{secret!r} tok", secret, "tok") == "'...' ..."
    assert without_secrets("pass passed bypass", "pass") == "... passed bypass"


def test_redis_password_can_come_from_the_environment(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("REDISCLI_AUTH", "secret")
    assert parse_url("redis://a:1").password == "secret"
    assert parse_url("redis://:other@a:1").password == "other"


def test_password_in_a_cassandra_url_is_rejected() -> None:
    with pytest.raises(InvalidRequestError, match="must not contain a password") as caught:
        parse_url("cassandra://fred:secret@a")
    assert "secret" not in caught.value.hint
    assert "CASSANDRA_PASSWORD" in caught.value.hint


INVALID_URLS = "redis redis:// etcd://a redis://u:secret@a:x redis://u:secret@ no://:secret@a:1"


@pytest.mark.parametrize(
    "text", ["", "cassandra://::1", "cassandra://[a]", "cassandra://a/café", *INVALID_URLS.split()]
)
def test_invalid_url_is_reported_without_its_password(text: str) -> None:
    with pytest.raises(InvalidRequestError, match="invalid store URL") as caught:
        parse_url(text)
    assert "secret" not in caught.value.message


@pytest.mark.parametrize(
    "url",
    [
        "rediss://secret@a",
        "rediss://secret@a:1",
        "valkey://secret@a:1",
        "secret@a:1",
        "redis://user:secret",
        "redis://a:1?password=secret",
        "redis://a:1/0?secret",
        "redis://a:1?password=secret@secret",
        "a:1,password=secret,ssl=True",
        "cassandra://a?password=secret",
        "cassandra://a;password=secret",
        "cassandra://a?password=secret@secret",
    ],
)
def test_neither_the_login_nor_the_query_of_a_rejected_url_is_printed(url: str) -> None:
    with pytest.raises(InvalidRequestError) as caught:
        parse_url(url)
    assert "secret" not in caught.value.message + caught.value.hint


@pytest.mark.parametrize(
    "command",
    [
        "load redis://:secret@127.0.0.1:1",
        "dump a redis://secret@127.0.0.1:1",
        "dump a etcd://u:secret\\'@127.0.0.1:1",
        "dump --timeout=redis://127.0.0.1:1?password=secret",
        "get a -c cassandra://127.0.0.1:1?password=secret",
        "heal -c cassandra://127.0.0.1:1?password=secret",
    ],
)
def test_a_usage_error_does_not_print_a_password(command: str, monkeypatch) -> None:
    result = Command(monkeypatch)(*command.split())
    assert result.code != 0
    assert "secret" not in result.stderr


def test_ipv6_address_is_unbracketed_to_connect_and_quoted_for_the_shell() -> None:
    assert split_server("[::1]:9042") == ("::1", 9042)
    plan = Plan(workload="set", seed=1, target="cassandra://[::1]")
    assert "--target 'cassandra://[::1]' " in plan.command


def test_plan_is_saved_without_the_password(tmp_path: Path) -> None:
    plan = Plan(workload="set", seed=1, target="redis://:secret@a:1/0")
    directory = RunDirectory(tmp_path)
    directory.create(plan)
    [saved] = tmp_path.iterdir()
    assert json.loads(saved.read_text())["target"] == "redis://a:1/0"
    assert "--target redis://a:1/0 " in plan.command


def test_plan_with_an_invalid_url_is_not_saved(tmp_path: Path, monkeypatch) -> None:
    url = "redis://127.0.0.1:1?password=secret"
    result = Command(monkeypatch)("check", "--target", url, "--out", str(tmp_path / "run"))
    assert (result.code, "secret" in result.stderr) == (2, False)
    assert not (tmp_path / "run").exists()
