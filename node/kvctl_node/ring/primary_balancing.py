"""Balancing of the first replica of each partition, called its primary in this module.

Clients and coordinators prefer the first replica when all nodes are up, so primaries carry load and
are balanced like replicas. A node with q replicas is the primary of q/N partitions, rounded up or
down. Such an assignment always exists: making each replica 1/N of a primary is a fractional
solution to a flow problem with integer bounds.

Reordering replicas moves no data. An existing primary is still kept where balance allows, because
its caches are warm.
"""

from collections import Counter, deque
from collections.abc import Callable


def balance_primaries(rows: list[list[int]], servers: int, *, n: int, keep: bool) -> None:
    """Reorder each replica set in place so that its primary comes first.

    `rows` holds node indices below `servers`. With `keep`, balancing starts from the existing
    primaries. Otherwise it starts from a choice that is even around the ring. The other replicas
    keep their relative order.
    """
    order = [tuple(row) for row in rows]
    replica_counts = Counter(server for row in rows for server in row)
    if not keep:
        _choose_evenly(rows, replica_counts, n)
    # Track the partitions that each node is the primary of, using dicts as ordered sets.
    led: list[dict[int, None]] = [{} for _ in range(servers)]
    for partition, row in enumerate(rows):
        led[row[0]][partition] = None
    low = [replica_counts[server] // n for server in range(servers)]
    high = [-(-replica_counts[server] // n) for server in range(servers)]

    def has_room(server: int) -> bool:
        return len(led[server]) < high[server]

    for server in range(servers):
        while len(led[server]) > high[server]:
            was_transferred = _transfer_primary(rows, led, server, has_room)
            assert was_transferred, "primaries can always be balanced"
    for server in range(servers):
        while len(led[server]) < low[server]:
            donors = (donor for donor in range(servers) if len(led[donor]) > low[donor])
            was_transferred = any(
                _transfer_primary(rows, led, donor, {server}.__contains__) for donor in donors
            )
            assert was_transferred, "primaries can always be balanced"
    for row, original in zip(rows, order, strict=True):
        row[1:] = [server for server in original if server != row[0]]


def _choose_evenly(rows: list[list[int]], held: Counter[int], n: int) -> None:
    """For each partition in turn, promote the replica that lags furthest behind its share."""
    primary_counts: Counter[int] = Counter()
    slots = n * len(rows)
    for done, row in enumerate(rows, start=1):
        # The lag is the share so far minus the primaries so far, scaled by N·Q to stay integral.
        primary = max(row, key=lambda server: held[server] * done - primary_counts[server] * slots)
        _promote(row, primary)
        primary_counts[primary] += 1


def _promote(row: list[int], primary: int) -> None:
    row.remove(primary)
    row.insert(0, primary)


def _transfer_primary(
    rows: list[list[int]], led: list[dict[int, None]], start: int, accepts: Callable[[int], bool]
) -> bool:
    """Move one primary role from `start` to a node that satisfies `accepts`.

    The role moves along a shortest chain of nodes that share partitions. Return False if no such
    chain exists.
    """
    step_of: dict[int, tuple[int, int]] = {}
    queue = deque([start])
    while queue:
        leader = queue.popleft()
        for partition in led[leader]:
            for owner in rows[partition]:
                if owner != start and owner not in step_of:
                    step_of[owner] = (leader, partition)
                    queue.append(owner)
                    if accepts(owner):
                        _promote_along(step_of, owner, rows, led)
                        return True
    return False


def _promote_along(
    step_of: dict[int, tuple[int, int]],
    last: int,
    rows: list[list[int]],
    led: list[dict[int, None]],
) -> None:
    while last in step_of:
        leader, partition = step_of[last]
        _promote(rows[partition], last)
        del led[leader][partition]
        led[last][partition] = None
        last = leader
