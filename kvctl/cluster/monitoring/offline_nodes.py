"""What `inspector` can learn about nodes that do not answer, from their processes and files."""

import signal
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress

from msgspec.structs import replace

from kvctl.cluster.monitoring.status import locate_processes
from kvctl.cluster.state.process_registry import ClusterRun, Registry, RegistryError
from kvctl.engine.key_copies import Reading
from kvctl.engine.reports import DEAD, PAUSED, STOPPED, UNRESPONSIVE
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import ProcessState, process_state
from kvctl.processes.signal_deferral import defer_signals
from kvctl.processes.supervisor import RUNNING
from kvctl_node.advice import Advice, Hint
from kvctl_node.config import ClusterConfig
from kvctl_node.core.admin.records import read_disk_copy, read_page
from kvctl_node.errors import StorageError, UnavailableError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.protocol.inspect_messages import CopyAnswer, RecordsAnswer, RecordsRequest
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.storage.offline_store import (
    FileStamps,
    OfflineStore,
    ScratchSpaceError,
    file_stamps,
)


class OfflineNodes:
    """The processes and data directories of one cluster's nodes."""

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory
        self._last_reads: dict[str, tuple[tuple[bytes, FileStamps], CopyAnswer]] = {}
        """Each node's last answer, with the key and the files for which it is valid."""

    def states(self, config: ClusterConfig, nodes: Sequence[str]) -> dict[str, str]:
        """Return the state of each of these silent nodes, as `kvctl status` names it."""
        if self._directory.is_copy(config):  # Any processes in its registry are the original's.
            return dict.fromkeys(nodes, STOPPED)
        run = self._run_state().for_cluster(config.cluster_id)
        processes = locate_processes(self._directory, run, nodes)
        states = {}
        for node in nodes:
            state = process_state(processes.get(node))
            if state is ProcessState.GONE:
                states[node] = DEAD if run.node(node).wanted == RUNNING else STOPPED
            else:
                states[node] = PAUSED if state is ProcessState.PAUSED else UNRESPONSIVE
        return states

    def _run_state(self) -> ClusterRun:
        """Return the cluster's run state, or an empty one if the registry is unreadable.

        Running nodes are found without it. As after `doctor --fix`, the others count as stopped.
        """
        registry = Registry(self._directory.home)
        for read in (registry.read, registry.read_without_lock):
            with suppress(RegistryError):
                return read(self._directory.name)
        return ClusterRun()

    def reading(self, config: ClusterConfig, node: str, state: str, key: bytes) -> Reading:
        """Read a key from a node's files, unless they are unchanged since the same read."""
        read = (key, file_stamps(self._directory.node(node)))
        last_read, answer = self._last_reads.get(node, (None, CopyAnswer()))
        if read != last_read:
            # The cause of an error may be temporary, so errors are not cached.
            try:
                with closing(self._open(node)) as store:
                    answer = read_disk_copy(store, partition_of(key, config.partitions), key)
                    if store.metadata("storage_uuid") is None and self._has_run(config, node):
                        answer = replace(answer, rebuilding=RebuildReason.WIPED.value)
            except ScratchSpaceError as error:
                return Reading(state, problem=f"it is {state}, and {error.message}; {error.hint}")
            except StorageError as error:
                return Reading(state, CopyAnswer(error=error.message))
            self._last_reads[node] = (read, answer)
        return Reading(state, answer)

    def _has_run(self, config: ClusterConfig, node: str) -> bool:
        """Return whether a node has had a disk before, so that an empty one is due to a wipe."""
        return self._run_state().for_cluster(config.cluster_id).node(node).generation > 0

    def records(
        self, config: ClusterConfig, node: str, request: RecordsRequest
    ) -> Iterator[RecordsAnswer]:
        """Yield the requested page and all later ones. Raises `UnavailableError`."""
        try:
            store = self._open(node)
        except ScratchSpaceError as error:
            raise UnavailableError(error.message, hint=error.advice) from error
        except StorageError as error:
            is_denied = isinstance(error.__cause__, PermissionError)
            raise UnavailableError(
                f"the files of {node} are unreadable: {error.message}",
                hint=error.advice if is_denied else self.recovery_hint(config, node),
            ) from error
        with closing(store):
            while True:
                page = read_page(store, request, config.partitions, time.time_ns() // 1_000_000)
                yield page
                if page.next is None:
                    return
                request = RecordsRequest(request.prefix, page.next)

    def recovery_hint(self, config: ClusterConfig, node: str) -> Hint:
        """Return the hint for a node that is down and has corrupt or missing files."""
        if self._directory.is_copy(config):
            return Advice("run {} to see whether other nodes have a key", ("inspect", "KEY"))
        return Advice(
            "run {} to begin the recovery, which changes its files, and then {}",
            ("start", node),
            ("doctor",),
        )

    def _open(self, node: str) -> OfflineStore:
        """Open a node's store. Termination waits until the temporary copy has been deleted."""
        with defer_signals([signal.SIGTERM, signal.SIGHUP]):
            return OfflineStore.open(self._directory.node(node))
