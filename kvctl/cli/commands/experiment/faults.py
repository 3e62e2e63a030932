"""Breaking the network between nodes, and healing it: partition, isolate, link, faults, heal.

A fault acts on messages between nodes. Clients always reach every node. Each node applies the
faults of its own links, keeps them over a restart, and lifts them when `--for` is over.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Annotated

import msgspec
from msgspec import Struct

from kvctl.cli.commands.experiment.fault_words import effect_of, end_of, links_of
from kvctl.cli.invocation import Invocation, command
from kvctl.cli.options import For, among, known_nodes
from kvctl.cli.parameters import Between, Milliseconds, Names, Share
from kvctl.cluster.faults.fault_links import isolate_links, partition_links
from kvctl.cluster.faults.injection import Injected
from kvctl.cluster.node_names import nodes_by_center, nodes_meant
from kvctl.dashboard.view.picture.center_quorum import quorum_within
from kvctl.dashboard.view.picture.condition import reach_of
from kvctl.dashboard.view.questions.quorum_outlook import cluster_outlook, describe_side
from kvctl.output.documents.faults import (
    ClusterOutlook,
    FaultsDocument,
    HealedDocument,
    InjectedDocument,
)
from kvctl.output.terminal.output import Columns, Table
from kvctl.output.text.name_lists import split_list
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import MESSAGE_KINDS, Link

NO_TIME = Milliseconds(0)
DryRun = Annotated[bool, "Cut nothing; say what each side could still read and write."]
COLUMNS: Columns = {
    "ID": "id",
    "KIND": "kind",
    "LINKS": links_of,
    "EFFECT": effect_of,
    ">HITS": "hits",
    "ENDS": end_of,
}
"""Of a fault."""


@command("partition", goes_on=True)
def partition(
    run: Invocation,
    groups: Annotated[list[str], "NODE,...", "Groups of nodes, or one to cut off.", known_nodes],
    *,
    for_: For = None,
    dry_run: DryRun = False,
) -> None:
    """Partition the network between groups of nodes.

    Both directions, at both ends. A node in no group keeps its links to all of them, as a bridge; a
    single group is cut off from all other nodes. Prints the id of the fault, for kvctl heal.

    Examples:
      kvctl partition n1,n2 n3,n4,n5          nothing passes between the two groups
      kvctl partition n1,n2                   the same: the others are the other side
      kvctl partition n1,n2 --dry-run         what each side could still do
      kvctl partition n1,n2 n3,n4 --for 30s   n5 is in no group and keeps all its links
      kvctl partition @a @b                   nothing passes between two data centers
    """
    config = run.open_cluster()[1]
    centers = nodes_by_center(config)
    sides = [nodes_meant(centers, split_list(group)) for group in groups]
    links, bridges = partition_links(config.names, sides)
    if dry_run:
        foresee(run, links)
        return
    _show_injected(run, run.cluster().partition(*groups, for_s=for_))
    if bridges:
        run.out.note(f"in no group, hence with all links: {', '.join(bridges)}.")


@command("isolate", goes_on=True)
def isolate(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Nodes, by name.", known_nodes],
    *,
    inward: Annotated[bool, "--in", "Cut only what the others send to it."] = False,
    outward: Annotated[bool, "--out", "Cut only what it sends to the others."] = False,
    for_: For = None,
    dry_run: DryRun = False,
) -> None:
    """Disconnect a node from its peers, in one or both directions.

    Several nodes are cut off from each other, too. Prints the id of the fault, for kvctl heal.

    Examples:
      kvctl isolate n1               n1 neither hears nor is heard
      kvctl isolate @b               all of the data center b, which stays together
      kvctl isolate n1 --in          it hears nothing, and is heard
      kvctl isolate n1 --out         it hears, and is not heard
    """
    if inward == outward:
        inward = outward = True
    if dry_run:
        config = run.open_cluster()[1]
        centers = nodes_by_center(config)
        foresee(run, isolate_links(config.names, nodes, centers, inward=inward, outward=outward))
        return
    _show_injected(run, run.cluster().isolate(*nodes, inward=inward, outward=outward, for_s=for_))


class Effect(Struct, frozen=True):
    """What happens to messages on a link."""

    delay_ms: Annotated[Milliseconds, "--delay", "Every message takes so much longer..."] = NO_TIME
    jitter_ms: Annotated[Milliseconds, "--jitter", "...give or take so much."] = NO_TIME
    loss: Annotated[Share, "So many of the messages are lost."] = Share(0)
    duplicate: Annotated[Share, "--dup", "So many of the messages arrive twice."] = Share(0)
    drop: Annotated[bool, "Nothing gets through."] = False
    messages: Annotated[
        str, "--kind", "KIND", "Only such as put, hint or gossip.", among(MESSAGE_KINDS)
    ] = ""
    first: Annotated[int, "Only the first N that a node sends.", Between(1)] = 0


@command("link", goes_on=True)
def link(
    run: Invocation,
    links: Annotated[Names, "LINK", "n1>n2 for one way, n1<>n2 for both; * for all other nodes."],
    *,
    effect: Effect,
    for_: For = None,
) -> None:
    """Add latency, message loss or cuts to individual links.

    Several faults on one link add up. Prints the id of the fault, for kvctl heal.

    Examples:
      kvctl link 'n1>n2' --drop                       n2 hears nothing of n1, n1 hears n2
      kvctl link 'n1<>n2' --delay 200ms --jitter 50ms both ways 150 to 250 ms longer
      kvctl link '*>n3' --loss 10% --dup 5% --for 1m  whatever goes to n3
      kvctl link '@a<>@b' --delay 80ms                data centers that are far apart
      kvctl link '*>n3' --kind hint --first 3         the first three hints are lost
    """
    is_partial = any((effect.delay_ms, effect.jitter_ms, effect.loss, effect.duplicate))
    if (effect.messages or effect.first) and not is_partial:
        # Some messages are lost; a cut would let nothing through.
        effect = msgspec.structs.replace(effect, drop=False, loss=1.0)
    elif not (is_partial or effect.drop):
        raise InvalidRequestError(
            "nothing was asked to happen on the link.", hint="say --delay, --loss, --dup or --drop."
        )
    _show_injected(run, run.cluster().link(*links, **msgspec.structs.asdict(effect), for_s=for_))


def _show_injected(run: Invocation, injected: Injected) -> None:
    fault = injected.fault
    document = InjectedDocument(
        **msgspec.structs.asdict(fault), told=injected.told, later=injected.later
    )
    columns = {title: one for title, one in COLUMNS.items() if title != ">HITS"}
    if not run.out.is_terminal:
        columns = {"ID": "id"}
    run.out.done(document, Table.of([fault], columns))
    if injected.later:
        run.out.note(f"no answer from {', '.join(injected.later)}: in force there when it serves.")


@command("faults")
def faults(run: Invocation) -> None:
    """List active faults and how many messages each affected.

    Asked from the nodes themselves; a node that does not run is looked up in its directory.

    Examples:
      kvctl faults
      kvctl faults -o json | jq '.faults[].hits'
    """
    active = run.cluster().faults()
    run.out.result(FaultsDocument(active), Table.of(active, COLUMNS), active)
    if not active:
        run.out.told("no fault is active.")


@command("heal", goes_on=True)
def heal(run: Invocation, fault: Annotated[str, "ID", "Which one (default: all)."] = "") -> None:
    """Remove one or all injected faults.

    Returns when they are lifted at every node. The nodes then find each other again by themselves;
    kvctl wait converged waits for that.

    Examples:
      kvctl heal          everything
      kvctl heal f2       one fault
    """
    healed = run.cluster().heal(fault)
    document = HealedDocument(healed.faults, healed.later)
    columns: Columns = {"HEALED": "id", "KIND": "kind", ">HITS": "hits"}
    run.out.done(document, Table.of(healed, columns), document.healed)
    if not healed:
        run.out.told("no fault was active.")
    if healed.later:
        run.out.warn(
            f"no answer from {', '.join(healed.later)}: healed there once it goes on.",
            hint="kvctl status shows what it does.",
        )


# ------------------------------------------------------------------ what a cut would do
# By the arithmetic of the dashboard's dialog, with the nodes that serve and the links that are cut.


def foresee(run: Invocation, links: Iterable[Link]) -> None:
    """Print what each side could still do if these links were cut; cuts nothing."""
    config, cluster = run.open_cluster()[1], run.cluster()
    status = cluster.status(timeout_s=run.request_timeout_s)
    cut = {link for fault in cluster.faults() if fault.cuts for link in fault.links}
    serving = [node.id for node in status.nodes if node.state == "up"]
    with run.connect() as client:
        ring = client.describe().ring
    centers = {spec.name: spec.dc for spec in config.nodes}
    quorum = quorum_within(status.quorum, centers, config.level)
    outlook = cluster_outlook(ring, quorum, reach_of(serving, frozenset(cut | {*links})))
    rows = [(describe_side(side),) for side in outlook.sides]
    title = f"N={quorum.n} R={quorum.r} W={quorum.w} {quorum.mode}; nothing was cut"
    run.out.result(outlook, Table(("EACH SIDE COULD STILL DO",), rows, title), outlook.sides)
    for sentence in _meaning(outlook, quorum):
        run.out.note(sentence)


def _meaning(outlook: ClusterOutlook, quorum: QuorumConfig) -> Iterator[str]:
    """What a user of a side would notice of it."""
    if any(side.writes_degraded for side in outlook.sides):
        yield "an owner out of reach gets the writes later, by hints."
        if quorum.mode != "strict":
            yield (
                "a key gets siblings if both sides write it, or if a side writes it that cannot "
                "read its old value."
            )
    if any(side.reads_stand_ins for side in outlook.sides):
        yield (
            "old keys: written before the cut. A get of one that is not readable ends with exit 3: "
            "that a stand-in has no copy does not mean that the key is missing. New keys: written "
            "on the same side since then; the other side sees them after the cut."
        )
    if len(outlook.sides) > 1:
        yield "until all nodes have noticed it (`kvctl wait noticed`), a put may end with exit 4."
    if any(side.no_writes or side.no_reads for side in outlook.sides):
        yield (
            "a key that cannot be written or read there has too few replicas in reach: put and get "
            "end with exit 3."
        )
