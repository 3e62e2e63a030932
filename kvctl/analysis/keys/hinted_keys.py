"""The query that lists the keys in one hint queue."""

from typing import NamedTuple

from kvctl.analysis.merkle.merkle_lookup import AdminQueries
from kvctl_node.errors import StoreError
from kvctl_node.protocol.admin_messages import HINT_KEYS, HintKeysAnswer, HintKeysRequest


class HintedKeys(NamedTuple):
    """The first keys that `holder` has yet to deliver to `target`."""

    holder: str
    target: str
    head: HintKeysAnswer | None = None
    problem: str = ""
    """Why `head` is None."""


def fetch_hinted_keys(nodes: AdminQueries, holder: str, target: str) -> HintedKeys:
    """Ask `holder` for the head of its queue. A failure is part of the result."""
    try:
        head = nodes.query_one(holder, HINT_KEYS, HintKeysRequest(target))
    except StoreError as error:
        return HintedKeys(holder, target, problem=error.message)
    return HintedKeys(holder, target, head)
