"""The rules by which the stale-disk check drops a record."""

import pytest

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.causality.register import Proposal
from kvctl_node.replication.bootstrap.verdicts import (
    DiskAge,
    Evidence,
    has_untrusted_version,
    is_obsolete,
    predates_watermarks,
)
from kvctl_node.replication.replica.gc_marks import GcMarks
from tests.unit.node.replication.lone_node import clock, content

MISSED_NOTHING = DiskAge(100, 200, predates_clock_gc=False)
MISSED_REAP = MISSED_NOTHING._replace(reap_consent_ms=99)
MISSED_PRUNE = MISSED_NOTHING._replace(prune_consent_ms=199)
BEFORE_CLOCK_GC = MISSED_NOTHING._replace(predates_clock_gc=True)


def value(**entries):
    return decode_object(content(context=clock(**entries)))


def proposal(ballot, stamp_ms):
    return Proposal(ballot, ballot, b"v", (1, 1), stamp_ms).to_object()


def judge(disk, stale, held, *, loss_ms=0, disk_loss_ms=0, **marks):
    """Ask a witness that reaped through 100 and pruned through 200, to three entries."""
    marks = {"reap_watermark_ms": 100, "prune_watermark_ms": 200, "prune_consent_ms": 200} | marks
    evidence = Evidence(
        stale=stale,
        disk=disk,
        held=held,
        marks=GcMarks(**marks),
        clock_entries=3,
        loss_ms=loss_ms,
        disk_loss_ms=disk_loss_ms,
    )
    return is_obsolete(evidence)


FULL = value(p=160, q=170, y=180)
VERDICTS = {
    "absent": (MISSED_REAP, clock(x=100), None, True),
    "absent, but no reap was missed": (MISSED_NOTHING, clock(x=100), None, False),
    "absent, but written since": (MISSED_REAP, clock(x=1, y=101), None, False),
    "absent after clock GC": (MISSED_PRUNE, clock(x=1), None, False),
    "superseded": (MISSED_REAP, clock(x=100), value(x=(2, 200)), False),
    "witness missed a write": (MISSED_REAP, clock(x=(2, 100)), value(x=50), False),
    "recreated": (MISSED_REAP, clock(x=100), value(y=200), True),
    "recreated with an old context": (MISSED_REAP, clock(x=(2, 100)), value(x=9, y=200), True),
    "concurrent, and no reap was missed": (MISSED_NOTHING, clock(x=100), value(y=200), False),
    "concurrent and written since": (MISSED_REAP, clock(x=101), value(y=200), False),
    "lower ballot": (MISSED_REAP, proposal(5, 100).context, proposal(6, 200), True),
    "lower ballot, written since": (MISSED_REAP, proposal(5, 101).context, proposal(6, 200), False),
    "same ballot": (MISSED_REAP, proposal(5, 100).context, proposal(5, 100), False),
    "pruned": (MISSED_PRUNE, clock(x=200), FULL, True),
    "about to be pruned": (MISSED_PRUNE, clock(p=160), FULL, True),
    "full clock, but no round was missed": (MISSED_NOTHING, clock(x=150), FULL, False),
    "full clock, but written since": (MISSED_PRUNE, clock(x=1, z=201), FULL, False),
    "successor of a full clock": (MISSED_PRUNE, clock(y=180, z=190), FULL, False),
    "short clock": (MISSED_PRUNE, clock(x=50), value(p=1, y=1), False),
    "pruned by age": (BEFORE_CLOCK_GC, clock(x=160), FULL, True),
    "too young to be pruned by age": (BEFORE_CLOCK_GC, clock(x=161), FULL, False),
    "too short to be pruned by age": (BEFORE_CLOCK_GC, clock(x=50), value(p=160, y=180), False),
}


@pytest.mark.parametrize(("disk", "stale", "held", "expected"), VERDICTS.values(), ids=VERDICTS)
def test_record_is_obsolete_only_if_discarded_history_may_supersede_it(disk, stale, held, expected):
    assert judge(disk, stale, held) is expected
    assert not judge(disk, stale, held, loss_ms=300)
    assert judge(disk, stale, held, loss_ms=300, disk_loss_ms=300) is expected


@pytest.mark.parametrize(
    ("stale", "disk_loss_ms", "expected"),
    [(clock(x=50), 49, False), (clock(x=50, y=51), 0, False), (clock(x=51), 0, True)],
)
def test_loss_covers_the_records_with_an_earlier_write(stale, disk_loss_ms, expected):
    assert judge(MISSED_REAP, stale, None, loss_ms=50, disk_loss_ms=disk_loss_ms) is expected


def test_unfinished_round_of_clock_gc_condemns_nothing():
    assert not judge(DiskAge(100, 0, False), clock(x=150), FULL, prune_watermark_ms=0)


def test_clock_that_was_pruned_under_a_lower_limit_counts_as_full():
    assert judge(MISSED_PRUNE, clock(x=50), value(p=1, y=1), pruned_length=2)


@pytest.mark.parametrize(
    ("reaped_ms", "pruned_ms", "expected"), [(20, 0, True), (0, 10, True), (19, 9, False)]
)
def test_witness_is_asked_only_about_records_that_are_old_enough(reaped_ms, pruned_ms, expected):
    assert predates_watermarks(clock(x=10, y=20), reaped_ms, pruned_ms) is expected


@pytest.mark.parametrize(("untrusted_ms", "expected"), [(0, False), (19, False), (20, True)])
def test_only_the_timestamps_of_live_versions_can_be_untrusted(untrusted_ms, expected):
    assert has_untrusted_version(value(x=10, y=20), untrusted_ms) is expected
