"""The `--dry-run` of `kill`, `pause`, `isolate` and `partition`.

It uses the same calculation as the dashboard's dialogs, which takes the state of the nodes and the
active faults into account.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.cli.context import Invocation
from kvctl.client.client import fetch_description
from kvctl.client.routing import REJECTIONS_MAX
from kvctl.cluster.monitoring.partitioned_ring import PartitionedRing
from kvctl.engine.node_selectors import select_nodes
from kvctl.engine.reports import DEAD, STOPPED, UP, ClusterStatus
from kvctl.health.availability import (
    cluster_outlook,
    describe_exclusions,
    describe_side,
    format_share,
    predicted_keys,
)
from kvctl.health.quorum_costs import QUORUM_LABELS, compare_quorums, depends_on_coordinator
from kvctl.health.status_report import assess_status
from kvctl.processes.supervisor import not_running_error
from kvctl.schemas.faults import ClusterOutlook, QuorumOutlook, StaleCause
from kvctl.terminal.output import Columns, OutputFormat, Table
from kvctl.text.node_names import format_names, join_with_and
from kvctl_node.advice import Advice, Hint
from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.link_fault import Link, LinkFault

_NAMED_MAX = 3


class _StaleReads(NamedTuple):
    cell: str
    sentence: str


_STALE_READS: dict[StaleCause | None, _StaleReads] = {
    None: _StaleReads("no", "Once the nodes have noticed the fault, no read is stale."),
    "no_overlap": _StaleReads("possible: R+W <= N", "Reads can be stale, because R+W <= N."),
    "local_level": _StaleReads(
        "possible: in another DC", "Reads can miss a write from another data center."
    ),
    "fallback_nodes": _StaleReads(
        "possible: fallback nodes", "Reads can be stale, because some quorums need fallback nodes."
    ),
    "allow_stale": _StaleReads(
        "possible: allow_stale", "Reads can be stale, because allow_stale is on."
    ),
    "one_side": _StaleReads(
        "possible: one-sided clients",
        "Reads can be stale if any client uses only one side, as --via does.",
    ),
}
_COLUMNS: Columns = {
    "SETTINGS": "name",
    ">R": lambda row: row.r if row.level == "quorum" else "local",
    ">W": lambda row: row.w if row.level == "quorum" else row.level,
    "MODE": "mode",
    ">GET": lambda row: format_share(row.get),
    ">PUT": lambda row: format_share(row.put),
    "STALE READS": lambda row: _STALE_READS[row.stale_cause].cell,
}


def preview_outage(run: Invocation, selectors: Sequence[str], *, must_run: bool = False) -> None:
    """Print what each quorum setting could serve without the selected nodes.

    If `must_run`, raise `ContradictionError` for a named node that is down, as `pause` does.
    """
    nodes = select_nodes(run.engine.config, selectors)
    status = run.engine.status(timeout_s=run.request_timeout_s)
    down = [node.id for node in status.nodes if node.id in nodes and node.state in (DEAD, STOPPED)]
    if must_run and selectors and down:
        raise not_running_error("pause", down)
    outlook, quorum = _predict(run, status, without=nodes)
    names = join_with_and(nodes) if len(nodes) <= _NAMED_MAX else format_names(nodes)
    _show_cost(run, f"Without {names}", status, outlook)
    run.out.result(outlook, _quorum_table(run, outlook), outlook.quorums)
    for note in _notes(run, outlook, quorum):
        run.out.note(note)


def preview_cut(run: Invocation, links: Iterable[Link], description: str) -> None:
    """Print what each side, and each quorum setting, could serve if `links` were cut.

    `description` is a phrase such as `n1 isolated`.
    """
    cut = LinkFault(id="", kind="partition", links=tuple(links), drop=True)
    status = run.engine.status(timeout_s=run.request_timeout_s)
    outlook, quorum = _predict(run, status, faults=[cut])
    _show_cost(run, f"With {description}", status, outlook)
    rows = [(describe_side(side),) for side in outlook.sides]
    run.out.result(outlook, Table(("ON EACH SIDE ALONE, AS WITH --via",), rows), outlook.sides)
    run.out.note_if_table("")
    run.out.table(_quorum_table(run, outlook))
    for note in _notes(run, outlook, quorum):
        run.out.note(note)


def _predict(
    run: Invocation,
    status: ClusterStatus,
    *,
    without: Collection[str] = (),
    faults: Iterable[LinkFault] = (),
) -> tuple[ClusterOutlook, QuorumConfig]:
    """Return the prediction, and the quorum settings with their consistency level."""
    config = run.engine.config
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
    return replace(cluster_outlook(model), caveats=caveats, quorums=quorums), layout.quorum


def _show_cost(
    run: Invocation, condition: str, status: ClusterStatus, outlook: ClusterOutlook
) -> None:
    """Say what the fault costs with the cluster's own settings."""
    if status.in_force or any(node.state != UP for node in status.nodes):
        condition += ", on top of the current faults"
    current, keys = outlook.quorums[0], predicted_keys(run.engine.config.linearizable)
    shares = _describe_shares(current, keys, is_exact=not outlook.caveats)
    run.out.note(f"{condition}, {shares}.")
    if current.get or current.stale:
        run.out.note(_STALE_READS[current.stale_cause].sentence)
    run.out.note_if_table("")


def _describe_shares(row: QuorumOutlook, keys: str, *, is_exact: bool) -> str:
    """Return a clause such as `71% of keys can be read, and all can be written`."""
    if not row.get and not row.put:
        return f"no {keys} can be read or written"
    get, put = format_share(row.get), format_share(row.put)
    bound, everything = ("", {"100%": "all"}) if is_exact else ("up to ", {})
    readable = {"0%": "no", **everything}.get(get, f"{bound}{get} of")
    if get == put:
        return f"{readable} {keys} can be read and written"
    writable = {"0%": "none", **everything}.get(put, f"{bound}{put}")
    return f"{readable} {keys} can be read, and {writable} can be written"


def _quorum_table(run: Invocation, outlook: ClusterOutlook) -> Table:
    if run.out.format is not OutputFormat.TABLE:
        return Table.from_items(outlook.quorums, _COLUMNS)
    labeled = {**_COLUMNS, "SETTINGS": lambda row: QUORUM_LABELS[row.name]}
    return Table.from_items(outlook.quorums, labeled)


def _notes(run: Invocation, outlook: ClusterOutlook, quorum: QuorumConfig) -> Iterator[Hint]:
    yield from describe_exclusions(run.engine.config.linearizable, quorum, outlook.caveats)
    nodes = {name for side in outlook.sides for name in side.through}
    if any(len(nodes) - len(side.through) >= REJECTIONS_MAX for side in outlook.sides):
        yield (
            f"A few more requests can fail, because once {REJECTIONS_MAX} nodes have rejected one, "
            "a client tries only the key's primary replicas."
        )
    if len(outlook.sides) > 1 and any(side.reads_stale for side in outlook.sides):
        yield "The reads that need allow_stale fail with --via."
    if outlook.quorums[0].level != "quorum":
        yield "The other settings count replicas in any data center, as `--level quorum` does."
    yield Advice("This was a dry run; see {}.", ("help", "cost", "of", "a", "fault"))
