"""Tests for the versions' own vector clocks."""

from kvctl.analysis.keys.version_clocks import clock_documents
from kvctl.analysis.keys.write_clock import clock_of_spans


def test_a_document_has_the_gaps_of_a_clock_and_no_version_for_an_unknown_one() -> None:
    clocks = {("n1", 2): clock_of_spans([("n1", 2, 2)]), ("n2", 1): None}
    assert [(item.version, item.unseen) for item in clock_documents(clocks)] == [
        ([("n1", 2)], [("n1", 1, 1)]),
        (None, []),
    ]
