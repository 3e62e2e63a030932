"""`kvctl doctor`: find leftovers, corruption and loose permissions, and apply safe fixes.

Crashes, reboots, full disks and manual edits leave things behind, such as registry entries for dead
processes, processes of a deleted cluster, and partially created directories. No data is lost, and
most commands still work. The doctor reports these problems, and fixes them if `fix` is set.

It follows two rules:

* It never deletes the last copy of any data. A node's database is reported and left to the user,
  unless the node was decommissioned and has streamed all of its data. Entries in `lost+found` are
  always left to the user.
* It examines each cluster under that cluster's lock, so a cluster that is being created, stopped or
  wiped is not mistaken for a broken one.
"""

import os
import shutil
import time
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from kvctl.cluster.faults.injection import Network
from kvctl.cluster.lifecycle.nodes import resume_nodes, stop_nodes
from kvctl.cluster.lifecycle.salvage import failed_on_corruption
from kvctl.cluster.lifecycle.sidecars import (
    SIDECAR_LABELS,
    find_gateway,
    missing_sidecars,
    start_sidecar,
)
from kvctl.cluster.lost_found.diagnoses import lost_found_diagnoses
from kvctl.cluster.membership.diagnoses import membership_diagnoses
from kvctl.cluster.membership.local_deployment import LockedLocalDeployment
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.gateway_health import failing_gateways
from kvctl.cluster.monitoring.status import rebuild_warnings, write_rejection_warnings
from kvctl.cluster.permissions import (
    access_diagnoses,
    collect_findings,
    foreign_diagnosis,
    key_diagnoses,
    permission_diagnoses,
    shared_home_diagnoses,
)
from kvctl.cluster.processes.orphans import is_orphan
from kvctl.cluster.processes.version_skew import other_releases
from kvctl.cluster.state.locked_state import LockedState
from kvctl.cluster.state.process_registry import (
    ClusterRun,
    CorruptRegistryError,
    NodeRun,
    Registry,
    RegistryError,
)
from kvctl.engine.inventory import Diagnosis
from kvctl.engine.registry import all_inventories, inventory_of
from kvctl.engine.reports import DoctorFinding
from kvctl.errors import (
    CopiedClusterError,
    HomeError,
    LockedError,
    NewerFormatError,
    PortTakenError,
    RunningElsewhereError,
    WrongEngineError,
)
from kvctl.gateway.gateway_types import GatewayKind
from kvctl.paths import REMOVED_MARK, ClusterDirectory, cluster_directories
from kvctl.paths.lock import LockHolder, hold_lock, is_held, read_holder
from kvctl.processes.discovery import (
    NodeProcess,
    ProcessIdentity,
    ProcessState,
    find_background_processes,
    find_nodes,
    is_own_process,
    process_state,
    running_nodes,
    terminate_processes,
)
from kvctl.processes.foreground_marker import remove_marker
from kvctl.processes.ports import check_ports
from kvctl.processes.supervisor import RESUME, RUNNING
from kvctl.text.node_names import describe_outdated_nodes
from kvctl.text.plural import pluralize
from kvctl_node import VERSION
from kvctl_node.advice import Advice, Hint
from kvctl_node.config.loader import read_removals
from kvctl_node.config.node_layout import NODES_FOLDER, read_exit_record
from kvctl_node.config.permissions import is_missing, permission_hint
from kvctl_node.errors import ConfigError, StoreError
from kvctl_node.protocol.admin_messages import CHANGES
from kvctl_node.protocol.status import NodeSnapshot, has_flush_backlog
from kvctl_node.storage.offline_identity import read_offline_identity
from kvctl_node.storage.salvage import DRAFT_SUFFIX

Processes = Mapping[str, ProcessIdentity]

_OVERDUE_MS = 60_000
"""How late a scheduled action can be, while it waits for a lock, before it counts as overdue."""


def diagnose_home(home: Path, *, lock_wait_s: float, fix: bool) -> list[DoctorFinding]:
    """Return all findings for a home directory in a stable order, applying fixes if `fix` is set.

    `lock_wait_s` is how long to wait for a cluster that another command is modifying.
    """
    found = find_nodes()
    if is_missing(home):
        return collect_findings(_orphan_diagnoses(home, found), fix)
    directories = cluster_directories(home)  # This fails first if the home is inaccessible.
    findings = collect_findings(_home_diagnoses(home), fix)
    for directory in directories:
        findings += diagnose_cluster(directory, lock_wait_s, fix)
    findings += collect_findings(_orphan_diagnoses(home, found), fix)
    return findings


