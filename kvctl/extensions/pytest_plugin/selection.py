"""The selection of a test's cluster, so that the application never reaches the everyday one."""

import os
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

import pytest

import kvctl

if TYPE_CHECKING:
    from pathlib import Path

    from kvctl.api import Cluster
    from kvctl.paths.fixture_guard import Guard

_INHERITED = dict(os.environ)
"""The environment when pytest loaded the plugin, before any `conftest.py` could change it."""


def fixture_cluster(*args: Any, **arguments: Any) -> "Cluster":
    """Create a fixture's `Cluster`, which may be in the everyday home if it has a name."""
    from kvctl.paths import home_directory  # noqa: PLC0415 - loads the configuration code

    if arguments.get("name") and not arguments.get("home"):
        arguments["home"] = home_directory()
    return kvctl.Cluster(*args, **arguments)


class Selection:
    """The values of `KVCTL_HOME` and `KVCTL_CLUSTER` while one test runs."""

    def __init__(self) -> None:
        self._selected: dict[str, str] = {}
        self._outside: dict[str, str | None] = {}
        """The values to restore after the test."""
        self._everyday: list[dict[str, str]] = [_INHERITED]
        """The environments in which the process ran outside of any fixture."""
        self._everyday_guard: Guard | None = None
        self._clusters: set[tuple[Path, str]] = set()
        """The home and name of each cluster that the test has obtained."""
        self._enforced = ExitStack()
        self._is_guarded = False

    def note_everyday(self) -> None:
        """Record the current selection as one that no test with a cluster may use."""
        self._everyday.append(dict(os.environ))
        self._everyday_guard = None

    def guard(self) -> None:
        """Forbid the everyday homes until the test ends, except for its own clusters."""
        from kvctl.extensions.pytest_plugin import guard  # noqa: PLC0415 - loads the configuration code

        self._everyday_guard = self._everyday_guard or guard.everyday_guard(self._everyday)
        self._enforced.close()
        self._enforced.enter_context(guard.enforce(self._everyday_guard, self._clusters))
        self._is_guarded = True

    def select(self, cluster: "Cluster") -> None:
        """Point the variables at `cluster`, unless the test has already obtained another."""
        if (cluster.home, cluster.name) not in self._clusters:
            self._clusters.add((cluster.home, cluster.name))
            self.guard()
        if "KVCTL_HOME" not in self._selected:
            self._set({"KVCTL_HOME": str(cluster.home), "KVCTL_CLUSTER": cluster.name})

    def select_name(self, name: str) -> None:
        """Select a cluster whose home is not known yet, so that no fixture reaches another one."""
        self._set({"KVCTL_CLUSTER": name})

    def _set(self, variables: dict[str, str]) -> None:
        self._outside = {name: os.environ.get(name) for name in variables} | self._outside
        self._selected = variables
        os.environ.update(variables)

    def end_test(self) -> None:
        """Restore the variables, except those that a fixture's teardown has already restored."""
        self._adopt_changes()
        _assign(self._outside)
        self._enforced.close()
        self._is_guarded = False
        self._selected, self._outside, self._clusters = {}, {}, set()

    @contextmanager
    def suspended(self) -> Iterator[None]:
        """Restore the variables during the block, except those that a fixture has changed."""
        intact = {name: value for name, value in self._selected.items() if os.getenv(name) == value}
        _assign({name: self._outside[name] for name in intact})
        try:
            yield
        finally:
            os.environ.update(intact)

    @contextmanager
    def setting_up(self, request: pytest.FixtureRequest) -> Iterator[None]:
        """Apply the values that a wider-scoped fixture sets only to the tests without a cluster.

        If the fixture is set up without a guard, it is also torn down without one, although pytest
        does that at the end of whichever test is the last in its scope.
        """
        if request.scope == "function":
            yield
            return
        before = dict(self._outside)
        replaced: dict[str, str | None] = {}

        def restore() -> None:
            _assign(replaced)  # The fixture's own teardown has restored the selected values.
            self._adopt_changes()
            if self._is_guarded:
                self.guard()

        request.addfinalizer(restore)
        yield
        if not self._is_guarded:
            request.addfinalizer(self._enforced.close)  # It runs before the fixture's teardown.
        replaced.update({name: before.get(name) for name in self._adopt_changes()})

    def _adopt_changes(self) -> list[str]:
        """Postpone any changes of the variables until after the test, and return their names."""
        changed = [name for name, value in self._selected.items() if os.environ.get(name) != value]
        self._outside.update({name: os.environ.get(name) for name in changed})
        os.environ.update(self._selected)
        return changed


def _assign(variables: Mapping[str, str | None]) -> None:
    for name, value in variables.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
