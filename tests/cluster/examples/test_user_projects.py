"""Tests that kvctl shadows no module in a user's project and imports nothing until it is used."""

import os
import re
import subprocess
import sys
import tomllib
from importlib.metadata import distribution
from pathlib import Path

import pytest

from kvctl import Cluster
from kvctl.extensions.pytest_plugin.failure_report import report_sections

ROOT = Path(__file__).resolve().parents[3]
COMMON_NAMES = (
    "admin", "bench", "cli", "client", "cluster", "config", "demos", "errors", "node", "protocol",
    "ring", "runtime", "storage", "tests", "text", "tui", "view",
)  # fmt: skip
"""Common package names in user projects that are also names within kvctl."""
KVCTL_PACKAGES = ("kvctl", "kvctl_node")
DEPENDENCIES = ("mmh3", "msgspec", "psutil", "sqlitedict", "textual", "zmq")
"""platformdirs is omitted because it has its own pytest plugin."""

USES_ITS_OWN_MODULES = """
import importlib
import pytest

@pytest.mark.parametrize("name", {names!r})
def test_the_projects_own_package_is_imported(name):
    assert importlib.import_module(name).OWNER == "the user"
"""
CHECKS_LOADED_MODULES = """
import sys

def test_only_the_plugin_itself_is_loaded():
    loaded = {{name for name in sys.modules if name.partition(".")[0] in {names!r}}}
    modules = ("", ".factories", ".fixture_uses", ".options", ".shared_clusters")
    modules += (".assert_rewriting", ".selection", ".simulation_report", ".simulation_setup")
    modules += (".old_pytest", ".plugin")
    plugin = {{"kvctl.extensions.pytest_plugin" + name for name in modules}}
    plugin |= {{"kvctl.extensions" + name for name in ("", ".simulate", ".simulate.notes")}}
    assert loaded == {{"kvctl", *plugin}}
"""
USES_THE_FIXTURE = """
import node

def test_a_cluster(kvctl_cluster):
    client = kvctl_cluster.client()
    client.put("k", b"v")
    assert client.get("k").value == b"v"
    assert node.OWNER == "the user"
"""
BREAKS_THE_SHARED_CLUSTER = """
from kvctl.extensions.pytest_plugin import factories

kvctl_proc = factories.kvctl_proc(nodes=1)

def test_fails_after_breaking_the_cluster(kvctl_client, kvctl_proc):
    assert kvctl_proc.nodes == ("n1",), "the argument overrides the command line"
    assert kvctl_proc.config.quorum.mode == "strict", "the command line overrides the ini file"
    kvctl_client.put("left behind", "by the first")
    kvctl_proc.set_quorum(mode="sloppy")
    kvctl_proc.kill("n1")
    assert not "reached"

def test_cluster_is_reset(kvctl_client, kvctl_proc):
    assert not kvctl_client.get("left behind").found
    assert kvctl_proc.config.quorum.mode == "strict"

def test_fails_with_only_the_client_fixture(kvctl_client):
    kvctl_client.put("alone", "x")
    assert not "alone"

def test_leaves_a_client_open(kvctl_proc):
    kvctl_proc.client().put("earlier", "x")

def test_fails_after_closing_its_clients(kvctl_proc):
    for key in ("first", "second"):
        with kvctl_proc.client() as client:
            client.put(key, "x")
    assert not "closed"
"""
CHECKS_RESET_BETWEEN_TESTS = """
import pytest

def put(cluster, key):
    with cluster.client() as client:
        client.put(key, "x")

def keys(cluster):
    with cluster.client() as client:
        return [result.key for result in client.scan()]

def test_breaks_the_cluster(kvctl_proc):
    put(kvctl_proc, "left behind")
    kvctl_proc.partition("n1", "n2")
    kvctl_proc.pause("n2")
    kvctl_proc.kill("n3")

def test_cluster_is_healthy_again(kvctl_proc):
    assert [node.state for node in kvctl_proc.status().nodes] == ["up"] * 3
    assert not kvctl_proc.faults()
    assert not keys(kvctl_proc)

@pytest.fixture
def order(kvctl_proc):
    put(kvctl_proc, "order")

def test_fixture_data_is_visible(order, kvctl_proc):
    assert keys(kvctl_proc) == [b"order"]

def test_client_requested_last_empties_the_cluster(order, kvctl_client):
    assert not kvctl_client.get("order").found

class TestClassScope:
    @pytest.fixture(scope="class")
    def catalogue(self, kvctl_proc):
        assert not keys(kvctl_proc)
        put(kvctl_proc, "catalogue")

    @pytest.mark.parametrize("time", [1, 2])
    def test_class_fixture_data_is_visible(self, catalogue, kvctl_proc, time):
        assert keys(kvctl_proc) == [b"catalogue"]

def test_class_fixture_data_is_gone(kvctl_proc):
    assert not keys(kvctl_proc)

@pytest.mark.parametrize("end", ["down", "remove", "down"])
def test_cluster_recovers_from_down_and_remove(kvctl_proc, end):
    assert len(kvctl_proc.nodes) == 3 and not keys(kvctl_proc)
    getattr(kvctl_proc, end)()
"""
REUSES_THE_FIXTURE_NAME = """
from kvctl.extensions.pytest_plugin import factories

kvctl_proc = factories.kvctl_proc(nodes=1)

def test_fails_on_its_own_cluster(kvctl_proc):
    assert kvctl_proc.nodes == ("n1",)
    assert not "reached"
"""


