"""Setting and removing a node's faults, by admin command, by file, or on expiry.

    kvctl ──fault_set, fault_lift──▶ FaultControl ──▶ LinkFaults, HostFaults (apply them)
                                        │    ▲
                            writes      ▼    │ polls once a second
                                      faults.json ◀── kvctl, if the node does not respond
    wall clock ──expires_ms──▶ removed

`faults.json` in the node's directory always lists the active faults. The node writes it before
replying to a command, reads it at startup, and checks it for changes once a second and before each
command. As a result, faults survive `kill -9`, the faults of a stopped or paused node can be
changed, and deleting the file removes all faults.

Faults expire by the operating system's clock, so a clock fault never changes when one ends.

A corrupt file is renamed with a warning, and the node continues without faults.
"""

import logging
import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

import msgspec

from kvctl_node.config.node_layout import FAULTS_FILE
from kvctl_node.errors import InvalidRequestError, StorageError
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.protocol.admin_messages import (
    FAULT_LIFT,
    FAULT_SET,
    FAULTS,
    FaultsAnswer,
    LiftedAnswer,
    LiftRequest,
    NoArguments,
)
from kvctl_node.protocol.events import FaultLifted, FaultSet, NodeEvent
from kvctl_node.protocol.link_fault import FAULTS_MAX, LinkFault, decode_faults, encode_faults
from kvctl_node.runtime.faults.host_faults import HostFaults
from kvctl_node.runtime.faults.link_faults import LinkFaults
from kvctl_node.storage.disk import durable_file

FILE_POLL_INTERVAL_S = 1.0

logger = logging.getLogger(__name__)

FileVersion = tuple[int, int, int] | None
"""(mtime, inode, size), which changes whenever the file does. None if the file does not exist."""


