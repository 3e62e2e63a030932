"""The node process: opens its resources, runs the event loop, and shuts down.

    python -m kvctl_node --directory CLUSTER_DIR --name n1 --nonce HEX
                         [--cluster-id HEX] [--known-generation G] [--known-actor-epoch E]

    CLUSTER_DIR/cluster.json        the cluster's configuration
    CLUSTER_DIR/removals.json       unfinished force-removals (`kvctl_node.config.forced_removals`)
    CLUSTER_DIR/keys/               CURVE keys (`kvctl_node.runtime.curve_keys`)
    CLUSTER_DIR/slow-motion         a dashboard's lease (`kvctl_node.runtime.slow_motion_lease`)
    CLUSTER_DIR/watches/            running watches (`kvctl_node.runtime.watched_prefixes`)
    CLUSTER_DIR/nodes/n1/           the node's data and logs (`kvctl_node.config.node_layout`)

The nonce is included in every status response, and distinguishes this process from a later one with
the same PID. The cluster ID identifies the cluster that the process belongs to, even if the
directory has since been replaced. The known generation and actor epoch are the highest values that
the cluster has recorded for this node name. A disk with lower values was wiped or restored from a
backup.

On SIGUSR1, the node closes its storage and sockets and pauses itself, so that kvctl can reset the
cluster. When it is resumed, it starts again, and treats an empty directory as a new cluster's.

On a fatal error, the node writes a one-line reason to stderr and to `exit.json`, and exits with a
code specific to the kind of error. The next start removes `exit.json`.
"""

import argparse
import errno
import logging
import os
import random
import sys
import time
import traceback
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import msgspec

from kvctl_node import VERSION
from kvctl_node.config import ClusterConfig
from kvctl_node.config.loader import load_config
from kvctl_node.config.node_layout import (
    EXIT_BUG,
    EXIT_CONFIG,
    EXIT_DATA_DIRECTORY,
    EXIT_FILE,
    EXIT_OPEN_FILES,
    EXIT_PORT_TAKEN,
    EXIT_RESERVE_FILE,
    EXIT_STORAGE,
    ExitRecord,
    node_home,
)
from kvctl_node.core.node import Node
from kvctl_node.errors import (
    ConfigError,
    CorruptRecordError,
    DataDirectoryError,
    DataFormatError,
    DirectoryGoneError,
    OpenFilesError,
    StorageError,
    StorageFullError,
    StoreError,
)
from kvctl_node.membership.identity import NodeIdentity, open_identity
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.protocol.codec import PEER_PROTOCOL_VERSION
from kvctl_node.replication.replica.gc_marks import GcMarkStore
from kvctl_node.replication.replica.promises import Promises
from kvctl_node.runtime.boot_id import read_boot_id
from kvctl_node.runtime.deleted_directory_check import DirectoryWatch
from kvctl_node.runtime.event_loop import EventLoop
from kvctl_node.runtime.faults.fault_control import FaultControl
from kvctl_node.runtime.faults.host_faults import HostFaults, SystemClock
from kvctl_node.runtime.faults.link_faults import LinkFaults
from kvctl_node.runtime.faults.shared_counts import SharedCounts
from kvctl_node.runtime.fd_limits import check_hard_limit, node_fd_budget, raise_soft_limit
from kvctl_node.runtime.logs.event_log import EventLog
from kvctl_node.runtime.logs.node_log import close_node_log, open_node_log
from kvctl_node.runtime.logs.span_file import SpanFile
from kvctl_node.runtime.removal_watch import RemovalWatch
from kvctl_node.runtime.send_marker import SendMarker
from kvctl_node.runtime.slow_motion_lease import LeaseWatch
from kvctl_node.runtime.stop_signal import StopSignal, pause_process
from kvctl_node.runtime.transport.curve_sockets import PortTakenError
from kvctl_node.runtime.transport.zmq_transport import ZmqTransport
from kvctl_node.runtime.watched_prefixes import WatchedPrefixes
from kvctl_node.storage.crash_points import CrashPoint
from kvctl_node.storage.disk.access import translate_os_error
from kvctl_node.storage.disk.free_space import free_disk_bytes
from kvctl_node.storage.engine import SqliteStorageEngine
from kvctl_node.storage.flush_compact_commands import StorageCommands
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.topology.initial import founding_uuid

