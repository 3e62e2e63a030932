"""The steps that `get`, `put`, `del` and `incr` add for `--explain`."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import msgspec

from kvctl.cli.request_explanation.evidence import Evidence, Operation
from kvctl.cli.request_explanation.storage_paths import read_paths, write_explanation
from kvctl.cli.request_explanation.text import explain_request
from kvctl.client.stale_reads import is_last_resort
from kvctl.terminal.display import terminal_width
from kvctl.text.node_names import join_with_and, sort_names
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError

if TYPE_CHECKING:
    from kvctl.cli.context import Invocation
    from kvctl.cli.render.trace import RequestTrace
    from kvctl.client import GetResult, PutResult


def explain_read(run: Invocation, traced: RequestTrace, read: Callable[[], GetResult]) -> GetResult:
    """Call `read`, and explain what the replicas did, even if it misses its quorum."""
    with _explain_failure(run, traced, "read"):
        result = read()
    if is_last_resort(result) and not run.out.is_json:
        # The trace is that of the request that missed its quorum.
        _print(run, _gather(traced, "read", UnavailableError("read quorum not met")))
        responded = join_with_and(sort_names(result.replied))
        run.out.explain([f"The client then fell back on a stale read from {responded}."])
    elif not run.out.is_json:
        _print(run, _gather(traced, "read", result))
    if result.explanation is not None:
        paths = read_paths(traced.spans(wait=False), result.explanation["answers"])
        result.explanation["storage"] = msgspec.to_builtins(paths)
    return result


def explain_write[ResultT: PutResult](
    run: Invocation,
    traced: RequestTrace,
    operation: Operation,
    write: Callable[[], ResultT],
    show: Callable[[ResultT, dict[str, Any]], None],
) -> None:
    """Call `write`, show its result, and explain what the replicas did, even if it fails.

    `show` receives the result, and the fields to add to its JSON document.
    """
    with _explain_failure(run, traced, operation):
        result = write()
    if run.out.is_json:
        spans = traced.spans(wait=True)
        partitions = run.engine.config.partitions
        show(result, {"explanation": write_explanation(spans, partitions, result)})
    else:
        show(result, {})  # Do not wait for the slower replicas to print this.
        _print(run, _gather(traced, operation, result))


@contextmanager
def _explain_failure(run: Invocation, traced: RequestTrace, operation: Operation) -> Iterator[None]:
    try:
        yield
    except StoreError as error:
        if not run.out.is_json:
            evidence = _gather(traced, operation, error)
            if evidence.attempts or isinstance(error, UnavailableError | IndeterminateError):
                _print(run, evidence)
        raise


def _gather(
    traced: RequestTrace, operation: Operation, outcome: GetResult | PutResult | StoreError
) -> Evidence:
    spans = traced.spans(wait=True)  # This also waits for the late replies.
    return Evidence(operation, outcome, spans, traced.attempts(), traced.redirects())


def _print(run: Invocation, evidence: Evidence) -> None:
    run.out.explain(explain_request(evidence, terminal_width(sys.stderr)))
