"""The tracker that decides when a shared cluster is reset, and to which baseline."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.extensions.pytest_plugin.baseline import Baseline


@dataclass
class _Usage:
    """How the fixtures use one shared cluster."""

    pins: list[str | None] = field(default_factory=list)
    """The active wider-scoped fixtures that use the cluster, and whose data must be kept."""
    baselines: dict[object, Baseline] = field(default_factory=dict)
    """The state after each active wider-scoped fixture that changed it, oldest first."""
    is_new: bool = False
    """Whether the cluster was started during the current test."""
    is_prepared: bool = False
    """Whether the current test uses the cluster, and the faults of earlier tests are gone."""
    is_fresh: bool = False
    """Whether the cluster was created or reset for this test, and no fixture has had it since."""
    is_erased: bool = False
    """Whether all of the cluster's data and faults come from the current test."""
    keeps_config: bool = False
    """Whether a function-scoped fixture of this test may have configured the cluster."""

    @property
    def baseline(self) -> "Baseline | None":
        return next(reversed(self.baselines.values()), None)


class SharedClusters:
    """A tracker that resets shared clusters between tests, whichever fixture provides them.

    A cluster fixture is session-scoped, so it cannot do the reset. The reset happens before the
    test's first fixture, because fixtures may load data or inject faults. Changes made by a class-,
    module- or session-scoped fixture are kept until that fixture is torn down.

    The methods raise the same errors as `Cluster.reset`.
    """

    def __init__(self, running: "dict[str, list[Cluster]]") -> None:
        """Track the clusters in `running`, the mapping that is stashed under `RUNNING`."""
        self._running = running
        self._usage: dict[Cluster, _Usage] = {}
        self.is_in_body = False
        """Whether the current test's declared fixtures have been set up."""

    def add(self, cluster: "Cluster", *, is_empty: bool = False) -> None:
        """Track a cluster that has just started."""
        self._usage[cluster] = _Usage(is_new=True, is_fresh=is_empty, is_erased=is_empty)

    def obtain(self, cluster: "Cluster", borrowers: Sequence[pytest.FixtureRequest]) -> None:
        """Prepare a cluster that was obtained while the `borrowers` were being set up."""
        if (usage := self._usage.get(cluster)) is None:
            return
        if not usage.is_new:
            self.prepare(cluster)
        for request in borrowers:
            self._lend(cluster, request)

    def begin_test(self, fixtures: Sequence[str]) -> None:
        """Prepare the clusters of a test's fixtures."""
        self.is_in_body = False
        for usage in self._usage.values():
            usage.is_new = usage.is_prepared = usage.is_fresh = usage.keeps_config = False
            usage.is_erased = False
        for cluster in self._clusters_for(fixtures):
            self.prepare(cluster)

    def prepare(self, cluster: "Cluster") -> None:
        """Reset a cluster once per test, or only undo the tests' faults if it is pinned."""
        usage = self._usage.setdefault(cluster, _Usage())
        if usage.is_prepared:
            return
        if not usage.pins:
            self._reset(cluster)
        elif usage.baseline is not None:
            usage.baseline.undo_faults(cluster)
        usage.is_prepared, usage.is_fresh = True, not usage.pins

    def renew(self, cluster: "Cluster") -> None:
        """Reset the cluster for a client fixture, even if it is pinned, unless it is fresh.

        A client that the test's body requests must not undo the test's earlier steps.
        """
        usage = self._usage.setdefault(cluster, _Usage())
        if not (usage.is_fresh or (self.is_in_body and usage.is_erased)):
            self._reset(cluster)
        usage.is_prepared, usage.is_fresh, usage.keeps_config = True, False, True

    def _reset(self, cluster: "Cluster") -> None:
        usage = self._usage[cluster]
        if usage.baseline is None or usage.keeps_config:
            cluster.reset()
        else:
            usage.baseline.reset(cluster)
        usage.is_erased = True

    def keep_gateways(self, cluster: "Cluster") -> None:
        """Add the gateways that `kvctl_env` has started to the baselines of a shared cluster."""
        baselines = self._usage.get(cluster, _Usage()).baselines
        for owner, baseline in baselines.items():
            baselines[owner] = baseline.with_gateways_of(cluster)

    def begin_fixture(self, request: pytest.FixtureRequest, fixtures: Sequence[str]) -> None:
        """Record that a fixture is being set up and may modify the clusters of `fixtures`."""
        for cluster in self._clusters_for(fixtures):
            self._lend(cluster, request)

    def _lend(self, cluster: "Cluster", request: pytest.FixtureRequest) -> None:
        """Record that the fixture that is being set up for `request` may modify `cluster`."""
        usage = self._usage[cluster]
        usage.is_fresh = False
        if request.scope == "function":
            usage.keeps_config = True
        else:
            usage.is_erased = False
            usage.pins.append(request.fixturename)
            request.addfinalizer(partial(usage.pins.remove, request.fixturename))

    def end_fixture(self, request: pytest.FixtureRequest) -> None:
        """Keep what a wider-scoped fixture has changed, even through another fixture."""
        if request.scope == "function":
            return
        for cluster, usage in self._usage.items():
            if usage.is_new or usage.is_prepared:
                from kvctl.extensions.pytest_plugin.baseline import Baseline  # noqa: PLC0415 - loads the cluster code

                baseline = Baseline.capture(cluster)
                if baseline is not None and baseline != usage.baseline:
                    usage.baselines[request] = baseline
                    request.addfinalizer(partial(usage.baselines.pop, request))

    def _clusters_for(self, fixtures: Sequence[str]) -> "list[Cluster]":
        clusters = (cluster for name in fixtures for cluster in self._running.get(name, ()))
        return [cluster for cluster in clusters if cluster in self._usage]
