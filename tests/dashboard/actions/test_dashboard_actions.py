"""Tests for the dashboard's actions on a cluster, and for their confirmation dialogs."""

import errno
import re
import threading
from pathlib import Path

import pytest
from msgspec.structs import replace
from textual.widgets import Button

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.client.outcome import failure_error
from kvctl.dashboard.actions.members import add_node, decommission
from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.engine.change_request import MembershipChange
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import FailureKind, UnavailableError
from kvctl_node.protocol.admin_messages import PlanAnswer, ShareChange
from kvctl_node.protocol.client_messages import Failed, FailureCause
from tests.dashboard.dashboard_pilot import (
    NAMES,
    NOW_MS,
    Dashboard,
    FakeCluster,
    busy_cluster,
    run_dashboard,
)
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    cluster_observation,
    no_response,
    node_response,
)

STRICT = {"n": 3, "r": 2, "w": 2, "mode": "strict"}


def strict_cluster() -> list[Observation]:
    responses = (node_response(name, BEGAN_MS + 1000, quorum=STRICT) for name in NAMES)
    return [cluster_observation(mode="strict"), *responses]


def is_confirming(dashboard: Dashboard) -> bool:
    return isinstance(dashboard.app.screen, ConfirmDialog)


def test_node_keys_act_show_their_command_and_can_be_undone(tmp_path: Path) -> None:
    usage_marker = tmp_path / "used"

    async def scenario(dashboard: Dashboard) -> None:
        assert "press K to kill a node" in dashboard.notice, "first-run tip"
        await dashboard.play(
            ("down K", ("kill", "n2"), "killed n2  [kvctl kill n2]  press U to undo"),
            ("U", ("start", "n2"), "started n2  [kvctl start n2]"),
            ("U", None, "nothing to undo"),
            # A toggle key follows the last action, not the last polled state.
            ("P", ("pause", "n2"), "paused n2"),
            ("P", ("resume", "n2"), "resumed n2"),
            ("K", ("kill", "n2"), "killed n2"),
            ("R", ("start", "n2"), "started n2  [kvctl start n2]"),
            ("R", ("restart", "n2"), "restarted n2"),
            ("U", None, "cannot undo the last change: a restart cannot be reversed"),
            ("U", ("kill", "n2"), "killed n2"),
            ("H", ("heal", ""), "healed 1 fault: f1 link n1>n2 (cut)"),
        )
        dashboard.cluster.faults = 0
        await dashboard.play(("H", ("heal", ""), "no active faults to heal"))
        assert usage_marker.exists()

        dashboard.cluster.gate = threading.Event()
        await dashboard.press("P")
        assert dashboard.notice == "in progress...  [kvctl pause n2]"
        await dashboard.press("P")
        assert "still in progress" in dashboard.notice, "P is ambiguous until then"
        await dashboard.press("2")
        await dashboard.observe(no_response("n4", NOW_MS + 10**6))
        assert "○ down" in dashboard.text, "an action must not block rendering"
        dashboard.cluster.calls.clear()
        dashboard.cluster.gate.set()
        await dashboard.until(lambda: dashboard.cluster.calls == [("pause", "n2")])

    now_ms = iter(range(NOW_MS, NOW_MS + 10**6))
    run_dashboard(scenario, *all_up(), usage_marker=usage_marker, clock=lambda: next(now_ms))


@pytest.mark.parametrize(
    ("keys", "fault_id", "active"), [("H", "", 1), ("H", "", 0), (":heal f1", "f1", 1)]
)
def test_undo_skips_a_fault_that_was_healed(keys: str, fault_id: str, active: int) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.cluster.faults = active
        await dashboard.play(
            (":hints hold", ("hold_hints", True), "paused hint delivery"),
            (":link n1>n2 --drop", ("link", "n1>n2", {"drop": True}), "(fault f1)"),
            (keys, ("heal", fault_id), "healed 1 fault" if active else "no active faults"),
        )
        if active:
            await dashboard.play(("U", None, "cannot undo the last change"))
        await dashboard.play(("U", ("hold_hints", False), "resumed hint delivery"))

    run_dashboard(scenario, *all_up())


def test_healing_one_fault_keeps_the_undo_of_another() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(
            (":link n1>n2 --drop", ("link", "n1>n2", {"drop": True}), "(fault f1)"),
            (":heal f2", ("heal", "f2"), "healed 1 fault"),
            ("U", None, "cannot undo the last change"),
            ("U", ("heal", "f1"), "healed 1 fault"),
        )

    run_dashboard(scenario, *all_up())


