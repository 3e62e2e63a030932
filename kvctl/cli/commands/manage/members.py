"""The members of a cluster: what changes among them."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import Annotated

from msgspec import Struct

from kvctl.cli.invocation import Invocation, command
from kvctl.cli.options import NODE_COUNT, known_centers, known_nodes
from kvctl.cli.parameters import Names
from kvctl.cluster.members.giving_up import Cost
from kvctl.cluster.members.members import MOVE_TIMEOUT_S, Members
from kvctl.cluster.members.wanted import WantedChange, joining, leaving, replacing, reweighing
from kvctl.cluster.processes.foreground import ended_like_interrupts
from kvctl.errors import AlreadyRunningError, ContradictionError, ExitCode, NameTakenError
from kvctl.output.documents.cluster import ChangesDocument, PlanDocument
from kvctl.output.terminal.output import Document, OutputFormat, Table
from kvctl.output.text.counts import counted
from kvctl.output.text.durations import format_duration
from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import PlanAnswer

Capacity = Annotated[float, "C", "Relative: 2 owns twice as much as 1."]
Force = Annotated[bool, "With --lost: though they run, or last copies go, or few are left."]
Lost = Annotated[bool, "Its disk never returns: nobody waits for what is on it."]
Node = Annotated[str, "NODE", "A member.", known_nodes]
WATCH_INTERVAL_S = 1.0
_PHASES = {
    "pending": "the new owners are being filled; reads go to the old ones.",
    "switched": "reads go to the new owners.",
}
_GOES_ON = (
    "interrupted; the change goes on. kvctl node changes --watch follows it, kvctl node cancel "
    "takes it back while reads still go to the old owners."
)
Wish = Callable[[ClusterConfig], WantedChange]
"""What is to change, for the members there are: another change may come first."""


class Steps(Struct, frozen=True):
    """How far a change goes."""

    plan: Annotated[bool, "Only show what would change, and its version."] = False
    commit: Annotated[str | None, "VERSION", "Carry out a plan that was shown."] = None
    no_wait: Annotated[bool, "Return at once; partitions move on."] = False


@command("changes")
def changes(
    run: Invocation,
    *,
    watch: Annotated[bool, "Show it again every second, until all is done."] = False,
) -> ExitCode:
    """Show what changes among the members, and who holds it up.

    Exits with 1 while something is pending: a disk that was replaced has no vote on who belongs to
    the cluster before most of the members have admitted it.

    Examples:
      kvctl node changes            what is under way, and who holds it up
      kvctl node changes --watch    until nothing is
    """
    members = run.cluster().members
    run.out.goes_on = not watch  # the exit code is what was asked for
    while True:
        document = members.changes()
        run.out.result(document, _changes_table(document), document.blocked_by)
        if document.is_at_rest:
            run.out.told("nothing is pending.")
            return ExitCode.DONE
        if not watch:
            return ExitCode.NO
        time.sleep(WATCH_INTERVAL_S)
        run.out.clear_screen()


def _changes_table(document: ChangesDocument) -> Table:
    """A row for each node that still lacks something, or is waited for."""
    left = {one.node: one.keys_left for one in document.nodes}
    whys: dict[str, list[str]] = {name: [] for name in left}
    for one in document.blocked_by:
        whys.setdefault(one.node, []).append(one.why)
    rows = [
        (name, "-" if left.get(name) is None else str(left[name]), "; ".join(why))
        for name, why in whys.items()
    ]
    title = f"epoch {document.epoch}, {document.phase}"
    if document.eta_ms:
        title += f", about {format_duration(document.eta_ms / 1000)} left"
    return Table(("NODE", ">KEYS LEFT", "WAITS BECAUSE"), rows, title)


@command("add", goes_on=True)
def add(
    run: Invocation,
    names: Annotated[Names, "NAME", "Its name (default: the next free)."] = (),
    *,
    count: Annotated[int, "K", "How many.", NODE_COUNT] = 1,
    capacity: Capacity = 1.0,
    zone: Annotated[str, "Z", "The failure domain of all of them."] = "",
    dc: Annotated[str, "DC", "Their data center, where there are several.", known_centers] = "",
    steps: Steps,
) -> ExitCode:
    """Add servers to the cluster, and move their share of the partitions to them.

    Clients go on meanwhile: a key is read from its old owners until the new ones hold all of it.
    Ctrl-C leaves the change going.

    Examples:
      kvctl node add                         one more, and wait until it owns its share
      kvctl node add --count 3 --zone b      three more, in a zone of their own
      kvctl node add --dc b                  one more in the data center b
      kvctl node add --plan                  who would own how much, and what has to move
    """
    if len(names) == 1 and names[0].isdecimal():
        raise InvalidRequestError(
            f"{names[0]!r} is not a node name.",
            hint=f"kvctl node add --count {names[0]} adds as many.",
        )
    members = run.cluster().members
    if not steps.plan and set(names) & set(members.config.names):
        members.resume()  # a command that was killed may have left a server that is no member
    return _carry_out(
        run,
        lambda now: joining(now, names, count=count, capacity=capacity, zone=zone, dc=dc),
        steps,
    )


@command("rm", goes_on=True)
def rm(
    run: Invocation,
    nodes: Annotated[Names, "NODE", "Members.", known_nodes],
    *,
    lost: Lost = False,
    force: Force = False,
    steps: Steps,
) -> ExitCode:
    """Remove nodes from the cluster, after they have handed over what they own.

    Clients go on meanwhile. Ctrl-C leaves the change going. If --lost gives up the last copies of
    something, a person at a terminal is asked first, unless --commit names a plan that was shown.
    Warnings go by the cluster's W: a write with a smaller -w can be lost without one.

    Examples:
      kvctl node rm n4              hand over what it has, then end it
      kvctl node rm n4 n5 --plan    who would own how much, and what has to move
      kvctl node rm n4 --lost       its disk never returns: the others rebuild what it had
    """
    return _carry_out(run, lambda now: leaving(now, nodes, gives_up=lost, by_force=force), steps)


@command("replace", goes_on=True)
def replace(
    run: Invocation, node: Node, *, lost: Lost = False, force: Force = False, steps: Steps
) -> ExitCode:
    """Put a new server in the place of another, with its capacity and zone.

    Clients go on meanwhile. Ctrl-C leaves the change going.

    Examples:
      kvctl node replace n2           a new server takes over all that n2 has
      kvctl node replace n2 --lost    n2 never returns: the others tell the new one
    """
    return _carry_out(run, lambda now: replacing(now, node, gives_up=lost, by_force=force), steps)


@command("set", goes_on=True)
def set_(run: Invocation, node: Node, *, capacity: Capacity, steps: Steps) -> ExitCode:
    """Give a node another capacity, and move partitions accordingly.

    Clients go on meanwhile: a key is read from its old owners until the new ones hold all of it.
    Ctrl-C leaves the change going.

    Examples:
      kvctl node set n1 --capacity 2 --plan    who would own how much, and what has to move
      kvctl node set n1 --capacity 2           begin, and wait until it is done
    """
    return _carry_out(run, lambda now: reweighing(now, {node: capacity}), steps)


@command("cancel", goes_on=True)
def cancel(run: Invocation) -> None:
    """Take back the change that is under way, as long as reads have not gone over.

    New servers that were joining are ended.

    Examples:
      kvctl node cancel
    """
    run.cluster().members.cancel(timeout_s=run.wait_timeout_s)
    run.out.note("the members are as before.")


def _carry_out(run: Invocation, wish: Wish, steps: Steps) -> ExitCode:
    """Plan a change, begin it, and wait for its end, as far as it is asked for."""
    members = run.cluster().members
    wanted = wish(members.config)
    cost = members.cost(wanted) if wanted.gives_up else None
    if cost is not None:
        if cost.running and not wanted.by_force:
            raise AlreadyRunningError(
                cost.needless("--lost"), hint="--lost --force gives it up all the same."
            )
        for sentence in cost.warnings():
            run.out.warn(sentence)
    if steps.plan:
        planned = members.plan(wanted)
        _show_plan(run, planned, members.config.quorum, cost, run.out.result)
        if not run.out.is_json:
            run.out.note(f"the version of this plan is {planned.version}.")
            run.out.note(
                f"hint: --commit {planned.version} in place of --plan carries it out, unless the "
                "members have changed by then."
            )
        return ExitCode.DONE
    if cost is not None and cost.partitions and not _is_sure(run, wanted, steps):
        run.out.note("nothing was changed.")
        return ExitCode.NO
    with ended_like_interrupts():
        _begin(run, members, wish, steps, cost)
    return ExitCode.DONE


def _is_sure(run: Invocation, wanted: WantedChange, steps: Steps) -> bool:
    """Whether a person agrees that data is lost. A script has to say `--force`.

    Raises `ContradictionError` if it does not.
    """
    if steps.commit is None and run.out.is_terminal and sys.stdin.isatty():
        run.out.warn("the cluster will not have these keys any more. Type yes to go on:")
        return sys.stdin.readline().strip().lower() == "yes"
    if not wanted.by_force and not wanted.joining:
        raise ContradictionError(
            "the last copies of some keys would be given up.",
            hint="start one of these nodes, if its disk is there; --force gives them up.",
        )
    return True


def _begin(run: Invocation, members: Members, wish: Wish, steps: Steps, cost: Cost | None) -> None:
    before = members.config.quorum
    begun = None
    while begun is None:
        wanted = wish(members.config)  # finds other names, or refuses one that was given
        try:
            begun = members.begin(wanted, version=steps.commit, timeout_s=run.wait_timeout_s)
        except KeyboardInterrupt:
            run.out.note("interrupted; kvctl node changes shows whether it has begun.")
            raise
        except NameTakenError:
            continue
    _show_plan(run, begun, before, cost, run.out.done)
    if not begun.alters:
        run.out.note("the cluster is like that already.")
        return
    new, old = ", ".join(one.name for one in wanted.joining), ", ".join(wanted.leaving)
    if new and old:
        run.out.note(f"{new} takes the place of {old}.")
    elif new or old:
        run.out.note(f"joining: {new}." if new else f"leaving: {old}.")
    if steps.no_wait:
        members.leave_going(wanted)
        return
    told = {"stable", "between"}
    try:
        timeout_s = run.options.timeout or MOVE_TIMEOUT_S
        for document in members.follow(wanted, begun, timeout_s=timeout_s):
            if document.phase not in told:
                told.add(document.phase)
                run.out.note(_PHASES[document.phase])
    except KeyboardInterrupt:
        run.out.note(_GOES_ON)
        raise
    run.out.note("all is moved.")


def _show_plan(
    run: Invocation,
    plan: PlanAnswer,
    before: QuorumConfig,
    cost: Cost | None,
    show: Callable[[Document, Table], None],
) -> None:
    rows = [(name, f"{one.before:.1%}", f"{one.after:.1%}") for name, one in plan.shares.items()]
    title = f"{plan.moves} replicas move, about {counted(plan.keys, 'key')}"
    if run.out.format is OutputFormat.PLAIN:
        run.out.note(f"{title}.")
    partitions, keys = (cost.partitions, cost.keys) if cost else (0, 0)
    document = PlanDocument.of(plan, before, partitions, keys)
    show(document, Table(("NODE", ">SHARE BEFORE", ">AFTER"), rows, title))
    quorum = document.quorum
    if quorum.n != before.n and not run.out.is_json:
        run.out.note(f"N={quorum.n}, R={quorum.r}, W={quorum.w} from now on.")
