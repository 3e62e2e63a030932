"""Tests for choosing a URL's driver, and for explaining why no server could be reached."""

from importlib.util import find_spec
from unittest.mock import Mock

import pytest

from kvctl.extensions.targets import registry
from kvctl.extensions.targets.connect_errors import LOGIN_REJECTED, diagnose
from kvctl.extensions.targets.target import RequestOptions
from kvctl.text.store_url import EXTERNAL_TIMEOUT_S, LOGIN_HINT, parse_url
from kvctl_node.errors import InvalidRequestError, UnavailableError


@pytest.fixture(autouse=True)
def targets(monkeypatch):
    """Replace the targets with functions that return their arguments."""
    monkeypatch.setattr(registry, "EtcdTarget", lambda url: ("etcd", url))
    monkeypatch.setattr("kvctl.extensions.targets.redis.RedisTarget", lambda url: ("redis", url))
    if find_spec("cassandra"):
        monkeypatch.setattr(
            "kvctl.extensions.targets.cassandra.target.CassandraTarget", lambda *given: given
        )


@pytest.mark.parametrize("timeout_s", [None, 3.0])
@pytest.mark.parametrize("scheme", ["etcd", "redis"])
def test_the_timeout_reaches_the_driver_of_the_scheme(scheme, timeout_s):
    text = f"{scheme}://a:1"
    expected = parse_url(text)._replace(timeout_s=timeout_s or EXTERNAL_TIMEOUT_S)
    assert registry.open_target(text, RequestOptions(timeout_s=timeout_s)) == (scheme, expected)


@pytest.mark.parametrize("option", [{"r": 1}, {"w": 1}, {"level": "each"}, {"dc": "east"}])
@pytest.mark.parametrize("scheme", ["etcd", "redis"])
def test_consistency_options_are_rejected_instead_of_ignored(scheme, option):
    with pytest.raises(InvalidRequestError, match=scheme) as caught:
        registry.open_target(f"{scheme}://a:1", RequestOptions(**option))
    assert "--level" in caught.value.hint


def test_cassandra_gets_the_consistency_options():
    pytest.importorskip("cassandra")
    options = RequestOptions(r=1, dc="east")
    assert registry.open_target("cassandra://a", options) == (parse_url("cassandra://a"), options)


@pytest.mark.parametrize("library", ["redis", "cassandra"])
def test_a_missing_library_is_named_with_the_extra_that_installs_it(monkeypatch, library):
    monkeypatch.setattr(registry, "find_spec", lambda name: None if name == library else Mock())
    with pytest.raises(InvalidRequestError, match=library) as caught:
        registry.open_target(f"{library}://a:1")
    assert "'redis>=" in caught.value.hint


def test_a_cassandra_driver_without_an_event_loop_is_reported(monkeypatch):
    failure = pytest.importorskip("cassandra").DependencyException("no reactor")
    monkeypatch.setattr(registry, "import_module", Mock(side_effect=failure))
    with pytest.raises(InvalidRequestError, match="event loop") as caught:
        registry.require_cassandra_driver()
    assert "pyasyncore" in caught.value.hint


@pytest.mark.parametrize(
    ("text", "reason", "own_hint", "remedy"),
    [
        ("redis://a:1", "Connection Reset By Peer", "", "rediss://"),
        ("etcd://a:1", "sent an HTTP request to an HTTPS server", "", "etcds://"),
        ("etcds://a:1", "WRONG VERSION NUMBER", "", "etcd://"),
        ("rediss://a:1", "certificate verify failed: Hostname mismatch", "", "host name"),
        ("rediss://a:1", "certificate verify failed", "", "cacert=FILE"),
        ("redis://a:1", "closed", LOGIN_HINT, LOGIN_HINT),
        ("redis://:pw@a:1", "closed", LOGIN_HINT, "check the user name"),
        ("redis://:pw@a:1", "closed", "grant it", "grant it"),
        ("redis://a:1", "timed out", "", ""),
    ],
)
def test_a_dead_server_does_not_hide_the_remedy_for_another(text, reason, own_hint, remedy):
    own = UnavailableError(reason, own_hint, cause=LOGIN_REJECTED if own_hint == LOGIN_HINT else 0)
    error = diagnose(parse_url(text), [UnavailableError("refused"), own])
    assert error.message == f"refused; {reason}"
    assert remedy in error.hint
    assert bool(error.hint) == bool(remedy)