def _home_diagnoses(home: Path) -> Iterator[Diagnosis]:
    registry = Registry(home)
    yield from shared_home_diagnoses(home)
    for path in sorted((home / "clusters").glob(f".*{REMOVED_MARK}*")):
        yield _leftover_diagnosis(str(path), path, "`kvctl down --purge`")
    try:
        registered = registry.read_all()
    except RegistryError as error:
        if not isinstance(error, CorruptRegistryError):
            yield Diagnosis("inaccessible", str(registry.path), error.message, error.advice)
            return
        yield Diagnosis(
            "unreadable_registry",
            str(registry.path),
            error.message,
            "move the file aside and rebuild the registry from the cluster directories",
            registry.set_aside,
        )
        return
    for name in registered:
        if is_missing(home / "clusters" / name):
            yield Diagnosis(
                "stale_registry",
                name,
                f"the registry lists cluster {name!r}, but its directory does not exist",
                "remove the registry entry",
                partial(registry.delete, name),
            )


def _orphan_diagnoses(home: Path, found: list[NodeProcess]) -> Iterator[Diagnosis]:
    """Report nodes whose cluster was deleted. Only those in this home can be fixed.

    The nodes that other users run in other homes are left out.
    """
    for inventory in all_inventories():
        yield from inventory.diagnose_orphans(home)
    for node in found:
        pid = node.identity.pid
        is_in_home = node.directory.parent.parent.resolve() == home.resolve()
        if not is_in_home and not is_own_process(pid):
            continue
        # Another command may have stopped the node and deleted its cluster since it was listed.
        if not is_orphan(node) or process_state(node.identity) is ProcessState.GONE:
            continue
        yield Diagnosis(
            "orphan_process",
            str(pid),
            f"process {pid} is node {node.name} of a cluster that no longer exists "
            f"({node.directory})",
            "stop the process"
            if is_in_home
            else f"run `kill {pid}` to stop it; the process belongs to a different KVCTL_HOME",
            partial(terminate_processes, [node.identity]) if is_in_home else None,
        )


def diagnose_cluster(
    directory: ClusterDirectory, lock_wait_s: float, fix: bool
) -> list[DoctorFinding]:
    """Return the findings for one cluster, as `diagnose_home` does for all."""
    if not directory.exists() and directory.foreign_entries():
        return collect_findings([foreign_diagnosis(directory)], fix)  # create no lock file here
    if not os.access(directory.path, os.X_OK) and not is_missing(directory.path):
        message, advice = f"permission denied: {directory.path}", permission_hint([directory.path])
        return collect_findings([Diagnosis("inaccessible", directory.name, message, advice)], fix)
    interrupted = None if is_held(directory.lock_path) else read_holder(directory.lock_path)
    try:
        with hold_lock(directory.lock_path, wait_s=lock_wait_s):
            return collect_findings(
                _diagnoses_from_here(directory, interrupted, fix), fix, directory.name
            )
    except LockedError as error:
        advice = "repeat this command when that one has finished"
        return collect_findings([Diagnosis("busy", directory.name, error.message, advice)], fix)


def _diagnoses_from_here(
    directory: ClusterDirectory, interrupted_holder: LockHolder | None, fix: bool
) -> Iterator[Diagnosis]:
    """Yield a cluster's problems, but stop at processes that are in another PID namespace."""
    try:
        yield from _cluster_diagnoses(directory, interrupted_holder, fix)
    except RunningElsewhereError as error:
        advice = "run `kvctl doctor` where the cluster was started"
        yield Diagnosis("running_elsewhere", directory.name, error.message, advice)


