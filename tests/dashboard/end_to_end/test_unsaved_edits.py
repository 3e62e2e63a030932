"""Tests that an edit in the key browser survives until it is saved or discarded."""

import re
import threading
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from kvctl.api import Cluster
from kvctl.client import Client
from kvctl.dashboard.actions.controller import RECOVERED
from kvctl.dashboard.exit_report import Draft, ExitNotice
from kvctl.dashboard.key_browser import dialog
from kvctl.dashboard.key_browser.requests import KeyStore
from kvctl.dashboard.model.outage_level import Outage
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError
from tests.dashboard.dashboard_pilot import Dashboard
from tests.dashboard.end_to_end.test_browser_and_traffic import press_until, run_on
from tests.support.waiting import DEADLINE_S

pytestmark = [pytest.mark.slow, pytest.mark.ci]


@pytest.fixture
def client(three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.home))
    with three_nodes.client() as connected:
        yield connected


def fail_once(
    monkeypatch: pytest.MonkeyPatch,
    method: str,
    error: StoreError | None = None,
    gate: threading.Event | None = None,
) -> None:
    """Make the key browser's next request of a kind fail, once `gate` is set."""
    original = getattr(KeyStore, method)

    def fail(*_: object) -> None:
        monkeypatch.setattr(KeyStore, method, original)
        if gate is not None:
            gate.wait(DEADLINE_S)
        raise error or UnavailableError("no quorum")

    monkeypatch.setattr(KeyStore, method, fail)


async def edit(dashboard: Dashboard, key: str) -> None:
    await dashboard.press("b", "p", *key)
    await press_until(dashboard, "enter", f"Edit the value of {key}")