EXIT_RESERVE_BYTES = 4096
_EXIT_CODES = (
    (ConfigError, EXIT_CONFIG),
    (OpenFilesError, EXIT_OPEN_FILES),
    (DataDirectoryError, EXIT_DATA_DIRECTORY),
    (PortTakenError, EXIT_PORT_TAKEN),
)
"""Exit codes by error type. Any other `StoreError` is treated as a storage failure."""

logger = logging.getLogger("kvctl_node.main")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a node until it receives a stop signal, and return the exit code."""
    options = _parse_arguments(arguments)
    try:
        while (identity := _serve(options)) is not None:
            pause_process()
            options.known_generation, options.known_actor_epoch = 0, identity.actor_epoch
    except StoreError as error:
        return _report_exit(options, error, _exit_code(error))
    except PermissionError as error:
        denied = translate_os_error(error, node_home(options.directory, options.name))
        return _report_exit(options, denied, EXIT_DATA_DIRECTORY)
    except Exception as error:  # noqa: BLE001
        # This is the top-level handler. Print the traceback of the bug, then report it like any
        # other fatal error.
        traceback.print_exception(error)
        bug = StoreError(
            f"{options.name} exited with an internal error: {type(error).__name__}: {error}",
            hint="see the node's stderr for the traceback",
        )
        return _report_exit(options, bug, EXIT_BUG)
    return 0


def _load_config(options: argparse.Namespace) -> ClusterConfig:
    """Load and check the configuration, and raise the open file limit to what it needs."""
    if options.protocol not in (None, PEER_PROTOCOL_VERSION):
        # A timer or an autoscaler outlives an upgrade, and then starts the newly installed code.
        raise ConfigError(
            f"kvctl {options.version} cannot start {options.name}, because the installed version "
            f"is {VERSION}",
            hint=f"run `kvctl restart --all` to switch all nodes to {VERSION}",
        )
    config = load_config(options.directory / "cluster.json")
    config.node(options.name)
    if options.cluster_id not in ("", config.cluster_id):
        raise ConfigError(
            f"{options.directory} contains a different cluster from the one that {options.name} "
            "was started for"
        )
    needed = node_fd_budget(config).total
    check_hard_limit(needed, options.name)
    raise_soft_limit(needed)
    return config


def _control_faults(
    node: Node, node_dir: Path, faults: LinkFaults, host_faults: HostFaults
) -> FaultControl:
    """Activate the node's saved faults, and register the commands that change them."""
    fault_control = FaultControl(
        faults,
        node.identity.name,
        node_dir,
        host=host_faults,
        record=node.outbox.record,
        on_link_healed=node.parts.membership.on_link_healed,
    )
    fault_control.load()
    fault_control.register(node.admin)
    host_faults.register(node.admin)
    return fault_control


