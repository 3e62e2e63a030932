"""The blocking Python client for a kvctl cluster, which the command line also uses.

    with kvctl.client.connect("shop") as client:
        cart = client.get("cart:17")
        client.put("cart:17", b"...", context=cart.context)

Public API:

* `operations`: the options of each operation, from which every client's methods derive.
* `contract`: `KeyValueClient`, the interface of every engine's blocking client. `batch_protocols`
  has the interfaces of their batches.
* `client`: `connect` and `Client`, which sends one request at a time and raises on failure.
* `async_client`: `connect_async` and `AsyncClient`, the same interface for asyncio. Import them
  from `kvctl`. `async_loop`, `loop_attachment` and `async_scans` connect the shared code to the
  event loop.
* `batch`: `Batch`, which pipelines many requests for bulk loads and benchmarks.
  `batch_failures` raises the failures that its caller has not seen.
* `scans`: paged scans of the ring, and `ScanGaps` for partial scans.
* `ordered_reads`: pipelined reads of a list of keys, in order, on any engine.
* `observing`: reads without read repair, for commands and views that only observe.
* `results`: `GetResult`, `PutResult` and `Version`, which are decoded lazily. A read combines the
  siblings of a counter or a set into one version.
* `cluster_time`: follows the cluster time that reads report, from which remaining TTLs count.
* `resolution`: resolves a conflict in favor of one version.
* `topology`: `ClusterMap`, the cluster's members and their token ranges.

Internal modules, in the order in which a request passes through them:

* `request_builder`: encodes the options and builds the request. `arguments` validates its key,
  value and numbers.
* `request`: a request and its timing. `request_states` has its states and their transitions.
  `attempts` is its history, from which `outcome` derives its outcome.
* `request_loop`: runs the turns in which `dispatch` routes requests, `replies` completes or retries
  them, and `timeouts` expires them. `rejections` tells a node's failure replies apart.
  `read_window` limits the bytes of reads in flight, and `adaptive_window` fits the bytes that a
  bulk operation has in flight to their latency.
* `write_order`: keeps a write behind the earlier writes of its key.
* `routing`: selects the coordinator, and has the table of the states in which a node is avoided.
  `topology_refresh` keeps its topology and connections current.
  `first_replica` gives a new client both before its first write.
* `slow_nodes`: finds the nodes that keep requests waiting. `detours` sends new requests around
  them, and `hedging` sends an overdue read to a second node.
* `primary_search`: finds a coordinator that reaches a quorum of a key's primary replicas, by
  asking the nodes with `reachability`.
* `stale_reads`: falls back on the reachable primaries if a get with `allow_stale` has no quorum.
* `connection`: queues the requests for one node, and tracks its health.
* `environment`: the interfaces to the clocks, randomness and network. `zmq_transport` implements
  them with the encrypted sockets that `sockets` creates. `fd_budget` checks for descriptors.

`expiry` validates TTLs, `clock` supplies timestamps, and `fork_safety` handles forks and use from a
second thread. `thread_slot` lets a simulated test replace `connect` in its own threads.

To keep short commands fast, importing this package loads no process, terminal or registry code, and
no asyncio.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

from kvctl.client.client import Client, connect
from kvctl.client.contract import KeyValueClient
from kvctl.client.request import Pending
from kvctl.client.results import GetResult, PutResult, Version
from kvctl.client.topology import ClusterMap

if TYPE_CHECKING:
    from kvctl.client.batch import Batch
    from kvctl.client.scans import ScanGaps

_LAZY = {"Batch": "batch", "ScanGaps": "scans"}
"""The modules of the names that `kvctl get` does not need, which are loaded on first use."""

__all__ = [
    "Batch",
    "Client",
    "ClusterMap",
    "GetResult",
    "KeyValueClient",
    "Pending",
    "PutResult",
    "ScanGaps",
    "Version",
    "connect",
]


def __getattr__(name: str) -> Any:
    if name not in _LAZY:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.{_LAZY[name]}"), name)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
