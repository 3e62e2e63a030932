"""The explanation of a write that times out because the nodes have yet to detect a partition."""

from kvctl.analysis.cluster_view.connectivity import liveness_reports
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl_node.advice import Advice
from kvctl_node.errors import IndeterminateError, StoreError

DETECTION_HINT = "the nodes must first detect the partition, which takes a few seconds"


def explain_timeout(error: StoreError, sent: ClusterView, failed: ClusterView) -> None:
    """Add to the hint of a write that was sent before the nodes had detected a partition.

    `sent` and `failed` are the views at those two times. The first may not have the fault yet.
    """
    is_new = bool(failed.assessment.links.cut - sent.assessment.links.cut)
    if isinstance(error, IndeterminateError) and (is_new or _has_undetected_cut(sent)):
        error.advice = Advice.join(DETECTION_HINT, error.advice)


def _has_undetected_cut(view: ClusterView) -> bool:
    """Return True if a node still considers a peer on another side of a partition to be up."""
    return any(
        observer not in side and report.state == "up"
        for side in view.assessment.sides
        for member in side
        for observer, report in liveness_reports(view, member).items()
    )
