"""The convergence of a check's own keys, on a cluster that other clients may be writing to.

`kvctl wait converged` needs a moment at which no hints are pending and all Merkle roots are equal,
and a busy cluster may never have one. The check's keys no longer change, so it is enough that each
hint queue has been empty once, and that the replicas of each key have matched once since then. The
replicas are compared by their digests, because a read could repair them.
"""

from collections.abc import Callable, Iterable

from kvctl.client.topology import ClusterMap
from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.cluster.monitoring.wait import (
    Unmet,
    check_membership_stable,
    check_rebuilt,
    check_roots_equal,
    check_views_agree,
    describe_unresponsive,
)
from kvctl.text.node_names import summarize_list
from kvctl_node.errors import StoreError
from kvctl_node.protocol.admin_messages import (
    CHANGES,
    GOSSIP,
    HINTS,
    MERKLE_KEYS,
    MERKLE_ROOTS,
    KeysRequest,
)
from kvctl_node.ring.partitioner import LEAVES_PER_PARTITION, leaf_of


class KeysConverged:
    """A `Condition` that remembers its progress, and so serves a single wait."""

    def __init__(self, keys: Iterable[str], describe: Callable[[], ClusterMap]) -> None:
        self._unmatched = [key.encode() for key in keys]
        self._describe = describe
        self._undrained: set[tuple[str, str]] | None = None
        """The holder and target of each hint queue that has not been seen empty."""

    def __call__(self, nodes: AdminClient) -> Unmet | None:
        return (
            check_membership_stable(nodes.broadcast(CHANGES), nodes)
            or check_views_agree(nodes.broadcast(GOSSIP), nodes)
            or self._check_hints(nodes)
            or self._check_replicas(nodes)
        )

    def _check_hints(self, nodes: AdminClient) -> Unmet | None:
        responses = nodes.broadcast(HINTS)
        if missing := describe_unresponsive(nodes, responses):
            return missing
        pending = {
            (holder, queue.target)
            for holder, response in responses.items()
            for queue in response.queues
            if queue.count
        }
        self._undrained = pending if self._undrained is None else self._undrained & pending
        queues = (f"{holder} has hints for {target}" for holder, target in sorted(self._undrained))
        return Unmet(summarize_list(queues, "; ")) if self._undrained else None

    def _check_replicas(self, nodes: AdminClient) -> Unmet | None:
        roots = nodes.broadcast(MERKLE_ROOTS)
        if missing := check_rebuilt(roots, nodes):
            return missing
        if not check_roots_equal(roots, nodes):
            return None  # All keys match, so there is no need to compare any.
        try:
            topology = self._describe()
            while self._unmatched:
                if difference := _compare_replicas(nodes, topology, self._unmatched[-1]):
                    return Unmet(difference)
                self._unmatched.pop()
        except StoreError as error:  # For example, a corrupt record still awaits its repair.
            return Unmet(error.message)
        return None


def _compare_replicas(nodes: AdminClient, topology: ClusterMap, key: bytes) -> str:
    """Return why the replicas of a key are not known to match, or "" if they are."""
    replicas = topology.owners_of(key)
    if len(replicas) == 1:
        return ""
    leaf = topology.ring.partition_of(key) * LEAVES_PER_PARTITION + leaf_of(key)
    requests = {
        name: KeysRequest(peer=replicas[index - 1], leaf=leaf, start=key)
        for index, name in enumerate(replicas)
    }
    responses = nodes.query(requests, MERKLE_KEYS)
    if silent := [name for name in replicas if name not in responses]:
        return f"{summarize_list(silent)} did not respond"
    digests = {
        next((row.digest for row in response.keys if row.key == key), None)
        for response in responses.values()
    }
    return f"the replicas of {key.decode()} differ" if len(digests) > 1 else ""
