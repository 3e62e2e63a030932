"""The libraries whose private names `kvctl.simulate` uses, in versions that change those names."""

import asyncio
import os
import sys
from contextlib import suppress
from importlib import metadata

import pytest
import redis

import kvctl
from tests.support.redis_programs import PORT, async_store, store
from tests.support.simulated import simulate

pytest.importorskip("fakeredis")
pytest.importorskip("lupa")
pytestmark = pytest.mark.slow


@pytest.fixture
def future_versions(monkeypatch):
    from kvctl.extensions.simulate.adapters.versions import installed_version

    installed_version.cache_clear()
    monkeypatch.setattr(metadata, "version", lambda package: "2.42.99")
    yield
    installed_version.cache_clear()


def hint_for(use):
    def swallow():
        with suppress(Exception):
            use()

    with pytest.raises(kvctl.SimulationError) as failure:
        simulate(swallow, redis=True)
    return failure.value.hint


@pytest.mark.parametrize("words", ["'get'", "'get', 'a', 'b'", "'mset', 'a', 1, 'b'"])
def test_a_script_checks_the_arity_of_its_commands_without_fakeredis(words, monkeypatch):
    from fakeredis._commands import Signature

    def use():
        with store.lock("lock", timeout=5):
            return store.eval(f"return redis.pcall({words}).err", 0)

    def check_arity(signature, *arguments):  # Its parameters differ in 2.42.0 and 2.42.1.
        assert sys._getframe(1).f_globals["__name__"].startswith("fakeredis")
        original(signature, *arguments)

    original = Signature.check_arity
    monkeypatch.setattr(Signature, "check_arity", check_arity)
    assert b"Wrong number of args" in simulate(use, redis=True)[0].value


def test_a_watch_of_several_keys_replays(monkeypatch):
    from fakeredis._socket import FakeSocket

    def execute(session, *conditions):  # 2.42.1 reads the keys in the order of a set.
        keys.reverse()
        for key in keys:
            session._db.get(key)
        return original(session, *conditions)

    keys, original = [b"a", b"b"], FakeSocket.exec_
    monkeypatch.setattr(FakeSocket, "exec_", execute)
    assert simulate(lambda: store.transaction(lambda pipe: None, "a", "b"), redis=True)[0].ok


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.usefixtures("future_versions")
@pytest.mark.parametrize(
    "name",
    [
        "fakeredis._socket._base.BaseFakeSocket._run_command",
        "fakeredis._socket._base.BaseFakeSocket.__init__",
        "fakeredis._core.Database",
    ],
)
def test_a_change_in_fakeredis_names_the_version_to_install(name, monkeypatch):
    simulate(store.ping, redis=True)
    if name.endswith("Database"):
        for module in (
            "kvctl.extensions.simulate.redis.fakeredis_server",
            "kvctl.extensions.simulate.redis.before_images",
        ):
            monkeypatch.delitem(sys.modules, module)
            monkeypatch.delattr(module)
        monkeypatch.delattr(name)
    else:
        monkeypatch.setattr(name, lambda self, renamed: None)
    assert " fakeredis==2.42.1" in hint_for(lambda: store.hset("k", "a", 1))


def test_a_change_in_redis_py_names_the_version_to_install(monkeypatch):
    retry = redis.retry.Retry(redis.backoff.NoBackoff(), 0)
    del retry._retries
    client = redis.Redis("127.0.0.1", PORT, retry=retry)
    assert " redis==" in hint_for(client.ping)
    monkeypatch.delattr(redis, "_parsers")
    assert " redis==" in hint_for(lambda: asyncio.run(async_store.ping()))


def test_a_change_in_kombu_names_the_version_to_install(monkeypatch):
    monkeypatch.delattr(pytest.importorskip("kombu.utils.eventio"), "_get_poller")
    assert " kombu==" in hint_for(store.ping)
    assert os.fork.__module__ == "posix", "the other patches are removed"


def test_the_locked_versions_are_listed_as_tested(request):
    from kvctl.extensions.simulate.adapters.versions import TESTED_VERSIONS

    locked = (request.config.rootpath / "requirements.lock").read_text().splitlines()
    for package, versions in TESTED_VERSIONS.items():
        assert any(f"{package}=={version}" in locked for version in versions), package
