"""Tests of the commands that apply `allow_stale`, and of those that must not."""

from pathlib import Path

import pytest
from msgspec.structs import replace

import kvctl as api
from kvctl.gateway.gateway_types import HTTP, REDIS
from tests.cli.cli_run import Command
from tests.support import simulated_store
from tests.support.simulated_store import SimulatedStore

pytestmark = pytest.mark.slow


def start_outage(request: pytest.FixtureRequest) -> SimulatedStore:
    """Return a store in which only n3 is left to serve the key `k`."""
    store = request.getfixturevalue("simulated")
    store.client.put("k", "alice", w="all")
    store.stop("n1", "n2")
    return store


@pytest.fixture
def off(request: pytest.FixtureRequest) -> SimulatedStore:
    return start_outage(request)


@pytest.fixture
def setting(monkeypatch: pytest.MonkeyPatch) -> None:
    config = replace(simulated_store.CONFIG, allow_stale=True)
    monkeypatch.setattr(simulated_store, "CONFIG", config)


@pytest.fixture
def on(setting: None, request: pytest.FixtureRequest) -> SimulatedStore:
    return start_outage(request)


def test_a_refused_get_names_the_flag_that_makes_it_succeed(kvctl: Command, off) -> None:
    for waiting in ((), ("--wait", "0.01")):
        refused = kvctl("get", "k", *waiting)
        assert refused.code != 0 and "use --allow-stale" in refused.stderr
    stale = kvctl("get", "k", "--allow-stale")
    assert (stale.code, stale.stdout) == (0, b"alice")
    assert "'k' may be stale: primary replicas n1, n2 did not respond" in stale.stderr
    as_json = kvctl("get", "k", "--allow-stale", "-o", "json")
    assert (as_json.document["possibly_stale"], as_json.stderr) == (True, "")


def test_get_follows_the_cluster_but_a_command_that_acts_on_its_read_does_not(
    kvctl: Command, on
) -> None:
    assert kvctl("get", "k").stdout == b"alice"
    assert kvctl("resolve", "k").code == 3
    with on.engine.connect(timeout_s=5) as client, pytest.raises(api.UnavailableError):
        client.get("k")


def test_explain_shows_the_missed_quorum_and_the_stale_read(kvctl: Command, on) -> None:
    result = kvctl("get", "k", "--explain")
    assert (result.code, result.stdout) == (0, b"alice")
    missed, _, fallback = result.stderr.partition("fell back")
    assert "n3 coordinated the read" in missed and "on a stale read from n3." in fallback
    as_json = kvctl("get", "k", "--explain", "-o", "json")
    assert (as_json.document["possibly_stale"], as_json.stderr) == (True, "")


def test_explain_mentions_no_stale_read_if_there_is_a_quorum(
    kvctl: Command, setting: None, simulated: SimulatedStore
) -> None:
    simulated.client.put("k", "alice", w="all")
    result = kvctl("get", "k", "--explain")
    assert "coordinated the read" in result.stderr and "fell back" not in result.stderr


def test_why_reports_what_a_get_returns(kvctl: Command, on) -> None:
    story = " ".join(kvctl("why", "k").text.split())
    assert "A get has no read quorum: primary replicas n1, n2 did not respond." in story
    assert "returns the possibly stale copy on n3: alice" in story
    assert "no value" in kvctl("why", "absent").text


@pytest.mark.parametrize("of_client", [None, False])
def test_a_python_client_follows_the_cluster_unless_it_opts_out(on, home: Path, of_client) -> None:
    options = {} if of_client is None else {"allow_stale": of_client}
    for client in (api.connect(**options), api.Cluster(name="demo", home=home).client(**options)):
        with client.batch(raise_errors=False) as batch:
            read = batch.get("k")
        assert (read.error is None) == (of_client is None)


@pytest.mark.parametrize(
    ("settings", "applies"),
    [((), True), (("r=3",), False), (("mode=strict",), False), (("allow_stale=false",), False)],
)
def test_config_explain_says_whether_the_setting_applies(
    kvctl: Command, setting: None, simulated: SimulatedStore, settings, applies: bool
) -> None:
    document = kvctl("config", "explain", *settings, "-o", "json").document
    assert document.get("allow_stale") == (applies or None)
    texts = [guarantee["text"] for guarantee in document["guarantees"]]
    assert any("possibly stale value" in text for text in texts) == applies


def test_the_setting_does_not_apply_if_every_key_is_linearizable(kvctl: Command, shop) -> None:
    shop.save(replace(shop.load(), allow_stale=True, linearizable=("",)))
    assert "allow_stale" not in kvctl("config", "explain", "-o", "json").document


def test_config_set_saves_the_setting_without_asking_the_nodes(kvctl: Command, shop) -> None:
    for value in (True, False):
        result = kvctl("config", "set", f"allow_stale={value}".lower(), "-o", "json")
        assert (result.code, result.document["allow_stale"]) == (0, value)
        assert shop.load().allow_stale is value


@pytest.mark.parametrize(("value", "state"), [("true", "on"), ("false", "off")])
def test_config_describes_the_effect_of_the_setting(kvctl: Command, shop, value, state) -> None:
    assert f"allow_stale is {state}:" in kvctl("config", "set", f"allow_stale={value}").stderr
    explanation = kvctl("config", "explain", "-o", "table").text
    assert ("possibly stale value" in explanation) == (state == "on")
    assert "allow_stale" not in kvctl("config", "set", "autoscale.max=9").stderr


@pytest.mark.parametrize("gateway", ["redis", "http"])
def test_a_gateway_keeps_its_choice_until_a_flag_changes_it(
    kvctl: Command, shop, monkeypatch: pytest.MonkeyPatch, gateway: str
) -> None:
    monkeypatch.setattr(
        "kvctl.cluster.engine.BuiltinEngine.set_gateway",
        lambda _, kind, settings: kind.write_settings(shop, settings),
    )
    kind = {"redis": REDIS, "http": HTTP}[gateway]
    for flags, is_allowed in [
        ((), False),
        (("--allow-stale",), True),
        ((), True),
        (("--no-allow-stale",), False),
    ]:
        kvctl("gateway", gateway, *flags)
        assert kind.read_settings(shop).allow_stale is is_allowed
    assert kvctl("gateway", gateway, "--allow-stale", "--no-allow-stale").code == 2
