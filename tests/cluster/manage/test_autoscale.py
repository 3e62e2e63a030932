"""Tests that the autoscaler adds and removes real nodes as the load changes."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

import kvctl
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.membership.local_deployment import start_new_nodes
from kvctl.cluster.state.autoscale import AutoscaleState, read_state, write_state
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.base import EngineOptions
from kvctl.engine.change_request import bootstrap_request
from kvctl.engine.up_options import UpOptions
from kvctl.extensions.autoscaler import daemon
from kvctl.extensions.autoscaler.daemon import Worker
from kvctl.paths.lock import hold_lock
from tests.cluster.fast_timing import fast_config
from tests.support.waiting import wait_until


@contextmanager
def autoscaling(cluster: kvctl.Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Run the autoscaler's worker in a thread instead of under its watchdog."""
    stop = threading.Event()
    monkeypatch.setattr(daemon, "is_enabled", lambda *_: not stop.is_set())
    engine = BuiltinEngine(EngineOptions(cluster.name, home=cluster.home))
    thread = threading.Thread(target=Worker(engine).run)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


@contextmanager
def load(cluster: kvctl.Cluster) -> Iterator[None]:
    """Write up to 500 keys per second, which is several times the nodes' target rate."""
    stop = threading.Event()

    def work() -> None:
        with cluster.client() as client:
            while not stop.wait(0.1):
                with client.batch(raise_errors=False) as batch:
                    batch.put_all((f"k{number}", b"v") for number in range(50))

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def test_node_is_added_under_load_and_removed_when_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        settings = {"autoscale.ops_per_s": "30", "autoscale.max": "4"}
        cluster.change_settings(
            settings | {"autoscale.speedup": "100", "autoscale.host_cpu_max": "0"}
        )
        _simulate_interrupted_scale_out(cluster)
        with autoscaling(cluster, monkeypatch):
            wait_until(lambda: cluster.nodes == ("n1", "n2", "n3"))
            with load(cluster):
                wait_until(lambda: "n4" in cluster.nodes)
                cluster.wait("converged")
            wait_until(lambda: "n4" not in cluster.nodes)
            wait_until(lambda: read_state(cluster.directory).added == ())


def _simulate_interrupted_scale_out(cluster: kvctl.Cluster) -> None:
    """Leave the state of a worker that was killed after starting a node but before adding it."""
    write_state(cluster.directory, AutoscaleState(added=("n4",)))
    with hold_lock(cluster.directory.lock_path, wait_s=10):
        state = LockedState(cluster.directory, cluster.config)
        start_new_nodes(state, bootstrap_request(cluster.config).joining, timeout_s=30)