class Project:
    """A directory that contains a user's packages and tests."""

    def __init__(self, directory: Path, **variables: str) -> None:
        self.directory = directory
        self._variables = variables
        for name in COMMON_NAMES:
            self.write(f"{name}/__init__.py", 'OWNER = "the user"\n')

    def write(self, path: str, text: str) -> None:
        file = self.directory / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def python(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run Python in the project, as the user would."""
        return subprocess.run(
            [sys.executable, *arguments],
            cwd=self.directory,
            env={
                **{name: value for name, value in os.environ.items() if "PYTEST" not in name},
                "KVCTL_HOME": str(self.directory / "home"),
                **self._variables,
            },
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )

    def pytest(self, *files: str) -> tuple[int, str]:
        """Run pytest with its own temporary directory, so it deletes no other run's files."""
        basetemp = f"--basetemp={self.directory / 'tmp'}"
        process = self.python("-m", "pytest", "-q", "-p", "no:hypothesispytest", basetemp, *files)
        return process.returncode, process.stdout + process.stderr


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


@pytest.fixture
def project_on_path(tmp_path: Path) -> Project:
    """A project whose modules take precedence in every process, including the nodes."""
    return Project(tmp_path, PYTHONPATH=str(tmp_path))


def test_the_plugin_is_loaded_by_its_entry_point() -> None:
    [plugin] = [entry for entry in distribution("kvctl").entry_points if entry.group == "pytest11"]
    assert plugin.value == "kvctl.extensions.pytest_plugin"


@pytest.mark.long
def test_project_with_common_package_names_runs_with_and_without_a_cluster(
    project_on_path: Project,
) -> None:
    project_on_path.write("tests/test_own.py", USES_ITS_OWN_MODULES.format(names=COMMON_NAMES))
    project_on_path.write("tests/test_cluster.py", USES_THE_FIXTURE)
    code, output = project_on_path.pytest("--kvctl-nodes", "1")
    assert code == 0, output
    assert f"{len(COMMON_NAMES) + 1} passed" in output


@pytest.mark.long
def test_user_modules_with_common_names_do_not_break_commands(project_on_path: Project) -> None:
    for name in ("node", "tests", "cli"):
        (project_on_path.directory / name / "__init__.py").unlink()
        (project_on_path.directory / name).rmdir()
        project_on_path.write(f"{name}.py", "raise RuntimeError('kvctl imported a user module')")
    up = project_on_path.python("-m", "kvctl", "-c", "beside", "up", "-n", "1")
    try:
        assert up.returncode == 0, up.stderr
        assert project_on_path.python("-m", "kvctl", "put", "k", "v").returncode == 0
    finally:
        down = project_on_path.python("-m", "kvctl", "-c", "beside", "down", "--purge")
    assert down.returncode == 0, down.stderr


@pytest.mark.long
def test_kvctl_loads_lazily_and_a_broken_install_fails_only_cluster_tests(
    project_on_path: Project,
) -> None:
    for name in DEPENDENCIES:
        project_on_path.write(f"{name}.py", "raise ImportError('a broken installation')")
    project_on_path.write(
        "tests/test_1.py", CHECKS_LOADED_MODULES.format(names=(*KVCTL_PACKAGES, *DEPENDENCIES))
    )
    project_on_path.write("tests/test_2.py", USES_THE_FIXTURE)
    code, output = project_on_path.pytest()
    assert code == 1
    assert "1 passed, 1 error" in output
    assert "a broken installation" in output


@pytest.mark.ci
def test_worker_shares_a_cluster_and_failures_include_its_report(project: Project) -> None:
    project.write("pytest.ini", "[pytest]\nkvctl_mode = sloppy\n")
    project.write("tests/test_one.py", BREAKS_THE_SHARED_CLUSTER)
    project.write("tests/test_other.py", REUSES_THE_FIXTURE_NAME)
    code, output = project.pytest("--kvctl-nodes", "3", "--kvctl-mode", "strict", "-n", "1")
    assert code == 1
    assert "4 failed, 2 passed" in output, output
    assert output.count("kvctl_proc: events") == 3, "expected one report per failed test"
    assert "reached" in output
    assert "put left behind 'by the first': acknowledged by n1" in output
    for section in ("kvctl_proc: last requests", "kvctl_proc: faults", "kvctl_proc: events"):
        assert section in output
    assert "n1 is dead" in output
    assert "key_written  key=left behind" in output
    assert "kvctl_client: last requests" in output
    assert "put alone 'x': acknowledged by n1" in output
    assert "client 1: put first 'x'" in output
    assert "client 2: put second 'x'" in output
    assert "put earlier" not in output


HIDES_GATEWAY_ERRORS = """
import contextlib, os, urllib.request
import pytest, redis

@pytest.fixture
def send(kvctl_env):
    def send(*words):
        with contextlib.suppress(redis.RedisError):
            store.execute_command(*words)

    with redis.from_url(os.environ["REDIS_URL"]) as store:
        yield send

def test_earlier(send):
    send("LPUSH", "earlier", "x")

def test_application(send):
    secret = "-hunter" + "2"
    for _ in range(3):
        send("HSET", "user:1", "password", secret)
    send("SET", "user:2", secret, "NX")
    send("SET", "user:3", secret * 1000)
    send("GET", "user:3")
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for path, body in ("/kv/missing", None), ("/kv/user:4?ttl=never", secret.encode()):
        url = os.environ["KVCTL_HTTP_URL"] + path
        with contextlib.suppress(OSError):
            direct.open(urllib.request.Request(url, body, method="PUT" if body else "GET"))
    assert False
"""


@pytest.mark.ci
def test_failure_report_lists_the_errors_that_the_application_hid(project: Project) -> None:
    project.write("tests/test_app.py", HIDES_GATEWAY_ERRORS)
    _, output = project.pytest("--kvctl-nodes", "1", "--tb", "short")
    assert "1 failed, 1 passed" in output, output
    report = output.partition("errors from the Redis gateway")[2].partition(": faults")[0]
    requests = re.findall(r"(?m)^[\d:.]+  (.*?): (\w+) .*?( \(3 times\))?$", report)
    assert requests == [
        ("HSET", "ERR", " (3 times)"),
        ("SET user:2", "ERR", ""),
        ("PUT /kv/user:4", "400", ""),
    ], output
    assert "hunter2" not in output


def test_failure_report_works_without_a_running_cluster() -> None:
    sections = dict(report_sections("own", Cluster(nodes=1), since_ms=0))
    assert sections["own: events"] == "unavailable: the cluster has not been started"


@pytest.mark.ci
def test_failure_report_interleaves_the_requests_of_several_clients() -> None:
    with Cluster(nodes=1) as cluster:
        reader, writer = cluster.client(), cluster.client()
        writer.put("k", "v")
        reader.get("k")
        writer.delete("k")
        text = dict(report_sections("own", cluster, since_ms=0))["own: last requests"]
    requests = [line.split(" k")[0] for line in text.splitlines() if " k" in line]
    assert requests == ["client 2: put", "client 1: get", "client 2: del"]


@pytest.mark.parametrize("method", ["client", "async_client"])
@pytest.mark.parametrize(("option", "advice"), [("via", "each request"), ("timeout", "timeout_s")])
def test_a_wrong_client_option_is_explained(method: str, option: str, advice: str) -> None:
    with pytest.raises(TypeError, match=rf"^Cluster\.{method}\(\) .*'{option}'.*{advice}"):
        getattr(Cluster(nodes=1), method)(**{option: "n1"})


@pytest.mark.long
def test_shared_cluster_is_healthy_and_empty_for_each_test(project: Project) -> None:
    project.write("tests/test_afresh.py", CHECKS_RESET_BETWEEN_TESTS)
    code, output = project.pytest()
    assert code == 0, output


USES_EVERY_KIND_OF_KEY = """
import pytest


@pytest.mark.parametrize("run", range(2))
def test_starts_empty(kvctl_proc, kvctl_client, run):
    assert kvctl_proc.config.linearizable == ("job:", "lock:")
    kvctl_client.put("lock:a", "me", if_absent=True)
    assert kvctl_client.increment("job:n").total == kvctl_client.increment("n").total == 1
    assert kvctl_client.set_add("s", "a").changed == 1


def test_fails(kvctl_cluster_factory):
    client = kvctl_cluster_factory(nodes=1).client(remember=9)
    client.set_add("s", "a")
    client.get("s")
    client.delete("lock:a", if_value="me")
"""


@pytest.mark.long
def test_reset_clears_every_kind_of_key(project: Project) -> None:
    project.write("pytest.ini", "[pytest]\nkvctl_linearizable = lock: job:\n")
    project.write("tests/test_kinds.py", USES_EVERY_KIND_OF_KEY)
    _, output = project.pytest()
    assert "1 failed, 2 passed" in output, output
    assert "set add s {'a'}: acknowledged" in output and "get s: {'a'}" in output
    assert "del lock:a if value 'me': ConditionFailedError" in output


def test_only_the_two_kvctl_packages_are_installed() -> None:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["hatch"]["build"]
    assert list(settings["targets"]["wheel"]) == ["packages"]
    packages = [ROOT / path for path in settings["targets"]["wheel"]["packages"]]
    assert {path.name for path in packages} == set(KVCTL_PACKAGES)
    assert all((path / "__init__.py").is_file() for path in packages)
