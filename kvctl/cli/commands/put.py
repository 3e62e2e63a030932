"""`kvctl put`: write a value for one key.

`put KEY -` reads the value from stdin as raw bytes.
"""

from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

from kvctl.cli.context import Invocation
from kvctl.cli.options import (
    Context,
    DcOptions,
    ExplainWrite,
    IfRevision,
    IfValue,
    Key,
    RequestMode,
    Trace,
    Via,
    WriteQuorum,
    check_mutually_exclusive,
)
from kvctl.cli.parameters import Ttl
from kvctl.cli.registration import command, validates
from kvctl.cli.render.siblings import let_key_decide, run_write, show_put
from kvctl.cli.stdin_arguments import read_value
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.client import PutResult


_HINT_NO_VALUE = Advice(
    "use {}, or {} to read from a file or pipe", ("put", "KEY", "VALUE"), ("put", "KEY", "-")
)
_HINT_NO_VALUE_IN_BATCH = "use `put KEY VALUE`, and quote a value that starts with #"


@command("put", needs=Engine, ignore_broken_pipe=True)
def put(
    run: Invocation,
    key: Key,
    value: Annotated[
        bytes | None, "VALUE", "Value to store, or - to read it from standard input."
    ] = None,
    *,
    w: WriteQuorum = None,
    mode: RequestMode = None,
    context: Context = None,
    blind: Annotated[
        bool,
        "Write without a causal context, keeping existing versions as siblings.",
        Capability.SIBLINGS,
    ] = False,
    ttl_s: Annotated[
        Ttl | None, "--ttl", "Time until the value expires (default: never).", Capability.EXPIRY
    ] = None,
    if_revision: IfRevision = None,
    if_value: IfValue = None,
    if_absent: Annotated[bool, "Write only if the key does not exist."] = False,
    via: Via = None,
    explain: ExplainWrite = False,
    at: DcOptions,
    trace: Trace = None,
) -> None:
    """Store a value under a key.

    Unless you pass --context or --blind, the write overwrites the versions that a quorum read
    currently returns. If the value starts with a dash, precede it with `--`, as in
    `kvctl put KEY -- -5`. An empty pipe is rejected, because it usually means that a command has
    failed. To compute a value from the current one, use `kvctl update`.

    A write with `--context` or `--blind` waits for W replicas. A plain `put` or `del` also reads
    the versions that it replaces, so it waits for the larger of R and W. An `incr`, `set add` or
    `set rm` first reads R replicas, and then waits for W replicas.

    The --if options need a linearizable key (see `kvctl up --linearizable`). If a condition does
    not hold, nothing is written, and the command reports the current value and exits with code 1.

    Examples:
      kvctl put user:1 alice
      kvctl put session:9 alice --ttl 10m    expire after ten minutes
      kvctl put user:1 alice --explain       show each replica's write path
      kvctl put photo - < photo.jpg
      kvctl put user:1 bob -w 3 -o json
      kvctl put user:1 bob --level each      require a quorum in every data center
      kvctl put cart milk --context "$(kvctl get cart -o json | jq -r .context)"
      kvctl put lock:db alice --if-absent --ttl 30s
      kvctl put lock:db bob --if-value alice
    """
    assert value is not None, "see _require_value"
    if value == b"-" and run.batch_line is None:
        value = read_value(run, _HINT_NO_VALUE)

    def show(result: PutResult, extra: dict[str, Any]) -> None:
        show_put(run, result, "stored", extra, is_blind=blind)

    with run.connect(at, w=w) as client:
        write = partial(
            client.put, key, value, w=w, mode=mode, level=at.level, context=context, blind=blind,
            via=via, ttl_s=ttl_s, if_revision=if_revision, if_value=if_value, if_absent=if_absent,
        )  # fmt: skip
        let_key_decide(run, client, key, via)
        run_write(run, client, "write", write, show, trace=trace, explain=explain)


@validates(put)
def _validate_conditions(
    blind: bool,
    context: str | None,
    if_revision: int | None,
    if_value: bytes | None,
    if_absent: bool,
) -> None:
    check_mutually_exclusive(
        blind=blind, context=context, if_revision=if_revision, if_absent=if_absent
    )
    check_mutually_exclusive(blind=blind, context=context, if_value=if_value, if_absent=if_absent)


@validates(put)
def _require_value(run: Invocation, value: bytes | None) -> None:
    if value is None:
        hint = _HINT_NO_VALUE if run.batch_line is None else _HINT_NO_VALUE_IN_BATCH
        raise InvalidRequestError("missing argument VALUE", hint=hint)
