"""Tests that the fixtures point an application at the test cluster."""

import sys
from pathlib import Path

import pytest

import kvctl
from tests.cluster.examples.test_user_projects import Project

CONFTEST = """
import os
import kvctl
import pytest
from kvctl.extensions.pytest_plugin import factories

other_proc = factories.kvctl_proc(nodes=1)
other_client = factories.kvctl_client("other_proc")

@pytest.fixture
def app():
    with kvctl.connect() as client:
        client.put("seed", "x")
        yield client

@pytest.fixture
def untouched():
    assert os.environ["KVCTL_HOME"] == os.path.abspath("home")
    assert os.environ["REDIS_URL"] == "inherited"
    assert "KVCTL_CLUSTER" not in os.environ
"""
WITH_FIXTURE = """
import os, subprocess, sys
from http.client import HTTPConnection
import psutil, redis

def test_every_interface_reaches_the_test_cluster(app, kvctl_client, kvctl_env):
    subprocess.run([sys.executable, "-m", "kvctl", "put", "cli", "x"], check=True)
    redis.from_url(os.environ["REDIS_URL"]).set("redis", "x")
    http = HTTPConnection(os.environ["KVCTL_HTTP_URL"].removeprefix("http://"))
    http.request("PUT", "/kv/http", "x")
    assert http.getresponse().status == 200
    assert {found.key for found in kvctl_client.scan()} == {b"seed", b"cli", b"redis", b"http"}
    assert set(kvctl_env) == {
        "KVCTL_HOME", "KVCTL_CLUSTER", "REDIS_URL", "KVCTL_HTTP_URL", "KVCTL_HTTP_TOKEN"
    }

def test_other_tests_keep_their_redis_url(kvctl_proc, kvctl_client):
    assert os.environ["REDIS_URL"] == "inherited"
    kvctl_client.put("left behind", "x")
    assert kvctl_proc.gateway().running  # psutil takes a pid of None for this process
    gateway = psutil.Process(kvctl_proc.gateway().pid)
    gateway.kill()
    gateway.wait()

def test_the_fixture_alone_resets_the_cluster_and_restarts_the_gateway(kvctl_env):
    assert redis.from_url(os.environ["REDIS_URL"]).keys() == []

def test_a_dedicated_cluster_is_used(kvctl_env, kvctl_cluster):
    assert os.environ["KVCTL_HOME"] == str(kvctl_cluster.home)

def test_a_failure_is_reported(kvctl_env):
    assert not "reached"
"""
WITH_SETTING = """
def test_client(app, kvctl_client):
    assert kvctl_client.get("seed").revision

def test_cluster(app, kvctl_proc):
    assert kvctl_proc.client().get("seed").found

def test_client_from_a_factory(app, other_client):
    assert other_client.get("seed").found

def test_no_cluster(untouched):
    pass
"""
REQUESTS_DYNAMICALLY = """
import os, pytest, redis

def keys():
    assert os.environ["KVCTL_HOME"] != os.path.abspath("home")
    return redis.from_url(os.environ["REDIS_URL"]).keys()

@pytest.mark.parametrize("_", range(2))
def test_cluster(request, _):
    cluster = request.getfixturevalue("other_proc")
    assert keys() == []
    cluster.client().put("step", "1")
    assert request.getfixturevalue("other_client").get("step").found
    cluster.kill("n1")

def test_client(request):
    request.getfixturevalue("other_client").put("client", "x")
    assert keys() == [b"client"]

class TestWiderFixture:
    @pytest.fixture(scope="class")
    @classmethod
    def catalog(cls, request):
        cluster = request.getfixturevalue("other_proc")
        cluster.client().put("catalog", "x")
        return cluster

    @pytest.mark.parametrize("_", range(2))
    def test_keeps_its_data_but_not_faults(self, request, _):
        cluster = request.getfixturevalue("catalog")
        assert keys() == [b"catalog"]
        cluster.kill("n1")

def test_env_alone(request):
    request.getfixturevalue("kvctl_env")
    assert keys() == []

def test_no_cluster(untouched):
    pass

def test_a_failure_is_reported(request):
    assert not request.getfixturevalue("other_proc")
"""
WITHOUT_ENV = """
import os, subprocess, sys
import kvctl, pytest

def write(key):
    with kvctl.connect() as client:
        client.put(key, "test")

@pytest.fixture(scope="module")
def module_app():
    with kvctl.connect() as client:
        client.put("real", "test")
        yield client

@pytest.fixture
def writes_at_teardown():
    yield
    write("real")

def test_client(module_app, writes_at_teardown, app, other_client, other_proc):
    module_app.put("module", "test")
    subprocess.run([sys.executable, "-m", "kvctl", "put", "real", "child"], check=True)
    assert {found.key for found in other_client.scan()} >= {b"module", b"seed", b"real"}
    assert os.environ["REDIS_URL"] == "inherited"
    assert not other_proc.gateway().running

class TestExtendedFixture:
    @pytest.fixture
    def kvctl_cluster(self, kvctl_cluster):
        return kvctl_cluster

    def test_starts_first(self, app, kvctl_cluster):
        assert kvctl_cluster.client().get("seed").found

def test_no_cluster(untouched):
    pass

def test_cached_cluster(request):
    cluster = request.getfixturevalue("other_proc")
    write("real")
    assert cluster.client().get("real").found

def test_first_cluster_of_a_factory(kvctl_cluster_factory):
    first, _ = kvctl_cluster_factory(nodes=1), kvctl_cluster_factory(nodes=1)
    write("real")
    assert first.client().get("real").found

class TestOwnHome:
    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def own_home(cls):
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("KVCTL_HOME", "own")
            yield

    def test_cluster_takes_precedence(self, other_client):
        write("real")
        assert other_client.get("real").found

    def test_no_cluster(self):
        assert os.environ["KVCTL_HOME"] == "own"

def test_no_cluster_afterward(untouched):
    pass
"""
NAMED_SECOND = """
import os
from kvctl.extensions.pytest_plugin import factories

named_proc = factories.kvctl_proc(name="shop", nodes=1)

def test_named(other_proc, named_proc):
    try:
        assert str(named_proc.home) == os.path.abspath("home")
        assert os.environ["KVCTL_HOME"] == str(other_proc.home)
    finally:
        named_proc.down(purge=True)
"""
MOCKED = """
from unittest.mock import Mock
import kvctl, pytest

@pytest.fixture
def kvctl_cluster():
    return Mock(spec=kvctl.Cluster)

def test_mocked(kvctl_cluster, untouched):
    pass
"""
NAMED = """
import os
import kvctl, pytest
from kvctl.extensions.pytest_plugin import factories

{definition}

@pytest.fixture(scope="session", autouse=True)
def own_home():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KVCTL_HOME", os.environ["OWN_HOME"])
        yield

@pytest.fixture
def early_selection():
    return os.environ.get("KVCTL_CLUSTER")

def test_named(early_selection, kvctl_client):
    assert early_selection == {early_selection!r}
    with kvctl.connect() as client:
        client.put("real", "test")
    assert kvctl_client.get("real").value == b"test"

def test_no_cluster():
    assert os.environ["KVCTL_HOME"] == os.environ["OWN_HOME"]
    assert "KVCTL_CLUSTER" not in os.environ
"""
FROM_FACTORY = """
named_proc = factories.kvctl_proc(name="shop", nodes=1)
kvctl_client = factories.kvctl_client("named_proc")
"""
OVERRIDE = """
@pytest.fixture(scope="session")
def kvctl_proc():
    with kvctl.Cluster(name="shop", nodes=1) as cluster:
        yield cluster
"""
OVERRIDE_WITH_FACTORY = """
@pytest.fixture
def kvctl_proc(kvctl_cluster_factory):
    return kvctl_cluster_factory(name="shop", nodes=1)
"""


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Project:
    monkeypatch.setenv("REDIS_URL", "inherited")
    monkeypatch.delenv("KVCTL_CLUSTER", raising=False)
    project = Project(tmp_path)
    project.write("tests/conftest.py", CONFTEST)
    return project


