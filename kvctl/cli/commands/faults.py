"""The commands that inject faults: `partition`, `isolate`, `link`, `clock` and `disk`.

Network faults affect messages between nodes, unless `link` names `client` as an endpoint. Each node
applies its own faults, persists them across restarts, and removes them when `--for` expires.
"""

from collections.abc import Callable
from typing import Annotated

import msgspec
from msgspec import Struct

from kvctl.cli.context import Invocation
from kvctl.cli.options import For, complete_from, known_nodes
from kvctl.cli.parameters import Between, Milliseconds, Names, Offset, Percentage
from kvctl.cli.registration import command, prechecks
from kvctl.cli.render.faults import fault_columns
from kvctl.engine.capabilities import BuiltinOnly, Capability
from kvctl.engine.faults import FaultOptions, Injected, disk_effect, new_fault
from kvctl.engine.link_selectors import LinkSelector, partition_links
from kvctl.engine.node_selectors import assume_nodes, expand_selectors, node_groups
from kvctl.engine.roles import HiddenFaults, NetworkFaults
from kvctl.schemas.faults import InjectedDocument
from kvctl.terminal.output import Table
from kvctl.text.node_names import format_names, join_with_and, split_list, summarize_list
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import MESSAGE_KINDS

NO_DELAY = Milliseconds(0)
_Fault = tuple[LinkSelector, FaultOptions]
DryRun = Annotated[
    bool,
    "Show what each side of the partition could read and write, and what clients could with other "
    "values of R and W, without cutting any links.",
    BuiltinOnly("explanations and dry runs"),
]
Hidden = Annotated[
    bool,
    "Show only the fault's symptoms, until it ends or `kvctl faults --reveal` reveals it. See "
    "`kvctl help game-day`.",
    HiddenFaults,
]


@command("partition", needs=NetworkFaults, ignore_broken_pipe=True)
def partition(
    run: Invocation,
    groups: Annotated[list[str], "NODE,...", "Groups of nodes to separate.", known_nodes],
    *,
    for_: For = None,
    hidden: Hidden = False,
    dry_run: DryRun = False,
) -> None:
    """Partition the network between groups of nodes.

    Links between the groups are cut in both directions. If you give only one group, it is cut off
    from all other nodes. Otherwise, a node that is not in any group can still communicate with
    every group. Prints a fault ID that you can pass to `kvctl heal`.

    Examples:
      kvctl partition n1,n2 n3,n4,n5          split the cluster into two groups
      kvctl partition n1,n2                   separate n1 and n2 from the rest
      kvctl partition n1,n2 --dry-run         preview the effect on each side
      kvctl partition n1,n2 n3,n4 --for 30s   n5 still reaches both groups
      kvctl partition @a @b                   separate two data centers
    """
    config = run.engine.config
    named = node_groups(config)
    sides = [expand_selectors(named, split_list(group)) for group in groups]
    links, bridges = partition_links(config.names, sides)
    if dry_run:
        first, *others = map(format_names, sides)
        from kvctl.cli.dry_run import preview_cut  # noqa: PLC0415 - not in a browser

        preview_cut(run, links, f"{first} cut off from {join_with_and(others) or 'the rest'}")
        return
    _inject(run, *_partition_fault(groups), for_, hidden)
    if hidden:
        return
    if bridges:
        run.out.note(
            f"{summarize_list(bridges)} can still reach all groups (not listed in any group)"
        )
    _note_detection_delay(run)


def _partition_fault(groups: list[str]) -> _Fault:
    return LinkSelector.parse("partition", groups), FaultOptions(drop=True)


@prechecks(partition)
def _precheck_partition(run: Invocation, groups: list[str]) -> None:
    _precheck_fault(run, *_partition_fault(groups))


@command("isolate", needs=NetworkFaults, ignore_broken_pipe=True)
def isolate(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Nodes to isolate.", known_nodes],
    *,
    inward: Annotated[bool, "--in", "Drop only messages sent to the node."] = False,
    outward: Annotated[bool, "--out", "Drop only messages sent by the node."] = False,
    for_: For = None,
    hidden: Hidden = False,
    dry_run: DryRun = False,
) -> None:
    """Disconnect a node from its peers, in one or both directions.

    If you name several nodes, they are also disconnected from each other. Prints a fault ID that
    you can pass to `kvctl heal`.

    Examples:
      kvctl isolate n1               drop all messages between n1 and its peers
      kvctl isolate @b               cut data center b off from the others
      kvctl isolate n1 --in          n1 can send but not receive
      kvctl isolate n1 --out         n1 can receive but not send
    """
    selector, effect = _isolation_fault(nodes, inward, outward)
    if dry_run:
        config = run.engine.config
        state = "isolated" if inward == outward else f"unable to {'receive' if inward else 'send'}"
        links = selector.resolve(config.names, node_groups(config))
        from kvctl.cli.dry_run import preview_cut  # noqa: PLC0415 - not in a browser

        preview_cut(run, links, f"{join_with_and(nodes)} {state}")
        return
    _inject(run, selector, effect, for_, hidden)
    if not hidden:
        _note_detection_delay(run)


