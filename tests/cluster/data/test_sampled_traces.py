"""Tests for the spans that real nodes write if `tracing.one_in` is set."""

import json
import time
from typing import Any

import pytest
from msgspec.structs import replace

import kvctl
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.processes.log_tail import read_lines
from tests.support.waiting import wait_until


def spans_by_trace(cluster: kvctl.Cluster, node: str) -> dict[str, Any]:
    """Return one span of each trace in a node's file."""
    return {
        span["traceId"]: span
        for line in read_lines(cluster.directory.node(node) / "traces.jsonl")
        for resource in json.loads(line)["resourceSpans"]
        for scope in resource["scopeSpans"]
        for span in scope["spans"]
    }


@pytest.mark.ci
def test_the_files_of_the_nodes_combine_into_one_trace_with_wall_clock_times() -> None:
    config, _ = new_config("", UpOptions(nodes=2))
    config = replace(config, tracing=replace(config.tracing, one_in=1))
    with kvctl.Cluster(config=config) as cluster:

        def shared_traces() -> set[str]:
            return spans_by_trace(cluster, "n1").keys() & spans_by_trace(cluster, "n2").keys()

        cluster.client().put("k", "v", w=2)
        wait_until(shared_traces)
        span = spans_by_trace(cluster, "n2")[shared_traces().pop()]
    assert int(span["startTimeUnixNano"]) / 1e9 == pytest.approx(time.time(), abs=3600)
