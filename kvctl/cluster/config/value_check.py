"""The rules for new values of settings that hold whatever a cluster's other settings are."""

from collections.abc import Mapping

from msgspec.structs import replace

from kvctl.engine.config_diff import CHANGEABLE, with_setting
from kvctl_node.config import NODES_MAX, AutoscaleConfig, ClusterConfig

_WIDEST_THRESHOLDS = AutoscaleConfig(max=NODES_MAX, high=100, low=1)


def check_values(changes: Mapping[str, object]) -> None:
    """Raise `InvalidRequestError` or `ConfigError` if no cluster would accept one of the values.

    `changes` is keyed by full names. An omitted setting gets a value that suits the others. The
    limits, timing and repair sections have too many dependencies, so only their types are checked.
    """
    config = ClusterConfig((), autoscale=_WIDEST_THRESHOLDS)
    for name, value in changes.items():
        if name in (*CHANGEABLE.values(), "quorum.n"):
            config = with_setting(config, name, value)
    quorum = config.quorum
    replace(quorum, n=max(quorum.n, quorum.r, quorum.w)).validate()
    autoscale = config.autoscale
    if "autoscale.min" not in changes:
        autoscale = replace(autoscale, min=max(1, autoscale.max))
    elif "autoscale.max" not in changes:
        autoscale = replace(autoscale, max=autoscale.min)
    autoscale.validate()
    config.storage.validate()
    config.tracing.validate()
