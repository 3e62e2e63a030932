"""Tests for the versions' own vector clocks."""

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.analysis.keys.version_clocks import clock_documents
from kvctl.analysis.keys.write_clock import clock_of_spans


def test_a_document_has_the_gaps_of_a_clock_and_no_version_for_an_unknown_one() -> None:
    blind = SiblingVersion(("n1", 2), "a", clock=clock_of_spans([("n1", 2, 2)]))
    others = (SiblingVersion(("n2", 1), "b"), SiblingVersion(("n3", 1), "5", type="counter"))
    conflict = KeyConflict("k", (), (blind, *others))
    assert [(item.version, item.unseen) for item in clock_documents(conflict)] == [
        ([("n1", 2)], [("n1", 1, 1)]),
        (None, []),
    ]
