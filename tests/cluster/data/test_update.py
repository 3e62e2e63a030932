"""Tests that concurrent `kvctl update` processes never lose or repeat an update."""

import itertools
import os
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial

import pytest

from kvctl import Cluster
from kvctl.engine.up_options import UpOptions
from tests.cluster.fast_timing import fast_config
from tests.support.waiting import wait_until

PLAIN, LINEARIZABLE = KEYS = ("log", "lock:log")
UNION = "jq -j .value | sort -u"


class Appenders:
    """Processes that append unique tokens to keys, and the exit code for each token."""

    def __init__(self, cluster: Cluster) -> None:
        self.codes: dict[str, dict[int, int]] = {key: {} for key in KEYS}
        self._environment = {**os.environ, **cluster.environment()}
        self._nodes = cluster.nodes
        self._tokens = itertools.count()

    def kvctl(self, *words: str) -> int:
        command = [sys.executable, "-m", "kvctl", *words]
        return subprocess.run(command, env=self._environment, check=False).returncode

    def append(self, key: str, *options: str) -> int:
        token = next(self._tokens)
        # The sleep makes concurrent updates overlap.
        program = ("sh", "-c", 'cat; sleep 0.05; echo "$0"', str(token))
        code = self.kvctl("update", key, "--default", "", *options, "--", *program)
        self.codes[key][token] = code
        return code

    def tokens(self, key: str, *codes: int) -> set[int]:
        return {token for token, code in self.codes[key].copy().items() if code in codes}

    def wait_for_more(self, key: str, code: int, count: int = 1) -> None:
        goal = len(self.tokens(key, code)) + count
        wait_until(lambda: len(self.tokens(key, code)) >= goal, f"exit code {code} on {key}")

    @contextmanager
    def running(self) -> Iterator[None]:
        """Append to each key through each node, so that both sides of a partition are used."""
        stop = threading.Event()
        merging = threading.Lock()  # Concurrent merges would become siblings of each other.

        def run(key: str, node: str) -> None:
            options = ("--via", node, "--timeout", "2s")
            while not stop.is_set():
                if self.append(key, *options) == 6:
                    with merging:
                        self.kvctl("resolve", key, "-q", "--merge", UNION, *options)

        pairs = list(itertools.product(KEYS, self._nodes))
        with ThreadPoolExecutor(len(pairs)) as threads:
            futures = [threads.submit(run, *pair) for pair in pairs]
            try:
                yield
            finally:
                stop.set()
        for future in futures:
            future.result()


def stored_tokens(cluster: Cluster, key: str) -> list[int]:
    return sorted(map(int, cluster.client().get(key).value.split()))


@pytest.mark.parametrize("key", KEYS)
def test_sixteen_concurrent_updates_are_each_applied_once(key: str) -> None:
    with Cluster(nodes=3, linearizable=["lock:"]) as cluster, ThreadPoolExecutor(16) as threads:
        codes = list(threads.map(Appenders(cluster).append, [key] * 16))
        assert codes == [0] * 16
        assert stored_tokens(cluster, key) == list(range(16))


@pytest.mark.ci
@pytest.mark.skipif(not shutil.which("jq"), reason="jq is not installed")
def test_exit_codes_are_truthful_under_kills_and_partitions() -> None:
    with Cluster(config=fast_config(UpOptions(nodes=4, linearizable=["lock:"]))) as cluster:
        appenders = Appenders(cluster)
        with appenders.running():
            for key in KEYS:
                appenders.wait_for_more(key, code=0, count=3)
                replica = cluster.where(key).primaries[0]
                cluster.kill(replica)
                appenders.wait_for_more(key, code=0, count=3)
                cluster.start(replica)
            cluster.partition(["n1", "n2"], ["n3", "n4"])
            appenders.wait_for_more(LINEARIZABLE, code=3)
            appenders.wait_for_more(PLAIN, code=0, count=5)
            for node in ("n1", "n3"):  # Taking turns does not prevent a conflict between the sides.
                append = partial(appenders.append, PLAIN, "--via", node, "-r", "1", "-w", "1")
                wait_until(lambda append=append: append() == 0, f"an update through {node}")
            cluster.heal()
            appenders.wait_for_more(PLAIN, code=0, count=3)
            wait_until(lambda: appenders.tokens(PLAIN, 6), "siblings")
        cluster.wait("converged", timeout_s=120)
        assert appenders.kvctl("resolve", PLAIN, "--merge", UNION) == 0
        for key in KEYS:
            stored = stored_tokens(cluster, key)
            assert len(stored) == len(set(stored))
            assert appenders.tokens(key, 0) <= set(stored) <= appenders.tokens(key, 0, 4)
            assert set(appenders.codes[key].values()) <= {0, 1, 3, 4, 5, 6, 124}
