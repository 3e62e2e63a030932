"""The request counts of real nodes, compared with what a client saw."""

import json
import re

import pytest

from tests.cli.cli_run import Command

pytestmark = pytest.mark.slow

READS = 20


def test_the_metrics_and_the_events_count_every_rejection(kvctl: Command):
    try:
        assert kvctl("up", "-n", "3").code == 0
        assert kvctl("put", "k", "v", "--via", "n1").code == 0
        assert kvctl("stop", "n2", "n3").code == 0
        assert {kvctl("get", "k", "--via", "n1").code for _ in range(READS)} == {3}
        metrics = kvctl("metrics").text
        assert kvctl("stop", "n1").code == 0
        events = kvctl("events", "--kind", "requests_failed", "-o", "json").text.splitlines()
    finally:
        kvctl("down", "--purge")
    counted = re.findall(r'operation="(\w+)",outcome="(\w+)"} ([1-9]\d*)', metrics)
    assert counted == [("get", "rejected", str(READS)), ("put", "ok", "1")]
    assert sum(json.loads(event)["causes"]["no quorum"] for event in events) == READS
