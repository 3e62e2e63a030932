"""Tests for the output and exit codes of the `kvctl node` commands."""

from io import StringIO
from unittest.mock import Mock

import pytest

from kvctl import Cluster, ContradictionError
from kvctl.cluster.membership.manager import Members
from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl_node.protocol.admin_messages import ChangesAnswer, PlanAnswer, ShareChange
from tests.cli.cli_run import Command
from tests.unit.cluster.membership.test_progress import NAMES, changes_response

pytestmark = pytest.mark.usefixtures("shop")


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> dict[str, ChangesAnswer]:
    """Each node's mocked response to a query for changes. Tests may modify the dictionary."""
    responses = {name: changes_response(name) for name in NAMES}
    commands = "kvctl.cluster.monitoring.admin_client"
    monkeypatch.setattr(f"{commands}.AdminConnections", lambda *_: StringIO())
    monkeypatch.setattr(f"{commands}.AdminClient.query_all", lambda *_: responses)
    return responses


def test_pending_change_exits_with_code_1_and_names_the_blocking_node(
    answers: dict[str, ChangesAnswer], kvctl: Command
) -> None:
    assert kvctl("node", "changes").code == 0
    answers["n2"] = changes_response("n2", uuid="new")
    outcome = kvctl("node", "changes", "-o", "json")
    assert outcome.code == 1
    assert [blocker["node"] for blocker in outcome.document["blocked_by"]] == ["n2"]


def test_progress_of_an_unresponsive_node_is_unknown(
    answers: dict[str, ChangesAnswer], kvctl: Command
) -> None:
    answers["n1"] = changes_response("n1", phase="pending", pending=True)
    del answers["n3"]
    assert "n3\t-\tnot responding\n" in kvctl("node", "changes").text
    document = kvctl("node", "changes", "-o", "json").document
    assert {"node": "n3", "keys_left": None, "bytes_left": None, "streaming": None} in document[
        "nodes"
    ]


