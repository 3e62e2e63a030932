"""The plugin's side of `kvctl.paths.fixture_guard`: what to guard, and for how long."""

import os
import warnings
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from unittest import mock

import msgspec
import pytest

from kvctl.errors import HomeError
from kvctl.extensions.pytest_plugin.fork_server import pass_environment_to_workers
from kvctl.paths import fixture_guard, home_directory
from kvctl.paths.fixture_guard import GUARD_VARIABLE, Guard, Location, guard_directory, url_digest
from kvctl.paths.guard_files import guard_file

_HOME_VARIABLES = ("KVCTL_HOME", "XDG_STATE_HOME", "HOME")
"""The variables that locate the home, in order of precedence."""


def everyday_guard(environments: Iterable[Mapping[str, str]]) -> Guard:
    """Return a guard for what these environments select, even after a test removes variables."""
    homes, urls = set(), set()
    for variables in environments:
        if "://" in (cluster := variables.get("KVCTL_CLUSTER", "")):
            urls.add(url_digest(cluster))
        for removed in range(len(_HOME_VARIABLES) + 1):
            kept = {
                name: variables[name] for name in _HOME_VARIABLES[removed:] if name in variables
            }
            # Without a home, there is nothing to guard.
            with mock.patch.dict(os.environ, kept, clear=True), suppress(HomeError):
                homes.add(os.path.realpath(home_directory()))
    return Guard(frozenset(homes), frozenset(urls))


@contextmanager
def enforce(everyday: Guard, clusters: Iterable[tuple[Path, str]]) -> Iterator[None]:
    """Guard this process and its descendants during the block, except for the test's clusters."""
    own = frozenset(Location.in_home(home, name) for home, name in clusters)
    guard = msgspec.structs.replace(everyday, own=own)
    text = msgspec.json.encode(guard).decode()
    pass_environment_to_workers()
    with pytest.MonkeyPatch.context() as patch, ExitStack() as published:
        try:
            published.enter_context(guard_file(guard_directory(), text))
        except OSError as error:
            message = f"a child process with a new environment can reach the everyday home: {error}"
            warnings.warn(message, pytest.PytestWarning, stacklevel=1)
        patch.setattr(fixture_guard, "active", guard)
        patch.setenv(GUARD_VARIABLE, text)
        yield
