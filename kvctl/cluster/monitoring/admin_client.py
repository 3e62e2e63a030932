"""A client that sends admin commands to several nodes in parallel.

A node that does not respond is omitted from the result, and the caller decides what that means. A
rejection is raised as the error type that the node specified, and an undecodable response as
`ProtocolError`. Arguments and responses are Structs from `kvctl_node.protocol.admin_messages`.
"""

from collections.abc import Iterable, Mapping

import msgspec

from kvctl.cluster.monitoring.admin_connections import AdminConnections
from kvctl.errors import ClusterUnreachableError
from kvctl.paths import ClusterDirectory
from kvctl.text.command_hints import NO_RESPONSE_HINT
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ERROR_BY_FAILURE, InvalidRequestError, ProtocolError
from kvctl_node.protocol.admin_messages import AdminCommand, NoArguments
from kvctl_node.protocol.client_messages import AdminDone, ClientAdmin, Failed
from kvctl_node.protocol.status import NodeSnapshot

RESPONSE_TIMEOUT_S = 1.0
"""The timeout for an admin command. It is short because commands only start work or read state."""


class AdminClient:
    """An admin client for all nodes of a cluster, used as a context manager.

    The constructor raises `ConfigError` if the client key is unusable.
    """

    def __init__(
        self,
        directory: ClusterDirectory,
        config: ClusterConfig,
        *,
        timeout_s: float = RESPONSE_TIMEOUT_S,
    ) -> None:
        self.names = config.names
        self.dcs = {spec.name: spec.dc for spec in config.nodes}
        self.connections = AdminConnections(config, directory.keys)
        self._timeout_s = timeout_s

    def __enter__(self) -> AdminClient:
        return self

    def __exit__(self, *exception: object) -> None:
        self.connections.close()

    def query_all[Arguments, Response](
        self, command: AdminCommand[Arguments, Response], arguments: Arguments
    ) -> dict[str, Response]:
        """Send a command to every node. Raises `ClusterUnreachableError` if none responds."""
        responses = self.query(dict.fromkeys(self.names, arguments), command)
        if not responses:
            raise ClusterUnreachableError(
                "no nodes are responding",
                hint=NO_RESPONSE_HINT,
            )
        return responses

    def query_one[Arguments, Response](
        self, node: str, command: AdminCommand[Arguments, Response], arguments: Arguments
    ) -> Response:
        """Send a command to one node. Raises `ClusterUnreachableError` if it does not respond."""
        responses = self.query({node: arguments}, command)
        if node not in responses:
            raise ClusterUnreachableError(
                f"{node} is not responding",
                hint=Advice("run {} to see why", ("status",)),
                nodes=(node,),
            )
        return responses[node]

    def broadcast[Response](
        self, command: AdminCommand[NoArguments, Response], names: Iterable[str] | None = None
    ) -> dict[str, Response]:
        """Send a command without arguments to nodes (default: all), and return the responses."""
        targets = self.names if names is None else names
        return self.query(dict.fromkeys(targets, NoArguments()), command)

    def query[Arguments, Response](
        self,
        arguments: Mapping[str, Arguments],
        command: AdminCommand[Arguments, Response],
        *,
        may_refuse: bool = False,
    ) -> dict[str, Response]:
        """Send a command to each node with its own arguments, and return the responses received.

        If a node rejects the command, its error is raised. With `may_refuse`, that node is omitted
        from the result instead.
        """
        requests = {
            name: admin_request(command, node_arguments)
            for name, node_arguments in arguments.items()
        }
        replies = self.connections.query(requests, timeout_s=self._timeout_s, waits_for_start=False)
        responses: dict[str, Response] = {}
        for name, reply in replies.items():
            if isinstance(reply, AdminDone):
                try:
                    responses[name] = command.read_answer(reply.result)
                except ProtocolError as error:
                    raise ProtocolError(
                        f"cannot decode the response from {name}: {error.message}",
                        hint=Advice(
                            "{name} may be running a different version of kvctl; run {} "
                            "to restart it with this version",
                            ("restart", name),
                            name=name,
                        ),
                    ) from error
            elif isinstance(reply, Failed) and not may_refuse:
                raise rejection_error(name, reply)
        return responses

    def status(self, names: Iterable[str]) -> dict[str, NodeSnapshot]:
        """Return the status snapshots of the named nodes that respond."""
        return self.connections.query_status(names, timeout_s=self._timeout_s)

    def unresponsive(self, answers: Iterable[str]) -> tuple[str, ...]:
        """Return the nodes that are missing from the given responses."""
        responded = set(answers)
        return tuple(name for name in self.names if name not in responded)


def admin_request[Arguments, Response](
    command: AdminCommand[Arguments, Response], arguments: Arguments
) -> ClientAdmin:
    """Return the message that invokes a command."""
    return ClientAdmin(0, command.name, msgspec.to_builtins(arguments, builtin_types=(bytes,)))


def rejection_error(node: str, failed: Failed) -> Exception:
    """Return the error for a command that a node has rejected."""
    kind = ERROR_BY_FAILURE.get(failed.kind, InvalidRequestError)
    return kind(f"{node} rejected the request: {failed.message}", failed.advice, cause=failed.cause)
