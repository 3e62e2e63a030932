"""The choice of `storage.durability`, which is `fsync` unless a cluster is ephemeral.

A `cluster.json` can say `os` although no user chose it, because that used to be the default. The
file rejects unknown fields, so a separate marker file records that the setting is deliberate.

Invariant: a node of a persistent cluster starts with `os` only if the marker exists. The marker is
always written after `cluster.json`, so a crash between the two errs toward `fsync`.
"""

from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.config_diff import DURABILITY, with_setting
from kvctl.paths import ClusterDirectory, write_private_file
from kvctl_node.config.permissions import is_missing


def record_durability(directory: ClusterDirectory) -> None:
    """Record that the saved setting is deliberate. Raises `HomeError`."""
    if is_missing(directory.durability_chosen_path):
        write_private_file(directory.durability_chosen_path, b"")


def upgrade_durability(state: LockedState) -> None:
    """Switch a persistent cluster to `fsync`, unless its setting is deliberate."""
    if state.run.ephemeral or not is_missing(state.directory.durability_chosen_path):
        return
    if state.config.storage.durability != "fsync":
        state.save(with_setting(state.config, DURABILITY, "fsync"))
        name = state.directory.name
        state.caller.warn(
            f"switched cluster {name!r} from durability os to fsync, so that acknowledged writes "
            f"survive a power failure; to switch back, run `kvctl -c {name} config set "
            "durability=os` and restart the nodes"
        )
    record_durability(state.directory)
