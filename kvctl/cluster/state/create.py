"""Making a cluster's directory: identity, ports, keys, and `cluster.json` last of all.

A cluster exists from the moment `cluster.json` does. A crash before that leaves a directory that is
no cluster; the next `up` of that name completes it, `doctor` reports it meanwhile.
"""

from __future__ import annotations

import uuid

import msgspec

from kvctl.cluster.config.diff import apply_at_start
from kvctl.cluster.config.up_options import UpOptions, check_contradictions, new_config, overlay
from kvctl.cluster.lifecycle.nodes import check_open_files, start_nodes, stop_nodes
from kvctl.cluster.lifecycle.upgrade import check_room, with_place
from kvctl.cluster.processes.ports import check_ports, choose_ports, ports_of, without_ports
from kvctl.cluster.state.lock import Caller
from kvctl.cluster.state.locked_state import HeldState
from kvctl.errors import AlreadyRunningError, HomeError, PortTakenError
from kvctl.paths import ClusterDirectory, MadeAt, cluster_directories, make_private_directory
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import StoreError
from kvctl_node.runtime.curve_keys import CLIENT_KEY_NAME, create_keys, key_path

# ------------------------------------------------------------------ copied cluster
# Copied clusters: how a copied directory is recognised, and made a cluster of its own.
#
# A copied home has the same keys, ports and ids as the original. If both were used, a client of one
# could reach the nodes of the other, and its writes would be stored in the wrong cluster. So
# `cluster.json` says where kvctl made the directory (`made_at`), and every command except `up`
# refuses a directory that is elsewhere. `up` makes it a cluster of its own. It gets a new id, to
# which context tokens are bound; new keys, so that neither side can talk to the other; and new
# ports if the first cluster is still there.
#
# Its nodes keep their disks (`former_clusters`). The copy has everything that was acknowledged when
# it was made, so the nodes need not rebuild, but they take new actor epochs.
#
# A copy is recognised by the inode of the file `format`, which never changes after the directory
# was made. A restored file may get the same inode; then its time of change and its path differ.
# Renaming or moving the directory within its file system is no copy, and neither is `chmod -R`. If
# `made_at` is "", nothing is compared. This is for a directory on a second host, from which one
# connects to nodes that run elsewhere.


def adopt_copy(held: HeldState) -> str:
    """Make a copied directory a cluster of its own; returns a sentence about that.

    A crash half-way leaves a copy, and the next `up` completes it. Raises `AlreadyRunningError`,
    `HomeError`, `PortTakenError`.
    """
    directory, config = held.directory, held.config
    running = [node.name for node in held.found if node.directory == directory.path]
    if running:
        raise AlreadyRunningError(
            f"{directory.path} is a copy of another cluster directory and has running nodes: "
            f"{', '.join(running)}",
            hint=f"run `kvctl -c {directory.name} down`, then `kvctl -c {directory.name} up`",
        )
    first = MadeAt.parse(config.made_at).path
    first_is_there = first != directory.path and ClusterDirectory(first).exists()
    nodes = find_ports(directory, config.nodes, anew=first_is_there)
    try:
        for name in (*config.names, CLIENT_KEY_NAME):
            key_path(directory.keys, name).unlink(missing_ok=True)
    except OSError as error:
        raise HomeError(f"cannot replace {error.filename}: {error.strerror}") from error
    create_keys(directory.keys, config.names)
    own = msgspec.structs.replace(
        config,
        name=directory.name,
        nodes=nodes,
        cluster_id=uuid.uuid4().hex,
        former_clusters=(*config.former_clusters, config.cluster_id),
        made_at=str(directory.place()),
        ports_chosen=config.ports_chosen or first_is_there,
    )
    held.save(own)
    held.remember_cluster(held.run.of_a_copy(own.cluster_id))
    ports = "new encryption keys and ports" if first_is_there else "new encryption keys"
    return (
        f"this directory was copied from {first} and is now an independent cluster with {ports}; "
        "it rejects causal context tokens from the original"
    )


_PORT_ATTEMPTS = 3


def create_cluster(
    directory: ClusterDirectory, options: UpOptions
) -> tuple[ClusterConfig, tuple[str, ...]]:
    """Make the cluster; the caller holds its lock. Returns its configuration and announcements.

    Raises `ContradictionError`, `ConfigError`, `PortTakenError`, `HomeError`; nothing that counts
    as a cluster is left then.
    """
    config, announcements = new_config(directory.name, options)
    check_open_files(config)
    config = msgspec.structs.replace(
        config,
        cluster_id=uuid.uuid4().hex,
        nodes=find_ports(directory, config.nodes),
        ports_chosen=not ports_of(config.nodes),
    )
    if not config.ports_chosen:
        check_ports(config.nodes)  # before anything is made; no others would be chosen later
    create_keys(directory.keys, config.names)
    for name in config.names:
        make_private_directory(directory.node(name))
    directory.write_format()
    config = msgspec.structs.replace(config, made_at=str(directory.place()))
    directory.save(config)
    return config, announcements


def open_existing(
    directory: ClusterDirectory, options: UpOptions, caller: Caller
) -> tuple[HeldState, tuple[str, ...]]:
    """The cluster of a directory, made one of its own if it is a copy, with what a given file
    changes; and announcements.

    The caller holds its lock. Raises what `ClusterDirectory.load` and `adopt_copy` raise, and
    `ContradictionError` if the options contradict it.
    """
    config = directory.load_copy()
    check_room(directory, config.names)
    held = HeldState(directory, with_place(directory, config), caller)
    announcements = (adopt_copy(held),) if directory.is_copy(held.config) else ()
    check_contradictions(held.config, options, ephemeral=held.run.ephemeral)
    if options.config is None:
        return held, announcements
    config, changes = apply_at_start(
        held.config, overlay(options.config, options), running=bool(held.processes())
    )
    if changes:
        held.save(config)
    return held, announcements + changes


def start_all(held: HeldState, *, timeout_s: float | None) -> tuple[tuple[str, ...], str]:
    """Start all nodes that do not run. Returns their names, and which port was lost ("" if none).

    While a cluster is down, its ports are free for all: another program may take one, or a cluster
    of another home, which cannot know of them. Then others are chosen, unless a person chose them,
    or some nodes run and are known by theirs. Raises what `single_nodes.start_nodes` raises.
    """
    may_choose = held.config.ports_chosen and not held.processes()
    lost = ""
    for attempt in range(1, _PORT_ATTEMPTS + 1):
        try:
            return start_nodes(held, (), timeout_s=timeout_s), lost
        except PortTakenError as error:
            if not may_choose or attempt == _PORT_ATTEMPTS:
                raise
            lost = error.message
            stop_nodes(held)
            nodes = find_ports(held.directory, held.config.nodes, anew=True)
            held.save(msgspec.structs.replace(held.config, nodes=nodes))
    raise AssertionError("the last attempt returns or raises")


def find_ports(
    directory: ClusterDirectory, nodes: tuple[NodeSpec, ...], *, anew: bool = False
) -> tuple[NodeSpec, ...]:
    """Give free ports to the nodes that lack them; `anew`: to all, others than they have.

    Not those of the other clusters of this home, which may be down and want theirs back. Raises
    `PortTakenError`.
    """
    reserved = ports_of(nodes)
    for other in cluster_directories(directory.home):
        if other.path == directory.path:
            continue
        try:
            reserved |= ports_of(other.load_copy().nodes)
        except StoreError:
            continue  # no cluster, or an unreadable one: `doctor` reports it
    return choose_ports(without_ports(nodes) if anew else nodes, reserved=reserved)
