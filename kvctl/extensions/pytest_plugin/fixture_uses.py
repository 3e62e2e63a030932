"""Detection of the clusters that a test obtains, even through `request.getfixturevalue`.

pytest lists only the fixtures that a test declares, and calls no hook when it returns the cached
value of a wider-scoped fixture. To see those uses, this module wraps the `execute` method of each
such fixture that provides a cluster, or that obtained one while it was being set up.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import pytest

from kvctl.extensions.pytest_plugin.selection import Selection
from kvctl.extensions.pytest_plugin.shared_clusters import SharedClusters

if TYPE_CHECKING:
    from kvctl.api import Cluster


class FixtureUses:
    """A tracker that prepares each cluster that the current test obtains, and selects the first."""

    def __init__(self, shared: SharedClusters) -> None:
        self.clusters: dict[Cluster, str] = {}
        """The current test's clusters in order of first use, with the name of their fixture."""
        self.obtained_s: dict[Cluster, float] = {}
        """When the current test first obtained each cluster, on the clients' monotonic clock."""
        self.on_use: Callable[[], object] | None = None
        """Called once, when the current test next obtains a cluster."""
        self.selection = Selection()
        self._shared = shared
        self._setting_up: list[tuple[pytest.FixtureDef[Any], pytest.FixtureRequest]] = []
        self._held: dict[pytest.FixtureDef[Any], dict[Cluster, str]] = {}
        """The clusters that the cached value of each wrapped fixture depends on."""

    def begin_test(self) -> None:
        """Forget the clusters of the previous test."""
        self.clusters.clear()
        self.obtained_s.clear()

    @contextmanager
    def setting_up(
        self, fixture: pytest.FixtureDef[Any], request: pytest.FixtureRequest
    ) -> Iterator[None]:
        """Attribute the clusters that are obtained in the block to `fixture`."""
        self._held.get(fixture, {}).clear()
        self._setting_up.append((fixture, request))
        try:
            yield
        finally:
            self._setting_up.pop()

    def provide(
        self, fixture: pytest.FixtureDef[Any], request: pytest.FixtureRequest, cluster: "Cluster"
    ) -> None:
        """Record that `fixture` has just been set up, and that its value is `cluster`."""
        self._hold(fixture, request, cluster, fixture.argname)
        self._use(cluster, fixture.argname)

    def _use(self, cluster: "Cluster", name: str) -> None:
        from kvctl.client.clock import monotonic  # noqa: PLC0415 - loads the client

        self.clusters.setdefault(cluster, name)
        self.obtained_s.setdefault(cluster, monotonic())
        borrowers = {
            fixture: request
            for fixture, request in self._setting_up
            if not getattr(fixture.func, "__module__", "").startswith(__package__)
        }
        self._shared.obtain(cluster, [*borrowers.values()])
        self.selection.select(cluster)  # The reset may have given it a new home.
        for fixture, request in borrowers.items():
            self._hold(fixture, request, cluster, name)
        on_use, self.on_use = self.on_use, None
        if on_use is not None:
            on_use()

    def _hold(
        self,
        fixture: pytest.FixtureDef[Any],
        request: pytest.FixtureRequest,
        cluster: "Cluster",
        name: str,
    ) -> None:
        """Make each later use of the fixture's cached value count as a use of `cluster`."""
        if request.scope == "function":
            return
        if fixture not in self._held:
            held = self._held[fixture] = {}
            execute = fixture.execute

            def execute_and_report(request: Any) -> Any:
                value = execute(request)
                for used in list(held.items()):
                    self._use(*used)
                return value

            fixture.execute = execute_and_report  # type: ignore[method-assign]
        self._held[fixture][cluster] = name
