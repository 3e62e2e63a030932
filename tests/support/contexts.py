"""Comparison of causal contexts."""

from kvctl_node.causality.causal_context import CausalContext


def includes(context: CausalContext, other: CausalContext) -> bool:
    """Return True if `context` covers every dot in `other`, ignoring timestamps."""
    return _dots(context.union(other)) == _dots(context)


def _dots(context: CausalContext) -> tuple[list[tuple[str, int]], list[tuple[str, int]]]:
    return [entry[:2] for entry in context.vector], [entry[:2] for entry in context.detached]
