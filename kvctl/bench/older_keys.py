"""The gets that a benchmark cannot see fail, because it writes its keys after the fault.

With a sloppy quorum, fallback nodes store the benchmark's keys, and then count toward their read
quorums. They do not have the keys that were written before the fault.
"""

from typing import NamedTuple

from msgspec.structs import replace

from kvctl.bench.worker import WorkerConfig
from kvctl.cluster.monitoring.cluster_check import assess_cluster
from kvctl.engine.base import STATUS_TIMEOUT_S, Engine
from kvctl.health.multi_dc_quorum import with_data_centers
from kvctl.health.quorum_costs import readable_share


class OlderKeys(NamedTuple):
    """The prediction for the keys that were written before the active faults."""

    unreadable: float
    """The share of those keys for which a get fails."""
    is_exact: bool
    """Whether no more than that share fails, because nothing is slow, lossy or hidden."""


def predict_older_keys(engine: Engine, config: WorkerConfig) -> OlderKeys | None:
    """Return the prediction for gets with the benchmark's options, or None if none would fail."""
    check = assess_cluster(engine, timeout_s=STATUS_TIMEOUT_S)
    model = check.assessment.model
    if model is None:  # The cluster is healthy, or no node reports a ring with fallback nodes.
        return None
    if not model.is_linearizable:
        r, cluster = config.options.r, engine.config
        level = "quorum" if r else config.level or cluster.level
        quorum = replace(check.status.quorum, r=r or check.status.quorum.r)
        model = model._replace(quorum=with_data_centers(quorum, cluster.centers, level))
    unreadable = 1 - readable_share(model)
    return OlderKeys(unreadable, not check.assessment.caveats) if unreadable else None
