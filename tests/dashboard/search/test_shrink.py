"""Tests that a crash is reported however shrinking ends. A stub replaces the application."""

from collections.abc import Callable, Iterable
from types import SimpleNamespace

import pytest

from tests.dashboard.search import session
from tests.dashboard.search.session import SHRINK_LIMIT_S, Case, Crash, Step, check, shrink

STEPS: list[Step] = [("press", str(number)) for number in range(100)]


def crash_after(steps: list[Step]) -> Crash:
    try:
        raise LookupError("the original error")
    except LookupError as error:
        return Crash(Case("lab"), steps, error)


def stub_application(
    monkeypatch: pytest.MonkeyPatch, crashes: Callable[[list[Step]], bool], step_s: float = 0
) -> list[Step]:
    """Make each step take `step_s` on a fake clock. Return a live list of all steps taken."""
    taken: list[Step] = []

    def run_steps(_: Case, choose_steps: Callable[[None], Iterable[Step]]) -> Crash | None:
        start = len(taken)
        for step in choose_steps(None):
            taken.append(step)
            if crashes(taken[start:]):
                return crash_after(taken[start:])
        return None

    monkeypatch.setattr(session, "run_steps", run_steps)
    monkeypatch.setattr(session, "time", SimpleNamespace(monotonic=lambda: len(taken) * step_s))
    return taken


def test_a_reproducible_crash_is_shrunk(monkeypatch: pytest.MonkeyPatch) -> None:
    stub_application(monkeypatch, lambda steps: {STEPS[7], STEPS[-1]} <= set(steps))
    assert shrink(crash_after(STEPS)).steps == [STEPS[7], STEPS[-1]]


def test_an_irreproducible_crash_is_replayed_only_once(monkeypatch: pytest.MonkeyPatch) -> None:
    taken = stub_application(monkeypatch, lambda _: False)
    with pytest.raises(pytest.fail.Exception, match=r"(?s)the original error.*did not reproduce"):
        check(crash_after(STEPS))
    assert taken == STEPS


def test_shrinking_stops_at_its_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    taken = stub_application(monkeypatch, lambda steps: steps == STEPS, step_s=1)
    assert shrink(crash_after(STEPS)).steps == STEPS
    assert len(taken) == SHRINK_LIMIT_S


def test_the_crash_is_printed_before_a_timeout_interrupts_shrinking(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    stub_application(monkeypatch, lambda _: pytest.fail("Timeout"))
    with pytest.raises(pytest.fail.Exception, match="Timeout"):
        check(crash_after(STEPS))
    assert "the original error" in capsys.readouterr().out
