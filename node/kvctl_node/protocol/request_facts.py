"""What a coordinator observed during one traced request, from which `--explain` is written.

The facts contain no prose and no conclusions. A client fetches them with the `explain` command
while it holds a tracing lease (see `trace_messages`).
"""

from typing import Literal

import msgspec

from kvctl_node.protocol.admin_messages import AdminCommand

VALUE_PREVIEW_BYTES = 24
"""The facts keep this much of each plain value, and one more byte if it is longer."""

Step = Literal["read", "write", "repair", "prepare", "accept"]


class Exchange(msgspec.Struct, kw_only=True):
    """The last read or write that a coordinator sent to one node, and the node's reply.

    The coordinator's own read and write are exchanges too.
    """

    reply: Literal["none", "done", "rejected"] = "none"
    is_late: bool = False
    """Whether the reply arrived after the coordinator had responded to the client."""
    content: bytes | None = None
    """The record that a read returned, or that a write reported finding in its place.

    It is b"" if the node had no record, and None if the node did not say.
    """
    is_authoritative: bool = True
    """Whether `content` can count toward R."""
    reason: str = ""
    """The reason for a rejection."""
    span: str = ""
    """The ID of the span that the node records if it handles the request."""


class GroupTally(msgspec.Struct, frozen=True):
    """The requirement of one quorum group, and the nodes that counted toward it."""

    needed: int
    dc: str
    counted: list[str]
    eligible: list[str]
    """The nodes that could have counted."""


class Tally(msgspec.Struct, frozen=True):
    """The state of a quorum when the coordinator responded to the client."""

    step: Step
    groups: list[GroupTally]
    failed: list[str]
    """The nodes that the coordinator had stopped waiting for."""

    @property
    def counted(self) -> set[str]:
        return {node for group in self.groups for node in group.counted}

    @property
    def is_reached(self) -> bool:
        return all(len(group.counted) >= group.needed for group in self.groups)


class RequestFacts(msgspec.Struct, kw_only=True):
    """One coordinator's attempt at a request."""

    coordinator: str
    forwarder: str
    """The node that forwarded the request to the coordinator, or ""."""
    began_s: float
    """The start of the attempt on the monotonic clock, which all processes on a host share."""
    wall_ms: int
    """The coordinator's wall-clock time at the start, which decides whether a version expired."""
    partition: int
    primaries: list[str]
    others: list[str]
    """The cluster's other members, which can act as fallback nodes unless `transitional`."""
    planned: list[str]
    """The nodes that the coordinator chose for the request."""
    stand_ins: dict[str, str]
    """Maps each chosen fallback node to the primary replica that it replaces."""
    unreachable: list[str]
    """The primaries that the coordinator left out as unreachable, and the unreachable `others`."""
    timed_out: bool
    """Whether the coordinator responded because its deadline had passed."""
    transitional: list[str] = []
    """The members that are joining or leaving."""
    old_and_new: tuple[tuple[str, ...], tuple[str, ...]] | None = None
    """The range's replicas before and after its move, or None if it is not moving."""
    error: str = ""
    """The message with which the attempt failed, or "" if it succeeded."""
    tallies: list[Tally] = []
    r: int = 0
    """The read quorum of a get. Blocking read repair can wait for more responses."""
    content: bytes = b""
    """For a get, the merged record at the time of the response, including expired versions."""
    dot: tuple[str, int] | None = None
    """The version that a put stored, unless the key is linearizable."""
    is_overwrite: bool = False
    """Whether the request is a put or delete that has to find the versions that it replaces."""
    rounds: int = 1
    """The number of times that a put was replicated."""
    paxos_rounds: list[str] | None = None
    """The names of the rounds if the key is linearizable, or else None."""
    reads: dict[str, Exchange] = {}
    writes: dict[str, Exchange] = {}
    """The writes of a put, the read repairs of a get, or the Paxos proposals."""


class ExplainRequest(msgspec.Struct, frozen=True):
    """Arguments for fetching the facts about one client request."""

    request_id: int


class ExplainAnswer(msgspec.Struct, frozen=True):
    """The attempts at the request that a node has coordinated and answered."""

    attempts: list[RequestFacts] = []


EXPLAIN = AdminCommand("explain", ExplainRequest, ExplainAnswer)
