"""Machines that note what is done to them, and what is asked of them, as steps of the lab.

People read them beside a violation, and the lab repeats them (`in_lab`).
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, NamedTuple

from kvctl.lab.steps.in_flight import quote_arg
from kvctl.sim.memory_storage import DiskImage
from kvctl.sim.network import Link
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.context_token import decode_token
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.protocol.admin_messages import NewMember
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientRequest, PutKind
from tests.simulation.world.checked_hosts import JudgedHosts

JUST_BEFORE_S = 1e-6


class Deed(NamedTuple):
    """Something that was done."""

    at_s: float
    line: str
    """The step of the lab."""
    key: str = ""
    """What a client asked for."""
    frame: int = 0
    """The number of the frame in which a request came."""


class NotedHosts(JudgedHosts):
    """All machines of a cluster, and what befell them."""

    def __init__(self, config: ClusterConfig, *more: Any, **options: Any) -> None:
        self.deeds: list[Deed] = []
        self._boots: dict[str, int] = {}
        self._frames = 0
        self._attempted: set[tuple[int, int]] = set()
        super().__init__(config, *more, **options)

    def note(self, line: str, *, ago_s: float = 0.0, key: str = "") -> None:
        """Note a step, or what the lab has no step for, after a #."""
        self.deeds.append(Deed(self.time.time_s - ago_s, line, key, self._frames if key else 0))

    def who_asked(self, request_id: int) -> str:
        """The name of a client."""
        raise NotImplementedError

    # ------------------------------------------------------------ what clients do

    def send(self, via: str, *requests: ClientRequest) -> None:
        self._frames += 1
        for request in requests if self.hosts[via].node is not None else ():
            if isinstance(request, ClientPut | ClientGet):
                left_ms = max(1, request.deadline_ms - self.wall_ms)
                who = f"--via {via} --as {self.who_asked(request.id)}"
                line = f"{self._step_of(request)} {who} --timeout {left_ms}ms"
                self.note(line, key=request.key.decode())
        super().send(via, *requests)

    def _step_of(self, request: ClientPut | ClientGet) -> str:
        """A request as somebody would type it."""
        key = quote_arg(request.key.decode())
        if isinstance(request, ClientGet):
            repair = " --repair blocking" if request.repair else ""
            return f"get {key} -r {_count(request.r)}{repair}"
        if (request.client, request.sequence) in self._attempted:
            return "retry"
        self._attempted.add((request.client, request.sequence))
        what = (
            f"del {key}"
            if request.value is None
            else f"put {key} {quote_arg(request.value.decode())}"
        )
        if request.kind == PutKind.CONTEXT:
            seen = decode_token(request.context, cluster_id="simulation", key=request.key)
            what += " --blind" if seen == EMPTY_CONTEXT else " --context"
        elif request.kind == PutKind.BLIND:
            what += " --blind"
        return f"{what} -w {_count(request.w)}"

    # ------------------------------------------------------------ what the nemesis does

    def set_cuts(self, links: set[Link]) -> None:
        """Lose all that is sent on these links from now on, and on no others."""
        if links != self.network.cut:
            self.note("heal")
            if links:
                self.note(f"cut {' '.join(f'{one}>{other}' for one, other in sorted(links))}")
        self.network.cut.clear()
        self.network.cut.update(links)

    def on_change(self, joining: Collection[NewMember], leaving: Collection[str]) -> None:
        """The members are asked to change, by one node or by one for another."""
        if leaving:
            for name in leaving:
                self.note(f"{'replace' if joining else 'remove'} {name}")
        else:
            for one in joining:
                self.note(f"add {one.name}" + (f" --dc {one.center}" if one.center else ""))

    def start(self, name: str) -> None:
        boots = self.hosts[name].boots
        if self.hosts[name].start_count:
            self.note(f"{'restart' if boots == self._boots[name] else 'reboot'} {name}")
        self._boots[name] = boots
        super().start(name)

    def wipe(self, name: str) -> None:
        self.note(f"wipe {name}")
        super().wipe(name)

    def snapshot_disk(self, name: str) -> DiskImage:
        self.note(f"backup {name}")
        return super().snapshot_disk(name)

    def restore(self, name: str, image: DiskImage) -> None:
        self.note(f"restore {name}")
        super().restore(name, image)

    def set_full(self, name: str, is_full: bool) -> None:
        """A disk takes no writes, or has room again."""
        storage = self.hosts[name].storage
        if storage.full != is_full:
            storage.full = is_full
            self.note(f"disk {name} {'full' if is_full else 'free'}")

    def set_clock(self, name: str, ahead_ms: int) -> None:
        """The wall clock of a machine is so far off."""
        host = self.hosts[name]
        if host.wall_ahead_ms != ahead_ms:
            host.wall_ahead_ms = ahead_ms
            offset = f" {abs(ahead_ms)}ms" if ahead_ms else ""
            self.note(f"clock {name}{offset}{' --behind' if ahead_ms < 0 else ''}")

    def set_slow(self, name: str, turn_s: float) -> None:
        """Each turn of a node takes so long."""
        host = self.hosts[name]
        if host.turn_s != turn_s:
            host.turn_s = turn_s
            self.note(f"slow {name} {turn_s * 1000:.1f}ms" if turn_s else f"slow {name}")

    def corrupt_record(self, name: str, key: bytes) -> None:
        self.note(f"damage {name} {quote_arg(key.decode())}")
        super().corrupt_record(name, key)

    def pause(self, name: str) -> None:
        self.note(f"pause {name}")
        super().pause(name)

    def resume(self, name: str) -> None:
        self.note(f"resume {name}")
        super().resume(name)

    def on_exit(self, name: str, reason: str) -> None:
        """Who dies in a turn was told so before what began that turn."""
        moment = next((word for said, word in _MOMENTS.items() if said in reason), "")
        self.note(f"crash {name} {moment}".rstrip(), ago_s=JUST_BEFORE_S if moment else 0.0)
        super().on_exit(name, reason)


_MOMENTS = {
    "before its commit": "--before-store",
    "ended:": "--before-store",
    "before sending": "--before-answer",
    "amid sending": "--before-answer",
}
"""When a node died → how the lab says it. Who dies amid sending has told nobody there."""


def _count(number: int) -> str:
    """R or W, which may be a level."""
    return str(number) if number >= 0 else ConsistencyLevel(number).name.lower()