def _cluster_diagnoses(
    directory: ClusterDirectory, interrupted_holder: LockHolder | None, fix: bool
) -> Iterator[Diagnosis]:
    name = directory.name
    private = [directory.path, directory.keys, directory.config_path]
    private += sorted(directory.keys.glob("*.key"))
    yield from permission_diagnoses(name, private)
    yield from _leftover_diagnoses(directory)
    if interrupted_holder is not None:
        yield Diagnosis(
            "interrupted_command",
            name,
            f"{interrupted_holder} died while modifying cluster {name!r}",
            Advice("clear the stale lock record; run {} to check the cluster", ("status",)),
            lambda: None,  # taking the lock has already cleared the record
        )
    if not directory.exists():
        yield _half_created_diagnosis(directory)
        return
    if inventory := inventory_of(directory):
        yield from inventory.diagnose(directory.path)
        return
    config = None
    try:
        config = directory.load()
    except (NewerFormatError, CopiedClusterError, WrongEngineError) as error:
        yield Diagnosis(error.kind, name, error.message, error.advice)
    except HomeError as error:
        yield Diagnosis(
            "damaged_format", name, error.message, error.advice, directory.repair_format
        )
    except ConfigError as error:
        if isinstance(error.__cause__, PermissionError):
            advice = error.advice
        else:
            advice = Advice(
                "fix the file manually (the data is intact), or run {} to delete the cluster and "
                "its data",
                ("down", "--purge"),
            )
        yield Diagnosis("unreadable_config", name, error.message, advice)
    if config is not None:
        yield from key_diagnoses(directory, config)
        try:
            state = LockedState(directory, config)
        except RegistryError:
            return  # already reported; it stays unreadable without `fix`
        state.reject_elsewhere()
        yield from _registry_diagnoses(state, Registry(directory.home).read(name))
        processes = state.processes()
        yield from access_diagnoses(directory, config.names)
        yield from _process_diagnoses(state, processes)
        yield from _overdue_diagnoses(state, processes)
        yield from _port_diagnoses(state, processes)
        yield from _disk_diagnoses(state)
        yield from _member_diagnoses(state, processes)
        yield from lost_found_diagnoses(state, is_running=bool(processes), fix=fix)


def _leftover_diagnoses(directory: ClusterDirectory) -> Iterator[Diagnosis]:
    """Report files left behind by an interrupted wipe or an interrupted atomic write."""
    for path in sorted((directory.path / NODES_FOLDER).glob(".*.wiped-*")):
        yield _leftover_diagnosis(directory.name, path, "wipe")
    for path in sorted((directory.path / NODES_FOLDER).glob(f".*{DRAFT_SUFFIX}")):
        yield _leftover_diagnosis(directory.name, path, "salvage")
    written = (*directory.path.glob(".cluster.json.*"), *directory.path.glob(".format.*"))
    for path in sorted(written):
        yield _leftover_diagnosis(directory.name, path, "write")


def _leftover_diagnosis(subject: str, path: Path, operation: str) -> Diagnosis:
    delete = partial(shutil.rmtree, path) if path.is_dir() else path.unlink
    message = f"{path} is left over from an interrupted {operation}"
    return Diagnosis("leftover", subject, message, "delete it", delete)


def _half_created_diagnosis(directory: ClusterDirectory) -> Diagnosis:
    if stores := directory.data_directories():
        return Diagnosis(
            "missing_config",
            directory.name,
            f"{directory.path} contains data for {pluralize(len(stores), 'node')}, but "
            "cluster.json is missing",
            "restore cluster.json or delete the directory manually; --fix never deletes data",
        )
    return Diagnosis(
        "half_created",
        directory.name,
        f"{directory.path} contains a partially created cluster",
        Advice("delete the directory (or run {} to finish creating the cluster)", ("up",)),
        directory.remove,
    )


def _registry_diagnoses(state: LockedState, registered: ClusterRun) -> Iterator[Diagnosis]:
    if registered.cluster_id != state.config.cluster_id:
        yield Diagnosis(
            "missing_registry",
            state.config.name,
            f"cluster {state.config.name!r} is missing from the registry",
            "rebuild the registry entry from the node directories and running processes",
            partial(_rebuild_registry, state),
        )


