"""Setting and lifting the faults of one node: by command, by file, and by the clock.

    kvctl ──fault_set, fault_lift──▶ FaultControl ──▶ LinkFaults (what they do)
                                        │    ▲
                            writes      ▼    │ looks, once a second
                                      faults.json ◀── kvctl, while the node does not answer
    wall clock ──expires_ms──▶ lifted

`faults.json` in the node's directory always has the faults in force. The node writes it before it
answers a command, reads it at the start, and checks it once a second and before each command. So
faults survive `kill -9`, faults of a stopped or paused node can be changed as well, and deleting
the file lifts all faults.

A damaged file is renamed with a warning, and the node serves without faults.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable, Iterable, Sequence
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
from kvctl_node.protocol.link_fault import FAULTS_MAX, LinkFault, decode_faults, encode_faults
from kvctl_node.runtime.faults.link_faults import LinkFaults

LOOK_INTERVAL_S = 1.0

logger = logging.getLogger(__name__)

Stamp = tuple[int, int, int] | None
"""What tells one version of the file from another; None: there is none."""


class FaultControl:
    """The faults in force at one node, kept in its directory."""

    def __init__(
        self, faults: LinkFaults, node: str, home: Path, *, record: Callable[..., None]
    ) -> None:
        """`record(kind, **fields)` takes events. Nothing is in force before `load`."""
        self._faults = faults
        self._node = node
        self._path = home / FAULTS_FILE
        self._record = record
        self._stamp: Stamp = None
        self._look_s = 0.0
        self._expiry_s = math.inf

    # ------------------------------------------------------------ commands

    def register(self, admin: AdminCommands) -> None:
        """Offer `fault_set`, `fault_lift` and `faults`."""
        admin.register(FAULT_SET, self.on_set_command)
        admin.register(FAULT_LIFT, self.on_lift_command)
        admin.register(FAULTS, self.on_list_command)

    def on_set_command(self, wanted: LinkFault, now: Instant) -> FaultsAnswer:
        """Set a fault: in force and on disk when answered. One of its id is replaced, and its hits
        go on.

        Raises `InvalidRequestError`, or `StorageError` if it cannot be kept.
        """
        self._reload_if_changed()
        wanted.validate()
        fault = wanted.at(self._node)
        if not fault.links:
            raise InvalidRequestError(
                f"fault {fault.id} does not affect any link to or from {self._node}"
            )
        others = [one for one in self._faults.reports() if one.id != fault.id]
        if len(others) >= FAULTS_MAX:
            raise InvalidRequestError(
                f"{self._node} already has the maximum of {FAULTS_MAX} faults",
                hint="run `kvctl heal` to remove them",
            )
        faults = self._counted([*others, fault])
        self._save(faults)
        self._put_in_force(faults, "command")
        return FaultsAnswer((faults[-1],))

    def on_lift_command(self, arguments: LiftRequest, now: Instant) -> LiftedAnswer:
        """Lift one fault or all: lifted when answered, with the last hits.

        Raises `StorageError` if they would be back after a restart.
        """
        self._reload_if_changed()
        left = [one for one in self._faults.reports() if arguments.id not in ("", one.id)]
        lifted = self._put_in_force(left, "command")
        self._save(
            left, hint="heal the faults again; they are inactive but would return after a restart"
        )
        return LiftedAnswer(lifted)

    def on_list_command(self, arguments: NoArguments, now: Instant) -> FaultsAnswer:
        """Every fault in force and its hits at this node."""
        self._reload_if_changed()
        return FaultsAnswer(tuple(self._faults.reports()))

    # ------------------------------------------------------------ time

    def on_tick(self, now: Instant) -> None:
        """Follow the file, and lift what has expired."""
        if now.monotonic_s >= self._look_s:
            self._look_s = now.monotonic_s + LOOK_INTERVAL_S
            self._reload_if_changed()
        if self._next_expiry_ms() <= now.wall_ms:
            left = [one for one in self._faults.reports() if _expiry_ms(one) > now.wall_ms]
            self._put_in_force(left, "expired")
            self._save_if_possible()
        self._expiry_s = now.monotonic_s + (self._next_expiry_ms() - now.wall_ms) / 1000

    def next_s(self) -> float:
        """When a fault expires, on the monotonic clock, as of the last tick."""
        return self._expiry_s

    def _next_expiry_ms(self) -> float:
        return min(map(_expiry_ms, self._faults.reports()), default=math.inf)

    # ------------------------------------------------------------ the file

    def load(self) -> None:
        """Put in force what the file says, and nothing else."""
        self._stamp = _stamp_of(self._path)
        wanted = [fault.at(self._node) for fault in self._read()]
        in_force = [fault for fault in wanted if fault.links][:FAULTS_MAX]
        self._put_in_force(self._counted(in_force), "file")

    def _reload_if_changed(self) -> None:
        """Apply changes made to the file during a pause, so that a save cannot overwrite them."""
        if _stamp_of(self._path) != self._stamp:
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
            self._stamp = None
            return ()

    def _save(self, faults: Sequence[LinkFault], hint: str = "") -> None:
        """Replace the file atomically; no faults, no file. Raises `StorageError`."""
        draft = self._path.with_name(f".{self._path.name}.node")
        try:
            if faults:
                draft.write_bytes(encode_faults(faults))
                draft.replace(self._path)
            else:
                self._path.unlink(missing_ok=True)
        except OSError as error:
            message = f"cannot write {self._path.name}: {error.strerror}"
            raise StorageError(message, hint) from error
        self._stamp = _stamp_of(self._path)

    def _save_if_possible(self) -> None:
        try:
            self._save(self._faults.reports())
        except StorageError as error:
            # What the file still says has expired, or differs in hits only: it does no harm.
            logger.warning("%s", error.message)

    def close(self) -> None:
        """Keep the hits counted since the last change."""
        if self._faults.active and _stamp_of(self._path) == self._stamp:
            self._save_if_possible()

    # ------------------------------------------------------------ in force

    def _counted(self, wanted: Iterable[LinkFault]) -> list[LinkFault]:
        """These faults with what those in force have hit so far."""
        hits = {fault.id: fault.hits for fault in self._faults.reports()}
        return [
            msgspec.structs.replace(fault, hits=hits.get(fault.id, fault.hits)) for fault in wanted
        ]

    def _put_in_force(self, wanted: Sequence[LinkFault], by: str) -> tuple[LinkFault, ...]:
        """These faults and no others; tells what that changes, and returns those that it lifts."""
        known = {fault.id: fault for fault in self._faults.reports()}
        ids = {fault.id for fault in wanted}
        lifted = tuple(fault for fault in known.values() if fault.id not in ids)
        self._faults.put_in_force(wanted)
        for fault in lifted:
            self._record(
                "fault_lifted", fault=fault.id, fault_kind=fault.kind, hits=fault.hits, by=by
            )
        for fault in wanted:
            if fault != known.get(fault.id):
                self._record(
                    "fault_set",
                    fault=fault.id,
                    fault_kind=fault.kind,
                    links=[f"{sender}>{receiver}" for sender, receiver in fault.links],
                    expires_ms=fault.expires_ms,
                )
        return lifted


def _expiry_ms(fault: LinkFault) -> float:
    return math.inf if fault.expires_ms is None else fault.expires_ms


def _stamp_of(path: Path) -> Stamp:
    try:
        found = path.stat()
    except OSError:
        return None
    return found.st_mtime_ns, found.st_ino, found.st_size
