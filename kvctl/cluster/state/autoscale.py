"""The autoscaler's saved state, for `kvctl autoscale status` and for the next worker."""

from typing import Final

import msgspec

from kvctl.paths import ClusterDirectory, write_private_file
from kvctl_node.config import AutoscaleConfig
from kvctl_node.config.parsing import DECODE_ERRORS

STATE_FILE: Final = "autoscale.json"


class AutoscaleState(msgspec.Struct, frozen=True, kw_only=True):
    """The content of `autoscale.json` in the cluster's directory."""

    added: tuple[str, ...] = ()
    """The nodes that the autoscaler added, oldest first. It removes only these nodes."""
    at_ms: int = 0
    """Wall-clock time of the last sample."""
    load: float = 0.0
    why: str = ""
    blocked: tuple[str, ...] = ()
    next_step: str = ""
    is_held_by_cpu: bool = False
    """Whether `autoscale.host_cpu_max` prevents a change that the load calls for."""


class AutoscaleDocument(AutoscaleConfig, frozen=True, kw_only=True):
    """The autoscaling settings and the latest load sample, as printed by `kvctl autoscale`."""

    running: bool
    """Whether the autoscaler process is running."""
    added: tuple[str, ...]
    """Nodes that the autoscaler added. It removes only these nodes."""
    load: float
    """Cluster load as a fraction of total capacity, where 1 means fully loaded."""
    why: str
    """Reason for the latest scaling decision."""
    blocked: tuple[str, ...]
    """Reasons that the autoscaler cannot add or remove a node although the load calls for it."""
    age_ms: int | None
    """Milliseconds since the latest load sample, or null if none has been taken."""
    next_step: str = ""
    """What the autoscaler does next if the load stays the same, as of the latest sample."""


def read_state(directory: ClusterDirectory) -> AutoscaleState:
    """Return the saved state, or an empty state if the file is missing or unreadable."""
    try:
        return msgspec.json.decode((directory.path / STATE_FILE).read_bytes(), type=AutoscaleState)
    except (OSError, *DECODE_ERRORS):
        return AutoscaleState()


def untrack_added_node(directory: ClusterDirectory, name: str) -> None:
    """Remove a node that has left the cluster from the list of nodes that the autoscaler added.

    Otherwise, if a user later added a node with the same name, the autoscaler would treat it as its
    own. Raises `HomeError`.
    """
    state = read_state(directory)
    if name in state.added:
        added = tuple(other for other in state.added if other != name)
        write_state(directory, msgspec.structs.replace(state, added=added))


def write_state(directory: ClusterDirectory, state: AutoscaleState) -> None:
    """Save the state. Raises `HomeError` if the file cannot be written."""
    write_private_file(directory.path / STATE_FILE, msgspec.json.encode(state))