def _rebuild_registry(state: LockedState) -> None:
    """Rebuild the registry entry from processes and disks. Down nodes count as stopped."""
    processes = state.processes()
    nodes = {}
    for name in state.config.names:
        running = processes.get(name)
        # A running node has its database open, so it is queried below instead.
        disk = None if running else read_offline_identity(state.directory.node(name))
        nodes[name] = NodeRun(
            wanted=RUNNING if running else NodeRun().wanted,
            generation=disk.generation if disk else 0,
            actor_epoch=disk.actor_epoch if disk else 0,
            **(running._asdict() if running else {}),
        )
    state.record_cluster(ClusterRun(cluster_id=state.config.cluster_id, nodes=nodes))
    state.record_snapshots(state.query_running())


def _describe_stale_process(name: str, run: NodeRun) -> str:
    if run.was_killed:
        return f"{name} was killed on request, and its process {run.pid} is still registered"
    verb = "should be running" if run.wanted == RUNNING else "is stopped"
    return f"{name} {verb}, but its registered process {run.pid} no longer exists"


def _forget_process(state: LockedState, name: str) -> None:
    state.notice_crashes()
    state.record_exited([name])


def _process_diagnoses(state: LockedState, processes: Processes) -> Iterator[Diagnosis]:
    for name in state.config.names:
        node_run = state.run.node(name)
        actual = processes.get(name)
        exit_record = read_exit_record(state.directory.node(name), node_run.nonce)
        if exit_record is not None and node_run.wanted == RUNNING and actual is None:
            # The node exited on its own, and its exit record gives the reason and a fix.
            yield Diagnosis("ended_by_itself", name, exit_record.message, exit_record.hint)
        if actual is None and node_run.pid:
            advice: Hint = "remove the stale process record"
            if not failed_on_corruption(state, [name]):  # Otherwise, `up` would fail again.
                advice = Advice.join(advice, Advice("run {} to start the node", ("up",)))
            yield Diagnosis(
                "stale_process",
                name,
                _describe_stale_process(name, node_run),
                advice,
                partial(_forget_process, state, name),
            )
        elif actual is not None and actual != node_run.identity:
            yield Diagnosis(
                "unknown_process",
                name,
                f"{name} is running as process {actual.pid}, which is not in the registry",
                "add the process to the registry",
                partial(state.update_nodes, [name], wanted=RUNNING, **actual._asdict()),
            )
    outdated = other_releases(processes)
    if outdated:
        yield Diagnosis(
            "other_version",
            state.config.name,
            f"{describe_outdated_nodes(outdated)}, but the installed version is {VERSION}",
            Advice("run {} to upgrade all nodes to {new}", ("restart", "--all"), new=VERSION),
        )
    for name in missing_sidecars(state) if processes else ():
        yield Diagnosis(
            "stale_process",
            state.config.name,
            f"{SIDECAR_LABELS[name]} is enabled but not running",
            "restart it",
            partial(start_sidecar, state, name),
        )
    yield from _gateway_diagnoses(state)
    for node in state.host_nodes:
        is_ours = node.directory == state.directory.path and not is_orphan(node)
        if is_ours and node.name not in state.config.names:
            yield Diagnosis(
                "orphan_process",
                str(node.identity.pid),
                f"process {node.identity.pid} is running as {node.name}, which is not a node of "
                f"cluster {state.config.name!r}",
                "stop the process",
                partial(terminate_processes, [node.identity]),
            )


def _overdue_diagnoses(state: LockedState, processes: Processes) -> Iterator[Diagnosis]:
    cutoff_ms = time.time_ns() // 1_000_000 - _OVERDUE_MS
    expiry = state.run.expiry
    if expiry is not None and expiry.due_ms < cutoff_ms and processes:
        yield Diagnosis(
            "overdue",
            state.config.name,
            f"cluster {state.config.name!r} is still running after its --ttl expired",
            "stop the cluster",
            partial(_stop_all, state),
        )
    for name, node_run in state.run.nodes.items():
        if node_run.deferred is None or node_run.deferred.due_ms >= cutoff_ms:
            continue
        if node_run.deferred.action != RESUME:
            advice = Advice("run {}", ("start", name))
            yield Diagnosis(
                "overdue", name, f"{name} was not restarted when its --for duration ended", advice
            )
        elif name in processes:
            yield Diagnosis(
                "overdue",
                name,
                f"{name} was not resumed when its --for duration ended",
                "resume the node",
                partial(resume_nodes, state, [name]),
            )


