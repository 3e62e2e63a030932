"""`kvctl schema`: JSON Schemas for all command output and for `check` histories.

The schemas are generated from the Structs, and field docstrings become descriptions.
"""

from collections.abc import Iterable
from typing import Annotated, Any

import msgspec
from msgspec.inspect import StructType, multi_type_info

from kvctl.cli.context import Invocation
from kvctl.cli.registration import command, prechecks
from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.engine.reports import ClusterSummary, DoctorFinding
from kvctl.schemas import cassandra, cluster, data, faults, lab, replication, reports, settings
from kvctl.schemas.base import Document, documented_fields
from kvctl.schemas.copies import InspectDocument, NodeRecordDocument
from kvctl.schemas.demos import Result as DemoResult
from kvctl.schemas.demos import ScenarioCheck
from kvctl.schemas.history import HistoryLine
from kvctl.schemas.storage import RecoverDocument, StorageDocument
from kvctl.schemas.timeline import TimelineDocument
from kvctl.terminal.output import Table
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import ComparisonRow


def find_structs(types: Iterable[type]) -> list[type[msgspec.Struct]]:
    """Return the Structs among `types`, including those nested in their fields."""
    found: dict[type[msgspec.Struct], None] = {}
    pending: list[Any] = list(multi_type_info(types))
    while pending:
        info = pending.pop()
        if isinstance(info, StructType):
            if info.cls in found:
                continue
            found[info.cls] = None
            pending.extend(field.type for field in info.fields)
        for name in ("item_type", "item_types", "key_type", "value_type", "types"):
            inner = getattr(info, name, ())
            pending.extend(inner if isinstance(inner, tuple) else (inner,))
    return list(found)


def describe_fields(definition: dict[str, Any], struct: type[msgspec.Struct]) -> None:
    """Add the description of each field to the schema of its Struct."""
    for field in documented_fields(struct):
        if field.description:
            definition["properties"][field.name].setdefault("description", field.description)


DIALECT = "https://json-schema.org/draft/2020-12/schema"


class ClustersDocument(Document):
    """The output of `kvctl ls`."""

    clusters: list[ClusterSummary]


class FindingsDocument(Document):
    """The output of `kvctl doctor`."""

    findings: list[DoctorFinding]


class SchemasDocument(Document):
    """The output of `kvctl schema` without a schema name."""

    schemas: list[str]