def _serve(options: argparse.Namespace) -> NodeIdentity | None:
    """Open the node's resources, run the event loop, and close them in reverse order.

    Return the node's identity if it should reload, or None if it should exit.
    """
    config = _load_config(options)
    node_dir = node_home(options.directory, options.name)
    clock, boot_id, send_marker = SystemClock(), read_boot_id(), SendMarker(node_dir)
    with ExitStack() as resources:
        stop = resources.enter_context(StopSignal())
        host_faults = HostFaults(
            clock, partial(free_disk_bytes, node_dir), tuple(CrashPoint), CrashPoint.SYNC_STARTED
        )
        storage = SqliteStorageEngine.open(
            node_dir,
            config.storage,
            partitions=config.partitions,
            boot_id=boot_id,
            lost_found=LostFound(options.directory),
            free_bytes=host_faults.free_bytes,
        )
        host_faults.storage = storage
        resources.callback(storage.close)
        # The directory's files may be modified only now that this process holds its lock.
        (node_dir / EXIT_FILE).unlink(missing_ok=True)
        _reserve_exit_space(node_dir)
        resources.callback(close_node_log, open_node_log(node_dir))
        faults = LinkFaults(options.name, random.Random(), SharedCounts(options.directory).claim)
        transport = ZmqTransport(config, options.name, options.directory / "keys", clock, faults)
        resources.callback(transport.close)
        identity = _open_identity(options, config, storage, boot_id, send_marker)
        send_marker.create(identity.nonce)
        resources.callback(send_marker.remove)
        node = Node(config, identity, storage, random.Random())
        event_log = EventLog(
            node_dir, node=identity.name, generation=identity.generation, publish=transport.publish
        )
        resources.callback(event_log.close)
        fault_control = _control_faults(node, node_dir, faults, host_faults)
        StorageCommands(storage).register(node.admin)
        resources.callback(fault_control.close)
        transport.links.use_addresses(node.parts.addresses)
        watch = DirectoryWatch(storage.commit_marker.check_in_place)
        lease = LeaseWatch(options.directory, node.parts.slow_motion)
        lease.register(node.admin)
        prefixes = WatchedPrefixes(options.directory, node.outbox)
        prefixes.register(node.admin)
        watches = (watch, lease, prefixes, RemovalWatch(node, options.directory))
        node.timers.runtime_timers = (*watches, fault_control, transport, transport.links)
        loop = EventLoop(node, storage, transport, event_log, send_marker, clock)
        host_faults.current_turn = lambda: loop.turns
        node.add_runtime_stats = loop.add_process_stats
        if config.tracing.one_in:
            spans = SpanFile(node_dir, config.name)
            resources.callback(spans.close)
            node.tracer.on_sampled = spans.write
        serving = "%s is serving requests (pid %d, generation %d)"
        logger.info(serving, identity.name, identity.pid, identity.generation)
        _run(options, loop, storage, stop)
    return identity if stop.reloads else None


def _run(
    options: argparse.Namespace, loop: EventLoop, storage: SqliteStorageEngine, stop: StopSignal
) -> None:
    """Run the event loop, and log any storage failure while the log is still open."""
    try:
        loop.run(stop)
        storage.commit_marker.check_in_place()  # This check must precede closing any file.
        if not stop.reloads:
            storage.commit_marker.seal()
    except DirectoryGoneError as error:
        logger.critical("%s", error.message)
        _print_error(options, error.message, error.hint)
        sys.stderr.flush()
        # Skip all cleanup. SQLite would delete its WAL by path, and that path may now belong to
        # another node.
        os._exit(EXIT_DATA_DIRECTORY)
    except StorageError as error:
        logger.critical(
            "storage failed; responses to uncommitted requests were not sent: %s", error.message
        )
        raise


def _open_identity(
    options: argparse.Namespace,
    config: ClusterConfig,
    storage: SqliteStorageEngine,
    boot_id: str,
    send_marker: SendMarker,
) -> NodeIdentity:
    """Load the node's identity from disk and check it against the values kvctl has recorded."""
    last_used_ms = storage.commit_marker.last_used_ms
    GcMarkStore(storage).check_inherited_watermarks(last_used_ms, config.timing)
    _skip_lost_revisions(options, config, storage)
    return open_identity(
        storage,
        cluster_id=config.cluster_id,
        former_clusters=config.former_clusters,
        name=options.name,
        durability=config.storage.durability,
        boot_id=boot_id,
        fresh_uuid=os.urandom(16).hex(),
        founding_uuid=founding_uuid(config.cluster_id, options.name),
        known_generation=options.known_generation,
        known_actor_epoch=options.known_actor_epoch,
        disk_doubt=storage.stale_disk_reason,
        fits_power_failure=storage.fits_power_failure,
        killed_nonce=send_marker.find_killed_process(storage.last_sequence),
        members_changed=config.members_changed,
        nonce=options.nonce,
        pid=os.getpid(),
    )