def _stop_all(state: LockedState) -> None:
    """Stop the cluster's nodes and background processes."""
    stop_nodes(state)
    state.record_cluster(replace(state.run, expiry=None))
    terminate_processes(find_background_processes(state.directory.path))
    remove_marker(state.directory)


def _member_diagnoses(state: LockedState, processes: Processes) -> Iterator[Diagnosis]:
    """Report what an interrupted membership change has left behind."""
    try:
        read_removals(state.directory.path)
    except ConfigError as error:
        yield Diagnosis("unreadable_config", state.config.name, error.message, error.advice)
        return
    if not processes or other_releases(processes):
        return  # With another release, the membership cannot change until all nodes restart.
    try:
        with AdminClient(state.directory, state.config) as nodes:
            responses = nodes.broadcast(CHANGES, running_nodes(processes))
    except StoreError:
        return  # a missing key, which is reported separately
    cluster = LockedLocalDeployment(state)
    yield from membership_diagnoses(cluster, responses)


def _disk_diagnoses(state: LockedState) -> Iterator[Diagnosis]:
    """Report nodes that are up but have corrupt SSTables, are rebuilding or reject writes."""
    snapshots = state.query_running()
    for node, snapshot in sorted(snapshots.items()):
        if snapshot.storage.corrupt_sstables:
            yield _corruption_diagnosis(node, snapshot)
    for node, message in rebuild_warnings(snapshots, state.config).items():
        advice: Hint = Advice("run {} to wait for the rebuild", ("wait", "converged"))
        if silent := [other for other in state.config.names if other not in snapshots]:
            advice = Advice.join(
                f"start or resume {', '.join(silent)}", advice, separator=", then "
            )
        yield Diagnosis("rebuilding", node, message, advice, informational=True)
    for node, message in sorted(write_rejection_warnings(snapshots, state.config.storage).items()):
        remedy, heals = "free some disk space", []
        if has_flush_backlog(snapshots[node], state.config.storage):
            remedy = "lower the write rate"
        elif heals := [("heal", fault) for fault in _disk_full_faults(state, node)]:
            remedy = f"run {' and '.join('{}' for _ in heals)}"
        wording = remedy + " so that writes can resume; run {} for details"
        advice = Advice(wording, *heals, ("status",))
        yield Diagnosis("no_writes", node, message, advice)


def _disk_full_faults(state: LockedState, node: str) -> list[str]:
    """Return the IDs of the injected faults that fill a node's disk."""
    faults = Network(state.directory).persisted_faults(node)
    return [fault.id for fault in faults if fault.disk_full]


def _corruption_diagnosis(node: str, snapshot: NodeSnapshot) -> Diagnosis:
    storage = snapshot.storage
    count = storage.unreadable_records
    records = pluralize(count, "unreadable record") if count else "unreadable records"
    message = f"{node} has {records} in {pluralize(len(storage.corrupt_sstables), 'SSTable')}"
    advice: Hint = "wait until the node has rebuilt the data from the other replicas"
    if reason := storage.background_error or snapshot.quarantine_kept:
        message += f": {reason}"
    if storage.background_error:
        advice = "check the node's disk, which needs free space for a copy of the SSTable"
    elif snapshot.quorum.n == 1:
        advice = Advice(
            "run {} to keep the readable records, and move the corrupt file to lost+found",
            ("salvage", node),
        )
    elif reason:
        advice = "start or reconnect the other replicas, from which the node rebuilds the data"
    return Diagnosis("corrupt_records", node, message, advice)


def _gateway_diagnoses(state: LockedState) -> Iterator[Diagnosis]:
    def restart(kind: GatewayKind[Any]) -> None:
        terminate_processes(find_gateway(state.directory.path, kind))
        start_sidecar(state, kind.sidecar)

    for kind, problem in failing_gateways(state.directory).items():
        yield Diagnosis(
            "failing_gateway",
            state.config.name,
            problem.summary,
            "restart it",
            partial(restart, kind),
        )


def _port_diagnoses(state: LockedState, processes: Processes) -> Iterator[Diagnosis]:
    """Report ports of stopped nodes that another process has taken."""
    for spec in state.config.nodes:
        if spec.name in processes:
            continue
        try:
            check_ports([spec])
        except PortTakenError as error:
            yield Diagnosis("port_taken", spec.name, error.message, error.advice)
