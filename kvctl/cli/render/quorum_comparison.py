"""The output of `kvctl bench --compare`: the finding, the table and its legend."""

from collections.abc import Iterator, Sequence
from operator import itemgetter

from kvctl.health.availability import format_share
from kvctl.health.quorum_costs import QUORUM_LABELS
from kvctl.schemas.reports import ComparedQuorum, ComparedRequests, ComparisonDocument
from kvctl.terminal.output import Output, OutputFormat, Table

_HEADINGS = (
    *("SETTINGS", ">R", ">W", "MODE"),
    *(">GET", ">P50", ">P99", ">PUT", ">P50", ">P99", ">STALE", ">OLDER"),
)
_SLOWER_FACTOR = 2
_SLOWER_MS = 10
"""The finding mentions a median that exceeds the best one by both margins. Less may be noise."""


def print_comparison(out: Output, document: ComparisonDocument) -> None:
    """Print the results. A table omits the prediction if every older key can be read."""
    rows, is_table = document.quorums, out.format is OutputFormat.TABLE
    has_older = not is_table or any(row.predicted.get < 1 for row in rows)
    width = len(_HEADINGS) if has_older else -1
    if is_table:
        out.wrapped_line(describe_finding(rows))
        out.line("")
    cells = [_cells(row, has_label=is_table)[:width] for row in rows]
    out.result(document, Table(_HEADINGS[:width], cells, optional=("SETTINGS",)), rows)
    if is_table:
        out.line("")
    out.note_if_table(
        "GET and PUT are success rates, and P50 and P99 are in ms. STALE is the worst case: "
        "reads through another replica, right after a write was acknowledged."
    )
    if has_older:
        share = "an upper bound on the" if document.caveats else "the predicted"
        out.note_if_table(f"OLDER is {share} GET for keys written before the fault.")


def describe_finding(rows: Sequence[ComparedQuorum]) -> str:
    """Return a sentence on the current settings, and on where the others did worst."""
    current = rows[0]
    if not (current.get.requests and current.put.requests):
        return "The run ended before the current settings were measured."
    failures = list(_failures(current))
    if not failures:
        has_older = current.predicted.get < 1
        failures = ["served every new key" if has_older else "served every request"]
    stale = [] if current.stale is None else [_staleness(current)]
    sentence = f"{_name(current)} (current) {' and '.join([*failures, *stale])}"
    contrasts = " and ".join(_contrasts(rows))
    return f"{sentence}, while {contrasts}." if contrasts else f"{sentence}."


def _contrasts(rows: Sequence[ComparedQuorum]) -> Iterator[str]:
    """Yield a clause on the stalest row, and one on the least available or else the slowest."""
    current = rows[0]
    stalest = max(rows, key=lambda row: row.stale or 0)
    if stalest is not current:
        yield f"{_name(stalest)} {_staleness(stalest)}"
    weakest = max(rows, key=lambda row: max(_failed(row.get), _failed(row.put)))
    if weakest is not current:
        yield f"{_name(weakest)} {' and '.join(_failures(weakest))}"
        return
    puts = [(row.put.p50_ms, row) for row in rows if row.put.p50_ms is not None]
    if puts:
        best_ms, fastest = min(puts, key=itemgetter(0))
        worst_ms, slowest = max(puts, key=itemgetter(0))
        if worst_ms >= max(_SLOWER_FACTOR * best_ms, best_ms + _SLOWER_MS):
            yield (
                f"the median put took from {_format_ms(best_ms)} ms ({_name(fastest)}) to "
                f"{_format_ms(worst_ms)} ms ({_name(slowest)})"
            )


def _failures(row: ComparedQuorum) -> Iterator[str]:
    shares = {"gets": _failed(row.get), "puts": _failed(row.put)}
    if failed := [f"{format_share(share)} of {kind}" for kind, share in shares.items() if share]:
        yield f"failed {' and '.join(failed)}"


def _failed(requests: ComparedRequests) -> float:
    return 0 if requests.succeeded is None else 1 - requests.succeeded


def _staleness(row: ComparedQuorum) -> str:
    return f"had {format_share(row.stale) if row.stale else 'no'} stale reads"


def _name(row: ComparedQuorum) -> str:
    setting = row.predicted
    sizes = f"R={setting.r} W={setting.w}" if setting.level == "quorum" else setting.level
    return f"{sizes} {setting.mode}"


def _cells(row: ComparedQuorum, *, has_label: bool) -> tuple[str, ...]:
    setting = row.predicted
    sizes = (str(setting.r), str(setting.w))
    return (
        QUORUM_LABELS[setting.name] if has_label else setting.name,
        *(sizes if setting.level == "quorum" else ("local", setting.level)),
        setting.mode,
        *_request_cells(row.get),
        *_request_cells(row.put),
        _format_share(row.stale),
        format_share(setting.get),
    )


def _request_cells(requests: ComparedRequests) -> tuple[str, ...]:
    return _format_share(requests.succeeded), *map(_format_ms, (requests.p50_ms, requests.p99_ms))


def _format_share(share: float | None) -> str:
    return "-" if share is None else format_share(share)


def _format_ms(latency_ms: float | None) -> str:
    if latency_ms is None:
        return "-"
    return f"{latency_ms:.1f}" if latency_ms < 10 else f"{latency_ms:.0f}"