def test_a_draft_outlives_the_browser_until_it_is_saved_or_discarded(
    three_nodes: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for key in ("kept", "dropped"):
            fail_once(monkeypatch, "write")
            await edit(dashboard, key)
            await press_until(dashboard, "a tab 5 m enter", "no quorum")
            await dashboard.press("colon", "escape")
        client.put("kept", "newer", w=3)
        await press_until(dashboard, "b", "unsaved edit of kept and 1 more")
        await press_until(dashboard, "u", "kept (unsaved edit)")
        await press_until(dashboard, "ctrl+s", "has changed since this edit began")
        assert "newer" in dashboard.text
        await press_until(dashboard, "y", "wrote kept with a TTL of 5m")
        await press_until(dashboard, "u", "dropped (unsaved edit)")
        await press_until(dashboard, "escape u", "there is no unsaved edit")
        assert (client.get("kept").value, client.get("dropped").found) == (b"a", False)

    run_on(three_nodes, scenario)


@pytest.mark.parametrize("error", [UnavailableError("failed"), IndeterminateError("failed")])
def test_a_counter_is_saved_again_only_if_the_increment_was_not_applied(
    three_nodes: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch, error: StoreError
) -> None:
    key = type(error).__name__.lower()
    client.increment(key, 5, w=3)

    async def scenario(dashboard: Dashboard) -> None:
        fail_once(monkeypatch, "write", error)
        await edit(dashboard, key)
        await press_until(dashboard, "1 ctrl+s", "failed")
        client.increment(key, 100, w=3)
        if isinstance(error, IndeterminateError):
            await press_until(dashboard, "u", "there is no unsaved edit")
        else:
            await press_until(dashboard, "u ctrl+s", f"wrote {key}")
            assert client.get(key).total == 115

    run_on(three_nodes, scenario)


@pytest.mark.usefixtures("client")
def test_a_save_that_fails_after_the_browser_has_closed_is_reported(
    three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        notify = vars(dashboard.app)["notify"] = Mock()
        fail_once(monkeypatch, "write", gate=(gate := threading.Event()))
        await edit(dashboard, "late")
        await dashboard.press("a", "ctrl+s", "escape")
        gate.set()
        await dashboard.until(lambda: notify.called)
        assert notify.call_args.args == ("the save of late failed: no quorum",)

    run_on(three_nodes, scenario)


@pytest.mark.usefixtures("client")
@pytest.mark.parametrize("is_saving", [True, False])
def test_a_quit_reports_a_failed_save_and_hands_over_the_draft(
    three_nodes: Cluster, monkeypatch: pytest.MonkeyPatch, is_saving: bool
) -> None:
    gate, notices = threading.Event(), list[ExitNotice]()
    report: Any = SimpleNamespace(announce=lambda _: gate.set(), deliver=notices.extend)

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.exit_report = report
        fail_once(monkeypatch, "write", gate=gate)
        await edit(dashboard, "quit")
        await dashboard.press("a", *["ctrl+s"] * is_saving)

    run_on(three_nodes, scenario)
    assert notices == [
        *[ExitNotice("the save of quit failed: no quorum")] * is_saving,
        ExitNotice("the edit of quit was left unsaved", draft=Draft("quit", "a", "", None)),
    ]


@pytest.mark.parametrize("change", ["put", "delete"])
@pytest.mark.parametrize("is_during_the_edit", [False, True])
@pytest.mark.parametrize("opens_with_a_quorum", [False, True])
def test_a_resumed_edit_never_replaces_an_unseen_change_silently(
    three_nodes: Cluster,
    client: Client,
    monkeypatch: pytest.MonkeyPatch,
    change: str,
    is_during_the_edit: bool,
    opens_with_a_quorum: bool,
) -> None:
    key = f"{change}-{is_during_the_edit:d}{opens_with_a_quorum:d}"
    client.put(key, "old", w=3)
    theirs = b"theirs" if change == "put" else None

    def change_the_key() -> None:
        client.put(key, theirs, w=3) if theirs else client.delete(key, w=3)

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.edits.adopt(Draft(key, "mine", "", b"old"))
        await press_until(dashboard, "b", f"unsaved edit of {key}")
        if not is_during_the_edit:
            change_the_key()
        if not opens_with_a_quorum:
            fail_once(monkeypatch, "read")
        await press_until(dashboard, "u", f"{key} (unsaved edit)")
        if is_during_the_edit:
            change_the_key()
        if is_during_the_edit and opens_with_a_quorum:
            await press_until(dashboard, "ctrl+s", "kept as a sibling")
            assert {version.value for version in client.get(key).siblings} == {b"mine", theirs}
        else:
            await press_until(dashboard, "ctrl+s", "since this edit began")
            assert client.get(key).value == theirs
            await press_until(dashboard, "y", f"wrote {key}")
            assert client.get(key).value == b"mine"

    run_on(three_nodes, scenario)


def test_the_resumed_edit_of_a_deleted_set_adds_only_its_new_elements(
    three_nodes: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.set_add("tags", "a", "b", w=3)

    async def scenario(dashboard: Dashboard) -> None:
        fail_once(monkeypatch, "write")
        await edit(dashboard, "tags")
        await press_until(dashboard, "c enter ctrl+s", "no quorum")
        client.delete("tags", w=3)
        await press_until(dashboard, "u", "tags (unsaved edit)")
        await press_until(dashboard, "ctrl+s", "since this edit began")
        await press_until(dashboard, "y", "wrote tags")
        assert list(client.get("tags").elements) == [b"c"]

    run_on(three_nodes, scenario)


def test_the_resumed_edit_of_an_empty_value_asks_before_it_undoes_a_delete(
    three_nodes: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.put("flag", "", w=3)

    async def scenario(dashboard: Dashboard) -> None:
        fail_once(monkeypatch, "write")
        await edit(dashboard, "flag")
        await press_until(dashboard, "x ctrl+s", "no quorum")
        client.delete("flag", w=3)
        await press_until(dashboard, "u", "flag (unsaved edit)")
        await press_until(dashboard, "ctrl+s", "since this edit began")
        assert not client.get("flag").found

    run_on(three_nodes, scenario)


def test_the_resumed_edit_of_a_new_key_is_saved_without_a_question(
    three_nodes: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        fail_once(monkeypatch, "write")
        await edit(dashboard, "fresh")
        await press_until(dashboard, "x ctrl+s", "no quorum")
        await press_until(dashboard, "u", "fresh (unsaved edit)")
        await press_until(dashboard, "ctrl+s", "wrote fresh")
        assert client.get("fresh").value == b"x"

    run_on(three_nodes, scenario)


def test_a_resumed_edit_shows_the_stored_ttl(three_nodes: Cluster, client: Client) -> None:
    client.put("lease", "old", ttl_s=3600, w=3)

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.edits.adopt(Draft("lease", "mine", "", b"old"))
        await press_until(dashboard, "b u", "lease (unsaved edit)")
        assert re.search(r"TTL +(1h|59m).*empty keeps it", dashboard.text)

    run_on(three_nodes, scenario)


def test_a_quorum_error_ends_with_the_outage(
    three_nodes: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.put("0-listed", "v", w=3)

    async def scenario(dashboard: Dashboard) -> None:
        for method, keys, outcome in (("list_keys", "b", "0-listed"), ("read", "e", RECOVERED)):
            monkeypatch.setattr(dialog, "outage_level", lambda _: Outage.NO_QUORUM)
            fail_once(monkeypatch, method)
            await press_until(dashboard, keys, "no quorum")
            monkeypatch.setattr(dialog, "outage_level", lambda _: Outage.IMPAIRED)
            await press_until(dashboard, "", outcome)
            assert "no quorum" not in dashboard.text

    run_on(three_nodes, scenario)


def test_a_draft_opens_without_a_quorum_and_asks_before_it_replaces_another_type(
    three_nodes: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.set_add("retyped", "member", w=3)

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.key_browser.adopt(Draft("retyped", "text", "", b""), "left unsaved")
        await press_until(dashboard, "b", "unsaved edit of retyped")
        fail_once(monkeypatch, "read")
        await press_until(dashboard, "u", "retyped (unsaved edit)")
        fail_once(monkeypatch, "read")
        await press_until(dashboard, "x ctrl+s", "no quorum")
        await press_until(dashboard, "u", "xtext")
        await press_until(dashboard, "ctrl+s", "has changed since this edit began")
        await press_until(dashboard, "n u", "xtext")
        await dashboard.press("escape")
        assert list(client.get("retyped").elements) == [b"member"]

    run_on(three_nodes, scenario)
