"""Tests for lookups that overlap with the dashboard's shutdown."""

import asyncio
from unittest.mock import Mock

import pytest

from kvctl.dashboard.lookup_runner import ThreadedLookupRunner
from kvctl_node.errors import UnavailableError


def look_up(page: Mock) -> None:
    asyncio.run(ThreadedLookupRunner(Mock(frozen=False), Mock()).look_up(page))


def test_no_lookup_starts_while_the_dashboard_is_closing() -> None:
    page = Mock(is_attached=True, app=Mock(is_running=False))
    look_up(page)
    page.lookup.assert_not_called()


@pytest.mark.parametrize("fails", [False, True])
@pytest.mark.parametrize("stays_open", [False, True])
def test_outcome_reaches_only_a_page_that_is_still_open(fails: bool, stays_open: bool) -> None:
    page = Mock(is_attached=True, app=Mock(is_running=True))

    def lookup(_: object) -> None:
        page.app.is_running = stays_open
        if fails:
            raise UnavailableError("no node responded")

    page.lookup.return_value = lookup
    look_up(page)
    assert (page.on_lookup_failed if fails else page.receive_lookup).called == stays_open