class FaultControl:
    """Manager of a node's active faults, which it persists in the node's directory."""

    def __init__(
        self,
        faults: LinkFaults,
        node: str,
        home: Path,
        *,
        host: HostFaults,
        record: Callable[[NodeEvent], None],
        on_link_healed: Callable[[str, Instant], None],
    ) -> None:
        """Create the manager. No fault is active until `load` is called.

        The `record` callback emits an event. `on_link_healed` receives each peer
        whose link has had a fault removed, and is no longer cut.
        """
        self._faults = faults
        self._host = host
        self._node = node
        self._path = home / FAULTS_FILE
        self._record = record
        self._on_link_healed = on_link_healed
        self._healed_ends: set[str] = set()
        """The ends of the links whose faults have been removed since the last tick."""
        self._loaded_version: FileVersion = None
        self._next_poll_s = 0.0
        self._expiry_s = math.inf

    # ------------------------------------------------------------ commands

    def register(self, admin: AdminCommands) -> None:
        """Register the `fault_set`, `fault_lift` and `faults` admin commands."""
        admin.register(FAULT_SET, self.on_set_command)
        admin.register(FAULT_LIFT, self.on_lift_command)
        admin.register(FAULTS, self.on_list_command)

    def on_set_command(self, requested: LinkFault, now: Instant) -> FaultsAnswer:
        """Persist and activate a fault before replying.

        A fault with the same ID is replaced, and its hit count carries over. Raises
        `InvalidRequestError`, or `StorageError` if the fault cannot be saved.
        """
        self._reload_if_changed()
        requested.validate()
        fault = requested.at(self._node)
        if not fault.touches(self._node):
            raise InvalidRequestError(
                f"fault {fault.id} does not affect any link to or from {self._node}"
            )
        others = [existing for existing in self._faults.reports() if existing.id != fault.id]
        if len(others) >= FAULTS_MAX:
            raise InvalidRequestError(
                f"{self._node} already has the maximum of {FAULTS_MAX} faults",
                hint="run `kvctl heal` to remove them",
            )
        faults = self._with_current_hits([*others, fault])
        self._save(faults)
        self._activate(faults, "command")
        self._host.exempt_current_turn(fault.id)
        return FaultsAnswer.listing(faults[-1:])

    def on_lift_command(self, arguments: LiftRequest, now: Instant) -> LiftedAnswer:
        """Remove one fault, or all if no ID is given, and return them with their final hit counts.

        Raises `StorageError` if the change cannot be saved, because the faults would return after a
        restart.
        """
        self._reload_if_changed()
        remaining = [
            fault for fault in self._faults.reports() if arguments.id not in ("", fault.id)
        ]
        removed = self._activate(remaining, "command")
        self._save(
            remaining,
            hint="run `kvctl heal` again; the faults are inactive, but would return after a "
            "restart",
        )
        return LiftedAnswer(removed)

    def on_list_command(self, arguments: NoArguments, now: Instant) -> FaultsAnswer:
        """Return every active fault with its hit count on this node."""
        self._reload_if_changed()
        return FaultsAnswer.listing(self._faults.reports())

    # ------------------------------------------------------------ timers

    def on_tick(self, now: Instant) -> None:
        """Reload the file if it has changed, remove expired faults, and report healed links."""
        if now.monotonic_s >= self._next_poll_s:
            self._next_poll_s = now.monotonic_s + FILE_POLL_INTERVAL_S
            self._reload_if_changed()
        wall_ms = self._host.unskewed_ms()
        if self._next_expiry_ms() <= wall_ms:
            remaining = [fault for fault in self._faults.reports() if _expiry_ms(fault) > wall_ms]
            self._activate(remaining, "expired")
            self._save_if_possible()
        self._expiry_s = now.monotonic_s + (self._next_expiry_ms() - wall_ms) / 1000
        if self._healed_ends:
            still_cut = self._faults.cut_peers(including_hidden=True)
            for peer in sorted(self._healed_ends - {self._node, *still_cut}):
                self._on_link_healed(peer, now)
            self._healed_ends.clear()

    def next_s(self) -> float:
        """Return the monotonic time at which the next fault expires, as of the last tick."""
        return self._expiry_s

    def _next_expiry_ms(self) -> float:
        return min(map(_expiry_ms, self._faults.reports()), default=math.inf)

    # ------------------------------------------------------------ persistence

    def load(self) -> None:
        """Replace the active faults with those in the file."""
        self._loaded_version = _file_version(self._path)
        saved = [fault.at(self._node) for fault in self._read()]
        applicable = [fault for fault in saved if fault.touches(self._node)][:FAULTS_MAX]
        self._activate(self._with_current_hits(applicable), "file")

    def _reload_if_changed(self) -> None:
        """Apply any changes made to the file while the node was paused.

        The next save would otherwise overwrite them.
        """
        if _file_version(self._path) != self._loaded_version:
            self.load()

    def _read(self) -> tuple[LinkFault, ...]:
        try:
            return decode_faults(self._path.read_bytes())
        except FileNotFoundError:
            return ()
        except OSError as error:
            logger.warning("cannot read %s: %s", self._path.name, error.strerror)
            return ()
        except InvalidRequestError as error:
            aside = self._path.with_suffix(".damaged")
            logger.warning(
                "renamed unreadable %s to %s: %s", self._path.name, aside.name, error.message
            )
            self._path.replace(aside)
            self._loaded_version = None
            return ()

    def _save(self, faults: Sequence[LinkFault], hint: str = "") -> None:
        """Replace the file atomically, or delete it if `faults` is empty. Raises `StorageError`."""
        try:
            if faults:
                durable_file.write_file(self._path, encode_faults(faults))
            else:
                durable_file.remove_file(self._path)
        except OSError as error:
            message = f"cannot write {self._path.name}: {error.strerror}"
            raise StorageError(message, hint) from error
        self._loaded_version = _file_version(self._path)

    def _save_if_possible(self) -> None:
        try:
            self._save(self._faults.reports())
        except StorageError as error:
            # This is harmless: the old file differs only in expired faults and hit counts.
            logger.warning("%s", error.message)

    def close(self) -> None:
        """Save the hit counts, unless the file has been changed externally."""
        if self._faults.active and _file_version(self._path) == self._loaded_version:
            self._save_if_possible()

    # ------------------------------------------------------------ activation

    def _with_current_hits(self, faults: Iterable[LinkFault]) -> list[LinkFault]:
        """Return the faults, with hit counts carried over from active faults with the same IDs."""
        hits = {fault.id: fault.hits for fault in self._faults.reports()}
        return [
            msgspec.structs.replace(fault, hits=hits.get(fault.id, fault.hits)) for fault in faults
        ]

    def _activate(self, faults: Sequence[LinkFault], by: str) -> tuple[LinkFault, ...]:
        """Replace the active faults, emit an event per change, and return the removed faults."""
        previous = {fault.id: fault for fault in self._faults.reports()}
        ids = {fault.id for fault in faults}
        removed = tuple(fault for fault in previous.values() if fault.id not in ids)
        active, wall_ms = self._faults.activate(faults), self._host.unskewed_ms()
        # A skew that expired while the node was down must not apply until the first tick.
        self._host.activate([each for each in active if _expiry_ms(each.fault) > wall_ms])
        for fault in removed:
            self._healed_ends.update(*fault.node_links)
        self._record_changes(previous, {fault.id: fault for fault in faults}, by)
        return tuple(fault.revealed() for fault in removed)

    def _record_changes(
        self, before: Mapping[str, LinkFault], after: Mapping[str, LinkFault], by: str
    ) -> None:
        """Emit an event per change. A hidden fault has none until it is revealed or removed."""
        for old in before.values():
            new = after.get(old.id)
            if old.hidden and not (new and new.hidden):
                self._record(FaultSet(old))
            if new is None:
                self._record(FaultLifted(fault=old.id, fault_kind=old.kind, hits=old.hits, by=by))
        reported = {fault.revealed() for fault in before.values()}
        for new in after.values():
            if not new.hidden and new not in reported:
                self._record(FaultSet(new))


def _expiry_ms(fault: LinkFault) -> float:
    return math.inf if fault.expires_ms is None else fault.expires_ms


def _file_version(path: Path) -> FileVersion:
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_mtime_ns, status.st_ino, status.st_size