def _note_detection_delay(run: Invocation) -> None:
    if not run.out.is_json:
        run.out.note(
            Advice("hint: requests can be slow until the nodes notice; run {}", ("wait", "noticed"))
        )


def _isolation_fault(nodes: Names, inward: bool, outward: bool) -> _Fault:
    if inward == outward:  # Without --in or --out, both directions are cut.
        inward = outward = True
    selector = LinkSelector.parse("isolate", [nodes], inward=inward, outward=outward)
    return selector, FaultOptions(drop=True)


class EffectOptions(Struct, frozen=True):
    """Options that define how a link fault affects messages."""

    delay_ms: Annotated[
        Milliseconds, "--delay", "Latency to add to each message.", Capability.LINK_DELAY
    ] = NO_DELAY
    jitter_ms: Annotated[
        Milliseconds, "--jitter", "Random variation in the delay.", Capability.LINK_DELAY
    ] = NO_DELAY
    loss: Annotated[
        Percentage,
        "Percentage of messages to drop at random, such as 10%.",
        Capability.MESSAGE_FAULTS,
    ] = Percentage(0)
    duplicate: Annotated[
        Percentage,
        "--dup",
        "Percentage of messages to deliver twice, chosen at random.",
        Capability.MESSAGE_FAULTS,
    ] = Percentage(0)
    drop: Annotated[bool, "Drop all messages."] = False
    reset: Annotated[bool, "Reset the connections on a client link."] = False
    messages: Annotated[
        str,
        "--kind",
        "KIND",
        "Message type to affect, such as put, hint or gossip.",
        complete_from(MESSAGE_KINDS),
        Capability.MESSAGE_FAULTS,
    ] = ""
    first: Annotated[
        int,
        "Affect only the first N matching messages that each node sends. Client links share one "
        "count across the cluster.",
        Between(1),
    ] = 0

    def to_fault_options(self) -> FaultOptions:
        """Return the fault's effect, or raise `InvalidRequestError` if there is none."""
        options = FaultOptions(**msgspec.structs.asdict(self)).normalized()
        if options == FaultOptions():
            raise InvalidRequestError(
                "no effect specified for the link",
                hint="add --delay, --loss, --dup, --drop or --reset",
            )
        return options


@command("link", needs=NetworkFaults, ignore_broken_pipe=True)
def link(
    run: Invocation,
    links: Annotated[
        Names,
        "LINK",
        "Links to affect, such as n1>n2 (one direction) or n1<>n2 (both directions). Use * to "
        "match any node, and client for the applications' connections.",
    ],
    *,
    effect: EffectOptions,
    for_: For = None,
    hidden: Hidden = False,
) -> None:
    """Delay, drop or duplicate messages on individual network links.

    Multiple faults on the same link are cumulative. Prints a fault ID that you can pass to
    `kvctl heal`.

    A link to or from `client` affects kvctl's clients and CQL connections. If its other end is
    every node, it also affects connections to the gateways. It accepts --delay, --jitter, --drop,
    --reset and --first. It never affects management commands such as `heal` or a plain `status`,
    but it does affect the probes of `status --check`.

    Examples:
      kvctl link 'n1>n2' --drop                        drop messages from n1 to n2
      kvctl link 'n1<>n2' --delay 200ms --jitter 50ms  add 150 to 250 ms each way
      kvctl link '*>n3' --loss 10% --dup 5% --for 1m   unreliable links to n3
      kvctl link '@a<>@b' --delay 80ms                 distant data centers
      kvctl link '*>n3' --kind hint --first 3          drop the first three hints
      kvctl link 'client<>*' --delay 200ms             slow down the applications
      kvctl link '*>client' --drop                     lose only the replies
      kvctl link '*>client' --reset --first 1          lose exactly the next reply
      kvctl link 'client<>*' --reset                   reset client connections
    """
    _inject(run, *_link_fault(links, effect), for_, hidden)


def _link_fault(links: Names, effect: EffectOptions) -> _Fault:
    return LinkSelector.parse("link", [links]), effect.to_fault_options()


