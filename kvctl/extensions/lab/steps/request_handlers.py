"""Handlers for the steps that send a client request."""

from typing import Any

from msgspec.structs import asdict, replace

from kvctl.client.arguments import unique_elements
from kvctl.client.expiry import parse_expiry
from kvctl.client.operations import PUT, REVISION_MAX, has_condition
from kvctl.extensions.lab.steps.args import ParsedArgs, StepError
from kvctl.extensions.lab.steps.in_flight import quote_arg
from kvctl.extensions.lab.steps.stepped_cluster import SteppedCluster
from kvctl.text.durations import parse_duration, parse_ttl
from kvctl_node.causality.crdt import INTEGER_MAX, INTEGER_MIN
from kvctl_node.config import QuorumMode
from kvctl_node.errors import NOT_LINEARIZABLE
from kvctl_node.protocol.client_messages import (
    ClientConditionalPut,
    ClientGet,
    ClientPut,
    ClientUpdate,
    PutKind,
    RepairMode,
    UpdateOperation,
)

DEFAULT_CLIENT = "the client"
"""The client name for steps without `--as`."""


def write(cluster: SteppedCluster, args: ParsedArgs) -> None:
    """Handle `put` and `del`. A request without a value is a delete."""
    key = args.positional[0]
    value = args.positional[1] if len(args.positional) > 1 else None
    client, context, kind = args.options.get("as", DEFAULT_CLIENT), b"", PutKind.OVERWRITE
    if "blind" in args.options:
        kind = PutKind.BLIND
    if "context" in args.options or "after" in args.options:
        kind, context_client = PutKind.CONTEXT, args.options.get("after", client)
        context = cluster.context_tokens.get((context_client, key.encode()), b"")
        if not context:
            raise StepError(
                f"{context_client} has no causal context for key {key!r}",
                hint=f"read the key first with `get {quote_arg(key)} --as "
                f"{quote_arg(context_client)}`",
            )
    request = cluster.put_request(
        key,
        value,
        kind=kind,
        context=context,
        w=args.number("w"),
        expires_ms=_expires_ms(cluster, args),
    )
    _submit(cluster, args, client, _with_condition(cluster, args, request))


def _expires_ms(cluster: SteppedCluster, args: ParsedArgs) -> int | None:
    if "ttl" not in args.options:
        return None
    return cluster.wall_ms + parse_expiry(parse_ttl(args.options["ttl"], option="TIME"), None).ms


def _with_condition(cluster: SteppedCluster, args: ParsedArgs, request: ClientPut) -> ClientPut:
    """Return the request with the step's `--if` options, which follow the real client's rules."""
    revision, value = args.integer("if-revision", 0, REVISION_MAX), args.options.get("if-value")
    options = {"if_revision": revision, "if_value": value, "if_absent": "if-absent" in args.options}
    if not has_condition(options):
        return request
    if not cluster.is_linearizable(request.key):
        setting = quote_arg(f"linearizable={args.positional[0]}")
        raise StepError(NOT_LINEARIZABLE, hint=f"add `{setting}` to the `cluster` line")
    PUT.validate({**options, "blind": request.kind != PutKind.OVERWRITE})
    return ClientConditionalPut(
        **asdict(request),
        if_revision=0 if options["if_absent"] else revision,
        if_value=None if value is None else value.encode(),
    )


def increment(cluster: SteppedCluster, args: ParsedArgs) -> None:
    [key], by = args.positional, args.integer("by", INTEGER_MIN, INTEGER_MAX)
    _update(cluster, args, key, UpdateOperation.INCREMENT, by=1 if by is None else by)


def update_set(cluster: SteppedCluster, args: ParsedArgs) -> None:
    """Handle `set add` and `set rm`."""
    action, key, *elements = args.positional
    operation = UpdateOperation.ADD if action == "add" else UpdateOperation.REMOVE
    _update(cluster, args, key, operation, elements=unique_elements(elements))


def _update(
    cluster: SteppedCluster, args: ParsedArgs, key: str, operation: UpdateOperation, **fields: Any
) -> None:
    expires_ms, w = _expires_ms(cluster, args), args.number("w")
    put = cluster.put_request(key, "", kind=PutKind.UPDATE, w=w, expires_ms=expires_ms)
    request = ClientUpdate(**asdict(put), operation=int(operation), **fields)
    _submit(cluster, args, args.options.get("as", DEFAULT_CLIENT), request)


def get(cluster: SteppedCluster, args: ParsedArgs) -> None:
    mode = args.options.get("repair", "async")
    if mode.upper() not in RepairMode.__members__:
        raise StepError(
            f"unknown read repair mode {mode!r}", hint="use `async`, `blocking` or `none`"
        )
    [key] = args.positional
    request = cluster.get_request(key, r=args.number("r"), repair=RepairMode[mode.upper()])
    _submit(cluster, args, args.options.get("as", DEFAULT_CLIENT), request)


def retry(cluster: SteppedCluster, args: ParsedArgs) -> None:
    client = args.options.get("as", DEFAULT_CLIENT)
    if "via" in args.options:
        cluster.require_running(args.options["via"])  # Fail before the clock advances.
    cluster.wait_out_forwarded_write(client)
    request = cluster.build_retry(client)
    if request is None:
        raise StepError(
            f"{client} has no request to retry",
            hint="send a request first, such as `put cart apples`",
        )
    _submit(cluster, args, client, request)


def _submit(
    cluster: SteppedCluster, args: ParsedArgs, client: str, request: ClientPut | ClientGet
) -> None:
    """Apply the common request options and send the request to its coordinator."""
    if "timeout" in args.options:
        seconds = parse_duration(args.options["timeout"], option="TIME")
        request = replace(request, deadline_ms=cluster.wall_ms + round(seconds * 1000))
    if "mode" in args.options:
        request = replace(request, mode=int(QuorumMode.parse(args.options["mode"])))
    request = replace(request, needs_primaries="via" not in args.options)
    via = cluster.pick_coordinator(request.key, args.options.get("via", ""))
    cluster.submit(client, via, request, defer="with-next" in args.options)
