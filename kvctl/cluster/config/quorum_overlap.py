"""The explanation of quorum overlap, in its own module so that `get --explain` loads quickly."""

from kvctl.text.plural import pluralize
from kvctl.text.write_waits import uses_r_and_w
from kvctl_node.config import ClusterConfig
from kvctl_node.config.sections import permits_stale_read


def describe_overlap(n: int, r: int, w: int, mode: str) -> str:
    """Describe whether a read is guaranteed to see the latest acknowledged write."""
    if r + w <= n:
        return (
            f"R+W <= N ({r}+{w} <= {n}), so read and write quorums do not always overlap: a read "
            "can miss the latest acknowledged write."
        )
    text = (
        f"R+W > N ({r}+{w} > {n}), so read and write quorums share at least "
        f"{pluralize(r + w - n, 'replica')} and a read sees the latest acknowledged write."
    )
    if mode == "sloppy":
        text += (
            " With a sloppy quorum, this holds whenever the client can reach a quorum of primary "
            "replicas. Otherwise, fallback nodes complete the quorum, and a read can be stale."
        )
    return text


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
