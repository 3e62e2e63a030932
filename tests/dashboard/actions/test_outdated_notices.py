"""Tests that the screen stops showing a state of the cluster once that state has ended."""

import pytest

from kvctl.dashboard import feed_consumer
from kvctl.dashboard.actions.controller import RECOVERED
from kvctl.dashboard.feeds.base import FeedError, Sink
from kvctl.dashboard.widgets.status_bar import CAUSE_CHECK_S, StatusBar
from kvctl.errors import ClusterNotFoundError, ClusterUnreachableError
from kvctl_node.errors import IndeterminateError, UnavailableError
from kvctl_node.protocol.link_fault import LinkFault
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.unit.analysis.cluster_view.scripted_cluster import all_up, no_response, node_response

pytestmark = pytest.mark.ci


async def notice_after_checks(dashboard: Dashboard) -> str:
    for timer in list(dashboard.app.query_one(StatusBar)._message_timers):
        if timer._interval == CAUSE_CHECK_S:
            timer._callback()
    await dashboard.settle()
    return dashboard.notice


def test_an_outcome_is_withdrawn_when_its_outage_or_fault_ends() -> None:
    fault = LinkFault(id="f1", kind="link", links=(("n1", "n2"),), delay_ms=5)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play((":kill n2", ("kill", "n2"), "killed n2"))
        assert "killed n2" in await notice_after_checks(dashboard)
        await dashboard.observe(node_response("n2", NOW_MS + 2))
        assert not await notice_after_checks(dashboard)

        await dashboard.play((":link n1>n2 --delay 5ms", ("link", "n1>n2", {"delay_ms": 5}), "f1"))
        assert "f1" in await notice_after_checks(dashboard), "no node has reported the fault yet"
        await dashboard.observe(node_response("n1", NOW_MS + 3, faults=[fault]))
        assert "f1" in await notice_after_checks(dashboard)
        await dashboard.observe(node_response("n1", NOW_MS + 4))
        assert not await notice_after_checks(dashboard)

    run_dashboard(scenario, *all_up())


@pytest.mark.parametrize("error", [UnavailableError, ClusterUnreachableError, IndeterminateError])
def test_the_error_of_an_outage_gives_way_unless_the_outcome_is_unknown(error: type) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.observe(no_response("n2", NOW_MS + 1))
        dashboard.cluster.error = error("n2 is down")
        await dashboard.play((":put k v", None, "n2 is down"))
        assert "n2 is down" in await notice_after_checks(dashboard)
        await dashboard.observe(node_response("n2", NOW_MS + 2))
        expected = "n2 is down" if error is IndeterminateError else RECOVERED
        assert (await notice_after_checks(dashboard)).startswith(expected)

    run_dashboard(scenario, *all_up())


class DeletableFeed(ScriptedFeed):
    """A feed that fails as on Cassandra, where only the first error names the deletion."""

    exists, failures = True, 0

    async def run(self, sink: Sink) -> None:
        if self.exists:
            try:
                await super().run(sink)
            except FeedError as error:
                raise error from ClusterNotFoundError(error.message)
        self.failures += 1
        raise FeedError("the dashboard is not supported")


def test_a_deleted_cluster_is_not_shown_until_it_exists_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(feed_consumer, "FEED_RETRY_S", 0.01)
    feed = DeletableFeed(*all_up())

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play((":kill n2", ("kill", "n2"), "killed n2"))
        feed.exists = False
        feed.fail("cluster 'demo' does not exist")
        await dashboard.until(lambda: feed.failures)
        assert dashboard.header == "DELETED  cluster 'demo' does not exist"
        assert "  kvctl up" in dashboard.lines and "n2" not in dashboard.text
        dashboard.app.monitor.observe(node_response("n1", NOW_MS + 6))
        feed.exists = True
        await dashboard.settle()
        assert "DELETED" not in dashboard.text and "n2" in dashboard.text

    run_dashboard(scenario, feed=feed, size=(80, 24))