@pytest.mark.ci
def test_typed_commands_act_and_can_be_undone() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(
            (
                ":put cart 7",
                ("put", "cart", b"7"),
                "acknowledged by n1, n2; n4 stored a hint for n3",
            ),
            (":get cart", None, "cart: hello"),
            (":hints hold", ("hold_hints", True), "paused hint delivery"),
            ("U", ("hold_hints", False), "resumed hint delivery"),
            (":handoff n4", ("push_hints", "n4"), "started handoff (12 hints pending)"),
            (":repair", ("begin_repair",), "started anti-entropy repair of all nodes"),
            (":link n1>n2 --drop", ("link", "n1>n2", {"drop": True}), "(fault f1)"),
            (":partition n1,n2 n3,n4,n5", ("partition", "n1,n2", "n3,n4,n5"), "(fault f1)"),
            ("U", ("heal", "f1"), "healed 1 fault"),
            (":config set r=1 w=3", ("set_quorum", {"r": 1, "w": 3}), "set r=1, w=3"),
            ("U", ("set_quorum", {"r": 2, "w": 2}), "set r=2, w=2"),
            (":pause n1,n2", None, "set r=2, w=2"),
        )
        assert "no read quorum." in dashboard.text, "losing a read quorum needs confirmation"
        await dashboard.play(
            ("y", ("pause", "n1", "n2"), "paused n1,n2"),
            ("U", ("resume", "n1", "n2"), "resumed n1,n2"),
            (":kil n1", None, "unknown command 'kil'  did you mean `kill`?"),
            ("c", None, "unknown command"),
        )
        assert dashboard.app.query_one("#prompt-input").value == "config set r=2 w=2 mode=sloppy"

    run_dashboard(scenario, *all_up())


@pytest.mark.ci
def test_only_nodes_that_a_command_changed_are_reported_and_undone() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.cluster.unchanged_nodes = {"n1"}
        await dashboard.play(
            (":start n1", ("start", "n1"), "no nodes to start"),
            ("U", None, "nothing to undo"),
            (":start n1 n2", ("start", "n1", "n2"), "started n2  [kvctl start n1 n2]"),
            ("U", ("kill", "n2"), "killed n2"),
        )

    run_dashboard(scenario, *all_up())


@pytest.mark.ci
def test_action_that_loses_a_quorum_needs_confirmation_with_cancel_focused() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(("K", ("kill", "n1"), "killed n1"))  # Losing one of five is safe.
        await dashboard.press("down", "K")
        assert is_confirming(dashboard) and "kvctl kill n2" in dashboard.text
        assert "would have no write quorum" in dashboard.text
        assert "n3,n4,n5 can read and write" in dashboard.text
        assert isinstance(dashboard.app.focused, Button) and dashboard.app.focused.id == "cancel"
        await dashboard.play(
            ("enter", None, "canceled"),
            ("K n", None, "canceled"),
            ("K tab enter", ("kill", "n2"), "killed n2"),
            ("R", ("start", "n2"), "started n2  [kvctl start n2]"),
        )
        await dashboard.observe(node_response("n2", NOW_MS + 10**6, quorum=STRICT))
        await dashboard.press("U")
        assert is_confirming(dashboard), "the undo would also lose a quorum"

    run_dashboard(scenario, *strict_cluster(), clock=iter(range(NOW_MS, NOW_MS + 10**6)).__next__)


@pytest.mark.ci
def test_membership_change_shows_its_plan_and_removal_needs_a_typed_name() -> None:
    cluster = cluster_observation()
    nodes = tuple(replace(node, dc="ab"[index % 2]) for index, node in enumerate(cluster.nodes))

    async def scenario(dashboard: Dashboard) -> None:
        specs = tuple(NodeSpec(node.name, dc=node.dc) for node in nodes)
        dashboard.cluster.config = ClusterConfig(nodes=specs, replicas={"a": 2, "b": 1})
        await dashboard.press("A")
        await dashboard.until(lambda: is_confirming(dashboard))
        assert "12 virtual nodes to move: about 340 key copies" in dashboard.text
        assert "kvctl node add --dc a --commit 7-ab" in dashboard.text
        await dashboard.play(("enter", ("begin", "7-ab", "a"), "adding a node"))
        dashboard.cluster.config = ClusterConfig(nodes=tuple(map(NodeSpec, NAMES)))
        await dashboard.press("down", "D")
        await dashboard.until(lambda: "type n2 to confirm" in dashboard.text)
        await dashboard.press("n", "1", "enter")
        assert is_confirming(dashboard), "the wrong node name must not confirm"
        await dashboard.play(("backspace 2 enter", ("begin", "7-ab", "n2"), "decommissioning n2"))
        await dashboard.press("W")
        assert "All data on n2 will be deleted" in dashboard.text
        await dashboard.play(("n tab 2 enter", ("wipe", "n2"), "wiped n2"))

    run_dashboard(scenario, replace(cluster, nodes=nodes), *all_up()[1:])


def test_a_typed_confirmation_keeps_its_instruction_and_explains_a_rejection() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("down", "W", "enter")
        assert "nothing was typed; type n2 to confirm" in dashboard.text
        await dashboard.press("y")
        assert "type n2 to confirm" in dashboard.text and "nothing was" not in dashboard.text
        await dashboard.press("enter")
        assert "'y' is not the node's name; type n2 to confirm" in dashboard.text
        await dashboard.play(("backspace n 2 enter", ("wipe", "n2"), "wiped n2"))

    run_dashboard(scenario, *all_up(), size=(80, 24))


