"""Single nodes: start, stop, restart, kill, pause, resume, wipe.

Each returns when what it says is done, and names the nodes it did it to; a node that was already in
that state is left alone and not named.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Annotated

from kvctl.cli.invocation import Invocation, command
from kvctl.cli.options import For, known_nodes
from kvctl.cli.parameters import Names
from kvctl.cluster.cluster import Cluster
from kvctl.errors import ClusterNotFoundError
from kvctl.output.terminal.output import Table
from kvctl.output.text.durations import format_duration
from kvctl_node.errors import InvalidRequestError

Nodes = Annotated[
    Names,
    "NODE",
    "Nodes, by name, or @b for all of the data center b; commas work, too.",
    known_nodes,
]
All = Annotated[bool, "--all", "All nodes of the cluster."]
NoWait = Annotated[bool, "Return at once, not when the nodes serve again."]


@command("start", goes_on=True)
def start(
    run: Invocation, nodes: Nodes = (), *, everyone: All = False, no_wait: NoWait = False
) -> None:
    """Start nodes and wait until they are ready.

    Returns when each serves again and its running peers see it.

    Examples:
      kvctl start n1 n2
      kvctl start --all
    """
    with tells_what_runs(run):
        done = _chosen(run, nodes, everyone).start(*nodes, wait=not no_wait)
    _show(run, "started", done)


@command("stop", goes_on=True)
def stop(run: Invocation, nodes: Nodes = (), *, everyone: All = False, for_: For = None) -> None:
    """Stop nodes gracefully.

    A node finishes what it is doing; one that does not end in time is killed.

    Examples:
      kvctl stop n3
      kvctl stop n3 --for 10s
    """
    grace_s = run.options.timeout or 10.0
    done = _chosen(run, nodes, everyone).stop(*nodes, for_s=for_, grace_s=grace_s)
    _show(run, "stopped", done, for_)


@command("restart", goes_on=True)
def restart(
    run: Invocation,
    nodes: Nodes = (),
    *,
    everyone: All = False,
    rolling: Annotated[bool, "One after the other, each when all replicas agree again."] = False,
    no_wait: NoWait = False,
) -> None:
    """Stop nodes gracefully and start them again.

    All at once, unless --rolling; --timeout is then for each of them.

    Examples:
      kvctl restart n1
      kvctl restart --all --rolling    one after the other, clients notice nothing
    """
    if rolling and no_wait:
        raise InvalidRequestError("--rolling and --no-wait contradict each other.")
    with tells_what_runs(run):
        cluster = _chosen(run, nodes, everyone)
        done = cluster.restart(*nodes, wait=not no_wait, rolling=rolling)
    _show(run, "restarted", done)


@command("kill", goes_on=True)
def kill(run: Invocation, nodes: Nodes = (), *, everyone: All = False, for_: For = None) -> None:
    """Kill nodes immediately (SIGKILL).

    Loses nothing that was acknowledged. kvctl start NODE brings it back.

    Examples:
      kvctl kill n2
      kvctl kill n1,n2 --for 30s
    """
    _show(run, "killed", _chosen(run, nodes, everyone).kill(*nodes, for_s=for_), for_)


@command("pause", goes_on=True)
def pause(run: Invocation, nodes: Nodes = (), *, everyone: All = False, for_: For = None) -> None:
    """Suspend nodes so that they stop responding (SIGSTOP).

    What a machine looks like that swaps, hangs, or collects garbage for too long.

    Examples:
      kvctl pause n2
      kvctl pause n2 --for 10s
    """
    _show(run, "paused", _chosen(run, nodes, everyone).pause(*nodes, for_s=for_), for_)


@command("resume", goes_on=True)
def resume(run: Invocation, nodes: Nodes = (), *, everyone: All = False) -> None:
    """Resume paused nodes (SIGCONT).

    Examples:
      kvctl resume n2
    """
    _show(run, "resumed", _chosen(run, nodes, everyone).resume(*nodes))


@command("wipe", goes_on=True)
def wipe(
    run: Invocation, nodes: Nodes = (), *, everyone: All = False, no_wait: NoWait = False
) -> None:
    """Erase the data of nodes and restart them empty.

    What replacing a broken disk looks like: the node keeps its name and its place in the ring.
    Wiping W or more nodes before the others caught up loses data.

    Examples:
      kvctl wipe n3
    """
    with tells_what_runs(run):
        done = _chosen(run, nodes, everyone).wipe(*nodes, wait=not no_wait)
    _show(run, "wiped", done)
    if done:
        run.out.told(
            "the other owners fill what is empty now; until then it counts in no read. "
            "kvctl wait converged waits for it."
        )


def _chosen(run: Invocation, nodes: tuple[str, ...], everyone: bool) -> Cluster:
    """The cluster. To its methods no name means all nodes, so that must be said."""
    if everyone and nodes:
        raise InvalidRequestError("--all and names of nodes contradict each other.")
    if not everyone and not nodes:
        raise InvalidRequestError("no node was named.", hint="name nodes, or say --all.")
    cluster = run.cluster()
    if nodes == ("all",) and "all" not in cluster.nodes:
        raise InvalidRequestError("there is no node 'all'.", hint="--all means all nodes.")
    return cluster


def _show(run: Invocation, verb: str, nodes: tuple[str, ...], for_s: float | None = None) -> None:
    document = {verb: list(nodes), "for_s": for_s} if for_s else {verb: list(nodes)}
    run.out.done(document, Table((verb.upper(),), [(node,) for node in nodes]))
    if not nodes:
        run.out.told("nothing to do.")
    elif for_s:
        run.out.told(f"undone by itself in {format_duration(for_s)}.")


@contextmanager
def tells_what_runs(run: Invocation) -> Iterator[None]:
    """An interrupt in the block goes on as one, after a sentence about the cluster."""
    try:
        yield
    except KeyboardInterrupt:
        run.out.note(_what_runs(run.cluster(may_be_new=True)))
        raise


def _what_runs(cluster: Cluster) -> str:
    try:
        pids, names = cluster.running_pids(), cluster.nodes
    except ClusterNotFoundError:
        return "interrupted before anything was started."
    ending = cluster.stopping() & pids.keys()  # what was asked to stop goes on stopping
    groups = {
        ("runs", "run"): [node for node in names if node in pids and node not in ending],
        ("is stopping", "are stopping"): [node for node in names if node in ending],
        ("does not run", "do not run"): [node for node in names if node not in pids],
    }
    told = [f"{', '.join(group)} {verb[len(group) > 1]}" for verb, group in groups.items() if group]
    ways = "kvctl up starts what does not run, kvctl down stops all."
    return f"interrupted: {', '.join(told)}. {ways}"
