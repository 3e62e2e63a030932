"""Tiny values for limits, page sizes and bounded tables, like FoundationDB's buggified knobs.

A run has only a few keys, so at the real sizes it would never turn a page or evict an entry.
"""

import random
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from types import ModuleType

import pytest

SETTINGS = {
    "siblings_max": (2, 4),
    "requests_in_flight_max": (2, 6),
    "hints_bytes_max": (300, 2_000),
    "handoff_in_flight_max": (1, 2),
    "handoff_per_s": (10,),
}
"""Values for the fields of `LimitsConfig`."""

CONSTANTS = {
    # Coordinators
    "BATCH_MAX": (2, 3),
    "BATCH_BYTES_MAX": (200,),
    "COLLECTING_MAX": (1, 2),
    "SEEN_FORWARDS_MAX": (1, 4),
    "CACHED_PLANS_MAX": (1,),
    "DEFERRED_FRAMES_MAX": (1,),
    "ELEMENTS_MAX": (3,),
    # Replicas
    "PAGE_KEYS_MAX": (1, 2),
    "PAGE_BYTES_MAX": (100,),
    "CONFLICTS_SORTED_MAX": (0,),
    "CEILING_STEP": (1, 3),
    "PROMISES_MAX": (1, 2),
    "VOTES_MAX": (1, 2),
    "TRACKED_KEYS_MAX": (1, 2),
    "TRIM_INTERVAL": (2, 3),
    "PARTIAL_CHECK_MIN": (2,),
    "UNVERIFIED_KEYS_MAX": (0, 1),
    # Repair and garbage collection
    "REPAIR_BYTES_MAX": (100,),
    "INLINE_RECORD_BYTES_MAX": (0,),
    "BRANCHES_PER_QUERY": (1,),
    "SPARSE_KEYS_MAX": (0,),
    "PAGES_IN_FLIGHT_MAX": (1,),
    "KEYS_PER_REPAIR_BATCH": (1,),
    "RECHECK_KEYS_MAX": (1,),
    "KEYS_EXAMINED_MAX": (1, 2),
    "LISTING_BYTES_MAX": (100,),
    "SLICE_KEYS": (1, 2),
    "SLICE_BYTES_MAX": (100,),
    "BATCH_KEYS": (1, 2),
    "BATCH_BYTES": (100,),
    "WAITING_BATCHES_MAX": (1,),
    "PAGE_KEYS": (1, 2),
    # Clients
    "SCAN_PAGE_KEYS": (1, 2),
    "CONGESTION_MIN_REQUESTS": (2,),
    "COALESCE_MIN_IN_FLIGHT": (2,),
    "IDLE_BACKLOG_BYTES_MAX": (0,),
    "BACKLOG_BYTES_MAX": (300,),
    "IN_FLIGHT_BYTES_MAX": (50,),
}
"""Values for module constants. A value applies to every module in `PACKAGES` that has the name."""

PACKAGES = (
    "kvctl_node.causality",
    "kvctl_node.coordinator",
    "kvctl_node.replication",
    "kvctl_node.core",
    "kvctl.client",
)


def draw_some(
    rng: random.Random, table: Mapping[str, tuple[int, ...]], share: float
) -> dict[str, int]:
    """Return a value for about `share` of the names in a table."""
    return {name: rng.choice(values) for name, values in table.items() if rng.random() < share}


def draw_constants(rng: random.Random, share: float) -> dict[str, int]:
    """Return consistent values for about `share` of the constants."""
    values = draw_some(rng, CONSTANTS, share)
    if "KEYS_EXAMINED_MAX" in values:  # The pages in flight share these keys.
        values["PAGES_IN_FLIGHT_MAX"] = values["KEYS_EXAMINED_MAX"]
    return values


@cache
def modules_with(constant: str) -> list[ModuleType]:
    """Return the loaded modules that define or import a constant."""
    return [
        module
        for name, module in sys.modules.items()
        if name.startswith(PACKAGES) and constant in vars(module)
    ]


@contextmanager
def patched_constants(values: Mapping[str, int]) -> Iterator[None]:
    """Replace module constants for the duration of a run."""
    with pytest.MonkeyPatch.context() as patch:
        for constant, value in values.items():
            for module in modules_with(constant):
                patch.setattr(module, constant, value)
        yield