@pytest.mark.ci
def test_wipe_asks_again_before_it_erases_a_last_copy() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.cluster.last_copies = {"n1"}
        for answer, calls in (("escape", []), ("n 1 enter", [("wipe", "n1")])):
            await dashboard.press("W", "n", "1", "enter")
            await dashboard.until(lambda: "last copy" in dashboard.text or dashboard.cluster.calls)
            assert dashboard.cluster.calls == []
            await dashboard.until(lambda: is_confirming(dashboard))
            await dashboard.press(*answer.split())
            await dashboard.until(lambda: re.search("canceled|wiped n1", dashboard.notice))
            assert dashboard.cluster.calls == calls

    run_dashboard(scenario, *all_up())


def test_plan_groups_nodes_with_equal_shares() -> None:
    class ManyNodes(FakeCluster):
        def plan(self, change: MembershipChange) -> PlanAnswer:
            shares = {
                f"n{number}": ShareChange(before=1 / 30, after=1 / 31) for number in range(1, 31)
            }
            shares["n31"] = ShareChange(before=0.0, after=1 / 31)
            return replace(super().plan(change), shares=shares)

    planned = add_node().perform(ManyNodes()).follow_up
    assert planned is not None
    assert planned.preview[2:] == ("n1..n30   3.3% ->   3.2%", "n31       0.0% ->   3.2%")


@pytest.mark.ci
@pytest.mark.sample(every=2)
@pytest.mark.parametrize("read_only", [True, False])
def test_rejected_action_is_reported_and_leaves_nothing_to_undo(read_only: bool) -> None:
    rejections = {
        ":config set r=9": "R must be between 1 and N=3, not 9",
        ":config set n=9 r=9": "replication factor (N) of cluster 'demo' from 3 to 9",
        ":partition n1,n2,n3 n3,n4,n5": "n3 is listed in more than one group",
        ":partition n1,n2,n3,n4,n5": "needs at least one node on each side",
        "K": "no quorum.  heal it.",
        "U": "nothing to undo",
    }
    message = "this dashboard is read-only"
    read_only_notices = {
        "K": f"{message}  [kvctl kill n1]  to make changes, run `kvctl dashboard`",
        "H": f"{message}  [kvctl heal]  to make changes, run `kvctl dashboard`",
        ":put a b": f"{message}  [kvctl put a b]  to make changes, run `kvctl dashboard`",
        "U": message,
        ":get a": "a: hello",
    }

    async def scenario(dashboard: Dashboard) -> None:
        assert ("READ-ONLY" in dashboard.header) is read_only
        assert ("K kill" in dashboard.text) is not read_only
        dashboard.cluster.error = None if read_only else UnavailableError("no quorum.", "heal it.")
        for keys, notice in (read_only_notices if read_only else rejections).items():
            await dashboard.play((keys, None, notice))
            assert not is_confirming(dashboard)

    run_dashboard(scenario, *busy_cluster(), read_only=read_only)


def test_an_action_that_cannot_write_a_file_is_reported() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.cluster.error = OSError(errno.ENOSPC, "No space left on device", "n1.log")
        await dashboard.play(("K", None, "n1.log: No space left on device"))

    run_dashboard(scenario, *busy_cluster())


@pytest.mark.parametrize("cause", [FailureCause.LEAVING_NODE_STOPPED, 0])
def test_a_refused_decommission_suggests_a_start_only_if_the_node_is_stopped(cause: int) -> None:
    cluster = FakeCluster()
    failed = Failed(id=1, kind=FailureKind.UNAVAILABLE, message="cannot plan", cause=cause)
    cluster.error = failure_error(failed, "the node's hint", writes=False)
    with pytest.raises(UnavailableError) as refused:
        decommission("n4").perform(cluster)
    assert ("`:start n4`" if cause else "the node's hint") in refused.value.hint


@pytest.mark.slow
def test_undo_reverts_only_the_settings_that_the_dashboard_changed() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        cluster = dashboard.cluster
        cluster.set_quorum(w=1)  # A shell's change that the view does not show yet.
        await dashboard.play((":config set r=2 w=3", ("set_quorum", {"r": 2, "w": 3}), "w=3"))
        cluster.set_quorum(r=1, mode="strict")
        await dashboard.play(("U", ("set_quorum", {"w": 1}), "set w=1"))

        await dashboard.play((":config set w=3", ("set_quorum", {"w": 3}), "set w=3"))
        cluster.set_quorum(w=2)
        await dashboard.play(("U", None, "w has since been set to 2; nothing was undone"))

        await dashboard.play((":config set w=2", ("set_quorum", {"w": 2}), "set w=2"))
        await dashboard.play(("U", None, "nothing to undo"))

    run_dashboard(scenario, *all_up())
