"""Creation of a cluster directory: the cluster ID, ports, keys and, last, `cluster.json`.

A cluster exists as soon as `cluster.json` does. A crash before that leaves an incomplete directory,
which `doctor` reports and the next `up` with that name completes.
"""

import dataclasses
import uuid

import msgspec

from kvctl.cluster.lifecycle.nodes import check_open_files, start_nodes, stop_nodes
from kvctl.cluster.lifecycle.upgrade import check_disk_space, with_origin
from kvctl.cluster.processes.sizing import inspect_machine, shortage_warning, with_scaled_timing
from kvctl.cluster.state.durability import record_durability
from kvctl.cluster.state.locked_state import LockedState
from kvctl.engine.caller import Caller
from kvctl.engine.config_diff import DURABILITY, apply_at_start, with_setting
from kvctl.engine.up_config import check_contradictions, complete_file, new_config, overlay
from kvctl.engine.up_options import UpOptions
from kvctl.errors import AlreadyRunningError, ContradictionError, HomeError, PortTakenError
from kvctl.gateway.gateway_types import GATEWAYS
from kvctl.paths import ClusterDirectory, MadeAt, make_private_directory
from kvctl.processes.ports import assigned_ports, check_ports, find_ports
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig, TimingConfig
from kvctl_node.config.sections import default_durability
from kvctl_node.runtime.curve_keys import CLIENT_KEY_NAME, create_keys, key_path
from kvctl_node.storage.outdated_disks import find_outdated_disks

# ------------------------------------------------------------------ copied clusters
#
# A copied home has the same keys, ports and IDs as the original. If both were used, a client of one
# could reach the nodes of the other and write to the wrong cluster. `cluster.json` therefore
# records where kvctl created the directory (`made_at`), and every command except `up` rejects a
# directory that does not match. `up` makes the copy an independent cluster. The copy gets a new ID,
# to which context tokens are bound; new keys, so that the two clusters cannot communicate; and new
# ports if the original still exists.
#
# The copy's nodes keep their disks (`former_clusters`). They start new actor epochs, but do not
# rebuild, unless a disk is older than the others (`kvctl_node.storage.outdated_disks`).
#
# A copy is detected by the inode of the `format` file, which never changes after the directory is
# created. A restored file may get the same inode, but then its ctime and path both differ. Renaming
# or moving the directory within its file system does not count as copying, and neither does
# `chmod -R`. An empty `made_at` disables the check, for a directory on a second host that is used
# to connect to remote nodes.


def adopt_copy(state: LockedState) -> str:
    """Make a copied directory an independent cluster, and return a message for the user.

    After a crash partway through, the directory is still a copy, and the next `up` completes the
    adoption. Raises `AlreadyRunningError`, `HomeError` or `PortTakenError`.
    """
    directory, config = state.directory, state.config
    running = [node.name for node in state.host_nodes if node.directory == directory.path]
    if running:
        raise AlreadyRunningError(
            f"{directory.path} is a copy of another cluster directory and has running nodes: "
            f"{summarize_list(running)}",
            hint=Advice(
                "run {}, then {}", ("-c", directory.name, "down"), ("-c", directory.name, "up")
            ),
        )
    source = MadeAt.parse(config.made_at).path
    original_exists = source != directory.path and ClusterDirectory(source).exists()
    nodes = find_ports(directory, config.nodes, reassign=original_exists)
    outdated = find_outdated_disks({name: directory.node(name) for name in config.names})
    for name, generation in outdated.items():  # A later known generation marks a disk as stale.
        state.update_nodes([name], generation=max(generation + 1, state.run.node(name).generation))
    try:
        for name in (*config.names, CLIENT_KEY_NAME):
            key_path(directory.keys, name).unlink(missing_ok=True)
        for kind in GATEWAYS:
            kind.generated_secret_path(directory).unlink(missing_ok=True)
    except OSError as error:
        raise HomeError(f"cannot replace {error.filename}: {error.strerror}") from error
    create_keys(directory.keys, config.names)
    adopted = msgspec.structs.replace(
        config,
        name=directory.name,
        nodes=nodes,
        cluster_id=uuid.uuid4().hex,
        former_clusters=(*config.former_clusters, config.cluster_id),
        made_at=str(directory.current_origin()),
        ports_chosen=config.ports_chosen or original_exists,
    )
    state.save(adopted)
    state.record_cluster(state.run.for_copy(adopted.cluster_id))
    ports = "new encryption keys and ports" if original_exists else "new encryption keys"
    origin = "restored from a copy" if source == directory.path else f"copied from {source}"
    return (
        f"this directory was {origin} and is now an independent cluster with {ports}; "
        "it rejects causal context tokens from the original"
    )


_PORT_ATTEMPTS = 3


