"""The browser fixture."""

from collections.abc import Iterator

import pytest

from tests.dashboard.end_to_end.browser import Browse, browser_session, find_browser


@pytest.fixture(scope="module")
def browse(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Browse]:
    """A shared browser, since starting one takes longer than a test."""
    found = find_browser()
    if found is None:
        pytest.skip("Chromium is not installed")
    with browser_session(found, tmp_path_factory.mktemp("browser") / "profile") as browse:
        yield browse
