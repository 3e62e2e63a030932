"""What the dashboard shows for a step of a scenario: the view that it names, or its command's."""

from kvctl.dashboard.pages import PAGES, UNNUMBERED_PAGES
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import ConfigError

VIEW_PAGES = {
    **{name: name for name in (*PAGES.values(), *UNNUMBERED_PAGES)},
    "gossip": "overview",
    "heartbeats": "overview",
    "requests": "overview",
    "storage": "nodes",
}
"""The page of each view. A view that is not a page gives one part of that page priority."""
COMMAND_VIEWS = {
    **dict.fromkeys(("kill", "stop", "start", "restart", "pause", "resume", "wipe"), "overview"),
    **dict.fromkeys(("partition", "isolate", "link", "clock", "disk"), "overview"),
    **dict.fromkeys(("faults", "heal", "status", "where", "load", "scan"), "overview"),
    **dict.fromkeys(("get", "put", "del", "incr", "set"), "requests"),
    **dict.fromkeys(("ring", "node"), "vnodes"),
    **dict.fromkeys(("conflicts", "resolve"), "conflicts"),
    **dict.fromkeys(("merkle", "repair"), "merkle"),
    **dict.fromkeys(("autoscale", "bench"), "load"),
    **dict.fromkeys(("flush", "compact"), "storage"),
    "gossip": "gossip",
    "inspect": "key",
    "hints": "hints",
    **dict.fromkeys(("events", "timeline"), "timeline"),
}
"""The view for each command. Any other command leaves the view as it is."""


def parse_view(text: str) -> tuple[str, str]:
    """Split a step's `dashboard` field, such as `vnodes n5`, into the view and the node.

    The node is "" if the field names none. Raise `ConfigError` if the field is invalid.
    """
    view, *nodes = text.split() or [""]
    if view not in VIEW_PAGES:
        hint = did_you_mean(view, VIEW_PAGES) or f"choose one of: {', '.join(VIEW_PAGES)}"
        raise ConfigError(f"unknown dashboard view {view!r}", hint=hint)
    if len(nodes) > 1:
        raise ConfigError(
            f"`dashboard` names {len(nodes)} nodes",
            hint="name one view and at most one node, such as `vnodes n5`",
        )
    return view, nodes[0] if nodes else ""
