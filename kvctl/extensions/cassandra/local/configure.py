"""Reading and changing a cluster's settings, for `kvctl config` and `kvctl up --set`."""

from collections.abc import Mapping

from kvctl.engine.config_diff import with_setting
from kvctl.errors import ContradictionError
from kvctl.extensions.cassandra.local.cluster_directory import LocalCluster
from kvctl.extensions.cassandra.local.jvm import Jvm
from kvctl.extensions.cassandra.local.keyspace import cql_session
from kvctl.extensions.cassandra.local.settings import (
    decode_value,
    effective_settings,
    merge_settings,
)
from kvctl.extensions.cassandra.local.settings_check import check_settings
from kvctl.schemas.settings import QuorumChange
from kvctl_node.advice import Advice
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import InvalidRequestError

LEVEL = "level"
"""The default consistency level of kvctl's own commands, which the nodes do not read."""


def read_settings(cluster: LocalCluster, *names: str) -> dict[str, object]:
    """Return the named settings, or by default all that kvctl or the user has set.

    Any other setting comes from a running node. Raises `InvalidRequestError` for an unknown name.
    """
    values = {LEVEL: cluster.config.level, **effective_settings(cluster.state.settings)}
    if values.keys() >= set(names):
        return {name: values[name] for name in names or values}
    with cql_session(cluster) as session:
        from kvctl.extensions.targets.cassandra.connection import wait_for_result  # noqa: PLC0415 - needs the driver

        future = session.execute_async("SELECT name, value FROM system_views.settings")
        rows = wait_for_result(future, writes=False)
        values = {name: text and decode_value(text) for name, text in rows} | values
    for name in names:
        if name not in values:
            raise InvalidRequestError(
                f"unknown setting {name!r}", hint=did_you_mean(name, list(values))
            )
    return {name: values[name] for name in names}


def change_settings(cluster: LocalCluster, changes: Mapping[str, object]) -> QuorumChange:
    """Validate and save settings, all or none. The caller holds the cluster's lock.

    Raises `InvalidRequestError`, or `ConfigError` if Cassandra refuses the settings.
    """
    changes, config, before = dict(changes), cluster.config, cluster.state.settings
    if (level := changes.pop(LEVEL, None)) is not None:
        config = with_setting(config, LEVEL, level)
        config.validate()
    after = merge_settings(before, changes)
    if after != before:
        check_settings(Jvm.of(cluster), after)
    cluster.config = cluster.directory.save(config)  # This also locks out earlier releases.
    cluster.state.settings = after
    cluster.save()
    values = effective_settings(after)
    changed = {name: values.get(name) for name in changes if before.get(name) != after.get(name)}
    return QuorumChange(config.quorum, (), (), at_start=changed)


def apply_up_settings(cluster: LocalCluster, changes: Mapping[str, object]) -> None:
    """Apply `up --set` to an existing cluster. Raises `ContradictionError` if a node is running."""
    before = cluster.state.settings
    after = merge_settings(before, changes)
    if differing := [name for name in changes if before.get(name) != after.get(name)]:
        if cluster.processes():
            raise ContradictionError(
                f"cluster {cluster.config.name!r} is running with another value of {differing[0]}",
                hint=Advice(
                    "run {} and {}, or run {} first",
                    ("config", "set", "NAME=VALUE"),
                    ("restart", "--all"),
                    ("down",),
                ),
            )
        change_settings(cluster, changes)
