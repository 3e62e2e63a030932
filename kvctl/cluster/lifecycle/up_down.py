"""One `up`: make the cluster if there is none, then start or resume what does not run.

Repeating it is safe. A cluster that could not be made leaves no directory behind.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import msgspec

from kvctl.cluster.config.up_options import UpOptions
from kvctl.cluster.faults.injection import Network
from kvctl.cluster.lifecycle import nodes, scheduled_actions
from kvctl.cluster.lifecycle.sidecars import WORDS_BESIDE, missing_beside, start_beside
from kvctl.cluster.membership.finalize import resume_change
from kvctl.cluster.monitoring.models import UpReport
from kvctl.cluster.monitoring.status import without_writes
from kvctl.cluster.processes.discovery import kill_processes
from kvctl.cluster.processes.orphans import clear_place, end_unclaimed
from kvctl.cluster.processes.version_skew import other_releases, still_run
from kvctl.cluster.state.create import create_cluster, open_existing, start_all
from kvctl.cluster.state.lock import Caller
from kvctl.cluster.state.locked_state import HeldState
from kvctl.cluster.state.registry import ClusterRun, Registry
from kvctl.errors import ClusterNotFoundError, CopiedClusterError, HomeError, NewerFormatError
from kvctl.paths import ClusterDirectory, make_private_directory
from kvctl.schemas.cluster import DownDocument
from kvctl.text.plural import counted
from kvctl_node import VERSION
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ConfigError, StoreError


def bring_up(
    directory: ClusterDirectory, options: UpOptions, caller: Caller, *, timeout_s: float | None
) -> UpReport:
    """`Cluster.up`; `timeout_s` None: it does not wait."""
    began_s = time.monotonic()
    with _opened(directory, options, caller) as (held, is_new, announcements):
        resumed = nodes.resume_nodes(held, ())
        try:
            started, lost_port = start_all(held, timeout_s=timeout_s)
        finally:  # nodes that were not ready in time run all the same
            expiry = scheduled_actions.keep_expiry(held, options.ttl_s)
        troubles = []
        for name in missing_beside(held):
            try:
                start_beside(held, name)
            except StoreError as error:
                troubles.append(f"{WORDS_BESIDE[name]} is not running: {error.message}")
        if held.config.members_changed:
            resume_change(held)
        said = {name: held.snapshots[name] for name in held.config.names if name in held.snapshots}
        rebuilding = tuple(
            f"{name} is rebuilding from its peers: {one.rebuilding}"
            for name, one in said.items()
            if one.rebuilding
        )
        moved: tuple[str, ...] = ()
        if lost_port and not is_new:
            moved = (f"{lost_port}; assigned new ports to all nodes",)
        others = other_releases(held.processes())
        outdated = (
            f"{still_run(others)}; run `kvctl restart --all --rolling` to upgrade to {VERSION}"
        )
        faults = Network(directory).remembered()
        return UpReport(
            cluster=directory.name,
            created=is_new,
            started=tuple(one for one in held.config.names if one in started or one in resumed),
            announcements=announcements + moved + rebuilding,
            warnings=(*without_writes(said).values(), *troubles, *([outdated] if others else [])),
            faults=tuple(fault.id for fault in faults),
            in_force=faults,
            nodes=held.config.names,
            quorum=held.config.quorum,
            config=held.config,
            seconds=round(time.monotonic() - began_s, 3),
            ends_in_s=None if expiry is None else expiry.due_ms / 1000 - time.time(),
        )


@contextmanager
def _opened(
    directory: ClusterDirectory, options: UpOptions, caller: Caller
) -> Iterator[tuple[HeldState, bool, tuple[str, ...]]]:
    """Hold the cluster, made now if need be; yields it, whether it is new, and announcements."""
    make_private_directory(directory.home)
    make_private_directory(directory.path.parent)
    directory.refuse_foreign()
    with ExitStack() as stack:
        had_no_directory = _take_place(directory, caller, stack)
        ended = clear_place(directory)
        is_new = not directory.exists()
        if is_new:
            directory.check_format()
            _refuse_orphaned_data(directory)
            try:
                config, announcements = create_cluster(directory, options)
            except StoreError:
                if had_no_directory:
                    directory.remove()
                raise
            held = HeldState(directory, config, caller)
            run = ClusterRun(cluster_id=config.cluster_id, ephemeral=bool(options.ephemeral))
            held.remember_cluster(run)
        else:
            held, announcements = open_existing(directory, options, caller)
        yield held, is_new, ((ended,) if ended else ()) + announcements


def _take_place(directory: ClusterDirectory, caller: Caller, stack: ExitStack) -> bool:
    """Make the directory and hold its lock until `stack` ends; whether there was none.

    `down --purge` takes the directory along, and with it the lock that was waited for: then this is
    a new place.
    """
    while True:
        had_no_directory = not directory.path.exists()
        make_private_directory(directory.path)
        try:
            stack.enter_context(caller.lock(directory.lock_path))
        except ClusterNotFoundError:
            continue
        return had_no_directory


def _refuse_orphaned_data(directory: ClusterDirectory) -> None:
    """Raises `HomeError` if there is data without the configuration it was written under.

    A new configuration would have another ring, and the nodes would not find their keys.
    """
    databases = directory.databases()
    if databases:
        raise HomeError(
            f"{directory.path} contains data for {counted(len(databases), 'node')}, but "
            "cluster.json is missing",
            hint="restore cluster.json, choose another cluster name with -c, or run "
            "`kvctl down --purge` to delete the data",
        )


# ------------------------------------------------------------------ take down
# One `down`: end every process of a cluster, those that kvctl had forgotten too.
#
# It also works where the configuration is damaged, the disk is full, or the directory is gone:
# whoever wants to get rid of a cluster must be able to.


def take_down(
    directory: ClusterDirectory, caller: Caller, *, purge: bool, grace_s: float
) -> DownDocument:
    """`Cluster.down`."""
    directory.refuse_foreign()
    if not directory.path.exists():
        left, stubborn = end_unclaimed(directory, grace_s=grace_s)
        if left:
            return DownDocument(directory.name, left, stubborn, purged=False)
    with caller.lock(directory.lock_path):
        config = _load_if_usable(directory)
        stopped: tuple[str, ...] = ()
        killed: tuple[str, ...] = ()
        if config is not None:
            held = HeldState(directory, config)
            purge = purge or held.run.ephemeral
            if purge:  # nothing is kept: neither what they have in memory, nor what is remembered
                running = held.processes()
                kill_processes(list(running.values()))
                stopped = tuple(running)
            else:
                stopped, killed = nodes.stop_nodes(held, (), grace_s=grace_s)
                held.remember_cluster(msgspec.structs.replace(held.run, expiry=None))
        left, stubborn = end_unclaimed(directory, grace_s=grace_s)
        if purge:
            directory.remove()
            Registry(directory.home).forget(directory.name)
    return DownDocument(directory.name, [*stopped, *left], [*killed, *stubborn], purge)


def _load_if_usable(directory: ClusterDirectory) -> ClusterConfig | None:
    """The configuration, None if it is damaged or a copy's: processes are ended without it.

    A cluster of a newer format is still refused, since its processes may be another matter.
    """
    try:
        return directory.load()
    except NewerFormatError:
        raise
    except (ConfigError, CopiedClusterError):
        return None
