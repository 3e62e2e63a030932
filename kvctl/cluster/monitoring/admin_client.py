"""Operators' commands to nodes: the same question to several of them, all at once.

A node that does not answer is left out of the result; what that means is for the caller to say. A
node that refuses raises the error of the kind it named, one whose answer cannot be read a
`ProtocolError`. Arguments and answers are Structs (`kvctl_node.protocol.admin_messages`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TypeVar

import msgspec

from kvctl.cluster.monitoring.admin_connections import AdminConnections
from kvctl.errors import ClusterUnreachableError
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ERROR_BY_FAILURE, InvalidRequestError, ProtocolError
from kvctl_node.protocol.admin_messages import AdminCommand, NoArguments
from kvctl_node.protocol.client_messages import AdminDone, ClientAdmin, Failed

ANSWER_TIMEOUT_S = 1.0
"""How long a node may take to answer a command; each only starts work or looks something up."""

Arguments = TypeVar("Arguments")
Answer = TypeVar("Answer")


class NodeCommands:
    """Connections to all nodes of a cluster; a context manager. Raises `ConfigError`."""

    def __init__(
        self,
        directory: ClusterDirectory,
        config: ClusterConfig,
        *,
        timeout_s: float = ANSWER_TIMEOUT_S,
    ) -> None:
        self.names = config.names
        self.centers = {spec.name: spec.dc for spec in config.nodes}
        self.connections = AdminConnections(config, directory.keys)
        self._timeout_s = timeout_s

    def __enter__(self) -> NodeCommands:
        return self

    def __exit__(self, *exception: object) -> None:
        self.connections.close()

    def ask_all(
        self, command: AdminCommand[Arguments, Answer], arguments: Arguments
    ) -> dict[str, Answer]:
        """Ask every node. Raises `ClusterUnreachableError` if none answers."""
        answers = self.ask(dict.fromkeys(self.names, arguments), command)
        if not answers:
            raise ClusterUnreachableError(
                "no nodes are responding",
                hint="run `kvctl status` to check the nodes, or `kvctl up` to start them",
            )
        return answers

    def ask_one(
        self, node: str, command: AdminCommand[Arguments, Answer], arguments: Arguments
    ) -> Answer:
        """Ask one node. Raises `ClusterUnreachableError` if it does not answer."""
        answers = self.ask({node: arguments}, command)
        if node not in answers:
            raise ClusterUnreachableError(
                f"{node} is not responding", hint="run `kvctl status` to see why"
            )
        return answers[node]

    def told(
        self, command: AdminCommand[NoArguments, Answer], names: Iterable[str] | None = None
    ) -> dict[str, Answer]:
        """What the nodes (default: all) answer to a command without arguments."""
        asked = self.names if names is None else names
        return self.ask(dict.fromkeys(asked, NoArguments()), command)

    def ask(
        self,
        arguments: Mapping[str, Arguments],
        command: AdminCommand[Arguments, Answer],
        *,
        may_refuse: bool = False,
    ) -> dict[str, Answer]:
        """Ask each named node with arguments of its own; the answers that came.

        A refusal is raised, or, if they `may_refuse`, it is no answer.
        """
        requests = {
            name: ClientAdmin(0, command.name, msgspec.to_builtins(each, builtin_types=(bytes,)))
            for name, each in arguments.items()
        }
        replies = self.connections.ask(requests, timeout_s=self._timeout_s, waits_for_start=False)
        answers: dict[str, Answer] = {}
        for name, reply in replies.items():
            if isinstance(reply, AdminDone):
                try:
                    answers[name] = command.read_answer(reply.result)
                except ProtocolError as error:
                    raise ProtocolError(
                        f"cannot decode the response from {name}: {error.message}",
                        hint=f"{name} may be running a different version of kvctl; "
                        f"run `kvctl restart {name}` to restart it with this version",
                    ) from error
            elif isinstance(reply, Failed) and not may_refuse:
                raise _error(name, reply)
        return answers

    def silent(self, answers: Iterable[str]) -> tuple[str, ...]:
        """The nodes that are not among those that answered."""
        answered = set(answers)
        return tuple(name for name in self.names if name not in answered)


def _error(node: str, failed: Failed) -> Exception:
    kind = ERROR_BY_FAILURE.get(failed.kind, InvalidRequestError)
    return kind(f"{node} rejected the request: {failed.message}", hint=failed.hint)
