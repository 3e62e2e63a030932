"""Operators' commands to a running node, by name.

Each part of a node registers its own commands ("gossip", "hints", "repair"). A handler takes the
command's arguments as a Struct and returns the answer as a Struct
(`kvctl_node.protocol.admin_messages`). If it raises a `StoreError`, the operator sees its message.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

import msgspec

from kvctl_node.errors import FailureKind, InvalidRequestError, StoreError, UnavailableError
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import AdminCommand
from kvctl_node.protocol.client_messages import AdminDone, ClientAdmin, Failed

Arguments = TypeVar("Arguments")
Answer = TypeVar("Answer")


class _Registered(msgspec.Struct, frozen=True):
    """A command, and what it does here."""

    command: AdminCommand[Any, Any]
    handler: Callable[[Any, Instant], Any]


class AdminCommands:
    """The commands this node understands."""

    def __init__(self) -> None:
        self._commands: dict[str, _Registered] = {}

    def register(
        self,
        command: AdminCommand[Arguments, Answer],
        handler: Callable[[Arguments, Instant], Answer],
    ) -> None:
        """Offer a command."""
        assert command.name not in self._commands, f"{command.name} is registered twice"
        self._commands[command.name] = _Registered(command, handler)

    def run(self, request: ClientAdmin, now: Instant) -> AdminDone | Failed:
        """Run a command; an unknown one, or one that refuses, answers with the reason."""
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
            arguments = _read(registered.command, request.arguments)
            answer = registered.handler(arguments, now)
            return AdminDone(request.id, msgspec.to_builtins(answer, builtin_types=(bytes,)))
        except StoreError as error:
            is_passing = isinstance(error, UnavailableError)
            kind = FailureKind.UNAVAILABLE if is_passing else FailureKind.INVALID
            return Failed(request.id, kind, error.message, error.hint)


def _read(command: AdminCommand[Arguments, Any], arguments: dict[str, Any]) -> Arguments:
    """The arguments of a command. Raises `InvalidRequestError` if they do not fit it."""
    try:
        return msgspec.convert(arguments, command.arguments, builtin_types=(bytes,))
    except msgspec.ValidationError as error:
        raise InvalidRequestError(f"invalid arguments for {command.name}: {error}") from error
