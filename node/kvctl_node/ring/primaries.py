"""Which owner of each partition comes first.

The first owner is the one clients and coordinators turn to when all are up, so primaries are load
and are balanced like replicas: a server that owns q replicas is primary of q/N partitions, rounded
down or up. That is always possible (every owner of every partition being primary to 1/N is a
fractional solution of a flow problem with integer bounds). Changing the order of owners moves no
data, but a primary is kept where balance allows, since its caches are warm.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable


def balance_primaries(rows: list[list[int]], servers: int, *, n: int, keep: bool) -> None:
    """Reorder each row of owners (server numbers below `servers`) in place, its primary first.

    With `keep`, the present first owners are the starting point, else a choice that is even along
    the whole circle. The other owners keep their order.
    """
    order = [tuple(row) for row in rows]
    held = Counter(server for row in rows for server in row)
    if not keep:
        _choose_evenly(rows, held, n)
    # What each server is primary of. A dict is an ordered set.
    led: list[dict[int, None]] = [{} for _ in range(servers)]
    for partition, row in enumerate(rows):
        led[row[0]][partition] = None
    low = [held[server] // n for server in range(servers)]
    high = [-(-held[server] // n) for server in range(servers)]

    def has_room(server: int) -> bool:
        return len(led[server]) < high[server]

    for server in range(servers):
        while len(led[server]) > high[server]:
            was_given = _hand_on(rows, led, server, has_room)
            assert was_given, "primaries can always be balanced"
    for server in range(servers):
        while len(led[server]) < low[server]:
            givers = (one for one in range(servers) if len(led[one]) > low[one])
            was_given = any(_hand_on(rows, led, one, {server}.__contains__) for one in givers)
            assert was_given, "primaries can always be balanced"
    for row, original in zip(rows, order, strict=True):
        row[1:] = [server for server in original if server != row[0]]


def _choose_evenly(rows: list[list[int]], held: Counter[int], n: int) -> None:
    """Make the owner that lags furthest behind its share the primary of each partition in turn."""
    chosen: Counter[int] = Counter()
    slots = n * len(rows)
    for done, row in enumerate(rows, start=1):
        # share so far minus primaries so far, times N·Q to stay in integers
        primary = max(row, key=lambda server: held[server] * done - chosen[server] * slots)
        _promote(row, primary)
        chosen[primary] += 1


def _promote(row: list[int], primary: int) -> None:
    row.remove(primary)
    row.insert(0, primary)


def _hand_on(
    rows: list[list[int]], led: list[dict[int, None]], start: int, accepts: Callable[[int], bool]
) -> bool:
    """Shift one primary from `start` along a shortest chain of co-owners to an acceptor.

    False if no chain leads to one.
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
