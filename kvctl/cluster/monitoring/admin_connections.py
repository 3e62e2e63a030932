"""Asking nodes directly: one request to each of several nodes, all at once.

These questions are for a certain node, so there is no routing, no retry and no quorum. They go
through the loop of a client, with one deadline for all, so nodes that hang cost one timeout
altogether. A node that does not answer is None in the result.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

import msgspec

from kvctl.client.clock import monotonic
from kvctl.client.request import Pending
from kvctl.client.request_loop import RequestLoop
from kvctl.client.sockets import NodeSockets
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.client_messages import (
    AdminDone,
    ClientReply,
    ClientRequest,
    ClientStatus,
    Description,
    Failed,
    QuorumSet,
    StatusDone,
)
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.runtime.fd_limits import allow_open_files, client_files

_LOOK_S = 0.05
"""How soon a node that does not listen yet is asked again."""

Snapshots = dict[str, NodeSnapshot]
"""By node; those that did not answer are not in it."""


def looks(timeout_s: float, *, every_s: float) -> Iterator[None]:
    """For loops that look until something is so: ends when the time is over, after a last look."""
    ends_s = time.monotonic() + timeout_s
    while True:
        yield
        if time.monotonic() >= ends_s:
            return
        time.sleep(every_s)


class Question(Pending):
    """A question to one node. What it refuses is an answer, too."""

    answer = (AdminDone, Description, Failed, QuorumSet, StatusDone)


class AdminConnections:
    """Connections to the nodes of one cluster; a context manager, used by one thread."""

    def __init__(self, config: ClusterConfig, keys: Path) -> None:
        """Connects to who is asked; one whose public key is unreadable never answers.

        Raises `ConfigError` if the clients' own key is unusable, `OpenFilesError`.
        """
        allow_open_files(client_files(len(config.nodes)), "this command")
        self._loop = RequestLoop(config, NodeSockets(keys))

    def __enter__(self) -> AdminConnections:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections; requests under way are abandoned."""
        self._loop.close()

    def ask(
        self,
        requests: Mapping[str, ClientRequest],
        *,
        timeout_s: float,
        waits_for_start: bool = True,
    ) -> dict[str, ClientReply | None]:
        """Send each named node its request and collect the answers until the timeout.

        Returns, for every name asked, the reply, or None if none came in time that could be read.

        `waits_for_start`: whether a node that does not listen yet may take until the timeout, too.
        """
        ends_at = monotonic() + timeout_s
        replies: dict[str, ClientReply | None] = dict.fromkeys(requests)
        for _ in looks(timeout_s if waits_for_start else 0.0, every_s=_LOOK_S):
            self._loop.catch_up(waits=True)
            missing = [name for name, reply in replies.items() if reply is None]
            asked = {name: self._begin(name, requests[name], ends_at) for name in missing}
            for name, question in asked.items():
                question.wait()
                replies[name] = question.reply
            if None not in replies.values():
                break
        return replies

    def _begin(self, name: str, request: ClientRequest, ends_at: float) -> Question:
        request = msgspec.structs.replace(request, id=self._loop.next_id())
        question = Question(self._loop, request, b"", monotonic(), ends_at, ends_at, via=name)
        self._loop.submit(question)
        return question

    def ask_status(self, names: Iterable[str], *, timeout_s: float) -> Snapshots:
        """The snapshots of those nodes that answered in time."""
        replies = self.ask({name: ClientStatus(0) for name in names}, timeout_s=timeout_s)
        return {
            name: reply.snapshot for name, reply in replies.items() if isinstance(reply, StatusDone)
        }
