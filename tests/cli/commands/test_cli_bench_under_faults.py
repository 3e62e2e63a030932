"""Tests of a benchmark that starts while a fault is in force."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.bench.older_keys import OlderKeys, predict_older_keys
from kvctl.cli.commands import bench
from kvctl_node.errors import UnavailableError
from tests.cli.cli_run import Command
from tests.cli.commands.test_cli_bench import report_with
from tests.support.faulty_store import FaultyStore, faulty_store, plain_config

pytestmark = pytest.mark.slow

OLDER_KEYS = [f"older{number}" for number in range(200)]


@pytest.fixture
def cluster(home: Path) -> Iterator[FaultyStore]:
    with faulty_store(home, plain_config(5)) as store:
        yield store


@pytest.mark.parametrize("r", [None, 1, 3])
def test_the_summary_has_the_share_of_older_keys_that_fail(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, cluster: FaultyStore, r: int | None
) -> None:
    ring = cluster.nodes.ring
    keys = {ring.partition_of(key.encode()): key for key in OLDER_KEYS}.values()
    with cluster.connect() as client:
        for key in keys:
            client.put(key, "value", w="all")
        cluster.inject("kill", "n1", "n2")
        with client.batch(raise_errors=False) as batch:
            gets = [batch.get(key, r=r) for key in keys]
    failing = sum(isinstance(get.error, UnavailableError) for get in gets) / ring.partitions
    assert bool(failing) == (r != 1)

    report_with(monkeypatch)
    bench.predict_older_keys.side_effect = predict_older_keys
    outcome = kvctl("bench", "--workload=get", *([f"-r{r}"] if r else []), "-o", "json")
    assert (outcome.code, outcome.document["older_keys_unreadable"]) == (0, failing or None)
    assert (f"gets fail for {failing:.0%} of older keys" in outcome.stderr) == bool(failing)


def test_a_healthy_cluster_gets_no_warning(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch, cluster: FaultyStore
) -> None:
    report_with(monkeypatch)
    bench.predict_older_keys.side_effect = predict_older_keys
    outcome = kvctl("bench")
    assert "older" not in outcome.text + outcome.stderr


def test_an_inexact_share_is_a_lower_bound(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    report_with(monkeypatch)
    bench.predict_older_keys.return_value = OlderKeys(0.25, is_exact=False)
    outcome = kvctl("bench", terminal=True)
    assert "25%" in outcome.text and "at least 25% of" in " ".join(outcome.stderr.split())
    assert "older_keys_unreadable\t0.25\n" in kvctl("bench").text
