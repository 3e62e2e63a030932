"""Background work that failed is tried again at once: no test waits for the pause."""

import pytest

from kvctl_node.storage import background_jobs


@pytest.fixture(autouse=True)
def short_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(background_jobs, "RETRY_S", 0.01)
