"""A whole cluster of real `Node` objects in one process, on a virtual clock and network.

Messages pass through the real codec and arrive after a delay drawn from the seed. Every delivery is
a turn: handle, commit, send, in the order the runtime keeps. A link can be cut in one direction, a
node can be killed (losing what it had not committed) and restarted on the same storage, or paused.
The same seed gives the same run.

It is a quiet world, in which one thing is broken at a time. The simulation breaks everything at
once on the same machines.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from itertools import count
from typing import Any, TypeVar

import msgspec

from kvctl.client.request import Place
from kvctl.client.topology import ClusterMap, map_from_description
from kvctl.sim.hosts import VirtualHosts
from kvctl_node.config import (
    ClusterConfig,
    LimitsConfig,
    NodeSpec,
    QuorumConfig,
    RepairConfig,
    TimingConfig,
    TracingConfig,
)
from kvctl_node.config.data_centers import majority, usual_replicas
from kvctl_node.errors import ERROR_BY_FAILURE
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import CHANGE, AdminCommand, PlanAnswer
from kvctl_node.protocol.client_messages import (
    AdminDone,
    ClientAdmin,
    ClientDescribe,
    ClientGet,
    ClientPut,
    ClientReply,
    ClientScan,
    ClientSetQuorum,
    Description,
    Failed,
    PutKind,
    ScanDone,
)
from kvctl_node.protocol.peer_messages import PeerMessage

Answer = TypeVar("Answer")
Reply = TypeVar("Reply")


def done(reply: ClientReply, kind: type[Reply]) -> Reply:
    """An answer of this kind. Raises what the node refuses with."""
    if isinstance(reply, Failed):
        raise ERROR_BY_FAILURE[reply.kind](reply.message, reply.hint)
    assert isinstance(reply, kind)
    return reply


class VirtualCluster(VirtualHosts):
    """Nodes n1..nN under virtual time. Times are seconds since the start of the run."""

    def __init__(
        self,
        nodes: int = 3,
        *,
        n: int | None = None,
        r: int = 2,
        w: int = 2,
        mode: str = "strict",
        seed: int = 0,
        limits: LimitsConfig | None = None,
        timing: TimingConfig | None = None,
        repair: RepairConfig | None = None,
        partitions: int = 64,
        latency_s: tuple[float, float] = (0.0005, 0.002),
        dc: str = "",
        replicas: dict[str, int] | None = None,
        traces_one_in: int = 0,
        config: ClusterConfig | None = None,
    ) -> None:
        """`dc`: the data center of each node in turn, a letter each, as in `aaabbb`; N, R and W
        then follow from `replicas`. `config`: a whole configuration, in the place of all else but
        `seed` and `latency_s`."""
        if dc:
            replicas = replicas or usual_replicas(dc)
            nodes, n = len(dc), sum(replicas.values())
            r = w = majority(n)
        config = config or ClusterConfig(
            nodes=tuple(
                NodeSpec(f"n{index + 1}", dc=dc[index : index + 1]) for index in range(nodes)
            ),
            replicas=replicas or {},
            quorum=QuorumConfig(n or min(3, nodes), r, w, mode),
            partitions=partitions,
            cluster_id="virtual",
            limits=limits or LimitsConfig(),
            timing=timing or TimingConfig(),
            repair=repair or RepairConfig(),
            tracing=TracingConfig(one_in=traces_one_in),
        )
        super().__init__(config, random.Random(seed), latency_s=latency_s)
        self.replies: dict[int, ClientReply] = {}
        self._ids = count(1)
        for name in self.hosts:
            self.start(name)
        self.run_for(0.1)

    # ------------------------------------------------------------ time

    @property
    def time_s(self) -> float:
        """Seconds since the start of the run."""
        return self.time.time_s

    @property
    def now(self) -> Instant:
        """The virtual instant, by a clock that is right: that of clients."""
        return Instant(self.time_s, self.wall_ms)

    def run_for(self, seconds: float) -> None:
        """Let virtual time pass."""
        self.time.run_until(lambda: False, seconds)

    def run_until(self, condition: Callable[[], bool], seconds: float = 30.0) -> bool:
        """Run until the condition holds; False when `seconds` of virtual time went by first."""
        return self.time.run_until(condition, seconds)

    # ------------------------------------------------------------ links

    @property
    def cut(self) -> set[tuple[str, str]]:
        """Directed links on which every message is lost; the connection itself stays up."""
        return self.network.cut

    @property
    def latency_s(self) -> tuple[float, float]:
        """Bounds of the delay of a frame."""
        return self.network.latency_s

    @latency_s.setter
    def latency_s(self, bounds_s: tuple[float, float]) -> None:
        self.network.latency_s = bounds_s

    @property
    def tap(self) -> Callable[[str, str, PeerMessage], bool] | None:
        """Sees every message (sender, receiver, message); False loses it."""
        return self.network.tap

    @tap.setter
    def tap(self, tap: Callable[[str, str, PeerMessage], bool] | None) -> None:
        self.network.tap = tap

    def isolate(self, group: Iterable[str]) -> None:
        """Cut all links between the group and the rest, both ways."""
        inside = set(group)
        for left in self.hosts:
            for right in self.hosts:
                if (left in inside) != (right in inside):
                    self.network.cut.add((left, right))

    def heal(self) -> None:
        """Lift all cuts."""
        self.network.cut.clear()

    # ------------------------------------------------------------ clients

    def on_reply(self, name: str, reply: ClientReply) -> None:
        super().on_reply(name, reply)
        self.replies[reply.id] = reply

    def answer(self, request_id: int, seconds: float = 10.0) -> ClientReply:
        """Wait for the answer to a request."""
        assert self.run_until(lambda: request_id in self.replies, seconds), "no answer"
        return self.replies[request_id]

    def put_request(
        self,
        key: str,
        value: str | None,
        *,
        kind: PutKind = PutKind.OVERWRITE,
        context: bytes = b"",
        w: int = 0,
        client: int = 1,
        sequence: int | None = None,
        attempt: int = 0,
        may_forward: bool = True,
        timeout_s: float = 5.0,
    ) -> ClientPut:
        """A put of this very moment."""
        number = next(self._ids)
        return ClientPut(
            id=number,
            key=key.encode(),
            value=None if value is None else value.encode(),
            kind=kind,
            deadline_ms=self.now.wall_ms + int(timeout_s * 1000),
            client=client,
            sequence=number if sequence is None else sequence,
            started_ms=self.now.wall_ms,
            attempt=attempt,
            may_forward=may_forward,
            context=context,
            w=w,
        )

    def get_request(
        self, key: str, *, r: int = 0, repair: int = 0, lists: bool = False
    ) -> ClientGet:
        """A get of this very moment."""
        return ClientGet(
            next(self._ids), key.encode(), self._deadline_ms(), r=r, repair=repair, lists=lists
        )

    def _deadline_ms(self) -> int:
        return self.now.wall_ms + 5000

    def put(self, via: str, key: str, value: str | None, **options: object) -> ClientReply:
        """Put and wait for the answer."""
        request = self.put_request(key, value, **options)  # type: ignore[arg-type]
        self.send(via, request)
        return self.answer(request.id)

    def get(self, via: str, key: str, **options: int) -> ClientReply:
        """Get and wait for the answer."""
        request = self.get_request(key, **options)  # type: ignore[arg-type]
        self.send(via, request)
        return self.answer(request.id)

    def scan(
        self, via: str, place: Place = (0, b""), *, limit: int = 64, prefix: str = "", **more: int
    ) -> ClientReply:
        """One page, from a place on. `more`: fields of a `ClientScan`."""
        number = next(self._ids)
        begin = (number, *place, prefix.encode(), limit, self._deadline_ms())
        self.send(via, ClientScan(*begin, **more))  # type: ignore[arg-type]
        return self.answer(number)

    def page(self, via: str, place: Place, *, prefix: str = "") -> ScanDone:
        """One page of keys, from a place on. Raises what the node refuses with."""
        return done(self.scan(via, place, prefix=prefix, keys_only=True), ScanDone)

    def describe(self, via: str) -> ClusterMap:
        """Who the members are and who owns what, as one node knows it."""
        number = next(self._ids)
        self.send(via, ClientDescribe(number))
        return map_from_description(done(self.answer(number), Description))

    def command(self, via: str, command: AdminCommand[Any, Answer], **arguments: object) -> Answer:
        """Send an operator's command and wait for the answer. Raises what the node refuses with."""
        fields = msgspec.to_builtins(arguments, builtin_types=(bytes,))
        number = next(self._ids)
        self.send(via, ClientAdmin(number, command.name, fields))
        return command.read_answer(done(self.answer(number), AdminDone).result)

    def change_members(self, via: str, **wanted: object) -> PlanAnswer:
        """Plan a change of the members, and begin it, as `kvctl node` does."""
        plan = self.command(via, CHANGE, **wanted)
        return self.command(via, CHANGE, **wanted, commit=plan.version)

    def set_quorum(self, r: int, w: int, mode: str) -> None:
        """Change R, W and the mode of all running nodes."""
        for name in self.running():
            self.send(name, ClientSetQuorum(next(self._ids), r, w, mode))

    def copies(self, key: str) -> dict[str, bytes | None]:
        """What every primary's disk holds of a key, running or not."""
        encoded = key.encode()
        partition = self.ring.partition_of(encoded)
        found: dict[str, bytes | None] = {}
        for name in self.ring.owners_of(partition):
            record = self.hosts[name].storage.get(partition, encoded)
            found[name] = None if record is None else record.content
        return found
