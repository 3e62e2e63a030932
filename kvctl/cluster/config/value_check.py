"""The rules for new values of settings that hold whatever a cluster's other settings are."""

from collections.abc import Mapping

from msgspec.structs import replace

from kvctl.engine.config_diff import CHANGEABLE, with_setting
from kvctl_node.config import ClusterConfig


def check_values(changes: Mapping[str, object]) -> None:
    """Raise `InvalidRequestError` or `ConfigError` if no cluster would accept one of the values.

    `changes` is keyed by full names. A section is validated only if its rules do not depend on
    values that `changes` may omit.
    """
    config = ClusterConfig(())
    for name, value in changes.items():
        if name in (*CHANGEABLE.values(), "quorum.n"):
            config = with_setting(config, name, value)
    quorum = config.quorum
    replace(quorum, n=max(quorum.n, quorum.r, quorum.w)).validate()
    config.storage.validate()
    config.tracing.validate()
