"""Tests of `get --wait` while its cluster is created, deleted and recreated."""

from contextlib import ExitStack

import pytest

from kvctl.api import Cluster
from kvctl.cli.commands import get_wait
from kvctl.paths import cluster_directory, make_private_directory
from kvctl.paths.lock import lock_file
from tests.cli.cli_run import Command


@pytest.fixture
def create(tmp_path, monkeypatch):
    """Return a function that starts a one-node cluster with the given keys."""
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    with ExitStack() as cleanup:

        def create(name, **values):
            cluster = Cluster(name=name, home=tmp_path, nodes=1)
            cluster.up()
            cleanup.callback(cluster.down)
            with cluster.client() as client:
                for key, value in values.items():
                    client.put(key, value)
            return cluster

        yield create


def between_polls(monkeypatch, *steps):
    """Run one step after each unsuccessful attempt of `get --wait`."""
    remaining, poll = list(steps), get_wait.poll

    def poll_with_steps(*arguments, **options):
        for _ in poll(*arguments, **options):
            yield
            if remaining:
                remaining.pop(0)()

    monkeypatch.setattr(get_wait, "poll", poll_with_steps)


def test_a_cluster_that_appears_at_once_is_found(create, monkeypatch):
    between_polls(monkeypatch, lambda: create("new", k="v"))
    assert Command(monkeypatch)("get", "k", "--wait", "1m").text == "v"


def test_the_wait_outlasts_down_and_up(create, monkeypatch):
    cluster = create("default")

    def restart_and_write():
        cluster.up()
        with cluster.client() as client:
            client.put("k", "v")

    # The attempt between these steps finds the cluster unreachable.
    between_polls(monkeypatch, cluster.down, restart_and_write)
    assert Command(monkeypatch)("get", "k", "--wait", "1m", "--timeout", "1s").text == "v"


def test_only_a_cluster_that_is_being_created_outlasts_the_grace_period(create, monkeypatch):
    monkeypatch.setattr(get_wait, "CREATION_GRACE_S", 0)
    run, directory = Command(monkeypatch), cluster_directory("new")
    for path in (directory.path.parent, directory.path):
        make_private_directory(path)
    with directory.lock_path.open("w") as lock:
        lock_file(lock.fileno(), directory.lock_path)
        assert run("-c", "mistyped", "get", "k", "--wait", "1h").code == 5
        between_polls(monkeypatch, lambda: (lock.close(), create("new", k="v")))
        assert run("-c", "new", "get", "k", "--wait", "1m").text == "v"


@pytest.mark.ci
def test_a_recreated_cluster_is_read_instead_of_another_one(create, monkeypatch):
    first = create("default")
    create("other", k="wrong")
    between_polls(
        monkeypatch,
        lambda: first.down(purge=True),
        lambda: None,  # The next attempt reconnects while only the other cluster exists.
        lambda: create("default", k="right"),
    )
    assert Command(monkeypatch)("get", "k", "--wait", "1m", "--timeout", "1s").text == "right"
