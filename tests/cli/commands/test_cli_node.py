"""Tests for the output and exit codes of the `kvctl node` commands."""

from __future__ import annotations

from io import StringIO
from unittest.mock import Mock

import pytest

from kvctl.cluster.membership.data_loss import DataLossEstimate
from kvctl.cluster.membership.manager import Members
from kvctl_node.protocol.admin_messages import ChangesAnswer, PlanAnswer, ShareChange
from tests.cli.cli_run import Command
from tests.unit.cluster.membership.test_progress import NAMES, answer

pytestmark = pytest.mark.usefixtures("shop")


@pytest.fixture
def answers(monkeypatch: pytest.MonkeyPatch) -> dict[str, ChangesAnswer]:
    """Each node's mocked response to a query for changes. Tests may modify the dictionary."""
    responses = {name: answer(name) for name in NAMES}
    commands = "kvctl.cluster.monitoring.admin_client"
    monkeypatch.setattr(f"{commands}.AdminConnections", lambda *_: StringIO())
    monkeypatch.setattr(f"{commands}.AdminClient.query_all", lambda *_: responses)
    return responses


def test_something_pending_exits_with_one_and_names_who_holds_it_up(
    answers: dict[str, ChangesAnswer], kvctl: Command
) -> None:
    assert kvctl("node", "changes").code == 0
    answers["n2"] = answer("n2", uuid="new")
    outcome = kvctl("node", "changes", "-o", "json")
    assert outcome.code == 1
    assert [blocker["node"] for blocker in outcome.document["blocked_by"]] == ["n2"]


def test_what_a_silent_node_lacks_is_unknown(
    answers: dict[str, ChangesAnswer], kvctl: Command
) -> None:
    answers["n1"] = answer("n1", phase="pending", pending=True)
    del answers["n3"]
    assert "n3\t-\tnot responding\n" in kvctl("node", "changes").text
    document = kvctl("node", "changes", "-o", "json").document
    assert {"node": "n3", "keys_left": None, "bytes_left": None} in document["nodes"]


def test_a_pipe_gets_the_rows_and_stderr_the_rest(
    answers: dict[str, ChangesAnswer], kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    shares = {"n1": ShareChange(0.5, 0.25)}
    plan = PlanAnswer(version="7-ab", epoch=7, moves=9, keys=300, bytes=1, shares=shares)
    members = "kvctl.cluster.membership.manager.Members"
    monkeypatch.setattr(f"{members}.plan", lambda *_: plan)
    monkeypatch.setattr(f"{members}.cancel", lambda *_, **__: None)
    planned = kvctl("node", "add", "--plan")
    assert planned.text == "n1\t50.0%\t25.0%\n"
    assert "9 virtual nodes to move (about 300 keys)" in planned.stderr
    assert "--commit 7-ab" in planned.stderr
    assert "--commit 7-ab" in kvctl("node", "add", "--plan", "-o", "table").stderr
    assert not kvctl("node", "add", "--plan", "-o", "json").stderr
    cancelled = kvctl("node", "cancel")
    assert (cancelled.text, cancelled.stderr) == ("", "rolled back the membership change\n")


PLAN = PlanAnswer(version="1-a", epoch=1, moves=4, keys=9, bytes=0, shares={}, quorum=(2, 2, 2))
LAST_COPIES = DataLossEstimate(partitions=4, of=16, keys=70)
GIVE_UP = ("node", "rm", "n1", "n3", "--lost")


@pytest.fixture
def begun(monkeypatch: pytest.MonkeyPatch) -> list[str | None]:
    """The plan version of each change that was started. A force-removal would lose data."""
    versions: list[str | None] = []

    def begin(_: Members, __: object, *, version: str | None, timeout_s: float) -> PlanAnswer:
        versions.append(version)
        return PLAN

    monkeypatch.setattr(Members, "cost", lambda *_: LAST_COPIES)
    monkeypatch.setattr(Members, "plan", lambda *_: PLAN)
    monkeypatch.setattr(Members, "begin", begin)
    monkeypatch.setattr(Members, "follow", lambda *_, **__: iter(()))
    return versions


def test_quiet_leaves_out_what_moves_at_a_terminal_unless_that_was_asked_for(
    begun: list[str | None], kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Members, "cost", lambda *_: None)
    change = ("node", "set", "n1", "--capacity", "2")
    assert "4 virtual nodes to move" in kvctl(*change, terminal=True).text
    assert "4 virtual nodes to move" in kvctl(*change, "--plan", "-q", terminal=True).text
    quiet = kvctl(*change, "-q", terminal=True)
    assert quiet.text + quiet.stderr == ""


def test_a_plan_tells_what_is_lost_and_that_n_follows_the_number_of_nodes(
    begun: list[str | None], kvctl: Command
) -> None:
    plain = kvctl(*GIVE_UP, "--plan")
    assert "4 of 16 token ranges (about 70 keys) would lose all of their replicas" in plain.stderr
    assert "after this change: N=2 R=2 W=2" in plain.stderr
    document = kvctl(*GIVE_UP, "--plan", "-o", "json").document
    assert (document["partitions_lost"], document["keys_lost"]) == (4, 70)
    assert document["quorum"] == {"n": 2, "r": 2, "w": 2, "mode": "sloppy"}
    assert begun == []


def test_a_script_gives_up_the_last_copies_only_by_force_and_is_warned(
    begun: list[str | None], kvctl: Command
) -> None:
    assert kvctl(*GIVE_UP, stdin=b"").code == 2
    assert begun == []
    forced = kvctl(*GIVE_UP, "--force", stdin=b"")
    assert (forced.code, begun) == (0, [None])
    assert "warning: 4 of 16 token ranges" in forced.stderr


def test_a_person_is_asked_before_the_last_copies_are_given_up(
    begun: list[str | None], kvctl: Command
) -> None:
    for typed in (b"", b"\n", b"no\n"):
        assert kvctl(*GIVE_UP, "--force", typed=typed, terminal=True).code == 1
    assert begun == []
    assert kvctl(*GIVE_UP, typed=b"yes\n", terminal=True).code == 0
    committed = kvctl(*GIVE_UP, "--force", "--commit", "1-a", terminal=True)
    assert (committed.code, begun) == (0, [None, "1-a"])


def test_a_node_that_runs_is_given_up_only_by_force(
    begun: list[str | None], kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Members, "cost", lambda *_: DataLossEstimate(running=("n1",)))
    rejected = kvctl(*GIVE_UP)
    assert rejected.code == 2
    assert "n1 is still running; without --lost, its data would be streamed" in rejected.stderr
    replace = ("node", "replace", "n1", "--lost")
    assert kvctl(*replace).code == 2
    assert begun == []
    assert kvctl(*GIVE_UP, "--force").code == 0
    replaced = kvctl(*replace, "--force")
    assert replaced.code == 0
    assert "replacing n1 with n6" in replaced.stderr


def test_who_interrupts_a_change_hears_that_it_goes_on_and_how_to_take_it_back(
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


def test_what_a_killed_command_left_is_tidied_up_before_its_name_is_refused(
    begun: list[str | None], kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Members, "resume", resume := Mock())
    assert kvctl("node", "add", "n5", "--plan").code == 2
    assert not resume.called, "--plan must not change anything"
    assert kvctl("node", "add", "n5").code == 2
    assert resume.called
