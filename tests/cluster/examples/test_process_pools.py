"""Tests that a test's worker processes reach its cluster, or are refused."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import kvctl
from tests.cluster.examples.test_user_projects import Project

WORK = """
import os
import kvctl

kept = []

def write():
    with kvctl.connect() as client:
        client.put("real", "test")

def keep_a_client():
    kept.append(kvctl.connect())
    return kept[0].get("real").value

def write_with_the_kept_client():
    kept[0].put("real", "test")

def variables():
    return dict(os.environ)
"""
HEADER = """
import os, subprocess, sys
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
import kvctl, pytest, work

def in_new_worker(function):
    with ProcessPoolExecutor(1, get_context("forkserver")) as pool:
        return pool.submit(function).result()
"""
WITHOUT_A_CLUSTER = """
def test_without_a_cluster():
    assert in_new_worker(work.keep_a_client) == b"data"
"""
WITH_CLUSTERS = """
def test_shared_cluster(kvctl_client):
    in_new_worker(work.write)
    assert kvctl_client.get("real").value == b"test"

@pytest.mark.parametrize("_", range(2))
def test_own_cluster(kvctl_cluster_factory, _):
    cluster = kvctl_cluster_factory(nodes=1)
    in_new_worker(work.write)
    assert cluster.client().get("real").value == b"test"

def test_gateways(kvctl_env):
    assert in_new_worker(work.variables).items() >= kvctl_env.items()
"""
OLDER_PROCESSES = """
WAITS_THEN_WRITES = "import work; input(); work.write()"

@pytest.fixture(scope="module")
def pools():
    pools = [ProcessPoolExecutor(1, get_context(m)) for m in ("fork", "forkserver", "spawn")]
    yield pools
    for pool in pools:
        pool.shutdown()

@pytest.fixture(scope="module")
def child():
    pipes = {"stdin": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", WAITS_THEN_WRITES], **pipes) as child:
        yield child
        child.kill()

def test_before(pools, child):
    assert {pool.submit(work.keep_a_client).result() for pool in pools} == {b"data"}

def test_with_a_cluster(pools, child, kvctl_client):
    for pool in pools:
        for function in (work.write, work.write_with_the_kept_client):
            with pytest.raises(kvctl.InvalidRequestError, match="cluster fixture"):
                pool.submit(function).result()
    assert b"cluster fixture" in child.communicate(b"\\n")[1]

def test_after(pools):
    assert {pool.submit(work.keep_a_client).result() for pool in pools} == {b"data"}
"""


@pytest.fixture
def everyday(tmp_path: Path) -> Iterator[kvctl.Client]:
    with kvctl.Cluster(name="default", home=tmp_path / "home", nodes=1) as cluster:
        try:
            with cluster.client() as client:
                client.put("real", "data")
                yield client
        finally:
            cluster.down(purge=True)


@pytest.mark.slow
@pytest.mark.sample("everyday-server", ci="all")
@pytest.mark.parametrize(
    "tests",
    [WITHOUT_A_CLUSTER + WITH_CLUSTERS, WITH_CLUSTERS + WITHOUT_A_CLUSTER, OLDER_PROCESSES],
    ids=["everyday-server", "server-of-a-test", "older-processes"],
)
def test_a_worker_reaches_the_running_tests_cluster_or_is_refused(
    tests: str, everyday: kvctl.Client, tmp_path: Path
) -> None:
    project = Project(tmp_path, KVCTL_CLUSTER="", REDIS_URL="inherited")
    project.write("work.py", WORK)
    project.write("tests/test_app.py", HEADER + tests)
    code, output = project.pytest("--kvctl-nodes", "1")
    assert everyday.get("real").value == b"data"
    assert code == 0, output
