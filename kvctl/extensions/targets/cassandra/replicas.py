"""Comparison of a key's replicas.

CQL cannot read from a chosen replica: even at ONE, the snitch picks it. A read at a higher level
returns the merged value and repairs the replicas that it contacted, so its result hides any
divergence. However, the coordinator of a read at ALL compares the digests of all replicas before it
repairs them, and records a mismatch in the query trace. That works with any snitch, but only for
the first read of the key.
"""

from cassandra import ConsistencyLevel
from cassandra.cluster import Session
from cassandra.policies import FallthroughRetryPolicy
from cassandra.query import SimpleStatement, TraceUnavailable

from kvctl.extensions.targets.cassandra.connection import REQUEST_TIMEOUT_S
from kvctl.extensions.targets.cassandra.failures import DRIVER_ERRORS, translate_error
from kvctl_node.errors import UnavailableError

# Trace events of Cassandra's `AbstractReadExecutor`, which traces only remote replica reads.
REPLICA_READS = ("reading digest from", "reading data from")
DIGEST_MISMATCH = "Digest mismatch"


class UnknownTraceFormatError(UnavailableError):
    """The server's query traces do not show whether the replicas agree."""


def replicas_differ(session: Session, table: str, key: bytes) -> bool:
    """Return whether the replicas of `key` differed, and repair them as a side effect.

    The key must have at least two replicas. Raise `StoreError` if they cannot be compared.
    """
    statement = SimpleStatement(
        f"SELECT value FROM {table} WHERE key = %s",
        consistency_level=ConsistencyLevel.ALL,
        retry_policy=FallthroughRetryPolicy(),  # a retry would see the first attempt's repair
    )
    future = session.execute_async(statement, (key,), trace=True, timeout=REQUEST_TIMEOUT_S)
    try:
        future.result()
        # Traces are written at ANY, so only a read at ALL is sure to return every event.
        trace = future.get_query_trace(REQUEST_TIMEOUT_S, ConsistencyLevel.ALL)
    except TraceUnavailable as error:
        raise UnavailableError("timed out waiting for a query trace") from error
    except DRIVER_ERRORS as error:
        raise translate_error(error, future, writes=False) from error
    events = [event.description for event in trace.events] if trace else []
    if any(DIGEST_MISMATCH in event for event in events):
        return True
    if not any(event.startswith(REPLICA_READS) for event in events):
        raise UnknownTraceFormatError("the server's query traces do not include replica reads")
    return False
