"""Notes on the settings that allow stale reads."""

from kvctl.text.write_waits import uses_r_and_w
from kvctl_node.config import ClusterConfig
from kvctl_node.config.sections import permits_stale_read


def reads_fall_back(config: ClusterConfig) -> bool:
    """Return whether `allow_stale` is on, and applies to a get with the default options."""
    has_plain_keys = "" not in config.linearizable
    return config.allow_stale and has_plain_keys and permits_stale_read(config.quorum, config.level)


def describe_allow_stale(config: ClusterConfig) -> str:
    """Describe the effect of the `allow_stale` setting, without a final period."""
    if not config.allow_stale:
        return "allow_stale is off: a get without a read quorum fails"
    if not reads_fall_back(config):
        return "allow_stale is on, but applies only to sloppy gets of plain keys with 1 < R < N"
    return (
        "allow_stale is on: a get without a read quorum returns a reachable primary replica's "
        "value, which may be outdated or deleted"
    )


def stale_reads_note(config: ClusterConfig) -> str:
    """Return a note if the cluster's default quorums need not overlap, or else ""."""
    n, r, w = config.quorum.n, config.quorum.r, config.quorum.w
    if r + w > n or not uses_r_and_w(config):
        return ""
    return f"R+W <= N ({r}+{w} <= {n}), so reads can be stale; see `kvctl config explain`"
