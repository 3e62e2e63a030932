"""Mutants of counters and sets. Each one violates a single rule."""

import pytest
from msgspec.structs import replace

from kvctl_node.causality import crdt
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.crdt import Updated, Updater, elements_of, total_of
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.coordinator import restore
from kvctl_node.coordinator.read_before_write import PriorRead
from kvctl_node.coordinator.routing import RequestRouter
from kvctl_node.coordinator.update import UpdateCoordinator


def increment_folds_other_subtotals(patch: pytest.MonkeyPatch) -> None:
    """Replace all subtotals with one that holds their sum."""

    def increment(self: Updater, by: int) -> Updated:
        total = total_of(self._live) + by
        return self._finish([], ValueType.COUNTER, [b"%d" % total], total)

    patch.setattr(Updater, "increment", increment)


def retried_update_is_applied_again(patch: pytest.MonkeyPatch) -> None:
    """Treat a client's retry as a new update."""
    start = UpdateCoordinator.start

    def start_over(self: UpdateCoordinator, now) -> None:
        self._request = replace(self._request, attempt=0)
        start(self, now)

    patch.setattr(UpdateCoordinator, "start", start_over)


def update_does_not_read_first(patch: pytest.MonkeyPatch) -> None:
    """Apply an update to the local record alone."""
    patch.setattr(PriorRead, "has_enough_responses", lambda self, sloppy: True)


def add_keeps_an_existing_dot(patch: pytest.MonkeyPatch) -> None:
    """Create no new dot for an element that the set already holds."""
    add = Updater.add

    def add_if_missing(self: Updater, elements, *, bytes_max: int) -> Updated:
        if elements_of(self._live).issuperset(elements):
            return Updated(self._stored, self._live[0], 0)
        return add(self, elements, bytes_max=bytes_max)

    patch.setattr(Updater, "add", add_if_missing)


def remove_leaves_no_tombstone(patch: pytest.MonkeyPatch) -> None:
    """Drop an element's siblings without adding one."""
    remove = Updater.remove

    def remove_silently(self: Updater, elements) -> Updated:
        stored, write, result = remove(self, elements)
        kept = tuple(sibling for sibling in stored.siblings if sibling is not write)
        return Updated(replace(stored, siblings=kept or stored.siblings), write, result)

    patch.setattr(Updater, "remove", remove_silently)


def type_is_not_checked(patch: pytest.MonkeyPatch) -> None:
    """Apply an update to a key of any type."""
    patch.setattr(Updater, "_require", lambda self, kind: None)


def expiry_is_not_inherited(patch: pytest.MonkeyPatch) -> None:
    """Give every update the expiry time of its own request."""
    init = Updater.__init__

    def use_own_expiry(self: Updater, stored, actor, now_ms, expires_ms) -> None:
        init(self, stored, actor, now_ms, expires_ms)
        self._expires_ms = expires_ms

    patch.setattr(Updater, "__init__", use_own_expiry)


def expired_siblings_count(patch: pytest.MonkeyPatch) -> None:
    """Build on expired siblings instead of superseding them."""
    patch.setattr(crdt, "has_expired", lambda sibling, now_ms: False)


def ring_change_applies_an_update_again(patch: pytest.MonkeyPatch) -> None:
    """Restart a stored update as a first attempt when the ring changes."""
    patch.setattr(
        UpdateCoordinator, "unfinished_requests", lambda self: [(self._request, self.origin)]
    )


def fallback_nodes_coordinate(patch: pytest.MonkeyPatch) -> None:
    """Let any node coordinate an update, and so add a subtotal of its own."""

    def coordinate(self: RequestRouter, request, plan, origin, now) -> None:
        partition = self._here.ring.map.partition_of(request.key)
        update = UpdateCoordinator(self._here, request, partition, plan, origin, now)
        self._in_flight.begin(update, now)

    patch.setattr(RequestRouter, "_forward", coordinate)


def restore_adds_to_the_counter(patch: pytest.MonkeyPatch) -> None:
    """Keep the subtotals that a restore saw."""
    restore_object = restore.restore_object
    patch.setattr(
        restore,
        "restore_object",
        lambda content, _, **rest: restore_object(content, EMPTY_CONTEXT, **rest),
    )


def repeated_restore_counts_twice(patch: pytest.MonkeyPatch) -> None:
    """Add up all subtotals, even those of two attempts of one restore."""
    patch.setattr(crdt, "total_of", lambda siblings: sum(int(item.value) for item in siblings))


def local_record_is_trusted_after_the_read(patch: pytest.MonkeyPatch) -> None:
    """Assume that the local record cannot be lost while the replicas are being read."""
    patch.setattr(PriorRead, "is_covered_locally", lambda self: not self.has_mismatch)
