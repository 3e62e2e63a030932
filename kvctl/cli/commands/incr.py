"""`kvctl incr`: add to a counter, or to the integer in a linearizable key."""

from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

from kvctl.cli.context import Invocation
from kvctl.cli.options import (
    DcOptions,
    ExplainWrite,
    InitialTtl,
    Key,
    RequestMode,
    Trace,
    Via,
    WriteQuorum,
)
from kvctl.cli.registration import command, prechecks
from kvctl.cli.render.siblings import run_write, show_put
from kvctl.engine.capabilities import Capability
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client.results import IncrementResult


@command("incr", needs=Capability.DATA_TYPES, ignore_broken_pipe=True)
def incr(
    run: Invocation,
    key: Key,
    amount: Annotated[int | None, "N", "Amount to add (default: 1)."] = None,
    *,
    by: Annotated[int | None, "Amount to add instead of N, which may be negative."] = None,
    ttl_s: InitialTtl = None,
    w: WriteQuorum = None,
    mode: RequestMode = None,
    via: Via = None,
    explain: ExplainWrite = False,
    at: DcOptions,
    trace: Trace = None,
) -> None:
    """Add to a counter, and print the new total.

    A key that does not exist starts at 0. Concurrent increments all count, even across a
    partition, but the total that each one prints can miss the others. On a linearizable key, the
    command atomically adds to the integer that the key holds, so the total is exact.

    After exit code 4, the increment may have been applied, and repeating it could count it twice.

    Examples:
      kvctl incr visits
      kvctl incr visits 5
      kvctl incr stock:42 --by -3
      kvctl incr hits:alice --ttl 1m    start over one minute after the first hit
    """
    by = choose_amount(amount, by)
    with run.connect(at, w=w) as client:
        write = partial(
            client.increment, key, by, w=w, mode=mode, level=at.level, via=via, ttl_s=ttl_s
        )
        show = partial(_show_increment, run)
        run_write(run, client, "increment", write, show, trace=trace, explain=explain)


@prechecks(incr)
def _precheck(amount: int | None, by: int | None) -> None:
    from kvctl.client.arguments import check_integer  # noqa: PLC0415 - help needs no client

    check_integer(choose_amount(amount, by), "the increment")


def _show_increment(run: Invocation, result: IncrementResult, extra: dict[str, Any]) -> None:
    if not run.out.is_json:
        run.out.line(str(result.total))
    show_put(run, result, "incremented", extra)


def choose_amount(amount: int | None, by: int | None) -> int:
    """Return the amount that N or --by gives. Raises `InvalidRequestError` if both do."""
    if amount is None:
        return 1 if by is None else by
    if by is not None:
        raise InvalidRequestError("N and --by cannot be used together")
    return amount
