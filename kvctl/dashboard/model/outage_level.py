"""How badly a cluster is impaired, which decides when an error message is out of date."""

from enum import IntEnum

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.errors import ClusterUnreachableError
from kvctl.health.checks import find_symptoms
from kvctl_node.errors import UnavailableError

OUTAGE_ERRORS = (UnavailableError, ClusterUnreachableError)
"""The errors that describe the state of the cluster, and not the effect of a request."""


class Outage(IntEnum):
    """The state of a cluster, from the best to the worst."""

    NONE = 0
    IMPAIRED = 1
    """There are faults or symptoms, but no range is known to lack a quorum."""
    NO_QUORUM = 2


def outage_level(view: ClusterView) -> Outage:
    """Return the state of the cluster in a view."""
    if not (view.faults or find_symptoms(view.assessment)):
        return Outage.NONE
    outlook = view.assessment.outlook
    return (
        Outage.NO_QUORUM if outlook and (outlook.no_read or outlook.no_write) else Outage.IMPAIRED
    )
