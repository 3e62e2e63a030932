"""The `--dry-run` of `kill`, `pause`, `isolate` and `partition`.

It uses the same calculation as the dashboard's dialogs, which takes the state of the nodes and the
active faults into account.
"""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.cli.context import Invocation
from kvctl.client.client import fetch_description
from kvctl.client.replies import REJECTIONS_MAX
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.health.availability import (
    cluster_outlook,
    describe_exclusions,
    describe_side,
    format_share,
    uses_r_and_w,
)
from kvctl.health.quorum_costs import compare_quorums, depends_on_coordinator
from kvctl.health.quorum_summary import describe_quorum
from kvctl.health.request_model import RequestModel
from kvctl.health.status_report import assess_status
from kvctl.schemas.faults import ClusterOutlook, StaleCause
from kvctl.terminal.output import Columns, OutputFormat, Table
from kvctl.text.write_waits import describe_waits
from kvctl_node.protocol.link_fault import Link, LinkFault

_STALE_READS: dict[StaleCause | None, str] = {
    None: "no",
    "no_overlap": "possible: R+W <= N",
    "local_level": "possible: in another DC",
    "fallback_nodes": "possible: fallback nodes",
    "allow_stale": "possible: allow_stale",
}
_COLUMNS: Columns = {
    "SETTINGS": "name",
    ">R": lambda row: row.r if row.level == "quorum" else "local",
    ">W": lambda row: row.w if row.level == "quorum" else row.level,
    "MODE": "mode",
    ">GET": lambda row: format_share(row.get),
    ">PUT": lambda row: format_share(row.put),
    "STALE READS": lambda row: _STALE_READS[row.stale_cause],
}


class _Preview(NamedTuple):
    """The prediction for a planned fault."""

    outlook: ClusterOutlook
    model: RequestModel
    settings: str
    """A text such as `N=3 R=2 W=2 sloppy`."""
    exclusions: list[str]
    """A sentence each about what the prediction does not cover."""


def preview_outage(run: Invocation, nodes: Collection[str], verb: str) -> None:
    """Print what each quorum setting could serve without `nodes`. `verb` is a past participle."""
    outlook, _, settings, exclusions = _predict(run, without=nodes)
    title = f"{settings}; dry run, no nodes were {verb}"
    run.out.result(outlook, Table.from_items(outlook.quorums, _COLUMNS, title), outlook.quorums)
    for sentence in (*_explain_table(outlook), *exclusions):
        run.out.note(sentence)
    if any(side.reads_stand_ins for side in outlook.sides):
        run.out.note(
            "A fallback node counts toward R only if it has the key, so it does not help to read "
            "a key that was last written before the fault."
        )


def preview_cut(run: Invocation, links: Iterable[Link]) -> None:
    """Print what each side, and each quorum setting, could serve if `links` were cut."""
    cut = LinkFault(id="", kind="partition", links=tuple(links), drop=True)
    outlook, model, settings, exclusions = _predict(run, faults=[cut])
    rows = [(describe_side(side),) for side in outlook.sides]
    title = f"{settings}; dry run, no links were cut"
    run.out.result(outlook, Table(("AVAILABILITY ON EACH SIDE",), rows, title), outlook.sides)
    if run.out.format is OutputFormat.TABLE:
        run.out.line("")
    run.out.table(Table.from_items(outlook.quorums, _COLUMNS))
    has_waits = uses_r_and_w(run.engine.config.linearizable, model.quorum)
    waits = describe_waits(model.quorum) if has_waits else []
    for sentence in (
        *_explain_table(outlook),
        *exclusions,
        *waits,
        *_explain_sides(outlook, model),
    ):
        run.out.note(sentence)


def _predict(
    run: Invocation, *, without: Collection[str] = (), faults: Iterable[LinkFault] = ()
) -> _Preview:
    config = run.engine.config
    status = run.engine.status(timeout_s=run.request_timeout_s)
    with run.connect_builtin() as client:
        ring = PartitionedRing.from_description(config, fetch_description(client)).active
    current = assess_status(status, config, ring)
    planned = current.preview(without=without, faults=faults)
    layout, model, caveats = planned.evidence.layout, planned.model, planned.caveats
    assert layout and model and current.model, "the ring is known"
    quorums = compare_quorums(current.model, model)
    if ring.moving:  # The model leaves out the second quorum that a write to such a range needs.
        caveats += ("token ranges are moving",)
    if depends_on_coordinator(model):
        caveats += ("the outcome of a put depends on its coordinator",)
    return _Preview(
        replace(cluster_outlook(model), caveats=caveats, quorums=quorums),
        model,
        describe_quorum(layout.quorum, ring.map, config.linearizable),
        describe_exclusions(config.linearizable, layout.quorum, caveats),
    )


def _explain_table(outlook: ClusterOutlook) -> Iterator[str]:
    yield (
        "GET and PUT are the shares of existing keys that a client of all nodes could read and "
        "overwrite, once the nodes have noticed the fault."
    )
    if any(row.mode == "strict" and row.r > row.w and row.put < 1 for row in outlook.quorums):
        yield "A plain put also reads the key, so a strict one needs R replicas as well as W."
    if any(row.stale for row in outlook.quorums):
        yield "Stale reads remain possible after the fault, until the replicas have converged."
    nodes = {name for side in outlook.sides for name in side.through}
    if any(len(nodes) - len(side.through) >= REJECTIONS_MAX for side in outlook.sides):
        yield (
            f"A few more requests can fail, because a client gives up once {REJECTIONS_MAX} nodes "
            "have rejected one."
        )
    if outlook.quorums[0].level != "quorum":
        yield "The other settings count replicas in any data center, as `--level quorum` does."


def _explain_sides(outlook: ClusterOutlook, model: RequestModel) -> Iterator[str]:
    """Explain what clients on each side of the network partition would observe."""
    if model.is_linearizable:
        yield "Every key is linearizable, so reads and writes need a majority of its replicas."
    elif any(side.writes_degraded for side in outlook.sides):
        yield "Writes for unreachable replicas are delivered later by hinted handoff."
        if model.quorum.mode != "strict":
            yield "A key gets siblings if both sides write to it."
            yield "A key also gets siblings if a side writes to it but cannot read its old value."
    if any(side.reads_stand_ins for side in outlook.sides):
        yield "Existing keys are those written before the network partition."
        yield (
            "Reading an existing key fails with exit code 3 if too few of its primary replicas "
            "are reachable, because a fallback node that lacks the key cannot prove that the key "
            "does not exist."
        )
        yield "New keys are those written on the same side during the partition."
        yield "The other side sees new keys only after the partition heals."
    if any(side.reads_stale for side in outlook.sides):
        yield (
            "With allow_stale on, a get that finds no read quorum on any side returns a primary "
            "replica's value, if it has one. That does not apply to --via."
        )
    if len(outlook.sides) > 1:
        yield (
            "Until every node has detected the partition (`kvctl wait noticed`), a put may exit "
            "with code 4 (outcome unknown)."
        )
    if any(side.no_writes or side.no_reads for side in outlook.sides):
        yield (
            "If a side reaches too few replicas of a key to form a quorum, put and get fail with "
            "exit code 3."
        )
