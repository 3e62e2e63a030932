"""Actions for the `put`, `get`, `del`, `incr` and `set` commands."""

from collections.abc import Callable
from os import fsdecode
from typing import TYPE_CHECKING, Any

from kvctl.cli.commands.delete import reject_absent_patterns
from kvctl.cli.commands.incr import choose_amount
from kvctl.client.client import name_stale_option, stale_reads_default
from kvctl.client.operations import DELETE, GET, INCREMENT, PUT, SET_ADD, SET_REMOVE, Operation
from kvctl.client.stale_reads import describe_staleness
from kvctl.dashboard.actions.action import BRIEF_WIDTH, Action, ActionResult, abbreviate
from kvctl.dashboard.actions.key_requests import REQUEST_TIMEOUT_S, write
from kvctl.dashboard.actions.syntax import CommandLine
from kvctl.text.plural import pluralize
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client import GetResult, KeyValueClient, PutResult, Version
    from kvctl.engine.base import Engine

_SHELL_ONLY = ("explain", "level")
"""An explanation does not fit in the status line, and the CLI sets the level on its client."""


def prompt_options(operation: Operation) -> list[str]:
    """Return the options of an operation that the prompt passes to the client.

    A command has those of them that its CLI function declares under the same name.
    """
    return [name for name in operation.defaults if name not in _SHELL_ONLY]


def _given_options(line: CommandLine, operation: Operation) -> dict[str, Any]:
    return {
        name: line.values[name]
        for name in prompt_options(operation)
        if name in line.values
        and line.values[name] is not False  # An omitted flag leaves the client's default.
        and line.values[name] != operation.defaults[name]
    }


def write_key(line: CommandLine, value: str | None) -> Action:
    """Build an action that writes `value` to the key, or deletes the key if `value` is None."""
    if line.values["key"] is None:
        raise InvalidRequestError("missing argument KEY", hint="usage: del KEY")
    key = fsdecode(line.values["key"])
    options = _given_options(line, DELETE if value is None else PUT)
    content = None if value is None else value.encode("utf-8", "surrogateescape")

    def request(client: "KeyValueClient") -> ActionResult:
        if value is None and not line.has_literal_arguments:
            reject_absent_patterns(client, [key], line.values["via"])
        result = write(client, key, content, **options)
        return ActionResult(
            f"{line.path} {abbreviate(key)}: {_describe_write(result)}",
            irreversible_reason="the previous value was not saved",
        )

    return _request_action(line.words([key] if value is None else [key, value]), request)


def increment_key(line: CommandLine) -> Action:
    """Build an action that increments the key."""
    key, amount = fsdecode(line.values["key"]), line.values["amount"]
    by = choose_amount(amount, line.values["by"])

    def request(client: "KeyValueClient") -> ActionResult:
        result = client.increment(key, by, **_given_options(line, INCREMENT))
        return ActionResult(
            f"incr {abbreviate(key)}: total {result.total}, {_describe_write(result)}",
            irreversible_reason=f"run `incr` with --by {-by} to compensate",
        )

    return _request_action(line.words([key] if amount is None else [key, str(amount)]), request)


def update_set(line: CommandLine) -> Action:
    """Build an action that adds elements to a set (`set add`) or removes them (`set rm`)."""
    key, elements = fsdecode(line.values["key"]), line.values["elements"]
    adds = line.path == "set add"

    def request(client: "KeyValueClient") -> ActionResult:
        update = client.set_add if adds else client.set_remove
        result = update(key, *elements, **_given_options(line, SET_ADD if adds else SET_REMOVE))
        change = f"{pluralize(result.changed, 'element')} {'added' if adds else 'removed'}"
        return ActionResult(
            f"{line.path} {abbreviate(key)}: {change}, {_describe_write(result)}",
            irreversible_reason="the previous elements were not saved",
        )

    return _request_action(line.words([key, *map(fsdecode, elements)]), request)


def _describe_write(result: "PutResult") -> str:
    if not result.acked:  # the engine does not report which replicas responded
        return f"acknowledged through coordinator {result.coordinator}"
    hints = [f"{holder} stored a hint for {primary}" for holder, primary in result.hinted.items()]
    message = f"acknowledged by {', '.join(result.acked)}"
    if result.revision:
        message += f" at revision {result.revision}"
    message += _describe_failover(result)
    return f"{message}; {', '.join(hints)}" if hints else message


def _describe_failover(result: "GetResult | PutResult") -> str:
    return f" (failed over to data center {result.failover_dc})" if result.failover_dc else ""


def read_key(line: CommandLine, key: str) -> Action:
    """Build an action that shows the value of `key`."""

    def request(client: "KeyValueClient") -> ActionResult:
        name_stale_option(client, "--allow-stale")
        with stale_reads_default(client, None):
            result = client.get(key, **_given_options(line, GET))
        versions = result.siblings
        if len(versions) > 1:
            text = f"{len(versions)} siblings"
        else:
            text = _format_version(versions[0]) if versions else "not found"
        size = f" ({len(text)} characters)" if len(text) > BRIEF_WIDTH else ""
        revision = f" (revision {result.revision})" if result.revision else ""
        caveat = _describe_failover(result)
        if result.possibly_stale:
            caveat = f" (may be stale: {describe_staleness(result)})"
        return ActionResult(f"{abbreviate(key)}: {abbreviate(text)}{size}{revision}{caveat}")

    return _request_action(line.words([key]), request)._replace(is_read_only=True)


def _format_version(version: "Version") -> str:
    elements = version.elements
    value = version.value if elements is None else b"{%b}" % b", ".join(elements)
    return (value or b"").decode("utf-8", "backslashreplace")


def _request_action(
    words: tuple[str, ...], request: "Callable[[KeyValueClient], ActionResult]"
) -> Action:
    def perform(engine: "Engine") -> ActionResult:
        with engine.connect(timeout_s=REQUEST_TIMEOUT_S) as client:
            return request(client)

    return Action(words, perform)