@pytest.mark.slow
def test_an_application_reaches_the_test_cluster_and_not_the_everyday_one(
    project: Project, tmp_path: Path
) -> None:
    project.write("tests/test_app.py", WITHOUT_ENV)
    with kvctl.Cluster(name="default", home=tmp_path / "home", nodes=1) as everyday:
        try:
            with everyday.client() as client:
                client.put("real", "data")
                code, output = project.pytest()
                assert [(found.key, found.value) for found in client.scan()] == [(b"real", b"data")]
        finally:
            everyday.down(purge=True)
    assert code == 0, output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("definition", "early_selection"),
    [(FROM_FACTORY, "shop"), (OVERRIDE, None), (OVERRIDE_WITH_FACTORY, None)],
    ids=["factory", "override", "override with a factory"],
)
def test_a_named_cluster_is_in_the_home_that_an_earlier_fixture_sets(
    project: Project,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    definition: str,
    early_selection: str | None,
) -> None:
    source = NAMED.format(definition=definition, early_selection=early_selection)
    project.write("tests/test_app.py", source)
    monkeypatch.setenv("OWN_HOME", str(tmp_path / "own"))
    with kvctl.Cluster(name="shop", home=tmp_path / "home", nodes=1) as everyday:
        try:
            with everyday.client() as client:
                client.put("real", "data")
                code, output = project.pytest()
                assert client.get("real").value == b"data"
        finally:
            everyday.down(purge=True)
            if (tmp_path / "own").exists():
                kvctl.Cluster(name="shop", home=tmp_path / "own").down(purge=True)
    assert code == 0, output


