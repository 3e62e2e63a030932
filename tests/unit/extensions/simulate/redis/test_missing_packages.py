"""A simulated Redis that lacks an optional package names the command that installs it."""

import pytest
import redis

import kvctl
from tests.support.redis_programs import store
from tests.support.simulated import simulate

pytest.importorskip("fakeredis")
pytestmark = pytest.mark.slow


def failure(function, server=True):
    """Return the message and the hint with which the simulation fails."""
    with pytest.raises(kvctl.SimulationError) as caught:
        simulate(function, redis=server)
    return f"{caught.value.message} {caught.value.hint}"


def test_no_client_library(monkeypatch):
    monkeypatch.setattr("kvctl.extensions.simulate.redis.server_choice.find_spec", lambda _: None)
    text = failure(dict)
    assert "requires redis-py" in text
    assert " redis`" in text


def test_an_old_client_library(monkeypatch):
    monkeypatch.setattr(redis, "__version__", "4.6.0")
    assert " 'redis>=5'`" in failure(dict)


def test_scripts_on_the_complete_server(monkeypatch):
    monkeypatch.setattr("kvctl.extensions.simulate.redis.fakeredis_commands._HAS_LUA", False)
    assert " 'lupa>=" in failure(lambda: store.eval("return 1", 0))


def test_scripts_on_the_gateway(monkeypatch):
    def without_lupa(_seed):
        raise ImportError

    monkeypatch.setattr(
        "kvctl.extensions.simulate.redis.gateway_server.LuaInterpreter", without_lupa
    )
    assert " 'lupa>=" in failure(lambda: store.eval("return 1", 0), "gateway")


def test_json_commands(monkeypatch):
    monkeypatch.setattr(
        "kvctl.extensions.simulate.redis.fakeredis_commands.find_spec", lambda _: None
    )
    assert " jsonpath-ng`" in failure(lambda: store.execute_command("JSON.UNKNOWN", "k"))
