"""What `inspector` can learn about nodes that do not answer, from their processes and files."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from contextlib import closing

from kvctl.cluster.monitoring.status import locate_processes
from kvctl.cluster.state.process_registry import Registry
from kvctl.engine.reports import DEAD, PAUSED, STOPPED, UNRESPONSIVE
from kvctl.paths import ClusterDirectory
from kvctl.processes.discovery import ProcessState, process_state
from kvctl.processes.supervisor import RUNNING
from kvctl_node.config import ClusterConfig
from kvctl_node.core.admin.records import read_disk_copy, read_page
from kvctl_node.errors import StorageError, UnavailableError
from kvctl_node.protocol.inspect_messages import CopyAnswer, RecordsAnswer, RecordsRequest
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.storage.offline_store import FileStamps, OfflineStore, file_stamps


class OfflineNodes:
    """The processes and data directories of one cluster's nodes."""

    def __init__(self, directory: ClusterDirectory) -> None:
        self._directory = directory
        self._last_reads: dict[str, tuple[tuple[bytes, FileStamps], CopyAnswer]] = {}
        """Each node's last answer, with the key and the files for which it is valid."""

    def states(self, config: ClusterConfig, nodes: Sequence[str]) -> dict[str, str]:
        """Return the state of each of these silent nodes, as `kvctl status` names it."""
        directory = self._directory
        run = Registry(directory.home).read(directory.name).for_cluster(config.cluster_id)
        processes = locate_processes(directory, run, nodes)
        states = {}
        for node in nodes:
            state = process_state(processes.get(node))
            if state is ProcessState.GONE:
                states[node] = DEAD if run.node(node).wanted == RUNNING else STOPPED
            else:
                states[node] = PAUSED if state is ProcessState.PAUSED else UNRESPONSIVE
        return states

    def copy(self, config: ClusterConfig, node: str, key: bytes) -> CopyAnswer:
        """Read a key from a node's files, unless they are unchanged since the same read."""
        path = self._directory.node(node)
        read = (key, file_stamps(path))
        last_read, answer = self._last_reads.get(node, (None, CopyAnswer()))
        if read != last_read:
            try:
                with closing(OfflineStore.open(path)) as store:
                    answer = read_disk_copy(store, partition_of(key, config.partitions), key)
            except StorageError as error:  # The cause may be temporary, so this is not cached.
                return CopyAnswer(error=error.message)
            self._last_reads[node] = (read, answer)
        return answer

    def records(
        self, config: ClusterConfig, node: str, request: RecordsRequest
    ) -> Iterator[RecordsAnswer]:
        """Yield the requested page and all later ones. Raises `UnavailableError`."""
        try:
            store = OfflineStore.open(self._directory.node(node))
        except StorageError as error:
            raise UnavailableError(
                f"the files of {node} are unreadable: {error.message}",
                hint="see `kvctl help disks`",
            ) from error
        with closing(store):
            while True:
                page = read_page(store, request, config.partitions, time.time_ns() // 1_000_000)
                yield page
                if page.next is None:
                    return
                request = RecordsRequest(request.prefix, page.next)
