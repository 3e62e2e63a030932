"""Simulated hosts that record faults and client requests as lab steps.

The steps are printed with a violation, and `lab_export` replays them.
"""

import random
from typing import Any, NamedTuple

from kvctl.extensions.lab.steps.in_flight import quote_arg
from kvctl.extensions.simulated_cluster.hosts import CrashMoment, ExitReason
from kvctl.extensions.simulated_cluster.memory_storage import DiskImage
from kvctl.extensions.simulated_cluster.network import Link
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.context_token import decode_token
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import StorageError
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, PutKind
from tests.simulation.world.checked_hosts import CheckedHosts
from tests.simulation.world.keys import Kind, kind_of

JUST_BEFORE_S = 1e-6


class RecordedStep(NamedTuple):
    """A fault, operator action or client request, and when it occurred."""

    at_s: float
    line: str
    """The step in lab syntax."""
    key: str = ""
    """The key, if the step is a client request."""
    frame: int = 0
    """The number of the frame that carried the request."""


class RecordingHosts(CheckedHosts):
    """The hosts of a cluster, with a log of the steps applied to them."""

    def __init__(self, config: ClusterConfig, *more: Any, **options: Any) -> None:
        self.steps: list[RecordedStep] = []
        self._boots: dict[str, int] = {}
        self._frames = 0
        self._last_frame: tuple[str, str, float] | None = None
        self._attempted: set[tuple[int, int]] = set()
        super().__init__(config, *more, **options)

    def record_step(self, line: str, *, ago_s: float = 0.0, key: str = "") -> None:
        """Record a step. Events that have no lab step are recorded as `#` comments."""
        self.steps.append(
            RecordedStep(self.time.time_s - ago_s, line, key, self._frames if key else 0)
        )

    # ------------------------------------------------------------ Client requests

    def record_request(self, client: str, via: str, request: ClientPut | ClientGet) -> None:
        """Record the arrival of a request. The lab can replay only those for plain values."""
        frame = client, via, self.time.time_s
        self._frames += frame != self._last_frame
        self._last_frame = frame
        left_ms = max(1, request.deadline_ms - self.wall_ms)
        is_restore = isinstance(request, ClientPut) and request.kind == PutKind.RESTORE
        is_plain = kind_of(request.key) is Kind.PLAIN and not is_restore
        step = self._format_step(request) if is_plain else f"# {request}"
        flags = f"--via {via} --as {client} --timeout {left_ms}ms"
        self.record_step(f"{step} {flags}", key=request.key.decode())

    def _format_step(self, request: ClientPut | ClientGet) -> str:
        """Format a request as a lab step."""
        key = quote_arg(request.key.decode())
        if isinstance(request, ClientGet):
            repair = " --repair blocking" if request.repair else ""
            return f"get {key} -r {_format_quorum(request.r or self.config.quorum.r)}{repair}"
        if (request.client, request.sequence) in self._attempted:
            return "retry"
        self._attempted.add((request.client, request.sequence))
        command = (
            f"del {key}"
            if request.value is None
            else f"put {key} {quote_arg(request.value.decode())}"
        )
        if request.kind == PutKind.CONTEXT:
            seen = decode_token(request.context, cluster_id=self.config.cluster_id, key=request.key)
            command += " --blind" if seen == EMPTY_CONTEXT else " --context"
        elif request.kind == PutKind.BLIND:
            command += " --blind"
        if request.expires_ms is not None:
            command += f" --ttl {max(1, request.expires_ms - self.wall_ms)}ms"
        return f"{command} -w {_format_quorum(request.w or self.config.quorum.w)}"

    # ------------------------------------------------------------ Faults

    def set_cuts(self, links: set[Link]) -> None:
        """Cut exactly these links, and heal all others."""
        if links != self.network.cut:
            self.record_step("heal")
            if links:
                self.record_step(
                    f"cut {' '.join(f'{sender}>{receiver}' for sender, receiver in sorted(links))}"
                )
        self.network.cut.clear()
        self.network.cut.update(links)

    def start(self, name: str) -> None:
        boots = self.hosts[name].boots
        if self.hosts[name].start_count:
            self.record_step(f"{'restart' if boots == self._boots[name] else 'reboot'} {name}")
        self._boots[name] = boots
        super().start(name)

    def wipe(self, name: str) -> None:
        self.record_step(f"wipe {name}")
        super().wipe(name)

    def snapshot_disk(self, name: str) -> DiskImage:
        self.record_step(f"backup {name}")
        return super().snapshot_disk(name)

    def restore(self, name: str, image: DiskImage) -> None:
        self.record_step(f"restore {name}")
        super().restore(name, image)

    def cut_power(self, rng: random.Random) -> None:
        """Crash every host. A disk that tracks its unsynced commits loses any number of them."""
        self.record_step("# power failure")
        for name, host in self.hosts.items():
            if host.storage.has_begun_commit and rng.random() < 0.25:
                self.kill(name)  # The disk finished just in time.
            self.power_off(name)
            if (images := host.storage.unsynced) and (lost := rng.randint(0, len(images))):
                self.record_step(f"# {name} loses its last {lost} commits")
                host.storage.restore(images[-lost])
                self._on_replaced(name)
            host.storage.write_back()

    def mistake_for_copy(self, name: str) -> None:
        """Make a stopped node take its disk for an old copy. The oracle excuses no loss."""
        self.record_step(f"# false alarm on {name}")
        self.hosts[name].disk_was_restored = True

    def set_full(self, name: str, is_full: bool) -> None:
        """Mark a disk as full, or free it again."""
        storage = self.hosts[name].storage
        if storage.full != is_full:
            storage.full = is_full
            self.record_step(f"disk {name} {'full' if is_full else 'free'}")

    def set_clock(self, name: str, ahead_ms: int) -> None:
        """Set the offset of a host's wall clock."""
        host = self.hosts[name]
        if host.wall_ahead_ms != ahead_ms:
            host.wall_ahead_ms = ahead_ms
            offset = f" {abs(ahead_ms)}ms" if ahead_ms else ""
            self.record_step(f"clock {name}{offset}{' --behind' if ahead_ms < 0 else ''}")

    def suspend_machine(self, duration_ms: int) -> None:
        self.record_step(f"# the machine sleeps for {duration_ms} ms")
        super().suspend_machine(duration_ms)

    def set_slow(self, name: str, turn_s: float) -> None:
        """Set the duration of each of a node's turns."""
        host = self.hosts[name]
        if host.turn_s != turn_s:
            host.turn_s = turn_s
            self.record_step(f"slow {name} {turn_s * 1000:.1f}ms" if turn_s else f"slow {name}")

    def corrupt_record(self, name: str, key: bytes) -> None:
        self.record_step(f"damage {name} {quote_arg(key.decode())}")
        super().corrupt_record(name, key)

    def pause(self, name: str) -> None:
        self.record_step(f"pause {name}")
        super().pause(name)

    def resume(self, name: str) -> None:
        self.record_step(f"resume {name}")
        super().resume(name)

    def on_exit(self, name: str, reason: ExitReason) -> None:
        """Record a crash. A mid-turn crash is backdated to precede the step that began the turn."""
        crash_flag = _CRASH_FLAGS.get(
            StorageError if isinstance(reason, StorageError) else reason, ""
        )
        self.record_step(
            f"crash {name} {crash_flag}".rstrip(), ago_s=JUST_BEFORE_S if crash_flag else 0.0
        )
        super().on_exit(name, reason)


_CRASH_FLAGS: dict[object, str] = {
    CrashMoment.BEFORE_COMMIT: "--before-store",
    StorageError: "--before-store",
    CrashMoment.BEFORE_SEND: "--before-answer",
    CrashMoment.BEFORE_SYNC: "--before-answer",
    CrashMoment.AMID_SENDING: "--before-answer",
    CrashMoment.SYNC_FAILS: "--before-answer",
    CrashMoment.POWER_FAILS: "--before-answer",
}
"""The lab flag for each exit reason. The lab approximates a partial send by sending nothing."""


def _format_quorum(number: int) -> str:
    """Format R or W, which may be a consistency level."""
    return str(number) if number >= 0 else ConsistencyLevel(number).name.lower()
