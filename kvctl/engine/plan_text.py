"""The wording of a planned membership change."""

from kvctl.text.plural import pluralize
from kvctl_node.protocol.admin_messages import PlanAnswer


def describe_moves(plan: PlanAnswer) -> str:
    """Describe how much data moves. A key has N copies, so their number alone would mislead."""
    copies = pluralize(plan.keys, "key copy", "key copies")
    return (
        f"{pluralize(plan.moves, 'virtual node')} to move: about {copies}, "
        f"{plan.moved:.1%} of all copies"
    )
