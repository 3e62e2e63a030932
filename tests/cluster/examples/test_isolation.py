"""Tests that the fixtures keep a user's tests independent of each other."""

import pytest

from tests.cluster.examples.test_user_projects import Project

USES_A_TRANSACTION = """
import pytest, redis

@pytest.mark.parametrize("_", range(2))
def test_pipeline(kvctl_env, _):
    assert redis.from_url(kvctl_env["REDIS_URL"]).pipeline().incr("n").execute() == [1]
"""

CHANGES_EVERYTHING = """
import pytest, redis
from kvctl.gateway.settings import GatewaySettings

@pytest.fixture(autouse=True)
def is_like_new(kvctl_env, kvctl_proc):
    assert kvctl_proc.nodes == ("n1", "n2")
    assert kvctl_proc.config.quorum.n == 2
    assert kvctl_proc.config.repair.keys_per_s != 123
    assert kvctl_proc.client().put("lock:a", "me", if_absent=True).revision == 1
    assert redis.from_url(kvctl_env["REDIS_URL"]).incr("n") == 1
    assert ":secret@" not in kvctl_env["REDIS_URL"]

def test_adds_a_node(kvctl_proc):
    kvctl_proc.add_node()

def test_removes_a_node(kvctl_proc):
    kvctl_proc.remove_node("n1")

def test_changes_the_settings(kvctl_proc, tmp_path):
    kvctl_proc.change_settings({"repair.keys_per_s": 123})
    (tmp_path / "password").write_text("secret")
    (tmp_path / "password").chmod(0o600)
    port = kvctl_proc.gateway().port
    kvctl_proc.set_gateway(GatewaySettings(port=port, password_file=str(tmp_path / "password")))

def test_cuts_off_the_clients(kvctl_proc):
    kvctl_proc.link("client<>*", drop=True)

def test_nothing():
    pass
"""
HAS_WIDER_FIXTURES = """
import pytest

@pytest.fixture(scope="class")
def app(kvctl_proc):
    kvctl_proc.change_settings({"repair.keys_per_s": 123})
    with kvctl_proc.client() as client:
        client.put("catalog", "x")
        yield client

@pytest.fixture(scope="class")
def slow(app, request):
    return request.getfixturevalue("kvctl_proc").link("n1>n2", delay="1ms")

@pytest.mark.parametrize("run", range(2))
class TestKeepsTheData:
    def test_only_the_faults_of_tests_are_undone(self, app, slow, kvctl_proc, run):
        assert [fault.id for fault in kvctl_proc.faults()] == [slow]
        assert app.get("catalog", r=2).found
        kvctl_proc.partition("n1", "n2")
        kvctl_proc.link("client<>*", reset=True)
        kvctl_proc.pause("n1")
        kvctl_proc.kill("n2")

@pytest.mark.parametrize("run", range(2))
class TestResetsTheData:
    def test_the_fixtures_settings_and_client_survive(self, app, kvctl_client, kvctl_proc, run):
        assert kvctl_proc.config.repair.keys_per_s == 123
        assert app.increment("n").total == 1
        kvctl_proc.change_settings({"repair.keys_per_s": 456})

def test_the_settings_end_with_the_fixture(kvctl_proc):
    assert kvctl_proc.config.repair.keys_per_s not in (123, 456)
"""
USES_THE_ASYNC_CLIENT = """
import asyncio, pytest

@pytest.fixture
def tuned(kvctl_proc):
    kvctl_proc.change_settings({"repair.keys_per_s": 123})

def test_the_client_keeps_the_settings_of_a_fixture(tuned, kvctl_async_client, kvctl_proc):
    assert kvctl_proc.config.repair.keys_per_s == 123
    assert asyncio.run(kvctl_async_client.increment("n")).total == 1

def test_the_next_test_starts_afresh(kvctl_async_client, kvctl_proc):
    assert kvctl_proc.config.repair.keys_per_s != 123
    assert asyncio.run(kvctl_async_client.increment("n")).total == 1
"""
REJECTS_A_TRANSACTION = """
import pytest, redis

def test_pipeline(kvctl_env):
    with pytest.raises(redis.ResponseError):
        redis.from_url(kvctl_env["REDIS_URL"]).pipeline().incr("n").execute()
"""
RUNS_A_SCRIPT = """
import redis

def test_script(kvctl_env):
    assert redis.from_url(kvctl_env["REDIS_URL"]).eval("return 1", 0) == 1
"""
CHECKS_THE_SETTINGS = """
def test_settings(kvctl_proc, kvctl_cluster_factory):
    assert kvctl_proc.timeout_s == {seconds}
    assert kvctl_proc.config.linearizable == {prefixes}
    own = kvctl_cluster_factory(nodes=1, timeout_s=45)
    assert (own.timeout_s, own.config.linearizable) == (45, {prefixes})
"""
INI_FILE = """
[pytest]
kvctl_nodes = 1
kvctl_start_timeout = 90
kvctl_transactions = batch
kvctl_linearizable = other:
"""


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


@pytest.mark.ci
@pytest.mark.parametrize("tests", [CHANGES_EVERYTHING, HAS_WIDER_FIXTURES], ids=["plain", "wider"])
def test_a_test_does_not_affect_the_next(project, tests):
    project.write("tests/test_order.py", tests)
    code, output = project.pytest("--kvctl-nodes", "2", "--kvctl-linearizable", "lock:")
    assert code == 0, output


@pytest.mark.long
def test_the_ini_file_configures_the_clusters(project):
    project.write("pytest.ini", INI_FILE)
    checks = CHECKS_THE_SETTINGS.format(seconds=90, prefixes=("other:",))
    project.write("tests/test_settings.py", USES_A_TRANSACTION + checks)
    code, output = project.pytest()
    assert code == 0, output


@pytest.mark.long
def test_the_command_line_overrides_the_ini_file(project):
    project.write("pytest.ini", INI_FILE)
    checks = CHECKS_THE_SETTINGS.format(seconds=120, prefixes=("job:", "lock:"))
    project.write("tests/test_settings.py", REJECTS_A_TRANSACTION + checks)
    code, output = project.pytest(
        *("--kvctl-start-timeout", "2m", "--kvctl-transactions", "reject"),
        *("--kvctl-linearizable", "lock:", "--kvctl-linearizable", "job:"),
    )
    assert code == 0, output


@pytest.mark.long
def test_scripts_can_be_enabled(project):
    pytest.importorskip("lupa")
    project.write("tests/test_script.py", RUNS_A_SCRIPT)
    code, output = project.pytest("--kvctl-nodes", "1", "--kvctl-scripts")
    assert code == 0, output


def test_an_invalid_start_timeout_is_a_usage_error(project):
    code, output = project.pytest("--kvctl-start-timeout", "soon")
    assert code == pytest.ExitCode.USAGE_ERROR
    assert "kvctl_start_timeout must be a duration, not 'soon'" in output


@pytest.mark.ci
def test_an_invalid_transaction_mode_is_a_usage_error(project):
    code, output = project.pytest("--kvctl-transactions", "atomic")
    assert code == pytest.ExitCode.USAGE_ERROR
    assert "kvctl_transactions must be reject or batch" in output


@pytest.mark.ci
def test_the_async_client_fixture_isolates_its_tests(project):
    project.write("tests/test_async.py", USES_THE_ASYNC_CLIENT)
    code, output = project.pytest("--kvctl-nodes", "1")
    assert code == 0, output