@pytest.mark.slow
def test_a_named_cluster_is_not_in_the_temporary_home_of_an_earlier_one(project: Project) -> None:
    project.write("tests/test_app.py", NAMED_SECOND)
    code, output = project.pytest()
    assert code == 0, output


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--setup-plan",)])
def test_a_fixture_without_a_real_cluster_selects_nothing(
    project: Project, options: tuple[str, ...]
) -> None:
    project.write("tests/test_app.py", MOCKED)
    code, output = project.pytest(*options)
    assert code == 0, output


@pytest.mark.long
def test_the_fixture_redirects_one_test(project: Project) -> None:
    project.write("tests/test_app.py", WITH_FIXTURE)
    _, output = project.pytest("--kvctl-nodes", "1")
    assert "1 failed, 4 passed in" in output, output
    assert "FAILED tests/test_app.py::test_a_failure_is_reported" in output
    assert "kvctl_env: events" in output


@pytest.mark.long
def test_the_setting_redirects_every_test_that_uses_a_cluster(project: Project) -> None:
    settings = "kvctl_env = true\nkvctl_nodes = 1\nkvctl_linearizable = ''"
    project.write("pyproject.toml", f"[tool.pytest]\n{settings}\n")
    project.write("tests/test_app.py", WITH_SETTING)
    code, output = project.pytest()
    assert code == 0, output


@pytest.mark.ci
def test_fixtures_from_getfixturevalue_are_isolated(project: Project) -> None:
    project.write("pytest.ini", "[pytest]\nkvctl_env = true\nkvctl_nodes = 1\n")
    project.write("tests/test_app.py", REQUESTS_DYNAMICALLY)
    _, output = project.pytest()
    assert "1 failed, 7 passed in" in output, output
    assert "other_proc: events" in output


def test_an_invalid_setting_is_a_usage_error(project: Project) -> None:
    code, output = project.pytest("-o", "kvctl_env=maybe")
    assert code == pytest.ExitCode.USAGE_ERROR
    assert "kvctl_env must be true or false" in output


CONNECTS_TOO_EARLY = """
import asyncio, os, subprocess, sys
import kvctl, pytest
from kvctl.extensions.pytest_plugin import factories

AT_IMPORT = [kvctl.connect(), kvctl.client.connect(), kvctl.connect("default")]
ASYNC_AT_IMPORT = kvctl.connect_async()
NAMED = kvctl.connect("default", home="home")
everyday_proc = factories.kvctl_proc(name="default")

def assert_refused():
    for client in AT_IMPORT:
        for call in (lambda: client.put("real", "test"), client.batch):
            with pytest.raises(kvctl.InvalidRequestError, match="import time"):
                call()
    with pytest.raises(kvctl.InvalidRequestError, match="import time"):
        asyncio.run(ASYNC_AT_IMPORT.put("real", "test"))

@pytest.fixture
def early():
    assert_refused()
    with pytest.raises(kvctl.InvalidRequestError, match="cluster fixture"):
        kvctl.connect()
    command = [sys.executable, "-m", "kvctl", "put", "real", "test"]
    assert b"cluster fixture" in subprocess.run(command, capture_output=True).stderr

@pytest.fixture
def kvctl_cluster():
    with kvctl.Cluster(nodes=1) as cluster:
        assert_refused()
        yield cluster

def test_own_cluster(early, kvctl_cluster):
    assert_refused()
    assert NAMED.get("real").value == b"data"
    with kvctl.connect() as client:
        client.put("real", "test")

def test_factory(early, kvctl_cluster_factory):
    pass

def test_shared_cluster(kvctl_client):
    assert_refused()

def test_no_cluster():
    assert AT_IMPORT[0].get("real").value == kvctl.connect().get("real").value == b"data"

def test_the_fixture_names_the_everyday_cluster(everyday_proc):
    AT_IMPORT[0].put("other", "test")
    assert kvctl.connect().get("other").found
"""


@pytest.mark.sample("inferred", ci="all")
@pytest.mark.parametrize("selection", ["inferred", "exported"])
def test_a_client_from_before_the_test_cluster_fails_instead_of_using_the_everyday_one(
    project: Project, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, selection: str
) -> None:
    project.write("tests/test_app.py", CONNECTS_TOO_EARLY)
    if selection == "exported":
        monkeypatch.setenv("KVCTL_CLUSTER", "default")
    with kvctl.Cluster(name="default", home=tmp_path / "home", nodes=1) as everyday:
        try:
            with everyday.client() as client:
                client.put("real", "data")
            code, output = project.pytest()
        finally:
            everyday.down(purge=True)
    assert code == 0, output


