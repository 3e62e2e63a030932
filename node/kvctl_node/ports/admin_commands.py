"""The registry of admin commands for a running node.

Each component registers its own commands, such as "gossip", "hints" or "repair". A handler takes
the arguments as a Struct and returns the result as a Struct (see
`kvctl_node.protocol.admin_messages`). If the handler raises a `StoreError`, the operator sees the
error's message.
"""

from collections.abc import Callable
from typing import Any

import msgspec

from kvctl_node.errors import FailureKind, InvalidRequestError, StoreError, UnavailableError
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import AdminCommand
from kvctl_node.protocol.client_messages import AdminDone, ClientAdmin, Failed


class _Registration(msgspec.Struct, frozen=True):
    """An admin command and its handler."""

    command: AdminCommand[Any, Any]
    handler: Callable[[Any, Instant], Any]


class AdminCommands:
    """The admin commands that this node supports, indexed by name."""

    def __init__(self) -> None:
        self._commands: dict[str, _Registration] = {}
        self.requests_served = 0
        """The number of admin, status and describe requests that clients have sent."""

    def register[Arguments, Result](
        self,
        command: AdminCommand[Arguments, Result],
        handler: Callable[[Arguments, Instant], Result],
    ) -> None:
        """Register the handler for `command`, which must not have one yet."""
        assert command.name not in self._commands, f"{command.name} is registered twice"
        self._commands[command.name] = _Registration(command, handler)

    def run(self, request: ClientAdmin, now: Instant) -> AdminDone | Failed:
        """Run a command and return its result, or `Failed` if it is unknown or rejected."""
        registered = self._commands.get(request.command)
        if registered is None:
            known = ", ".join(sorted(self._commands))
            return Failed(
                request.id,
                FailureKind.INVALID,
                f"unknown admin command {request.command!r}",
                f"use one of: {known}",
            )
        try:
            arguments = _parse_arguments(registered.command, request.arguments)
            result = registered.handler(arguments, now)
            return AdminDone(request.id, msgspec.to_builtins(result, builtin_types=(bytes,)))
        except StoreError as error:
            is_transient = isinstance(error, UnavailableError)
            kind = FailureKind.UNAVAILABLE if is_transient else FailureKind.INVALID
            return Failed(request.id, kind, error.message, error.hint, cause=error.cause)


def _parse_arguments[Arguments](
    command: AdminCommand[Arguments, Any], arguments: dict[str, Any]
) -> Arguments:
    """Convert `arguments` to the command's argument type, or raise `InvalidRequestError`."""
    try:
        return msgspec.convert(arguments, command.arguments, builtin_types=(bytes,))
    except msgspec.ValidationError as error:
        raise InvalidRequestError(f"invalid arguments for {command.name}: {error}") from error
