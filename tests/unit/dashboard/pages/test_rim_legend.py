"""Tests for the words that explain the ring's rim."""

import pytest

from kvctl.dashboard.widgets.ring_legend import Rim, describe_failure, rim_legend
from kvctl.health.request_model import (
    AVAILABLE,
    UNAVAILABLE,
    RangeAvailability,
    RangeHealth,
    ReadAvailability,
)

WRITE_ONLY = RangeAvailability(RangeHealth.DEGRADED, ReadAvailability.FALLBACK_KEYS)
READ_ONLY = RangeAvailability(RangeHealth.BROKEN, ReadAvailability.ALL)
STALE_ONLY = RangeAvailability(RangeHealth.BROKEN, ReadAvailability.STALE)


@pytest.mark.parametrize(
    ("broken", "expected"),
    [
        ([WRITE_ONLY], "cannot read"),
        ([WRITE_ONLY, UNAVAILABLE], "cannot read"),
        ([READ_ONLY, UNAVAILABLE], "cannot write"),
        ([STALE_ONLY], "cannot write"),
        ([UNAVAILABLE], "cannot read/write"),
        ([READ_ONLY, WRITE_ONLY], "has no quorum"),
    ],
)
def test_the_label_is_true_of_every_red_range(
    broken: list[RangeAvailability], expected: str
) -> None:
    assert describe_failure([AVAILABLE, *broken]) == expected


@pytest.mark.parametrize(
    ("states", "side", "expected"),
    [
        (set(Rim), "B", "▂ side B cannot read  ▂ degraded"),
        ({Rim.DEGRADED, Rim.OK}, "A", "▂ degraded on side A  ▂ ok"),
        ({Rim.NO_QUORUM, Rim.DEGRADED, Rim.OK}, "", "▂ cannot read  ▂ degraded  ▂ ok"),
    ],
)
def test_the_most_urgent_state_comes_first_and_names_the_side(
    states: set[Rim], side: str, expected: str
) -> None:
    legend = rim_legend(states, 38, use_symbols=False, failure="cannot read", side=side)
    assert legend.plain == expected