def _skip_lost_revisions(
    options: argparse.Namespace, config: ClusterConfig, storage: SqliteStorageEngine
) -> None:
    """Keep revisions growing if the only replica may have lost its ballot ceiling.

    With N=1, no peer remembers the ballots. They grow by less than one per microsecond, however, so
    the Unix time in microseconds exceeds them all, and becomes the new floor. A disk that only
    looks like an old copy is exempt, because every moved or cloned directory looks like one. Call
    this before the first commit, which marks the disk as current.
    """
    if not config.linearizable or config.quorum.n > 1:
        return
    is_damaged = storage.stale_disk_reason not in (None, RebuildReason.OLD_COPY)
    if is_damaged or LostFound(options.directory).may_await_rebuild(options.name):
        Promises(storage).raise_floor(time.time_ns() // 1000)


def _parse_arguments(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m kvctl_node", description="Run one node.")
    parser.add_argument("--directory", type=Path, required=True, help="cluster directory")
    parser.add_argument("--name", required=True, help="node name in cluster.json")
    parser.add_argument("--nonce", required=True, help="unique ID of this process")
    parser.add_argument("--cluster-id", default="", help="expected cluster ID")
    parser.add_argument("--version", help="kvctl version, for commands that find this process")
    parser.add_argument("--protocol", type=int, help="expected version of the peer protocol")
    parser.add_argument("--known-generation", type=int, default=0)
    parser.add_argument("--known-actor-epoch", type=int, default=0)
    return parser.parse_args(arguments)


def _exit_code(error: StoreError) -> int:
    """Return the process exit code for an expected error."""
    return next((code for kind, code in _EXIT_CODES if isinstance(error, kind)), EXIT_STORAGE)


def _recovery_hint(name: str, error: StoreError) -> str:
    """Return the hint for `error`, with the node's name added.

    The storage engine cannot add the name, because it does not know it.
    """
    salvage = (
        f"run `kvctl salvage {name}` to keep everything that is readable, and rebuild the rest "
        "from any other replicas"
    )
    if isinstance(error, CorruptRecordError):
        return salvage
    if isinstance(error, DataFormatError):
        return f"{error.hint}; if the file is corrupt, {salvage}"
    return error.hint


def _report_exit(options: argparse.Namespace, error: StoreError, code: int) -> int:
    """Write the reason for exiting to stderr and `exit.json`, and return `code`."""
    # Name the cluster in the hint, because several clusters may have a node with this name.
    tool = "kvctl"
    hint = _recovery_hint(options.name, error)
    hint = hint.replace(f"`{tool} ", f"`{tool} -c {options.directory.name} ")
    _print_error(options, error.message, hint)
    record = ExitRecord(
        code=code,
        kind=error.kind,
        message=error.message,
        hint=hint,
        at_ms=SystemClock().now().wall_ms,
        nonce=options.nonce,
    )
    node_dir = node_home(options.directory, options.name)
    if node_dir.is_dir():
        try:
            _write_exit_file(node_dir, msgspec.json.encode(record))
        except OSError as failure:
            _print_error(options, f"cannot write {EXIT_FILE}: {failure.strerror}", "")
    return code


def _write_exit_file(node_dir: Path, content: bytes) -> None:
    """Write `exit.json` atomically, using the reserved space if the disk is full."""
    temporary = node_dir / f"{EXIT_FILE}.{os.getpid()}"
    try:
        temporary.write_bytes(content)
    except OSError:
        temporary.unlink(missing_ok=True)
        temporary = node_dir / EXIT_RESERVE_FILE
        with temporary.open("r+b") as reserve:
            reserve.write(content.ljust(EXIT_RESERVE_BYTES))
    temporary.replace(node_dir / EXIT_FILE)


def _reserve_exit_space(node_dir: Path) -> None:
    """Preallocate a file so that `exit.json` can be written even when the disk is full."""
    reserve = node_dir / EXIT_RESERVE_FILE
    try:
        if not reserve.exists() or reserve.stat().st_size != EXIT_RESERVE_BYTES:
            reserve.write_bytes(bytes(EXIT_RESERVE_BYTES))
    except OSError as error:
        if error.errno not in (errno.ENOSPC, errno.EDQUOT):
            raise
        raise StorageFullError(
            f"cannot write to {node_dir}: the disk is full",
            hint="free some disk space, then restart the node; no acknowledged writes were lost",
        ) from error


def _print_error(options: argparse.Namespace, message: str, hint: str) -> None:
    # stderr is redirected to a file, so writing to it can fail when the disk is full.
    with suppress(OSError):
        print(f"node {options.name}: {message}", file=sys.stderr, flush=True)  # noqa: T201
        if hint:
            print(f"hint: {hint}", file=sys.stderr, flush=True)  # noqa: T201