def test_plan_rows_go_to_stdout_and_messages_to_stderr(
    answers: dict[str, ChangesAnswer], kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    shares = {"n1": ShareChange(0.5, 0.25)}
    plan = PlanAnswer(
        version="7-ab", epoch=7, moves=9, keys=300, bytes=1, moved=0.25, shares=shares
    )
    members = "kvctl.cluster.membership.manager.Members"
    monkeypatch.setattr(f"{members}.plan", lambda *_: plan)
    monkeypatch.setattr(f"{members}.cancel", lambda *_, **__: None)
    planned = kvctl("node", "add", "--plan")
    assert planned.text == "n1\t50.0%\t25.0%\n"
    assert "9 virtual nodes to move: about 300 key copies, 25.0% of all" in planned.stderr
    assert "--commit 7-ab" in planned.stderr
    assert "--commit 7-ab" in kvctl("node", "add", "--plan", "-o", "table").stderr
    assert not kvctl("node", "add", "--plan", "-o", "json").stderr
    cancelled = kvctl("node", "cancel")
    assert (cancelled.text, cancelled.stderr) == ("", "rolled back the membership change\n")


PLAN = PlanAnswer(version="1-a", epoch=1, moves=4, keys=9, bytes=0, shares={}, quorum=(2, 2, 2))
DATA_LOSS = DataLossEstimate(partitions=4, of=16, keys=70)
FORCE_REMOVE = ("node", "rm", "n1", "n3", "--lost")


@pytest.fixture
def begun(monkeypatch: pytest.MonkeyPatch) -> list[str | None]:
    """A list that collects the plan version of each membership change that is started.

    The mocked cluster reports that a force-removal would lose data.
    """
    versions: list[str | None] = []

    def begin(_: Members, __: object, *, version: str | None = None, **___: float) -> PlanAnswer:
        versions.append(version)
        return PLAN

    monkeypatch.setattr(Members, "cost", lambda *_: DATA_LOSS)
    monkeypatch.setattr(Members, "plan", lambda *_: PLAN)
    monkeypatch.setattr(Members, "begin", begin)
    monkeypatch.setattr(Members, "follow", lambda *_, **__: iter(()))
    return versions


def test_quiet_hides_the_plan_on_a_terminal_unless_plan_is_requested(
    begun: list[str | None], kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Members, "cost", lambda *_: None)
    change = ("node", "set", "n1", "--capacity", "2")
    assert "4 virtual nodes to move" in kvctl(*change, terminal=True).text
    assert "4 virtual nodes to move" in kvctl(*change, "--plan", "-q", terminal=True).text
    quiet = kvctl(*change, "-q", terminal=True)
    assert quiet.text + quiet.stderr == ""


def test_plan_reports_data_loss_and_the_reduced_replication_factor(
    begun: list[str | None], kvctl: Command
) -> None:
    plain = kvctl(*FORCE_REMOVE, "--plan")
    assert "4 of 16 token ranges (about 70 keys) would lose all of their replicas" in plain.stderr
    assert "after this change: N=2 R=2 W=2" in plain.stderr
    document = kvctl(*FORCE_REMOVE, "--plan", "-o", "json").document
    assert (document["partitions_lost"], document["keys_lost"]) == (4, 70)
    assert document["quorum"] == {"n": 2, "r": 2, "w": 2, "mode": "sloppy"}
    assert begun == []


@pytest.mark.parametrize(
    "change", [FORCE_REMOVE, ("node", "replace", "n1", "--lost")], ids=" ".join
)
def test_non_interactive_data_loss_requires_force_and_warns(
    change: tuple[str, ...], begun: list[str | None], kvctl: Command
) -> None:
    assert kvctl(*change, stdin=b"").code == kvctl(*change, "--plan").code == 2
    assert kvctl(*change, "--plan", "--force").code == 0
    assert begun == []
    forced = kvctl(*change, "--force", stdin=b"")
    assert (forced.code, begun) == (0, [None])
    assert "warning: 4 of 16 token ranges" in forced.stderr


def test_data_loss_in_python_requires_force(begun: list[str | None]) -> None:
    cluster = Cluster(name="shop")
    for change in (cluster.remove_node, cluster.replace_node):
        with pytest.raises(ContradictionError, match="last copy"):
            change("n1", lost=True)
    assert begun == []
    with pytest.warns(UserWarning, match="4 of 16 token ranges"):
        cluster.replace_node("n1", lost=True, force=True)
    assert begun == [None]


def test_prompt_does_not_call_a_recoverable_loss_permanent(
    begun: list[str | None], kvctl: Command
) -> None:
    declined = kvctl(*FORCE_REMOVE, "--force", typed=b"no\n", terminal=True)
    assert (declined.code, begun) == (1, [])
    assert "permanent" not in declined.stderr


def test_interactive_data_loss_requires_confirmation(
    begun: list[str | None], kvctl: Command
) -> None:
    for typed in (b"\n", b"y", b"no\n"):
        assert kvctl(*FORCE_REMOVE, "--force", typed=typed, terminal=True).code == 1
    assert begun == []
    assert kvctl(*FORCE_REMOVE, typed=b"yes\n", terminal=True).code == 0
    committed = kvctl(*FORCE_REMOVE, "--force", "--commit", "1-a", terminal=True)
    assert (committed.code, begun) == (0, [None, "1-a"])


def test_force_removing_a_running_node_requires_force(
    begun: list[str | None], kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Members, "cost", lambda *_: DataLossEstimate(running=("n1",)))
    rejected = kvctl(*FORCE_REMOVE)
    assert rejected.code == 2
    assert "n1 is still running; without --lost, its data would be streamed" in rejected.stderr
    replace = ("node", "replace", "n1", "--lost")
    assert kvctl(*replace).code == 2
    assert begun == []
    assert kvctl(*FORCE_REMOVE, "--force").code == 0
    replaced = kvctl(*replace, "--force")
    assert replaced.code == 0
    assert "replacing n1 with n6" in replaced.stderr


def test_interrupted_change_reports_that_it_continues_and_how_to_cancel(
    begun: list[str | None], kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Members, "follow", Mock(side_effect=KeyboardInterrupt))
    outcome = kvctl("node", "add")
    assert outcome.code == 130
    assert (
        "interrupted; the membership change continues" in outcome.stderr
        and "`kvctl node changes --watch`" in outcome.stderr
    )
    assert "`kvctl node cancel` to roll it back" in outcome.stderr


def test_interrupted_change_is_resumed_before_a_duplicate_name_is_rejected(
    begun: list[str | None], kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Members, "resume", resume := Mock())
    assert kvctl("node", "add", "n5", "--plan").code == 2
    assert not resume.called, "--plan must not change anything"
    assert kvctl("node", "add", "n5").code == 2
    assert resume.called
