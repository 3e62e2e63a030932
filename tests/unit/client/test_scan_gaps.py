"""Tests for how a partial scan chooses its coordinator and records the data that it missed."""

from collections.abc import Callable
from functools import partial
from types import SimpleNamespace

import pytest

from kvctl.client.request import Page
from kvctl.client.scans import OTHER_COORDINATORS_MAX, PageQuery, Scan, ScanGaps
from kvctl.errors import ClusterUnreachableError
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import OverloadedError, UnavailableError

CONFIG = ClusterConfig(tuple(NodeSpec(f"n{number}") for number in range(1, 6)))
MINORITY = Page([(b"minority", b"")], None, (1, 2, 3), ("n1", "n2"), ("n3", "n4", "n5"))
MAJORITY = Page([(b"majority", b"")], None, (4,), ("n5", "n3", "n4"), ("n1", "n2"))


def scan(read_page: Callable[[PageQuery], Page]) -> tuple[list[bytes], ScanGaps]:
    gaps = ScanGaps()
    scan = Scan(
        lambda query: SimpleNamespace(result=partial(read_page, query)),
        CONFIG,
        r=None,
        via=None,
        gaps=gaps,
    )
    return [result.key for page in scan.pages(None, keys_only=True) for result in page], gaps


def test_a_partial_scan_moves_to_the_larger_side() -> None:
    def read_page(query: PageQuery) -> Page:
        if not query.partial:
            raise UnavailableError("no quorum")
        return MINORITY if query.via is None else MAJORITY

    keys, gaps = scan(read_page)
    assert (keys, gaps.ranges, gaps.unreachable) == ([b"majority"], {4}, {"n1", "n2"})


def test_a_partial_scan_stays_with_the_survivors_if_the_other_nodes_are_down() -> None:
    def read_page(query: PageQuery) -> Page:
        if not query.partial:
            raise UnavailableError("no quorum")
        if query.via is not None:
            raise ClusterUnreachableError(f"{query.via} is down")
        return MINORITY

    keys, gaps = scan(read_page)
    assert (keys, gaps.ranges, gaps.coordinator) == ([b"minority"], {1, 2, 3}, "n1")


def test_an_overloaded_node_fails_a_partial_scan_instead_of_lowering_its_quorum() -> None:
    def read_page(query: PageQuery) -> Page:
        if query.r == 1:
            return MINORITY
        raise OverloadedError("busy") if query.partial else UnavailableError("no quorum")

    with pytest.raises(OverloadedError):
        scan(read_page)


def test_a_partial_scan_tries_only_a_few_of_many_unreachable_coordinators() -> None:
    down, tried = tuple(f"n{number}" for number in range(2, 12)), []

    def read_page(query: PageQuery) -> Page:
        if query.via is not None:
            tried.append(query.via)
        if query.via is not None or not query.partial:
            raise UnavailableError("no quorum")
        return Page([(b"key", b"")], None, (1,), ("n1",), down)

    keys, gaps = scan(read_page)
    assert (keys, len(tried)) == ([b"key"], OTHER_COORDINATORS_MAX)
    assert str(gaps).endswith(f"(n1 cannot reach {', '.join(down)})")
