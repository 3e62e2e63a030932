"""Finding what is left over, damaged or exposed in a home directory, and mending what is safe.

Crashes, reboots, full disks and people leave things behind: processes in the registry that have
ended, processes of a deleted cluster, directories that never became a cluster. No data is lost by
that, and most commands still work. The doctor reports it, and with `fix` cleans up.

Two rules. Data is never deleted: a node's database is reported and left to a person, unless it is
that of a former member which has handed all over. And each cluster is examined under its lock, so
that one in the middle of being made, stopped or wiped is not taken for a broken one.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from kvctl.cluster.lifecycle.nodes import resume_nodes, stop_nodes
from kvctl.cluster.lifecycle.scheduled_actions import RESUME
from kvctl.cluster.lifecycle.sidecars import WORDS_BESIDE, missing_beside, start_beside
from kvctl.cluster.membership.finalize import dispensable, resume_change
from kvctl.cluster.monitoring.admin_client import NodeCommands
from kvctl.cluster.monitoring.models import DoctorFinding
from kvctl.cluster.monitoring.status import without_writes
from kvctl.cluster.permissions import (
    Diagnosis,
    foreign_diagnosis,
    permission_diagnoses,
    settle,
    shared_home_diagnoses,
)
from kvctl.cluster.processes.discovery import (
    FoundNode,
    ProcessIdentity,
    end_processes,
    find_deferred,
    find_nodes,
    running_among,
)
from kvctl.cluster.processes.orphans import is_stray
from kvctl.cluster.processes.ports import check_ports
from kvctl.cluster.processes.version_skew import other_releases, still_run
from kvctl.cluster.state.lock import LockHolder, hold_lock, is_held, read_holder
from kvctl.cluster.state.locked_state import HeldState
from kvctl.cluster.state.registry import RUNNING, ClusterRun, NodeRun, Registry, RegistryError
from kvctl.errors import (
    CopiedClusterError,
    HomeError,
    LockedError,
    NewerFormatError,
    PortTakenError,
)
from kvctl.paths import REMOVED_MARK, ClusterDirectory, cluster_directories
from kvctl.text.plural import counted
from kvctl_node import VERSION
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import NODES_FOLDER, read_exit_record
from kvctl_node.errors import ConfigError, StoreError
from kvctl_node.protocol.admin_messages import CHANGES
from kvctl_node.runtime.curve_keys import CLIENT_KEY_NAME, create_keys, key_path
from kvctl_node.storage.offline_identity import read_past_identity

Processes = Mapping[str, ProcessIdentity]

_OVERDUE_MS = 60_000
"""A deferred action may wait for a lock; past this, whoever should have done it is gone."""


def examine(home: Path, *, lock_wait_s: float, fix: bool) -> list[DoctorFinding]:
    """Everything found in a home, in a stable order; with `fix`, what could be mended is `fixed`.

    `lock_wait_s`: how long to wait for a cluster that another command is changing.
    """
    found = find_nodes()
    if not home.exists():
        return settle(_orphan_diagnoses(home, found), fix)
    findings = settle(_home_diagnoses(home), fix)
    for directory in cluster_directories(home):
        findings += _examine_cluster(directory, lock_wait_s, fix)
    findings += settle(_orphan_diagnoses(home, found), fix)
    return findings


def _home_diagnoses(home: Path) -> Iterator[Diagnosis]:
    registry = Registry(home)
    yield from shared_home_diagnoses(home)
    for path in sorted((home / "clusters").glob(f".*{REMOVED_MARK}*")):
        yield _leftover(str(path), path, "`kvctl down --purge`")
    try:
        remembered = registry.read_all()
    except RegistryError as error:
        yield Diagnosis(
            "unreadable_registry",
            str(registry.path),
            error.message,
            "move the file aside and rebuild the registry from the cluster directories",
            registry.set_aside,
        )
        return
    for name in remembered:
        if not (home / "clusters" / name).exists():
            yield Diagnosis(
                "stale_registry",
                name,
                f"the registry lists cluster {name!r}, but its directory does not exist",
                "remove the registry entry",
                partial(registry.forget, name),
            )


def _orphan_diagnoses(home: Path, found: list[FoundNode]) -> Iterator[Diagnosis]:
    """Node processes whose cluster is gone; elsewhere than in this home, only mentioned."""
    for node in found:
        if not is_stray(node):
            continue
        pid = node.identity.pid
        ours = node.directory.parent.parent.resolve() == home.resolve()
        yield Diagnosis(
            "orphan_process",
            str(pid),
            f"process {pid} is node {node.name} of a cluster that no longer exists "
            f"({node.directory})",
            "stop the process"
            if ours
            else f"run `kill {pid}` to stop it; the process belongs to a different KVCTL_HOME",
            partial(end_processes, [node.identity]) if ours else None,
        )


def _examine_cluster(
    directory: ClusterDirectory, lock_wait_s: float, fix: bool
) -> list[DoctorFinding]:
    if not directory.exists() and directory.foreign_entries():
        return settle([foreign_diagnosis(directory)], fix)  # not even a lock is put there
    interrupted = None if is_held(directory.lock_path) else read_holder(directory.lock_path)
    try:
        with hold_lock(directory.lock_path, wait_s=lock_wait_s):
            return settle(_cluster_diagnoses(directory, interrupted), fix)
    except LockedError as error:
        advice = "run `kvctl doctor` again when that command has finished"
        return settle([Diagnosis("busy", directory.name, error.message, advice)], fix)


def _cluster_diagnoses(
    directory: ClusterDirectory, interrupted: LockHolder | None
) -> Iterator[Diagnosis]:
    name = directory.name
    private = [directory.path, directory.keys, directory.config_path]
    private += sorted(directory.keys.glob("*.key"))
    yield from permission_diagnoses(name, private)
    yield from _leftover_diagnoses(directory)
    if interrupted is not None:
        yield Diagnosis(
            "interrupted_command",
            name,
            f"{interrupted} died while modifying cluster {name!r}",
            f"clear the stale lock record; run `kvctl -c {name} status` to check the cluster",
            lambda: None,  # holding the lock for this examination has cleared the note
        )
    if not directory.exists():
        yield _half_created(directory)
        return
    config = None
    try:
        config = directory.load()
    except (NewerFormatError, CopiedClusterError) as error:
        yield Diagnosis(error.kind, name, error.message, error.hint)
    except HomeError as error:
        yield Diagnosis("damaged_format", name, error.message, error.hint, directory.mend_format)
    except ConfigError as error:
        advice = (
            f"fix the file manually (the data is intact), or run `kvctl -c {name} down --purge` "
            "to delete the cluster and its data"
        )
        yield Diagnosis("unreadable_config", name, error.message, advice)
    if config is not None:
        yield from _key_diagnoses(directory, config)
        try:
            held = HeldState(directory, config)
        except RegistryError:
            return  # found already; without `fix` it is still unreadable
        yield from _registry_diagnoses(held, Registry(directory.home).read(name))
        processes = held.processes()
        yield from _process_diagnoses(held, processes)
        yield from _overdue_diagnoses(held, processes)
        yield from _port_diagnoses(held, processes)
        yield from _write_diagnoses(held)
        yield from _member_diagnoses(held, processes)


def _leftover_diagnoses(directory: ClusterDirectory) -> Iterator[Diagnosis]:
    """What an interrupted wipe or an interrupted write of a file left behind."""
    for path in sorted((directory.path / NODES_FOLDER).glob(".*.wiped-*")):
        yield _leftover(directory.name, path, "wipe")
    written = (*directory.path.glob(".cluster.json.*"), *directory.path.glob(".format.*"))
    for path in sorted(written):
        yield _leftover(directory.name, path, "write")


def _leftover(subject: str, path: Path, what: str) -> Diagnosis:
    delete = partial(shutil.rmtree, path) if path.is_dir() else path.unlink
    message = f"{path} is left over from an interrupted {what}"
    return Diagnosis("leftover", subject, message, "delete it", delete)


def _half_created(directory: ClusterDirectory) -> Diagnosis:
    databases = directory.databases()
    if databases:
        return Diagnosis(
            "missing_config",
            directory.name,
            f"{directory.path} contains data for {counted(len(databases), 'node')}, but "
            "cluster.json is missing",
            "restore cluster.json or delete the directory manually; --fix never deletes data",
        )
    return Diagnosis(
        "half_created",
        directory.name,
        f"{directory.path} contains a partially created cluster",
        f"delete the directory (or run `kvctl -c {directory.name} up` to finish creating the "
        "cluster)",
        directory.remove,
    )


def _key_diagnoses(directory: ClusterDirectory, config: ClusterConfig) -> Iterator[Diagnosis]:
    """Keys that are gone. New ones are as good, once every node has read them."""
    for name in (*config.names, CLIENT_KEY_NAME):
        path = key_path(directory.keys, name)
        if path.exists():
            continue
        advice = "generate a new key"
        if name != CLIENT_KEY_NAME:
            restart = f"kvctl -c {directory.name} restart --all"
            advice = f"generate a new key; then run `{restart}` to load it"
        yield Diagnosis(
            "missing_key",
            directory.name,
            f"encryption key {path} is missing",
            advice,
            partial(create_keys, directory.keys, config.names),
        )


def _registry_diagnoses(held: HeldState, remembered: ClusterRun) -> Iterator[Diagnosis]:
    if remembered.cluster_id != held.config.cluster_id:
        yield Diagnosis(
            "missing_registry",
            held.config.name,
            f"cluster {held.config.name!r} is missing from the registry",
            "rebuild the registry entry from the node directories and running processes",
            partial(_rebuild, held),
        )


def _rebuild(held: HeldState) -> None:
    """Note what processes and disks show. A node without a process counts as stopped."""
    processes = held.processes()
    nodes = {}
    for name in held.config.names:
        running = processes.get(name)
        # The database of a running node is its own; it is asked instead.
        disk = None if running else read_past_identity(held.directory.node(name))
        nodes[name] = NodeRun(
            wanted=RUNNING if running else NodeRun().wanted,
            generation=disk.generation if disk else 0,
            actor_epoch=disk.actor_epoch if disk else 0,
            **(running._asdict() if running else {}),
        )
    held.remember_cluster(ClusterRun(cluster_id=held.config.cluster_id, nodes=nodes))
    held.remember_snapshots(held.ask_running())


def _process_diagnoses(held: HeldState, processes: Processes) -> Iterator[Diagnosis]:
    for name in held.config.names:
        known = held.run.node(name)
        actual = processes.get(name)
        note = read_exit_record(held.directory.node(name), known.nonce)
        if note is not None and known.wanted == RUNNING and actual is None:
            # It ended by itself: it says why, and what a person can do about it.
            yield Diagnosis("ended_by_itself", name, note.message, note.hint)
        if actual is None and known.pid:
            verb = "should be running" if known.wanted == RUNNING else "is stopped"
            yield Diagnosis(
                "stale_process",
                name,
                f"{name} {verb}, but its registered process {known.pid} no longer exists",
                f"remove the stale process record; run `kvctl -c {held.config.name} up` to start "
                "the node",
                partial(held.remember_gone, [name]),
            )
        elif actual is not None and actual != known.identity:
            yield Diagnosis(
                "unknown_process",
                name,
                f"{name} is running as process {actual.pid}, which is not in the registry",
                "add the process to the registry",
                partial(held.remember_of, [name], wanted=RUNNING, **actual._asdict()),
            )
    others = other_releases(processes)
    if others:
        yield Diagnosis(
            "other_version",
            held.config.name,
            f"{still_run(others)}, but the installed version is {VERSION}",
            f"run `kvctl -c {held.config.name} restart --all` to upgrade all nodes to {VERSION}",
        )
    for name in missing_beside(held) if processes else ():
        yield Diagnosis(
            "stale_process",
            held.config.name,
            f"{WORDS_BESIDE[name]} is enabled but not running",
            "restart it",
            partial(start_beside, held, name),
        )
    for node in held.found:
        is_ours = node.directory == held.directory.path and not is_stray(node)
        if is_ours and node.name not in held.config.names:
            yield Diagnosis(
                "orphan_process",
                str(node.identity.pid),
                f"process {node.identity.pid} is running as {node.name}, which is not a node of "
                f"cluster {held.config.name!r}",
                "stop the process",
                partial(end_processes, [node.identity]),
            )


def _overdue_diagnoses(held: HeldState, processes: Processes) -> Iterator[Diagnosis]:
    late_ms = time.time_ns() // 1_000_000 - _OVERDUE_MS
    expiry = held.run.expiry
    if expiry is not None and expiry.due_ms < late_ms and processes:
        yield Diagnosis(
            "overdue",
            held.config.name,
            f"cluster {held.config.name!r} is still running after its --ttl expired",
            "stop the cluster",
            partial(_stop_all, held),
        )
    for name, known in held.run.nodes.items():
        if known.deferred is None or known.deferred.due_ms >= late_ms:
            continue
        if known.deferred.action != RESUME:
            advice = f"run `kvctl -c {held.config.name} start {name}`"
            yield Diagnosis(
                "overdue", name, f"{name} was not restarted when its --for duration ended", advice
            )
        elif name in processes:
            yield Diagnosis(
                "overdue",
                name,
                f"{name} was not resumed when its --for duration ended",
                "resume the node",
                partial(resume_nodes, held, [name]),
            )


def _stop_all(held: HeldState) -> None:
    """The nodes, and what runs beside them."""
    stop_nodes(held)
    held.remember_cluster(replace(held.run, expiry=None))
    end_processes(find_deferred(held.directory.path))


def _member_diagnoses(held: HeldState, processes: Processes) -> Iterator[Diagnosis]:
    """Servers that were to join or have left, and whose command was killed."""
    if not held.config.members_changed:
        return
    try:
        with NodeCommands(held.directory, held.config) as nodes:
            answers = nodes.told(CHANGES, running_among(processes))
    except StoreError:
        return  # a key is gone, or they are of another version: found already
    for name in dispensable(held.config.names, answers, held.run):
        yield Diagnosis(
            "no_member",
            name,
            f"{name} is left over from a membership change and is not a member of the ring",
            "stop the node and remove it from the cluster",
            partial(resume_change, held),
        )


def _write_diagnoses(held: HeldState) -> Iterator[Diagnosis]:
    """Nodes that are up, and refuse writes."""
    name = held.config.name
    for node, sentence in sorted(without_writes(held.ask_running()).items()):
        advice = (
            f"free some disk space so that writes can resume; run `kvctl -c {name} status` for "
            "details"
        )
        yield Diagnosis("no_writes", node, sentence, advice)


def _port_diagnoses(held: HeldState, processes: Processes) -> Iterator[Diagnosis]:
    """Ports of nodes that are down and that something else took."""
    for spec in held.config.nodes:
        if spec.name in processes:
            continue
        try:
            check_ports([spec])
        except PortTakenError as error:
            yield Diagnosis("port_taken", spec.name, error.message, error.hint)
