"""A cluster of real `Node` objects in one process, on a simulated clock and network.

Messages pass through the real codec and arrive after a delay drawn from the seed. Every delivery
runs a turn in the same order as the real runtime: handle, commit, send. A link can be cut in one
direction, and a node can be paused, or killed (losing uncommitted data) and restarted on the same
storage. The same seed produces the same run.

This cluster injects no faults of its own, so a caller can test one failure at a time. The
randomized simulation in `tests/simulation` uses the same hosts to combine many failures.
"""

import random
from collections.abc import Callable, Iterable
from functools import partial
from itertools import count
from typing import Any

import msgspec

from kvctl.client.outcome import failure_error
from kvctl.client.request import ScanCursor
from kvctl.client.topology import ClusterMap, decode_topology
from kvctl.extensions.simulated_cluster.hosts import SimulatedHosts
from kvctl_node.config import (
    ClusterConfig,
    LimitsConfig,
    NodeSpec,
    QuorumConfig,
    RepairConfig,
    TimingConfig,
    TracingConfig,
)
from kvctl_node.config.data_centers import default_dc_replicas, majority
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import CHANGE, AdminCommand, PlanAnswer
from kvctl_node.protocol.client_messages import (
    AdminDone,
    ClientAdmin,
    ClientDescribe,
    ClientExpiringPut,
    ClientGet,
    ClientPut,
    ClientReply,
    ClientScan,
    ClientSetQuorum,
    Description,
    Failed,
    PutDone,
    PutKind,
    ScanDone,
)
from kvctl_node.protocol.peer_messages import PeerMessage


def expect_reply[ReplyT](reply: ClientReply, kind: type[ReplyT]) -> ReplyT:
    """Return `reply` narrowed to `kind`, or raise the matching `StoreError` if it is a failure."""
    if isinstance(reply, Failed):
        raise failure_error(reply, reply.advice, writes=kind is PutDone)
    assert isinstance(reply, kind)
    return reply


