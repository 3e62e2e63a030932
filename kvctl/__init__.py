"""Run, observe and break a leaderless, Dynamo-style key-value store on your own machine.

    with kvctl.Cluster(nodes=3) as cluster:      # start a temporary cluster
        client = cluster.client()

    client = kvctl.connect("default")            # connect to a cluster that `kvctl up` started
    client = kvctl.connect_async("default")      # the same for asyncio
    kvctl.Cluster(name="default").kill("n2")     # manage that cluster as the CLI does
    kvctl.Home().clusters()                      # list all clusters

Each subpackage has an overview in its `__init__`. `cli` implements the commands, `dashboard` the
terminal UI, `client` the requests to nodes, `engine` the interface to a cluster, and `cluster` the
management of node processes. `extensions` holds everything that is not part of the core.
`.github/CONTRIBUTING.md` lists all subpackages.

The public names are loaded on first use (PEP 562) to keep `import kvctl` fast.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:  # The redundant aliases mark the names as exported (PEP 484).
    from kvctl.api import Cluster as Cluster
    from kvctl.client.async_client import AsyncClient as AsyncClient
    from kvctl.client.batch import Batch as Batch
    from kvctl.client.batch_protocols import BatchRequest as BatchRequest
    from kvctl.client.batch_protocols import WriteBatch as WriteBatch
    from kvctl.client.client import Client as Client
    from kvctl.client.contract import KeyValueClient as KeyValueClient
    from kvctl.client.operations import GetOptions as GetOptions
    from kvctl.client.operations import PutOptions as PutOptions
    from kvctl.client.operations import UpdateOptions as UpdateOptions
    from kvctl.client.operations import WriteOptions as WriteOptions
    from kvctl.client.request import Page as Page
    from kvctl.client.request import Pending as Pending
    from kvctl.client.request import PendingGet as PendingGet
    from kvctl.client.request import PendingIncrement as PendingIncrement
    from kvctl.client.request import PendingPage as PendingPage
    from kvctl.client.request import PendingPut as PendingPut
    from kvctl.client.request import PendingSetUpdate as PendingSetUpdate
    from kvctl.client.results import GetResult as GetResult
    from kvctl.client.results import IncrementResult as IncrementResult
    from kvctl.client.results import PutResult as PutResult
    from kvctl.client.results import SetResult as SetResult
    from kvctl.client.results import Version as Version
    from kvctl.client.scans import ScanGaps as ScanGaps
    from kvctl.client.topology import ClusterMap as ClusterMap
    from kvctl.cluster.faults.affected_nodes import AffectedNodes as AffectedNodes
    from kvctl.cluster.home import Home as Home
    from kvctl.cluster.state.autoscale import AutoscaleDocument as AutoscaleDocument
    from kvctl.engine.caller import Caller as Caller
    from kvctl.engine.change_request import MembershipChange as MembershipChange
    from kvctl.engine.faults import FaultOptions as FaultOptions
    from kvctl.engine.faults import Healed as Healed
    from kvctl.engine.faults import Injected as Injected
    from kvctl.engine.link_selectors import LinkSelector as LinkSelector
    from kvctl.engine.loss_estimate import DataLossEstimate as DataLossEstimate
    from kvctl.engine.registry import connect as connect
    from kvctl.engine.registry import connect_async as connect_async
    from kvctl.engine.reports import ClusterStatus as ClusterStatus
    from kvctl.engine.reports import ClusterSummary as ClusterSummary
    from kvctl.engine.reports import DoctorFinding as DoctorFinding
    from kvctl.engine.reports import NodeStatus as NodeStatus
    from kvctl.engine.reports import UpReport as UpReport
    from kvctl.engine.up_options import UpOptions as UpOptions
    from kvctl.errors import BatchError as BatchError
    from kvctl.errors import ClusterNotFoundError as ClusterNotFoundError
    from kvctl.errors import ClusterUnreachableError as ClusterUnreachableError
    from kvctl.errors import ConflictError as ConflictError
    from kvctl.errors import ContradictionError as ContradictionError
    from kvctl.errors import CopiedClusterError as CopiedClusterError
    from kvctl.errors import HomeError as HomeError
    from kvctl.errors import KvctlError as KvctlError
    from kvctl.errors import LastCopyError as LastCopyError
    from kvctl.errors import LockedError as LockedError
    from kvctl.errors import NameTakenError as NameTakenError
    from kvctl.errors import NewerFormatError as NewerFormatError
    from kvctl.errors import NodeStartError as NodeStartError
    from kvctl.errors import SimulationError as SimulationError
    from kvctl.errors import TakenBackError as TakenBackError
    from kvctl.errors import WaitTimeoutError as WaitTimeoutError
    from kvctl.errors import WrongEngineError as WrongEngineError
    from kvctl.extensions.check.guarantees import Guarantee as Guarantee
    from kvctl.extensions.check.history.operation import Fault as Fault
    from kvctl.extensions.check.history.operation import Operation as Operation
    from kvctl.extensions.check.history.operation import Outcome as Outcome
    from kvctl.extensions.check.verdict import Finding as Finding
    from kvctl.extensions.check.verdict import Result as Result
    from kvctl.extensions.check.verdict import Verdict as Verdict
    from kvctl.extensions.check.verdict import Violation as Violation
    from kvctl.extensions.simulate.search.decorator import simulate as simulate
    from kvctl.extensions.simulate.search.simulation import RunOutcome as RunOutcome
    from kvctl.extensions.simulate.search.simulation import Simulation as Simulation
    from kvctl.gateway.http_settings import HttpGatewaySettings as HttpGatewaySettings
    from kvctl.gateway.settings import GatewaySettings as GatewaySettings
    from kvctl.schemas.cluster import AvailabilityDocument as AvailabilityDocument
    from kvctl.schemas.cluster import BlockedBy as BlockedBy
    from kvctl.schemas.cluster import ChangesDocument as ChangesDocument
    from kvctl.schemas.cluster import DownDocument as DownDocument
    from kvctl.schemas.cluster import FailedAttemptsDocument as FailedAttemptsDocument
    from kvctl.schemas.cluster import GatewayDocument as GatewayDocument
    from kvctl.schemas.cluster import GatewayState as GatewayState
    from kvctl.schemas.cluster import LateLinkDocument as LateLinkDocument
    from kvctl.schemas.cluster import MovingDocument as MovingDocument
    from kvctl.schemas.cluster import NodeDocument as NodeDocument
    from kvctl.schemas.cluster import PlaceDocument as PlaceDocument
    from kvctl.schemas.cluster import RangeMoveDocument as RangeMoveDocument
    from kvctl.schemas.cluster import RefusedConnections as RefusedConnections
    from kvctl.schemas.cluster import SlotDocument as SlotDocument
    from kvctl.schemas.cluster import UnavailableKeyspace as UnavailableKeyspace
    from kvctl.schemas.copies import InspectDocument as InspectDocument
    from kvctl.schemas.copies import NodeCopy as NodeCopy
    from kvctl.schemas.copies import StoredVersion as StoredVersion
    from kvctl.schemas.data import BackupDocument as BackupDocument
    from kvctl.schemas.replication import HintsDocument as HintsDocument
    from kvctl.schemas.settings import QuorumChange as QuorumChange
    from kvctl.schemas.storage import NodeStorage as NodeStorage
    from kvctl.schemas.storage import StorageDocument as StorageDocument
    from kvctl_node import __version__ as __version__
    from kvctl_node.causality.backup_restore import BackupObject as BackupObject
    from kvctl_node.causality.dvvset import ValueType as ValueType
    from kvctl_node.config.cluster import ClusterConfig as ClusterConfig
    from kvctl_node.config.cluster import NodeSpec as NodeSpec
    from kvctl_node.config.sections import AutoscaleConfig as AutoscaleConfig
    from kvctl_node.config.sections import LimitsConfig as LimitsConfig
    from kvctl_node.config.sections import QuorumConfig as QuorumConfig
    from kvctl_node.config.sections import RepairConfig as RepairConfig
    from kvctl_node.config.sections import StorageConfig as StorageConfig
    from kvctl_node.config.sections import TimingConfig as TimingConfig
    from kvctl_node.config.sections import TracingConfig as TracingConfig
    from kvctl_node.errors import ConditionFailedError as ConditionFailedError
    from kvctl_node.errors import ConfigError as ConfigError
    from kvctl_node.errors import IndeterminateError as IndeterminateError
    from kvctl_node.errors import IntegerOverflowError as IntegerOverflowError
    from kvctl_node.errors import InvalidRequestError as InvalidRequestError
    from kvctl_node.errors import OpenFilesError as OpenFilesError
    from kvctl_node.errors import OverloadedError as OverloadedError
    from kvctl_node.errors import ProtocolError as ProtocolError
    from kvctl_node.errors import StoreError as StoreError
    from kvctl_node.errors import TooLargeError as TooLargeError
    from kvctl_node.errors import UnavailableError as UnavailableError
    from kvctl_node.errors import WrongContextError as WrongContextError
    from kvctl_node.errors import WrongTypeError as WrongTypeError
    from kvctl_node.protocol.admin_messages import ComparisonRow as ComparisonRow
    from kvctl_node.protocol.admin_messages import HintQueueRow as HintQueueRow
    from kvctl_node.protocol.admin_messages import ShareChange as ShareChange
    from kvctl_node.protocol.link_fault import LinkFault as LinkFault
    from kvctl_node.protocol.request_counts import RecentFailures as RecentFailures
    from kvctl_node.protocol.request_counts import RequestCounts as RequestCounts
    from kvctl_node.protocol.status import LinkSnapshot as LinkSnapshot
    from kvctl_node.protocol.status import MemberBelief as MemberBelief
    from kvctl_node.protocol.status import NodeSnapshot as NodeSnapshot
    from kvctl_node.protocol.status import PeerSnapshot as PeerSnapshot
    from kvctl_node.protocol.status import QuorumSnapshot as QuorumSnapshot
    from kvctl_node.protocol.status import StorageStats as StorageStats
    from kvctl_node.protocol.status import StreamingStatus as StreamingStatus
    from kvctl_node.protocol.status import TrafficSnapshot as TrafficSnapshot
    from kvctl_node.protocol.status import TransportSnapshot as TransportSnapshot
    from kvctl_node.ring.partition_map import PartitionMap as PartitionMap

_EXPORTS = {
    "kvctl.api": ("Cluster",),
    "kvctl.extensions.check.guarantees": ("Guarantee",),
    "kvctl.extensions.check.history.operation": ("Fault", "Operation", "Outcome"),
    "kvctl.extensions.check.verdict": ("Finding", "Result", "Verdict", "Violation"),
    "kvctl.client.async_client": ("AsyncClient",),
    "kvctl.client.batch": ("Batch",),
    "kvctl.client.batch_protocols": ("BatchRequest", "WriteBatch"),
    "kvctl.client.client": ("Client",),
    "kvctl.client.contract": ("KeyValueClient",),
    "kvctl.client.operations": ("GetOptions", "PutOptions", "UpdateOptions", "WriteOptions"),
    "kvctl.client.request": (
        "Page",
        "Pending",
        "PendingGet",
        "PendingIncrement",
        "PendingPage",
        "PendingPut",
        "PendingSetUpdate",
    ),
    "kvctl.client.results": ("GetResult", "IncrementResult", "PutResult", "SetResult", "Version"),
    "kvctl.client.scans": ("ScanGaps",),
    "kvctl.client.topology": ("ClusterMap",),
    "kvctl.cluster.faults.affected_nodes": ("AffectedNodes",),
    "kvctl.cluster.home": ("Home",),
    "kvctl.cluster.state.autoscale": ("AutoscaleDocument",),
    "kvctl.engine.caller": ("Caller",),
    "kvctl.engine.change_request": ("MembershipChange",),
    "kvctl.engine.loss_estimate": ("DataLossEstimate",),
    "kvctl.engine.faults": ("FaultOptions", "Healed", "Injected"),
    "kvctl.engine.link_selectors": ("LinkSelector",),
    "kvctl.engine.registry": ("connect", "connect_async"),
    "kvctl.engine.reports": (
        "ClusterStatus",
        "ClusterSummary",
        "DoctorFinding",
        "NodeStatus",
        "UpReport",
    ),
    "kvctl.engine.up_options": ("UpOptions",),
    "kvctl.errors": (
        "BatchError",
        "ClusterNotFoundError",
        "ClusterUnreachableError",
        "ConflictError",
        "ContradictionError",
        "CopiedClusterError",
        "HomeError",
        "KvctlError",
        "LastCopyError",
        "LockedError",
        "NameTakenError",
        "NewerFormatError",
        "NodeStartError",
        "SimulationError",
        "TakenBackError",
        "WaitTimeoutError",
        "WrongEngineError",
    ),
    "kvctl.gateway.http_settings": ("HttpGatewaySettings",),
    "kvctl.gateway.settings": ("GatewaySettings",),
    "kvctl.extensions.simulate.search.decorator": ("simulate",),
    "kvctl.extensions.simulate.search.simulation": ("RunOutcome", "Simulation"),
    "kvctl.schemas.cluster": (
        "BlockedBy",
        "AvailabilityDocument",
        "ChangesDocument",
        "DownDocument",
        "FailedAttemptsDocument",
        "GatewayDocument",
        "GatewayState",
        "LateLinkDocument",
        "MovingDocument",
        "NodeDocument",
        "PlaceDocument",
        "RangeMoveDocument",
        "RefusedConnections",
        "SlotDocument",
        "UnavailableKeyspace",
    ),
    "kvctl.schemas.copies": ("InspectDocument", "NodeCopy", "StoredVersion"),
    "kvctl.schemas.data": ("BackupDocument",),
    "kvctl.schemas.replication": ("HintsDocument",),
    "kvctl.schemas.settings": ("QuorumChange",),
    "kvctl.schemas.storage": ("NodeStorage", "StorageDocument"),
    "kvctl_node": ("__version__",),
    "kvctl_node.causality.backup_restore": ("BackupObject",),
    "kvctl_node.causality.dvvset": ("ValueType",),
    "kvctl_node.config.cluster": ("ClusterConfig", "NodeSpec"),
    "kvctl_node.config.sections": (
        "AutoscaleConfig",
        "LimitsConfig",
        "QuorumConfig",
        "RepairConfig",
        "StorageConfig",
        "TimingConfig",
        "TracingConfig",
    ),
    "kvctl_node.errors": (
        "ConditionFailedError",
        "ConfigError",
        "IndeterminateError",
        "IntegerOverflowError",
        "InvalidRequestError",
        "OpenFilesError",
        "OverloadedError",
        "ProtocolError",
        "StoreError",
        "TooLargeError",
        "UnavailableError",
        "WrongContextError",
        "WrongTypeError",
    ),
    "kvctl_node.protocol.admin_messages": ("ComparisonRow", "HintQueueRow", "ShareChange"),
    "kvctl_node.protocol.link_fault": ("LinkFault",),
    "kvctl_node.protocol.request_counts": ("RecentFailures", "RequestCounts"),
    "kvctl_node.protocol.status": (
        "LinkSnapshot",
        "MemberBelief",
        "NodeSnapshot",
        "PeerSnapshot",
        "QuorumSnapshot",
        "StorageStats",
        "StreamingStatus",
        "TrafficSnapshot",
        "TransportSnapshot",
    ),
    "kvctl_node.ring.partition_map": ("PartitionMap",),
}
"""The public names, by the module that defines them."""

_MODULES = {name: module for module, names in _EXPORTS.items() for name in names}

# Type checkers cannot evaluate a computed `__all__`, and would conclude that nothing is exported.
if not TYPE_CHECKING:
    __all__ = sorted(_MODULES)  # noqa: PLE0605 - it is a list


def __getattr__(name: str) -> Any:
    if name not in _MODULES:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = globals()[name] = getattr(import_module(_MODULES[name]), name)
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *_MODULES})
