"""The dashboard's commands, which mirror the names and syntax of the `kvctl` commands.

Key bindings, menu items and typed input all produce a command such as `kill n2`. `resolve_command`
turns it into an `Action` on the current cluster or, if the command only displays something, into a
Textual action string.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from inspect import signature
from typing import TYPE_CHECKING, Any, NamedTuple

from kvctl.analysis.model.observation import ProcessWord
from kvctl.analysis.model.state import ClusterView
from kvctl.cluster.config.explain import changed_live
from kvctl.cluster.faults.links import LinksMeant
from kvctl.cluster.node_selectors import check_names, nodes_meant
from kvctl.dashboard.actions.action import BRIEF_WIDTH, Action, ActionResult, brief_text
from kvctl.dashboard.actions.key_requests import REQUEST_TIMEOUT_S, write
from kvctl.dashboard.actions.members import change_members, wipe
from kvctl.text.command_hints import command_words
from kvctl.text.node_names import listed_names, split_list
from kvctl.text.plural import counted
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.api import Cluster

Meaning = Action | str
"""An action on the cluster, or a Textual action string for the application."""
STARTING = frozenset(("start", "restart"))
"""Commands that wait for a node to be ready by default. The dashboard turns the wait off."""


class Command(NamedTuple):
    """A command that the dashboard accepts."""

    usage: str
    summary: str
    make: Callable[..., Meaning]
    """Called with the view and the command's arguments. May raise `InvalidRequestError`."""
    arguments: Callable[[ClusterView], Iterable[str]] = lambda view: ()
    """Called with the view to get the known completions for the arguments."""


def meaning(view: ClusterView, name: str, *args: str) -> Meaning:
    """Build the action for a command. Raise `InvalidRequestError` if its arguments are invalid."""
    build = COMMANDS[name].make
    try:
        signature(build).bind(view, *args)
    except TypeError as error:
        raise _misused(name) from error
    return build(view, *args)


def _misused(name: str) -> InvalidRequestError:
    return InvalidRequestError(
        f"invalid arguments for `{name}`", hint=f"usage: {COMMANDS[name].usage}"
    )


# ---------------------------------------------------------------- nodes


def _names(view: ClusterView) -> Iterable[str]:
    return view.nodes


def _nodes(view: ClusterView, words: Sequence[str]) -> list[str]:
    """Expand comma-separated names and data centers such as `@b` into node names.

    Raise `InvalidRequestError` if a name is unknown.
    """
    names = nodes_meant(view.centers, split_list(words))
    check_names(tuple(view.nodes), names)
    return names


_ON_NODES = {
    "kill": ("kill nodes (SIGKILL)", "killed", "start", ProcessWord.DEAD),
    "start": ("start nodes", "started", "kill", ProcessWord.RUNNING),
    "stop": ("stop nodes gracefully", "stopped", "start", ProcessWord.STOPPED),
    "pause": ("pause nodes (SIGSTOP)", "paused", "resume", ProcessWord.PAUSED),
    "resume": ("resume paused nodes (SIGCONT)", "resumed", "pause", ProcessWord.RUNNING),
    "restart": ("restart nodes", "restarted", "", ProcessWord.RUNNING),
}
"""Each command's summary, past tense, inverse command and resulting process state."""


def _on_nodes(name: str, view: ClusterView, node: str, *more: str) -> Action:
    nodes = list(view.nodes) if node == "--all" and not more else _nodes(view, (node, *more))
    _, past_tense, inverse, process = _ON_NODES[name]

    def perform(cluster: Cluster) -> ActionResult:
        changed = getattr(cluster, name)(*nodes, **({"wait": False} if name in STARTING else {}))
        if not changed:
            return ActionResult(f"no nodes to {name}")
        return ActionResult(
            f"{past_tense} {listed_names(changed)}",
            _on_nodes(inverse, view, *changed) if inverse else None,
            final="" if inverse else "restarts are not reversible",
            processes=dict.fromkeys(changed, process),
        )

    downed = frozenset(() if name in ("start", "resume") else nodes)  # includes restarts
    return Action(command_words(name, nodes), perform, downed)


def _node(view: ClusterView, verb: str, *args: str) -> Action:
    match (verb, *(word for word in args if word != "--plan")):  # the plan is always shown
        case ("add",):
            return change_members()
        case ("add", "--dc", dc):
            return change_members(dc=dc)
        case ("rm", name) if len(named := _nodes(view, [name])) == 1:
            return change_members(*named)
    raise _misused("node")


def _wipe(view: ClusterView, node: str) -> Action:
    check_names(tuple(view.nodes), [node])
    return wipe(node)


# ---------------------------------------------------------------- links


