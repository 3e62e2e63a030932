"""Tests for trace sampling and for the collector configuration in the manual."""

import pytest

from kvctl.manual.catalog import topic_text
from kvctl_node.coordinator.tracer import is_sampled


@pytest.mark.parametrize("step", [1, 2, 3, 10])
def test_id_sequences_are_sampled_evenly(step: int) -> None:
    sampled = sum(is_sampled((3 << 40) + number * step, 10) for number in range(10_000))
    assert 900 < sampled < 1100


def test_documented_collector_reads_existing_traces() -> None:
    """The manual's collector configuration must read the trace file from the beginning.

    By default, the collector starts at the end of the file and would miss existing traces.
    """
    receiver = topic_text("traces").partition("otlpjsonfile:\n")[2].partition("```")[0]
    assert "traces.jsonl]\n" in receiver
    assert "start_at: beginning\n" in receiver
