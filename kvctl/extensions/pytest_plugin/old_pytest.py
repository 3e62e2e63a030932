"""The plugin for a pytest that is too old. It fails only the tests that request its fixtures."""

import pytest

MINIMUM = (8, 1)


def is_running() -> bool:
    """Return whether this process runs a pytest that is too old."""
    return pytest.version_tuple[:2] < MINIMUM


def reject() -> None:
    """Fail the current test if pytest is too old."""
    if is_running():
        pytest.fail(
            f"kvctl's fixtures require pytest {MINIMUM[0]}.{MINIMUM[1]} or later, but this is "
            f"pytest {pytest.__version__}; upgrade pytest",
            pytrace=False,
        )


kvctl_proc = pytest.fixture(reject, scope="session")
kvctl_client = kvctl_async_client = kvctl_cluster = kvctl_cluster_factory = kvctl_proc
kvctl_env = kvctl_check = kvctl_proc