def create_cluster(
    directory: ClusterDirectory, options: UpOptions
) -> tuple[ClusterConfig, tuple[str, ...]]:
    """Create the cluster, and return its configuration and messages for the user.

    The caller must hold the lock. Raises `ContradictionError`, `ConfigError`, `PortTakenError` or
    `HomeError`, in which case no cluster is created.
    """
    config, announcements = new_config(directory.name, options)
    if not _has_own_timing(options):
        config, timing_messages = with_scaled_timing(config)
        announcements += timing_messages
    durability = config.storage.durability or default_durability(ephemeral=bool(options.ephemeral))
    config = with_setting(config, DURABILITY, durability)
    check_open_files(config)
    config = msgspec.structs.replace(
        config,
        cluster_id=uuid.uuid4().hex,
        nodes=find_ports(directory, config.nodes),
        ports_chosen=not assigned_ports(config.nodes),
    )
    if not config.ports_chosen:
        check_ports(config.nodes)  # fail early, because explicit ports are never reassigned
    create_keys(directory.keys, config.names)
    for name in config.names:
        make_private_directory(directory.node(name))
    directory.save_removals({})  # An earlier cluster may have left some.
    directory.write_format()
    config = msgspec.structs.replace(config, made_at=str(directory.current_origin()))
    directory.save(config)
    if not options.ephemeral:
        record_durability(directory)
    return config, announcements


def _has_own_timing(options: UpOptions) -> bool:
    """Return True if a configuration file lists the nodes or sets the timing, which then stays."""
    file = options.config
    return file is not None and (bool(file.nodes) or file.timing != TimingConfig())


def open_existing(
    directory: ClusterDirectory, options: UpOptions, caller: Caller
) -> tuple[LockedState, tuple[str, ...]]:
    """Open an existing cluster for `up`, and return its state and messages for the user.

    This adopts the directory if it is a copy, and applies the changes in a configuration file. The
    caller must hold the lock. Raises `ContradictionError` if the options conflict with the cluster,
    `ClusterUnreachableError` if a node runs another release, and the same errors as
    `ClusterDirectory.load` and `adopt_copy`.
    """
    config = directory.load_copy()
    check_disk_space(directory, config.names)
    state = LockedState(directory, with_origin(directory, config), caller)
    state.reject_elsewhere()
    announcements: tuple[str, ...] = (adopt_copy(state),) if directory.is_copy(state.config) else ()
    state.reject_other_releases()
    if options.config is not None and not options.config.nodes:
        file = complete_file(options.config, options, state.config)
        if not _has_own_timing(options):
            file, _ = with_scaled_timing(file)
        options = dataclasses.replace(options, config=file)
    check_contradictions(state.config, options, ephemeral=state.run.ephemeral)
    if options.config is not None or options.durability is not None:
        announcements += _apply_startup_settings(state, options)
    return state, announcements


def _apply_startup_settings(state: LockedState, options: UpOptions) -> tuple[str, ...]:
    """Save the settings of `--config` and `--durability`, and return a message per change.

    Raises `ContradictionError` if one of them would change while nodes are running.
    """
    is_running = bool(state.processes())
    requested = overlay(options.config or state.config, options)
    requested.storage.validate()
    current, chosen = state.config.storage.durability, requested.storage.durability
    if is_running and options.durability and chosen != current:
        raise ContradictionError(
            f"cluster {state.config.name!r} is running with --durability {current}, not {chosen}",
            hint=Advice(
                "run {} and restart the nodes to change it",
                ("config", "set", f"durability={chosen}"),
            ),
        )
    if not chosen:
        default = default_durability(ephemeral=state.run.ephemeral)
        requested = with_setting(requested, DURABILITY, current if is_running else default)
    config, changes = apply_at_start(
        state.config, requested, options.config_settings, running=is_running
    )
    if changes:
        state.save(config)
    if chosen:
        record_durability(state.directory)
    return changes


def start_all(state: LockedState, *, timeout_s: float | None) -> tuple[tuple[str, ...], str]:
    """Start all nodes that are down. Return their names and the port conflict message, if any.

    While a cluster is down, another program or a cluster in another home can take its ports. New
    ports are then chosen, unless the user set the ports or some nodes are still running on them.
    Raises the same errors as `start_nodes`.
    """
    running = len(state.processes())
    if running < len(state.config.nodes) and (
        warning := shortage_warning(state.config, running, inspect_machine())
    ):
        state.caller.warn(warning)
    can_reassign = state.config.ports_chosen and not running
    conflict = ""
    for attempt in range(1, _PORT_ATTEMPTS + 1):
        try:
            return start_nodes(state, (), timeout_s=timeout_s, reports_blocked=False), conflict
        except PortTakenError as error:
            if not can_reassign or attempt == _PORT_ATTEMPTS:
                raise
            conflict = error.message
            stop_nodes(state)
            nodes = find_ports(state.directory, state.config.nodes, reassign=True)
            state.save(msgspec.structs.replace(state.config, nodes=nodes))
    raise AssertionError("the last attempt returns or raises")
