"""Tests that clients that increment one key with compare-and-set never lose or repeat an update."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from kvctl import Cluster, ConditionFailedError, IndeterminateError, UnavailableError
from kvctl.engine.up_options import UpOptions
from tests.cluster.fast_timing import fast_config
from tests.support.waiting import wait_until

CLIENTS = 4
KEY = "counter"


class Incrementers:
    """Concurrent clients, and the totals that they tried to write."""

    def __init__(self, cluster: Cluster) -> None:
        self.acknowledged: list[int] = []
        self.unknown: list[int] = []
        self._cluster = cluster

    @contextmanager
    def running(self, timeout_s: float) -> Iterator[None]:
        stop = threading.Event()
        with ThreadPoolExecutor(CLIENTS) as threads:
            futures = [threads.submit(self._run, stop, timeout_s) for _ in range(CLIENTS)]
            try:
                yield
            finally:
                stop.set()
        for future in futures:
            future.result()

    def progress(self) -> Callable[[], bool]:
        """Return a condition that holds after 20 more acknowledged increments."""
        goal = len(self.acknowledged) + 20
        return lambda: len(self.acknowledged) >= goal

    def _run(self, stop: threading.Event, timeout_s: float) -> None:
        with self._cluster.client(timeout_s=timeout_s) as client:
            while not stop.is_set():
                try:
                    seen = client.get(KEY)
                    client.put(KEY, str(seen.total + 1), if_revision=seen.revision)
                    self.acknowledged.append(seen.total + 1)
                except IndeterminateError:
                    self.unknown.append(seen.total + 1)
                except ConditionFailedError, UnavailableError:
                    continue


@pytest.mark.ci
def test_increments_survive_the_loss_of_their_proposer() -> None:
    with Cluster(config=fast_config(UpOptions(nodes=3, linearizable=[KEY]))) as cluster:
        clients, reader = Incrementers(cluster), cluster.client()
        with clients.running(timeout_s=30):
            wait_until(clients.progress())
        assert not clients.unknown
        assert reader.get(KEY).total == len(clients.acknowledged)

        proposer = reader.get(KEY).coordinator
        with clients.running(timeout_s=1):
            wait_until(clients.progress())
            cluster.kill(proposer)
            wait_until(clients.progress())
            cluster.start(proposer)
            wait_until(clients.progress())
            cluster.partition(proposer, sorted({"n1", "n2", "n3"} - {proposer}))
            wait_until(clients.progress())
            cluster.heal()
            wait_until(clients.progress())
        count = len(clients.acknowledged)
        assert len(set(clients.acknowledged)) == count
        assert count <= reader.get(KEY).total <= count + len(clients.unknown)
