"""Finding out which peers a node has marked down, which no CQL table shows.

A coordinator rejects a read at ALL immediately with `Unavailable` if its failure detector has
marked a replica down. A probe is such a read, of a key that the peer replicates. It uses
`system_traces.sessions`, which exists on every cluster and which every user may read. The key does
not exist, so the read cannot trigger a read repair.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Any
from uuid import UUID

from cassandra import ConsistencyLevel, Unavailable
from cassandra.policies import FallthroughRetryPolicy
from cassandra.query import SimpleStatement

from kvctl.engine.node_survey import Liveness
from kvctl.extensions.cassandra.connection import Connection
from kvctl.extensions.targets.cassandra.failures import DRIVER_ERRORS

PROBE_TIMEOUT_S = 1.0
_KEYS_PER_NODE = 64
_PROBE = SimpleStatement(
    "SELECT session_id FROM system_traces.sessions WHERE session_id = %s",
    consistency_level=ConsistencyLevel.ALL,
    retry_policy=FallthroughRetryPolicy(),
)

Link = tuple[str, str]
"""An observing node and one of its peers."""


def probe_links(
    connection: Connection, links: Iterable[Link], doubted: Collection[Link], timeout_s: float
) -> dict[Link, Liveness]:
    """Probe the links concurrently. `doubted` are those with other signs of lost contact.

    A link is left out of the result if no key was found that the peer replicates, or if the link
    is not doubted and its probe would fail because of one that is.
    """
    links = list(links)
    if not links:
        return {}
    hosts = connection.hosts()
    keys = _keys_by_replicas(connection, hosts)
    probes = {}
    for observer, peer in links:
        # The other replicas should be reachable, so that a failure points to the peer.
        choices = [
            (
                sum(name == peer or (observer, name) in doubted for name in replicas),
                observer not in replicas,
                key,
            )
            for replicas, key in keys.items()
            if peer in replicas
        ]
        if choices and observer in hosts:
            suspects, _, key = min(choices)
            if suspects > 1 and (observer, peer) not in doubted:
                continue
            future = connection.session.execute_async(
                _PROBE, (key,), host=hosts[observer], timeout=min(timeout_s, PROBE_TIMEOUT_S)
            )
            probes[observer, peer] = future, suspects
    return {link: _verdict(*probe) for link, probe in probes.items()}


def _keys_by_replicas(
    connection: Connection, hosts: Mapping[str, Any]
) -> dict[frozenset[str], UUID]:
    """Generate probe keys, and return one for each replica set that they fall in.

    The keys are tiny UUIDs, which cannot collide with real trace session IDs.
    """
    names = {host: name for name, host in hosts.items()}
    keys = (UUID(int=number) for number in range(_KEYS_PER_NODE * len(hosts)))
    return {
        frozenset(
            names[host]
            for host in connection.metadata.get_replicas("system_traces", key.bytes)
            if host in names
        ): key
        for key in keys
    }


def _verdict(future: Any, suspects: int) -> Liveness:
    try:
        future.result()
    except Unavailable as error:
        return "down" if error.required_replicas - error.alive_replicas >= suspects else "suspect"
    except DRIVER_ERRORS:
        return "suspect"
    return "up"