def _cut(command: str, view: ClusterView, *args: str, **options: bool) -> Action:
    """Build the action for `partition`, `isolate` or `link`."""
    links = LinksMeant.said(command, args).among(tuple(view.nodes), view.centers)

    def perform(cluster: Cluster) -> ActionResult:
        fault_id = getattr(cluster, command)(*args, **options)
        return ActionResult(f"partitioned the network (fault {fault_id})", _heal(view, fault_id))

    equivalent = command_words(command, args, [f"--{name}" for name in options])
    return Action(equivalent, perform, takes_links=frozenset(links))


def _isolate(view: ClusterView, node: str, *more: str) -> Action:
    return _cut("isolate", view, *split_list((node, *more)))


def _link(view: ClusterView, *args: str) -> Action:
    links = [word for word in args if word != "--drop"]
    if not links or "--drop" not in args:
        raise _misused("link")
    return _cut("link", view, *links, drop=True)


def _heal(_: ClusterView, fault_id: str = "") -> Action:
    def perform(cluster: Cluster) -> ActionResult:
        healed = len(cluster.heal(fault_id))
        if not healed:
            return ActionResult("no active faults to heal")
        message = f"healed {counted(healed, 'fault')}"
        return ActionResult(message, final="press X to create a new partition instead")

    return Action(command_words("heal", [fault_id] if fault_id else []), perform)


# ---------------------------------------------------------------- quorum settings and keys


def _config(view: ClusterView, verb: str, setting: str, *more: str) -> Action:
    """Build an action that changes R, W or the mode, and whose undo restores the old values.

    An attempt to change N is rejected with an explanation.
    """
    changes: dict[str, Any] = {}
    for word in (setting, *more):
        name, _, value = word.partition("=")
        if name not in ("n", "r", "w", "mode") or value.isdecimal() == (name == "mode"):
            raise _misused("config")
        changes[name] = int(value) if value.isdecimal() else value
    if verb != "set":
        raise _misused("config")
    before = view.quorum

    def perform(cluster: Cluster) -> ActionResult:
        cluster.set_quorum(**changes)
        previous = (f"r={before.r}", f"w={before.w}", f"mode={before.mode}")
        return ActionResult(f"set {', '.join((setting, *more))}", _config(view, "set", *previous))

    words = command_words("config set", (setting, *more))
    return Action(words, perform, quorum=changed_live(view.cluster, before, changes))


def _write(key: str, value: str | None) -> Action:
    """Build an action that writes `value` to `key`, or deletes the key if `value` is None."""

    def perform(cluster: Cluster) -> ActionResult:
        with cluster.client(timeout_s=REQUEST_TIMEOUT_S) as client:
            result = write(client, key, None if value is None else value.encode("utf-8"))
        message = f"{words[0]} {brief_text(key)}: acknowledged by {', '.join(result.acked)}"
        hints = [
            f"{holder} stored a hint for {primary}" for holder, primary in result.hinted.items()
        ]
        message += f"; {', '.join(hints)}" if hints else ""
        return ActionResult(message, final="the previous value is not retained")

    words = command_words("del", [key]) if value is None else command_words("put", [key, value])
    return Action(words, perform)


def _put(_: ClusterView, key: str, value: str) -> Action:
    if value == "-":
        raise InvalidRequestError(
            "the dashboard cannot read a value from standard input",
            hint="run `kvctl put KEY -` in a shell",
        )
    return _write(key, value)


def _get(_: ClusterView, key: str) -> Action:
    def perform(cluster: Cluster) -> ActionResult:
        with cluster.client(timeout_s=REQUEST_TIMEOUT_S) as client:
            result = client.get(key)
        values = [version.value for version in result.siblings]
        if len(values) > 1:
            text = f"{len(values)} siblings"
        elif not result.found or values[0] is None:
            text = "not found"
        else:
            text = values[0].decode("utf-8", "backslashreplace")
        size = f" ({len(text)} characters)" if len(text) > BRIEF_WIDTH else ""
        return ActionResult(f"{brief_text(key)}: {brief_text(text)}{size}")

    return Action(command_words("get", [key]), perform, only_reads=True)


# ---------------------------------------------------------------- replicas


def _hints(view: ClusterView, what: str) -> Action:
    """Build an action that pauses (`hold`) or resumes (`release`) hint delivery."""
    if what not in ("hold", "release"):
        raise _misused("hints")

    def perform(cluster: Cluster) -> ActionResult:
        cluster.replicas.hold_hints(what == "hold")
        past_tense, inverse = ("paused", "release") if what == "hold" else ("resumed", "hold")
        return ActionResult(f"{past_tense} hint delivery", _hints(view, inverse))

    return Action(command_words("hints", [what]), perform)


