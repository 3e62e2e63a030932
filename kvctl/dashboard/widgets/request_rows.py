"""Rows for the table of recent requests.

    0.4s  put  user:7   n2 → n2✓ n5✓ n1·      n5 for n3   degraded   1.3ms

Coordinators report the requests of all clients, or a sample under heavy load. The mark after a
replica shows whether it counted toward the quorum, was contacted but not counted, or was
unreachable with no fallback node.
"""

from kvctl.analysis.cluster_view.observation import OperationObservation
from kvctl.dashboard.model.short_keys import shorten_key
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import Cell, Column, Row, column_widths
from kvctl.dashboard.widgets.glyphs import ARROW, BAD, COUNTED, DIM, NOT_COUNTED, UNREACHABLE, WARN
from kvctl.dashboard.widgets.node_rows import format_age, format_latency

OPERATION_COLUMNS = (
    Column("AGE", 5, right=True),
    Column("OP", 3),
    Column("KEY", 12, max_width=28),
    Column(f"COORD {ARROW} REPLICAS", 17, max_width=32),
    Column("FALLBACKS", 9, max_width=22, optional=True),
    Column("OUTCOME", 11, max_width=14),
    Column("LATENCY", 7, right=True, optional=True),
)
MARKS_LEGEND = f"{COUNTED} in the quorum, {NOT_COUNTED} only contacted, {UNREACHABLE} unreachable"
OUTCOME_STYLES = {"ok": "", "not found": DIM, "degraded": WARN, "conflict": WARN}


def operation_rows(context: RenderContext, table_width: int) -> list[Row]:
    """Return a row for each request that matches the filter, newest first."""
    rows, key_width = [], column_widths(OPERATION_COLUMNS, table_width)[2]
    for operation in reversed(context.view.operations):
        if not context.matches(operation.key, operation.coordinator, operation.outcome):
            continue
        fallbacks = ", ".join(f"{node} for {primary}" for node, primary in operation.hinted.items())
        rows.append(
            Row(
                operation_key(operation),
                (
                    Cell(format_age(max(0, context.now_ms - operation.at_ms)), DIM),
                    Cell(operation.op),
                    Cell(shorten_key(operation.key, key_width), "bold"),
                    Cell(format_replicas(operation)),
                    Cell(fallbacks, WARN),
                    Cell(operation.outcome, OUTCOME_STYLES.get(operation.outcome, BAD)),
                    Cell(format_latency(operation.took_ms)),
                ),
            )
        )
    return rows


def operation_key(operation: OperationObservation) -> str:
    """Return the row key for a request."""
    return f"{operation.at_ms} {operation.coordinator} {operation.op} {operation.key}"


def format_replicas(operation: OperationObservation) -> str:
    """Format the coordinator, an arrow, and each replica with its mark."""
    contacted = operation.asked or operation.answered
    replicas = [
        f"{node}{COUNTED if node in operation.answered else NOT_COUNTED}" for node in contacted
    ]
    replicas += [f"{node}{UNREACHABLE}" for node in operation.missing]
    return " ".join((operation.coordinator, ARROW, *replicas))
