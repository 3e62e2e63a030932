"""Tests for the count and the log of refused connections."""

from pathlib import Path

import pytest

from kvctl.extensions.gateways.refusals import LOG_INTERVAL_S, RefusalReporter
from kvctl.gateway.gateway_types import REDIS
from kvctl.gateway.runtime_state import RuntimeState, read_runtime_state, state_path
from kvctl.gateway.settings import Access
from kvctl.paths import ClusterDirectory


@pytest.fixture
def directory(tmp_path: Path) -> ClusterDirectory:
    return ClusterDirectory(tmp_path)


def saved_state(directory: ClusterDirectory) -> RuntimeState:
    state = read_runtime_state(directory, REDIS)
    assert state is not None
    return state


def test_every_refusal_is_counted_but_the_log_is_rate_limited(
    directory: ClusterDirectory, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s = 0.0
    monkeypatch.setattr("time.monotonic", lambda: now_s)
    reporter = RefusalReporter(directory, REDIS, Access(b"secret"))
    for count in (1, 2, 3):
        reporter.add("unauthenticated")
        reporter.report()
        assert saved_state(directory).refused == {"unauthenticated": count}
    for _ in range(2):
        now_s += LOG_INTERVAL_S
        reporter.report()
    first, second = caplog.messages
    assert "refused 1 connection without a valid password" in first
    assert "refused 3 connections" in second
    assert "wait for the reply" not in second  # Waiting does not help if a password is required.


def test_a_new_process_replaces_the_counts_and_the_secret(directory: ClusterDirectory) -> None:
    reporter = RefusalReporter(directory, REDIS, Access(b"secret"))
    reporter.add("over_limit")
    reporter.report()
    RefusalReporter(directory, REDIS, Access(b"other"))
    state = saved_state(directory)
    assert (state.refused, state.uses(b"other"), state.uses(b"secret")) == ({}, True, False)


def test_a_count_that_cannot_be_saved_is_still_logged(
    directory: ClusterDirectory, caplog: pytest.LogCaptureFixture
) -> None:
    reporter = RefusalReporter(directory, REDIS, Access(b"secret"))
    path = state_path(directory, REDIS)
    path.unlink()
    path.mkdir()
    reporter.add("over_limit")
    reporter.report()
    refusal, failure = caplog.messages
    assert "refused 1 connection at its connection limit" in refusal
    assert path.name in failure
