"""The configuration that `kvctl config explain` describes."""

from collections.abc import Mapping, Sequence
from contextlib import suppress

import msgspec

from kvctl.cli.context import Invocation
from kvctl.cli.settings.names import IMPLIED_SECTIONS
from kvctl.engine.capabilities import UnsupportedError
from kvctl.engine.config_diff import EXPLAINED, setting_values, with_setting
from kvctl.errors import ClusterNotFoundError
from kvctl.text.node_names import join_with_and
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.errors import InvalidRequestError


def reject_unexplained(run: Invocation, settings: Sequence[str]) -> None:
    """Raise `InvalidRequestError` for a setting that exists, but that `explain` does not cover."""
    for setting in settings:
        name = setting.partition("=")[0].lower()
        if name in EXPLAINED or name in EXPLAINED.values():
            continue
        config = ClusterConfig(())
        with suppress(ClusterNotFoundError, UnsupportedError):  # Only a cluster has node settings.
            config = run.builtin().config
        if any(section + name in setting_values(config) for section in IMPLIED_SECTIONS):
            raise InvalidRequestError(
                f"`config explain` covers only {join_with_and(list(EXPLAINED))}, not {name!r}",
                hint=Advice(
                    "run {} for its meaning, or {} for its value",
                    ("help", "settings"),
                    ("config", "get", name),
                ),
            )


def hypothetical_config(run: Invocation, settings: Mapping[str, str]) -> ClusterConfig:
    """Apply `settings` to a copy of the cluster's configuration.

    Start from the defaults instead if `settings` sets N or no cluster exists.
    """
    config = ClusterConfig(())
    if "quorum.n" in settings:
        n = with_setting(config, "quorum.n", settings["quorum.n"]).quorum.n
        config = msgspec.structs.replace(config, quorum=QuorumConfig(n, majority(n), majority(n)))
    else:
        try:
            config = run.builtin().config
        except ClusterNotFoundError:
            if run.options.cluster is not None:
                raise
    for name, text in settings.items():
        config = with_setting(config, name, text)
    config.quorum.validate()
    config.storage.validate()
    return config
