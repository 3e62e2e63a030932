"""What needs no server of Cassandra: its levels, its login, and what a failed request means."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the driver of Cassandra is not installed")

from cassandra import InvalidRequest, OperationTimedOut, Unauthorized, Unavailable, WriteTimeout
from cassandra.cluster import NoHostAvailable
from cassandra.connection import ConnectionShutdown
from cassandra.protocol import OverloadedErrorMessage

from kvctl.experiments.check.guarantees import Guarantee
from kvctl.experiments.check.targets.cassandra.connection import any_replica, failure_of
from kvctl.experiments.check.targets.cassandra.login import login, tls
from kvctl.experiments.check.targets.cassandra.servers import levels_for, promises_of
from kvctl.experiments.check.targets.store_url import parse_url
from kvctl.experiments.check.targets.target import Asked
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError


@pytest.mark.parametrize(
    ("asked", "copies", "levels"),
    [
        (Asked(), 3, ("QUORUM", "QUORUM", 2, 2)),
        (Asked(r=1, w=3), 3, ("ONE", "THREE", 1, 3)),
        (Asked(r=2), 3, ("TWO", "QUORUM", 2, 2)),
        (Asked(r=4, w=6), 6, ("QUORUM", "ALL", 4, 6)),
        (Asked(level="local"), 6, ("LOCAL_QUORUM", "LOCAL_QUORUM", 4, 4)),
        (Asked(level="each"), 6, ("EACH_QUORUM", "EACH_QUORUM", 4, 4)),
    ],
)
def test_r_w_and_level_become_consistency_levels(
    asked: Asked, copies: int, levels: tuple[str, str, int, int]
) -> None:
    assert levels_for(asked, copies) == levels


@pytest.mark.parametrize(
    ("asked", "copies", "nearest"),
    [
        (Asked(w=4), 3, "-w 3 for the nearest level, THREE"),
        (Asked(r=2), 1, "-r 1 for the nearest level, ONE"),
        (Asked(w=4), 9, "-w 5 for the nearest level, QUORUM"),
        (Asked(w=6), 9, "-w 9 for the nearest level, ALL"),
    ],
)
def test_what_no_level_can_say_is_refused_with_the_nearest(
    asked: Asked, copies: int, nearest: str
) -> None:
    with pytest.raises(InvalidRequestError) as caught:
        levels_for(asked, copies)
    assert nearest in caught.value.hint


def test_only_levels_that_meet_promise_that_reads_see_writes() -> None:
    assert Guarantee.RECENCY in promises_of(QuorumConfig(3, 2, 2, "strict"))
    assert Guarantee.RECENCY not in promises_of(QuorumConfig(3, 1, 2, "strict"))


def test_every_replica_of_a_key_is_asked_so_that_an_old_one_shows() -> None:
    replicas = [Mock(name=name, datacenter="dc1") for name in ("a", "b", "c")]
    metadata = Mock(get_replicas=lambda keyspace, key: list(replicas))
    policy = any_replica("dc1")
    policy.populate(Mock(metadata=metadata), replicas)
    request = SimpleNamespace(keyspace="kvctl", routing_key=b"k")
    asked = {next(policy.make_query_plan(query=request)) for _ in range(100)}
    assert asked == set(replicas)


# ------------------------------------------------------------ failures

A, B = "one server", "another"
LOST = ConnectionShutdown("closed")


@pytest.mark.parametrize(
    ("error", "sent_to", "family"),
    [
        (Unavailable("", 4, 2, 1), [A], UnavailableError),
        (Unavailable("", 4, 2, 1), [A, B], IndeterminateError),
        (WriteTimeout("", write_type=0), [A], IndeterminateError),
        (OperationTimedOut(), [A], IndeterminateError),
        (InvalidRequest("the key is too long"), [A], InvalidRequestError),
        (Unauthorized("no"), [A], UnavailableError),
        (NoHostAvailable("", {A: LOST}), [], UnavailableError),
        (NoHostAvailable("", {A: LOST, B: LOST}), [A], IndeterminateError),
        (NoHostAvailable("", {A: OverloadedErrorMessage(0, "", {})}), [A], UnavailableError),
    ],
)
def test_a_failed_write_says_whether_it_may_have_been_stored(
    error: Exception, sent_to: Sequence[str], family: type[StoreError]
) -> None:
    future = SimpleNamespace(attempted_hosts=sent_to)
    assert type(failure_of(error, future, writes=True)) is family


@pytest.mark.parametrize(
    ("error", "told"),
    [
        (OperationTimedOut(), "timed out waiting for a server to respond"),
        (Unavailable("", 4, 2, 1), "not enough replicas are up (2 required, 1 alive)"),
        (NoHostAvailable("", {}), "no server is reachable"),
        (NoHostAvailable("", {A: LOST}), "one server is unavailable: closed"),
        (Unauthorized('code=2100 message="You may not"'), "You may not"),
    ],
)
def test_a_failed_read_is_never_in_doubt_and_told_in_a_sentence(
    error: Exception, told: str
) -> None:
    failure = failure_of(error, SimpleNamespace(attempted_hosts=[A]), writes=False)
    assert (type(failure), failure.message) == (UnavailableError, told)


# ------------------------------------------------------------ login


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory where `cqlsh` has its files."""
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("CASSANDRA_USERNAME", "CASSANDRA_PASSWORD", "SSL_CERTFILE", "SSL_VALIDATE"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / ".cassandra").mkdir()
    return tmp_path / ".cassandra"


def keep(path: Path, text: str, mode: int = 0o600) -> None:
    path.write_text(text)
    path.chmod(mode)


def test_the_login_comes_from_the_environment_or_the_file_of_cqlsh(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = "cassandra://a"
    assert login(parse_url(url)) is None
    keep(home / "credentials", "[PlainTextAuthProvider]\nusername = fred\npassword = 50%x\n")
    assert login(parse_url(url)) == ("fred", "50%x")
    assert login(parse_url("cassandra://fred@a")) == ("fred", "50%x")
    assert login(parse_url("cassandra://eve@a")) == ("eve", "")
    monkeypatch.setenv("CASSANDRA_USERNAME", "ann")
    monkeypatch.setenv("CASSANDRA_PASSWORD", "pw")
    assert login(parse_url(url)) == ("ann", "pw")


@pytest.mark.parametrize(
    ("text", "mode"), [("[plain_text_auth]\npassword = s3cret\n", 0o644), ("s3cret\n", 0o600)]
)
def test_a_file_that_others_read_or_that_is_malformed_is_refused_without_its_secret(
    text: str, mode: int, home: Path
) -> None:
    keep(home / "credentials", text, mode)
    with pytest.raises(InvalidRequestError) as caught:
        login(parse_url("cassandra://a"))
    assert "s3cret" not in f"{caught.value.message} {caught.value.hint}"
    assert caught.value.__cause__ is None


def test_tls_is_set_where_cqlsh_has_it(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert tls() is None
    keep(home / "cqlshrc", "[connection]\nssl = true\n")
    with pytest.raises(InvalidRequestError, match="requires a CA certificate"):
        tls()
    keep(home / "cqlshrc", "[connection]\nssl = true\n[ssl]\nvalidate = false\n")
    context = tls()
    assert context is not None
    assert context.verify_mode is ssl.CERT_NONE
    monkeypatch.setenv("SSL_CERTFILE", str(home / "missing.pem"))
    with pytest.raises(InvalidRequestError, match="cannot load a TLS certificate"):
        tls()
