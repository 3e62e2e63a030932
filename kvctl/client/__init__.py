"""The blocking Python client of a cluster, and the base of the command line.

    with kvctl.client.connect("shop") as client:
        cart = client.get("cart:17")
        client.put("cart:17", b"...", context=cart.context)

* `client`: `connect` and `Client`: one request at a time, failures as exceptions.
* `batch`: many requests in flight, for loading, benchmarks and anything that wants throughput.
* `scans`: paging through the ring, and `ScanGaps` for partial scans.
* `results`: what a get and a put answer, decoded only when somebody looks.
* `cluster_map`: who the members are and who owns what.

Below them, in the order in which a request passes:

* `request_builder`: from arguments to a request, or a refusal before anything is sent.
* `request`: one request, and what may be concluded from its attempts.
* `request_loop`: sends, receives, retries, gives up.
* `routing`: which node to ask. `upkeep` keeps the map and the connections it needs.
* `connection`: one encrypted socket to one node. `node_sockets` makes it.

All of them read `client_clock`. `ownership` says what a second thread or a fork means for a client.

Importing this package loads no more than a quick command needs: no process, terminal or registry
code, no asyncio.
"""

from __future__ import annotations

from kvctl.client.batch import Batch
from kvctl.client.client import Client, connect
from kvctl.client.request import Pending
from kvctl.client.results import GetResult, PutResult, Version
from kvctl.client.scans import ScanGaps
from kvctl.client.topology import ClusterMap

__all__ = [
    "Batch",
    "Client",
    "ClusterMap",
    "GetResult",
    "Pending",
    "PutResult",
    "ScanGaps",
    "Version",
    "connect",
]
