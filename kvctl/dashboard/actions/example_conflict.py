"""The action that creates siblings on a new key, for a user who wants to see a conflict."""

from itertools import count
from typing import TYPE_CHECKING

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.key_requests import ChangedMeanwhileError, connect
from kvctl.dashboard.widgets.status_bar import PageHint
from kvctl.engine.capabilities import Capability
from kvctl.text.node_names import natural_order

if TYPE_CHECKING:
    from kvctl.engine.base import Engine

KEY_PREFIX = "example:cart"
ANCESTOR, UPDATES = b"milk", (b"milk\neggs", b"milk\nbread")
SIBLINGS_HINT = PageHint("3", "see the siblings")


def choose_coordinators(view: ClusterView, key: str) -> tuple[str | None, str | None]:
    """Return two replicas of `key` on the side of the network that has the most of its replicas.

    Both are the same node if that side has only one replica, and None if no replica is reachable.
    """
    if view.ring is None:
        return None, None
    replicas = set(view.ring.owners[view.ring.partition_of(key.encode())])
    reachable = max((replicas & side for side in view.assessment.sides), key=len, default=set())
    names = sorted(reachable, key=natural_order)
    return (names[0], names[-1]) if names else (None, None)


def create_conflict(view: ClusterView) -> Action:
    """Build an action that writes a key, then updates it twice with the same causal context."""

    def perform(engine: "Engine") -> ActionResult:
        engine.require(Capability.SIBLINGS)
        with connect(engine) as client:
            for number in count(1):
                key = f"{KEY_PREFIX}{number}"
                coordinators = choose_coordinators(view, key)
                current = client.get(key, via=coordinators[0])
                if not current.found:
                    break
            ancestor = client.put(key, ANCESTOR, context=current.context, via=coordinators[0])
            for value, via in zip(UPDATES, coordinators, strict=True):
                client.put(key, value, context=ancestor.context, via=via)
        return ActionResult(
            f"wrote {key} twice, concurrently",
            _delete_example(key),
            page_hint=SIBLINGS_HINT,
        )

    return Action((), perform)


def _delete_example(key: str) -> Action:
    def perform(engine: "Engine") -> ActionResult:
        with connect(engine) as client:
            current = client.get(key)
            if current.type != "value" or {item.value for item in current.siblings} != {*UPDATES}:
                raise ChangedMeanwhileError(f"key {key!r} has changed; nothing was undone")
            client.delete(key, context=current.context)
        return ActionResult(f"deleted {key}")

    return Action((), perform)
