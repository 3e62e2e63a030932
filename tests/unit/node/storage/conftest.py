"""Fixture that shortens the retry delay of failed background jobs."""

import pytest

from kvctl_node.storage import background_jobs


@pytest.fixture(autouse=True)
def short_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background_jobs, "RETRY_S", 0.01)