SCHEMAS: dict[str, tuple[type, ...]] = {
    "backup": (data.BackupDocument,),
    "bench": (reports.BenchDocument,),
    "bench-compare": (reports.ComparisonDocument,),
    "bench-interval": (reports.BenchInterval,),
    "check": (reports.VerdictDocument,),
    "config-check": (settings.ConfigCheckDocument,),
    "config-explain": (settings.ExplainDocument,),
    "config-get": (settings.SettingDocument,),
    "config-set": (settings.QuorumChange,),
    "config-show": (ClusterConfig, settings.ServerSettingsDocument),
    "conflicts": (data.ConflictDocument,),
    "dashboard": (cluster.DashboardDocument,),
    "del-keys": (data.DeleteKeysDocument,),
    "del-prefix": (data.DeletePrefixDocument,),
    "demo": (DemoResult,),
    "demos": (reports.DemosDocument,),
    "doctor": (FindingsDocument,),
    "down": (cluster.DownDocument,),
    "dump": (data.RecordDocument, data.BinaryKeyDocument),
    "error": (cluster.ErrorDocument,),
    "events": (data.EventDocument,),
    "faults": (faults.FaultsDocument,),
    "gateway": (cluster.GatewayDocument,),
    "get": (data.GetDocument, cassandra.CassandraGetDocument),
    "history": (HistoryLine,),
    "foresight": (faults.ClusterOutlook,),
    "gossip": (cluster.GossipDocument,),
    "heal": (faults.HealedDocument,),
    "hints": (replication.HintsDocument, replication.HintFilesDocument),
    "incr": (data.IncrementDocument,),
    "inspect": (InspectDocument,),
    "inspect-node": (NodeRecordDocument,),
    "lab": (lab.LabDocument,),
    "lab-check": (lab.LabCheck,),
    "lab-find": (lab.LabWay,),
    "lab-grade": (lab.LabGrades,),
    "lab-puzzles": (lab.LabPuzzles,),
    "link": (faults.InjectedDocument,),
    "load": (data.LoadDocument,),
    "load-dry-run": (data.DefinitionDocument,),
    "logs": (data.LogLineDocument,),
    "ls": (ClustersDocument,),
    "merkle": (ComparisonRow, replication.RangeComparison),
    "autoscale": (AutoscaleDocument,),
    "node-changes": (cluster.ChangesDocument,),
    "node-plan": (cluster.PlanDocument,),
    "node-set": (cluster.PlanDocument,),
    "storage": (StorageDocument,),
    "nodes-acted-on": (cluster.ActedOnDocument,),
    "put": (data.PutDocument, cassandra.CassandraPutDocument),
    "recover": (RecoverDocument,),
    "repair": (replication.RepairDocument, replication.CassandraRepairDocument),
    "reset": (faults.ResetDocument,),
    "ring": (cluster.RingDocument,),
    "ring-compare": (cluster.RingComparisonDocument,),
    "run-check": (ScenarioCheck,),
    "scan-count": (data.CountDocument,),
    "scan-keys-only": (data.KeyDocument,),
    "schemas": (SchemasDocument,),
    "set": (data.SetUpdateDocument,),
    "status": (cluster.StatusDocument,),
    "timeline": (TimelineDocument,),
    "up": (cluster.UpDocument,),
    "wait": (cluster.WaitDocument,),
    "watch": (data.ChangeDocument,),
    "why": (data.StoryDocument,),
    "where": (cluster.PlaceDocument,),
}
"""The possible document types for each schema name that `kvctl schema` accepts."""


def build_schema(name: str) -> dict[str, Any]:
    """Return the named JSON Schema. Raises `InvalidRequestError` if the name is unknown."""
    types = SCHEMAS.get(name.replace(" ", "-"))  # Accept command names like `node changes`.
    if types is None:
        raise InvalidRequestError(
            f"unknown schema {name!r}", hint=f"use one of: {', '.join(sorted(SCHEMAS))}"
        )
    variants, definitions = msgspec.json.schema_components(types, ref_template="#/$defs/{name}")
    structs = {cls.__name__: cls for cls in find_structs(types)}
    for title, definition in definitions.items():
        struct = structs.get(title)
        if struct is not None:
            describe_fields(definition, struct)
            if struct.__struct_config__.omit_defaults:
                continue
        _require_all(definition)
    root = variants[0] if len(variants) == 1 else {"anyOf": list(variants)}
    title = f"kvctl {name.replace(' ', '-')}"
    return {"$schema": DIALECT, "title": title, **root, "$defs": definitions}


def _require_all(definition: dict[str, Any]) -> None:
    """Mark fields with defaults as required, because commands always print them."""
    fields = definition.get("properties", {})
    with_default = [name for name, field in fields.items() if "default" in field]
    if with_default:
        definition["required"] = [*definition.get("required", ()), *with_default]


@command("schema")
def schema(
    run: Invocation,
    name: Annotated[
        str | None,
        "NAME",
        "Schema to print (default: list all schema names).",
        lambda _: sorted(SCHEMAS),
    ] = None,
) -> None:
    """Print the JSON Schema of a command's -o json output.

    The schema is always printed as JSON, regardless of -o. For a command that prints JSON Lines,
    the schema describes a single line. Later releases may add fields. The changelog lists any
    that a release renames or removes.

    Examples:
      kvctl schema                         list the schema names
      kvctl schema status > status.json    save the schema of `kvctl status`
    """
    if name is not None:
        run.out.content(msgspec.json.format(msgspec.json.encode(build_schema(name))) + b"\n")
        return
    names = sorted(SCHEMAS)
    run.out.result(
        SchemasDocument(names), Table(("SCHEMA",), [(schema_name,) for schema_name in names])
    )


@prechecks(schema)
def _precheck(name: str | None) -> None:
    if name is not None:
        build_schema(name)