def _handoff(view: ClusterView, *nodes: str) -> Action:
    """Build an action that delivers hints now. Hints for unreachable nodes stay queued."""
    holders = _nodes(view, nodes)
    targets = {
        target
        for (holder, target), queue in view.hints.items()
        if queue.now.count and (holder in holders or not holders)
    }
    unreachable = [
        name for name, node in view.nodes.items() if name in targets and not node.answers
    ]

    def perform(cluster: Cluster) -> ActionResult:
        count = cluster.replicas.push_hints(*holders).total
        note = (
            f"; cannot deliver to {listed_names(unreachable)} (unreachable)" if unreachable else ""
        )
        return ActionResult(f"started handoff ({counted(count, 'hint')} pending){note}")

    return Action(command_words("handoff", holders), perform)


def _merkle(view: ClusterView, *nodes: str) -> Action:
    """Build an action that compares two nodes' Merkle trees without repairing them."""
    pair = _nodes(view, nodes)
    if len(pair) != 2:
        raise _misused("merkle")

    def perform(cluster: Cluster) -> ActionResult:
        cluster.replicas.begin_comparison(*pair)
        return ActionResult(f"comparing the Merkle trees of {' and '.join(pair)}")

    return Action(command_words("merkle", pair), perform)


def _repair(view: ClusterView, *nodes: str) -> Action:
    """Build an action that repairs `nodes` against their peers, or all nodes if none are given."""
    names = _nodes(view, nodes)

    def perform(cluster: Cluster) -> ActionResult:
        cluster.replicas.begin_repair(*names)
        return ActionResult(f"started anti-entropy repair of {', '.join(names) or 'all nodes'}")

    return Action(command_words("repair", names), perform)


# ---------------------------------------------------------------- command table


def _on_page(name: str, page: str) -> Command:
    """Return a command that opens `page` in place of a `kvctl` command that only prints."""
    return Command(name, f"open the {page} page", lambda view, *_: f"app.show_page('{page}')")


def _logs(view: ClusterView, node: str) -> str:
    check_names(tuple(view.nodes), [node])
    return f"app.show_node('logs', {node!r})"


COMMANDS: dict[str, Command] = {
    **{
        name: Command(f"{name} NODE...", summary, partial(_on_nodes, name), _names)
        for name, (summary, *_) in _ON_NODES.items()
    },
    "node": Command(
        "node add",
        "add a node (node rm NODE removes one)",
        _node,
        lambda view: ("add", "rm", *view.nodes),
    ),
    "wipe": Command("wipe NODE", "delete all data on a node", _wipe, _names),
    "partition": Command(
        "partition n1,n2 n3,n4",
        "partition the network into groups",
        partial(_cut, "partition"),
        _names,
    ),
    "isolate": Command("isolate NODE...", "isolate nodes from the rest", _isolate, _names),
    "link": Command(
        "link 'n1>n2' --drop", "drop messages on specific links", _link, lambda view: ["--drop"]
    ),
    "heal": Command("heal [ID]", "heal one fault or all faults", _heal, lambda view: view.faults),
    "hints": Command(
        "hints [hold|release]",
        "pause or resume hint delivery",
        _hints,
        lambda view: ("hold", "release"),
    ),
    "handoff": Command("handoff [NODE...]", "deliver pending hints now", _handoff, _names),
    "merkle": Command("merkle NODE NODE", "compare two nodes' Merkle trees", _merkle, _names),
    "repair": Command("repair [NODE...]", "run anti-entropy repair", _repair, _names),
    "config": Command(
        "config set r=1 w=3 mode=strict",
        "change R, W or the quorum mode",
        _config,
        lambda view: ("set", "r=", "w=", "mode=strict", "mode=sloppy"),
    ),
    "put": Command("put KEY VALUE", "write a key", _put),
    "get": Command("get KEY", "read a key", _get),
    "del": Command("del KEY", "delete a key", lambda _, key: _write(key, None)),
    "where": Command(
        "where KEY", "locate a key's replicas on the ring", lambda _, key: f"app.walk_key({key!r})"
    ),
    "status": _on_page("status", "nodes"),
    "ring": _on_page("ring", "overview"),
    "gossip": _on_page("gossip", "overview"),
    "watch": _on_page("watch", "overview"),
    "events": _on_page("events", "timeline"),
    "faults": _on_page("faults", "timeline"),
    "metrics": _on_page("metrics", "load"),
    "logs": Command("logs [NODE]", "show the logs of one or all nodes", _logs, _names),
    "help": Command("help", "list key bindings and commands", lambda _: "app.help"),
    "quit": Command("quit", "quit; the cluster keeps running", lambda _: "app.quit"),
}
USAGES = tuple((command.usage, command.summary) for command in COMMANDS.values())
"""The usage line and summary of each command."""