class SimulatedCluster(SimulatedHosts):
    """A simulated cluster of nodes n1..nN. Times are in seconds since the start of the run."""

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
        """Create the cluster and start its nodes.

        `dc` assigns data centers with one letter per node, as in `aaabbb`; N, R and W are then
        derived from `replicas`. `config` overrides every argument except `seed` and `latency_s`.
        """
        if dc:
            replicas = replicas or default_dc_replicas(dc)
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
        """The current instant without clock skew, as clients see it."""
        return Instant(self.time_s, self.wall_ms, self.slept_ms / 1000)

    def run_for(self, seconds: float) -> None:
        """Advance the simulation by `seconds`."""
        self.time.run_until(lambda: False, seconds)

    def run_until(self, condition: Callable[[], bool], seconds: float = 30.0) -> bool:
        """Run until `condition` holds. Return False if `seconds` of simulated time elapse first."""
        return self.time.run_until(condition, seconds)

    # ------------------------------------------------------------ links

    @property
    def cut(self) -> set[tuple[str, str]]:
        """The directed links that drop every message. Their connections stay open."""
        return self.network.cut

    @property
    def latency_s(self) -> tuple[float, float]:
        """The minimum and maximum latency of a frame."""
        return self.network.latency_s

    @latency_s.setter
    def latency_s(self, bounds_s: tuple[float, float]) -> None:
        self.network.latency_s = bounds_s

    @property
    def tap(self) -> Callable[[str, str, PeerMessage], bool] | None:
        """A filter called with (sender, receiver, message). Returning False drops the message."""
        return self.network.tap

    @tap.setter
    def tap(self, tap: Callable[[str, str, PeerMessage], bool] | None) -> None:
        self.network.tap = tap

    def isolate(self, group: Iterable[str]) -> None:
        """Cut all links between `group` and the other nodes, in both directions."""
        inside = set(group)
        for left in self.hosts:
            for right in self.hosts:
                if (left in inside) != (right in inside):
                    self.network.cut.add((left, right))

    def heal(self) -> None:
        """Restore all cut links."""
        self.network.cut.clear()

    # ------------------------------------------------------------ clients

    def on_reply(self, name: str, reply: ClientReply) -> None:
        super().on_reply(name, reply)
        self.replies[reply.id] = reply

    def await_reply(self, request_id: int, seconds: float = 10.0) -> ClientReply:
        """Run the simulation until the reply to a request arrives, and return the reply."""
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
        expires_ms: int | None = None,
    ) -> ClientPut:
        """Build a put request whose deadline is relative to the current time."""
        request_id = next(self._ids)
        build = (
            ClientPut if expires_ms is None else partial(ClientExpiringPut, expires_ms=expires_ms)
        )
        return build(
            id=request_id,
            key=key.encode(),
            value=None if value is None else value.encode(),
            kind=kind,
            deadline_ms=self.now.wall_ms + int(timeout_s * 1000),
            client=client,
            sequence=request_id if sequence is None else sequence,
            started_ms=self.now.wall_ms,
            attempt=attempt,
            may_forward=may_forward,
            context=context,
            w=w,
        )

    def get_request(
        self, key: str, *, r: int = 0, repair: int = 0, lists: bool = False
    ) -> ClientGet:
        """Build a get request whose deadline is relative to the current time."""
        return ClientGet(
            next(self._ids), key.encode(), self._deadline_ms(), r=r, repair=repair, lists=lists
        )

    def _deadline_ms(self) -> int:
        return self.now.wall_ms + 5000

    def put(self, via: str, key: str, value: str | None, **options: object) -> ClientReply:
        """Send a put through node `via` and wait for the reply."""
        request = self.put_request(key, value, **options)  # type: ignore[arg-type]
        self.send(via, request)
        return self.await_reply(request.id)

    def get(self, via: str, key: str, **options: int) -> ClientReply:
        """Send a get through node `via` and wait for the reply."""
        request = self.get_request(key, **options)  # type: ignore[arg-type]
        self.send(via, request)
        return self.await_reply(request.id)

    def scan(
        self,
        via: str,
        cursor: ScanCursor = (0, b""),
        *,
        limit: int = 64,
        prefix: str = "",
        **fields: int | bytes,
    ) -> ClientReply:
        """Request one page of a scan, starting at `cursor`. `fields` are passed to `ClientScan`."""
        request_id = next(self._ids)
        args = (request_id, *cursor, prefix.encode(), limit, self._deadline_ms())
        self.send(via, ClientScan(*args, **fields))  # type: ignore[arg-type]
        return self.await_reply(request_id)

    def scan_keys(
        self, via: str, cursor: ScanCursor, *, prefix: str = "", partial: bool = False
    ) -> ScanDone:
        """Return one page of keys, starting at `cursor`. Raise `StoreError` if the scan fails.

        In a network partition, the page continues on the nodes that `via` cannot reach. With
        `partial`, a page that still lacks a read quorum lists the keys on the side of `via`.
        """
        first = reply = self.scan(via, cursor, prefix=prefix, keys_only=True, relay=b"")
        while isinstance(reply, Failed) and (
            others := [name for name in reply.silent if not self.hosts[name].paused]
        ):
            reply = self.scan(others[0], cursor, prefix=prefix, keys_only=True, relay=reply.relay)
        if partial and isinstance(reply, Failed):
            reply = self.scan(via, cursor, prefix=prefix, keys_only=True, partial=True)
        return expect_reply(reply if isinstance(reply, ScanDone) else first, ScanDone)

    def describe(self, via: str) -> ClusterMap:
        """Return the topology as node `via` sees it."""
        request_id = next(self._ids)
        self.send(via, ClientDescribe(request_id))
        return decode_topology(expect_reply(self.await_reply(request_id), Description))

    def command[ResponseT](
        self, via: str, command: AdminCommand[Any, ResponseT], **arguments: object
    ) -> ResponseT:
        """Run an admin command and return its response. Raise `StoreError` if it is rejected."""
        fields = msgspec.to_builtins(arguments, builtin_types=(bytes,))
        request_id = next(self._ids)
        self.send(via, ClientAdmin(request_id, command.name, fields))
        return command.read_answer(expect_reply(self.await_reply(request_id), AdminDone).result)

    def change_members(self, via: str, **change: object) -> PlanAnswer:
        """Plan and start a membership change, as `kvctl node` does."""
        plan = self.command(via, CHANGE, **change)
        return self.command(via, CHANGE, **change, commit=plan.version)

    def set_quorum(self, r: int, w: int, mode: str) -> None:
        """Set R, W and the quorum mode on all running nodes."""
        for name in self.running():
            self.send(name, ClientSetQuorum(next(self._ids), r, w, mode))