SAME_HOME_WITHOUT_VARIABLES = """
import os, pwd, types

pwd.getpwuid = lambda _, home=os.environ["HOME"]: types.SimpleNamespace(pw_dir=home)
"""
LOSES_THE_SELECTION = """
import asyncio, os, subprocess, sys
from unittest import mock
import kvctl, pytest
from kvctl.extensions.pytest_plugin import factories

HOME = os.environ["HOME"]
SHOP = kvctl.Cluster(name="shop")
AT_IMPORT = [kvctl.connect(), kvctl.connect("shop"), kvctl.client.connect("shop"), SHOP.client()]
ASYNC_AT_IMPORT = kvctl.connect_async("shop")
neighbor = factories.kvctl_proc(name="neighbor", nodes=1)
WRITES = [
    *(lambda client=client: client.put("real", "test") for client in AT_IMPORT),
    lambda: asyncio.run(ASYNC_AT_IMPORT.put("real", "test")),
    SHOP.client,
]
NEW_WRITES = [
    lambda: kvctl.connect("shop").put("real", "test"),
    lambda: kvctl.Cluster(name="shop").client().put("real", "test"),
]

def assert_refused(*calls):
    for call in calls:
        with pytest.raises(kvctl.InvalidRequestError, match="cluster fixture"):
            call()

def run(line, **variables):
    command = [sys.executable, "-m", "kvctl", *line.split()]
    return subprocess.run(command, env={"HOME": HOME, **variables}, capture_output=True)

def test_clients_from_import_time(kvctl_client):
    assert_refused(*WRITES)

def test_cleared_environment(kvctl_client):
    with mock.patch.dict(os.environ, clear=True):
        assert_refused(*WRITES, *NEW_WRITES, kvctl.connect, kvctl.Home)
        kvctl_client.put("real", "test")
        assert kvctl.connect("shop", home=SHOP.home).get("real").value == b"data"

def test_child_without_the_environment(kvctl_client):
    assert b"cluster fixture" in run("put real test").stderr
    assert run("get real", KVCTL_HOME=str(SHOP.home)).stdout.strip() == b"data"

def test_no_cluster():
    assert run("get real").stdout.strip() == AT_IMPORT[1].get("real").value == b"data"

def test_fixture_in_the_everyday_home(neighbor):
    try:
        assert_refused(*WRITES, *NEW_WRITES)
        kvctl.connect().put("real", "test")
    finally:
        neighbor.down(purge=True)
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="the test knows Linux's default home")
def test_no_default_leads_a_test_to_the_everyday_home(tmp_path: Path) -> None:
    user = tmp_path / "user"
    project = Project(tmp_path, HOME=str(user), XDG_STATE_HOME="", KVCTL_HOME="", KVCTL_CLUSTER="")
    project.write("tests/conftest.py", SAME_HOME_WITHOUT_VARIABLES)
    project.write("tests/test_app.py", LOSES_THE_SELECTION)
    with kvctl.Cluster(name="shop", home=user / ".local/state/kvctl", nodes=1) as everyday:
        try:
            with everyday.client() as client:
                client.put("real", "data")
                code, output = project.pytest("--kvctl-nodes", "1")
                assert client.get("real").value == b"data"
        finally:
            everyday.down(purge=True)
    assert code == 0, output


OUTLIVES_ITS_TEST = """
import kvctl, pytest

AT_IMPORT = kvctl.connect("shop")

@pytest.fixture(scope="module")
def scratch():
    with kvctl.Cluster(name="shop").client() as client:
        client.put("scratch", "test")
        yield
        client.delete("scratch")

@pytest.fixture(scope="session")
def torn_down_last():
    yield
    with pytest.raises(kvctl.InvalidRequestError, match="cluster fixture"):
        AT_IMPORT.put("real", "test")

def test_no_cluster(scratch):
    pass

def test_last(torn_down_last, kvctl_client):
    pass
"""


@pytest.mark.slow
def test_the_guard_spares_only_the_teardown_of_an_unguarded_tests_fixture(
    project: Project, tmp_path: Path
) -> None:
    project.write("tests/test_app.py", OUTLIVES_ITS_TEST)
    with kvctl.Cluster(name="shop", home=tmp_path / "home", nodes=1) as everyday:
        try:
            code, output = project.pytest("--kvctl-nodes", "1")
            assert code == 0, output
            assert list(everyday.client().scan()) == []
        finally:
            everyday.down(purge=True)
