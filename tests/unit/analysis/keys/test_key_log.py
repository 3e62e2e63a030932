"""Tests for which batches of hints belong in the history of a key that they do not name."""

import pytest

from kvctl.analysis.keys.key_log import KeyLog
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, event


@pytest.mark.parametrize("missed", ["away", "bypassed"])
@pytest.mark.parametrize(("target", "is_included"), [("n3", True), ("n4", False)])
def test_without_a_fallback_the_coordinator_holds_the_hint_for_a_missed_primary(
    missed: str, target: str, is_included: bool
) -> None:
    write = {"op": "put", "dot": ["n1", 1], "version": [["n1", 1]], "acked": ["n1", "n2"]}
    batch = {"target": target, "count": 9, "keys": ["other"], "queued": 0}
    log = KeyLog("k")
    log.add(event("n1", 1, "key_written", key="k", hinted={}, **write, **{missed: ["n3"]}))
    log.add(event("n1", 2, "hint_delivered", at_ms=BEGAN_MS + 1, **batch))
    assert (BEGAN_MS + 1 in dict(log.entries())) == is_included