@prechecks(link)
def _precheck_effect(effect: EffectOptions) -> None:
    effect.to_fault_options()


@prechecks(link)
def _precheck_link(run: Invocation, links: Names, effect: EffectOptions) -> None:
    _precheck_fault(run, *_link_fault(links, effect))


@command("clock", needs=Capability.HOST_FAULTS, ignore_broken_pipe=True)
def clock(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Nodes whose clocks to skew.", known_nodes],
    *,
    skew_ms: Annotated[Offset, "--skew", "Offset to add to the clock, such as 1h or -30s."],
    for_: For = None,
    hidden: Hidden = False,
) -> None:
    """Set the wall clock of nodes ahead or back.

    The cluster follows the time that a majority of its nodes agree on, so skewing a majority can
    expire values early. The machine's own clock does not change. Skews on the same node add up.
    Prints a fault ID that you can pass to `kvctl heal`.

    Examples:
      kvctl clock n1 --skew 1h                 set n1 one hour ahead
      kvctl clock n1 n2 --skew -30s --for 1m   set two clocks back for a minute
    """
    _inject(run, *_clock_fault(nodes, skew_ms), for_, hidden)


def _clock_fault(nodes: Names, skew_ms: Offset) -> _Fault:
    return LinkSelector.parse("clock", [nodes]), FaultOptions(skew_ms=skew_ms)


@prechecks(clock)
def _precheck_skew(run: Invocation, skew_ms: Offset) -> None:
    _precheck_fault(run, *_clock_fault(("n1",), skew_ms))


@command("disk", needs=Capability.HOST_FAULTS, ignore_broken_pipe=True)
def disk(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Nodes whose disks to affect.", known_nodes],
    *,
    full: Annotated[bool, "Report no free space, so that the node rejects writes."] = False,
    delay_ms: Annotated[
        Milliseconds, "--delay", "Latency to add to each commit, up to 10s."
    ] = NO_DELAY,
    for_: For = None,
    hidden: Hidden = False,
) -> None:
    """Simulate a full or slow disk on nodes.

    A node with a full disk still serves reads. A node with a slow disk responds to nothing while
    it commits. No real disk space is used. Prints a fault ID that you can pass to `kvctl heal`.

    Examples:
      kvctl disk n1 --full
      kvctl disk n2 n3 --delay 200ms --for 1m
    """
    _inject(run, *_disk_fault(nodes, full, delay_ms), for_, hidden)


def _disk_fault(nodes: Names, full: bool, delay_ms: Milliseconds) -> _Fault:
    return LinkSelector.parse("disk", [nodes]), disk_effect(full=full, delay_ms=delay_ms)


@prechecks(disk)
def _precheck_disk(run: Invocation, full: bool, delay_ms: Milliseconds) -> None:
    _precheck_fault(run, *_disk_fault(("n1",), full, delay_ms))


FAULT_BUILDERS: dict[str, Callable[..., _Fault]] = {
    "partition": _partition_fault,
    "isolate": _isolation_fault,
    "link": _link_fault,
    "clock": _clock_fault,
    "disk": _disk_fault,
}
"""The builders by command name. Each takes some of its command's parameters, operands first."""


def _precheck_fault(run: Invocation, selector: LinkSelector, options: FaultOptions) -> None:
    """Validate a fault for a cluster that has every node, data center and zone that it names."""
    names, groups = assume_nodes(selector.node_selectors())
    links = selector.resolve(names, groups)
    NetworkFaults.of(run.engine).check_fault(links, options)
    new_fault(options, "f1", selector.kind, links, selector.resolve_hosts(names, groups))


def _inject(
    run: Invocation, selector: LinkSelector, effect: FaultOptions, for_s: float | None, hidden: bool
) -> None:
    """Inject a fault and print it, or only its ID if it is hidden."""
    options = effect._replace(for_s=for_s, hidden=hidden)
    injected = NetworkFaults.of(run.engine).inject_fault(selector, options)
    if hidden:
        injected = Injected(injected.fault.redacted(), told=(), later=())
    fault = injected.fault
    document = InjectedDocument(
        **msgspec.structs.asdict(fault), told=injected.told, later=injected.later
    )
    columns = dict(fault_columns(run.engine.config.names))
    del columns[">HITS"]
    if fault.hidden or not run.out.has_reader:
        columns = {"ID": "id"}
    run.out.action_result(document, Table.from_items([fault], columns))
    if injected.later:
        run.out.note(
            f"no response from {summarize_list(injected.later)}; "
            "the fault will apply when the node starts or resumes"
        )
