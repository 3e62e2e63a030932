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

from kvctl.analysis.model.observation import ProcessStatus
from kvctl.analysis.model.state import ClusterView
from kvctl.cluster.config.explain import update_quorum
from kvctl.cluster.faults.links import LinkSelector
from kvctl.cluster.node_selectors import check_names, expand_selectors
from kvctl.dashboard.actions.action import BRIEF_WIDTH, Action, ActionResult, abbreviate
from kvctl.dashboard.actions.key_requests import REQUEST_TIMEOUT_S, write
from kvctl.dashboard.actions.members import change_members, wipe
from kvctl.text.command_hints import command_arguments
from kvctl.text.node_names import format_names, split_list
from kvctl.text.plural import pluralize
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.api import Cluster

ResolvedCommand = Action | str
"""An action on the cluster, or a Textual action string for the application."""
START_COMMANDS = frozenset(("start", "restart"))
"""Commands that wait for a node to be ready by default. The dashboard turns the wait off."""


class DashboardCommand(NamedTuple):
    """A command that the dashboard accepts."""

    usage: str
    summary: str
    build: Callable[..., ResolvedCommand]
    """Called with the view and the command's arguments. May raise `InvalidRequestError`."""
    completions: Callable[[ClusterView], Iterable[str]] = lambda view: ()
    """Called with the view to get the known completions for the arguments."""


def resolve_command(view: ClusterView, name: str, *args: str) -> ResolvedCommand:
    """Build the action for a command. Raise `InvalidRequestError` if its arguments are invalid."""
    build = COMMANDS[name].build
    try:
        signature(build).bind(view, *args)
    except TypeError as error:
        raise _usage_error(name) from error
    return build(view, *args)


def _usage_error(name: str) -> InvalidRequestError:
    return InvalidRequestError(
        f"invalid arguments for `{name}`", hint=f"usage: {COMMANDS[name].usage}"
    )


# ---------------------------------------------------------------- nodes


def _node_names(view: ClusterView) -> Iterable[str]:
    return view.nodes


def _expand_nodes(view: ClusterView, args: Sequence[str]) -> list[str]:
    """Expand comma-separated names and data centers such as `@b` into node names.

    Raise `InvalidRequestError` if a name is unknown.
    """
    names = expand_selectors(view.data_centers, split_list(args))
    check_names(tuple(view.nodes), names)
    return names


_PROCESS_COMMANDS = {
    "kill": ("kill nodes (SIGKILL)", "killed", "start", ProcessStatus.DEAD),
    "start": ("start nodes", "started", "kill", ProcessStatus.RUNNING),
    "stop": ("stop nodes gracefully", "stopped", "start", ProcessStatus.STOPPED),
    "pause": ("pause nodes (SIGSTOP)", "paused", "resume", ProcessStatus.PAUSED),
    "resume": ("resume paused nodes (SIGCONT)", "resumed", "pause", ProcessStatus.RUNNING),
    "restart": ("restart nodes", "restarted", "", ProcessStatus.RUNNING),
}
"""Each command's summary, past tense, inverse command and resulting process state."""


def _process_action(name: str, view: ClusterView, node: str, *more: str) -> Action:
    nodes = list(view.nodes) if node == "--all" and not more else _expand_nodes(view, (node, *more))
    _, past_tense, inverse, process = _PROCESS_COMMANDS[name]

    def perform(cluster: Cluster) -> ActionResult:
        changed = getattr(cluster, name)(
            *nodes, **({"wait": False} if name in START_COMMANDS else {})
        )
        if not changed:
            return ActionResult(f"no nodes to {name}")
        return ActionResult(
            f"{past_tense} {format_names(changed)}",
            _process_action(inverse, view, *changed) if inverse else None,
            irreversible_reason="" if inverse else "restarts are not reversible",
            processes=dict.fromkeys(changed, process),
        )

    downed = frozenset(() if name in ("start", "resume") else nodes)  # includes restarts
    return Action(command_arguments(name, nodes), perform, downed)


def _node(view: ClusterView, verb: str, *args: str) -> Action:
    match (verb, *(word for word in args if word != "--plan")):  # the plan is always shown
        case ("add",):
            return change_members()
        case ("add", "--dc", dc):
            return change_members(dc=dc)
        case ("rm", name) if len(named := _expand_nodes(view, [name])) == 1:
            return change_members(*named)
    raise _usage_error("node")


def _wipe(view: ClusterView, node: str) -> Action:
    check_names(tuple(view.nodes), [node])
    return wipe(node)


# ---------------------------------------------------------------- links


def _cut(command: str, view: ClusterView, *args: str, **options: bool) -> Action:
    """Build the action for `partition`, `isolate` or `link`."""
    links = LinkSelector.parse(command, args).resolve(tuple(view.nodes), view.data_centers)

    def perform(cluster: Cluster) -> ActionResult:
        fault_id = getattr(cluster, command)(*args, **options)
        return ActionResult(f"partitioned the network (fault {fault_id})", _heal(view, fault_id))

    equivalent = command_arguments(command, args, [f"--{name}" for name in options])
    return Action(equivalent, perform, cut_links=frozenset(links))


def _isolate(view: ClusterView, node: str, *more: str) -> Action:
    return _cut("isolate", view, *split_list((node, *more)))


def _link(view: ClusterView, *args: str) -> Action:
    links = [word for word in args if word != "--drop"]
    if not links or "--drop" not in args:
        raise _usage_error("link")
    return _cut("link", view, *links, drop=True)


def _heal(_: ClusterView, fault_id: str = "") -> Action:
    def perform(cluster: Cluster) -> ActionResult:
        healed = len(cluster.heal(fault_id))
        if not healed:
            return ActionResult("no active faults to heal")
        message = f"healed {pluralize(healed, 'fault')}"
        return ActionResult(
            message, irreversible_reason="press X to create a new partition instead"
        )

    return Action(command_arguments("heal", [fault_id] if fault_id else []), perform)


# ---------------------------------------------------------------- quorum settings and keys


def _config(view: ClusterView, verb: str, setting: str, *more: str) -> Action:
    """Build an action that changes R, W or the mode, and whose undo restores the old values.

    An attempt to change N is rejected with an explanation.
    """
    changes: dict[str, Any] = {}
    for word in (setting, *more):
        name, _, value = word.partition("=")
        if name not in ("n", "r", "w", "mode") or value.isdecimal() == (name == "mode"):
            raise _usage_error("config")
        changes[name] = int(value) if value.isdecimal() else value
    if verb != "set":
        raise _usage_error("config")
    before = view.quorum

    def perform(cluster: Cluster) -> ActionResult:
        cluster.set_quorum(**changes)
        previous = (f"r={before.r}", f"w={before.w}", f"mode={before.mode}")
        return ActionResult(f"set {', '.join((setting, *more))}", _config(view, "set", *previous))

    words = command_arguments("config set", (setting, *more))
    return Action(words, perform, quorum=update_quorum(view.cluster, before, changes))


def _write(key: str, value: str | None) -> Action:
    """Build an action that writes `value` to `key`, or deletes the key if `value` is None."""

    def perform(cluster: Cluster) -> ActionResult:
        with cluster.client(timeout_s=REQUEST_TIMEOUT_S) as client:
            result = write(client, key, None if value is None else value.encode("utf-8"))
        message = f"{words[0]} {abbreviate(key)}: acknowledged by {', '.join(result.acked)}"
        hints = [
            f"{holder} stored a hint for {primary}" for holder, primary in result.hinted.items()
        ]
        message += f"; {', '.join(hints)}" if hints else ""
        return ActionResult(message, irreversible_reason="the previous value is not retained")

    words = (
        command_arguments("del", [key]) if value is None else command_arguments("put", [key, value])
    )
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
        return ActionResult(f"{abbreviate(key)}: {abbreviate(text)}{size}")

    return Action(command_arguments("get", [key]), perform, is_read_only=True)


# ---------------------------------------------------------------- replicas


def _hints(view: ClusterView, verb: str) -> Action:
    """Build an action that pauses (`hold`) or resumes (`release`) hint delivery."""
    if verb not in ("hold", "release"):
        raise _usage_error("hints")

    def perform(cluster: Cluster) -> ActionResult:
        cluster.replicas.hold_hints(verb == "hold")
        past_tense, inverse = ("paused", "release") if verb == "hold" else ("resumed", "hold")
        return ActionResult(f"{past_tense} hint delivery", _hints(view, inverse))

    return Action(command_arguments("hints", [verb]), perform)


def _handoff(view: ClusterView, *nodes: str) -> Action:
    """Build an action that delivers hints now. Hints for unreachable nodes stay queued."""
    holders = _expand_nodes(view, nodes)
    targets = {
        target
        for (holder, target), queue in view.hints.items()
        if queue.latest.count and (holder in holders or not holders)
    }
    unreachable = [
        name for name, node in view.nodes.items() if name in targets and not node.answers
    ]

    def perform(cluster: Cluster) -> ActionResult:
        count = cluster.replicas.push_hints(*holders).total
        note = (
            f"; cannot deliver to {format_names(unreachable)} (unreachable)" if unreachable else ""
        )
        return ActionResult(f"started handoff ({pluralize(count, 'hint')} pending){note}")

    return Action(command_arguments("handoff", holders), perform)


def _merkle(view: ClusterView, *nodes: str) -> Action:
    """Build an action that compares two nodes' Merkle trees without repairing them."""
    pair = _expand_nodes(view, nodes)
    if len(pair) != 2:
        raise _usage_error("merkle")

    def perform(cluster: Cluster) -> ActionResult:
        cluster.replicas.begin_comparison(*pair)
        return ActionResult(f"comparing the Merkle trees of {' and '.join(pair)}")

    return Action(command_arguments("merkle", pair), perform)


def _repair(view: ClusterView, *nodes: str) -> Action:
    """Build an action that repairs `nodes` against their peers, or all nodes if none are given."""
    names = _expand_nodes(view, nodes)

    def perform(cluster: Cluster) -> ActionResult:
        cluster.replicas.begin_repair(*names)
        return ActionResult(f"started anti-entropy repair of {', '.join(names) or 'all nodes'}")

    return Action(command_arguments("repair", names), perform)


# ---------------------------------------------------------------- command table


def _page_command(name: str, page: str) -> DashboardCommand:
    """Return a command that opens `page` in place of a `kvctl` command that only prints."""
    return DashboardCommand(
        name, f"open the {page} page", lambda view, *_: f"app.show_page('{page}')"
    )


def _logs(view: ClusterView, node: str) -> str:
    check_names(tuple(view.nodes), [node])
    return f"app.show_node('logs', {node!r})"


COMMANDS: dict[str, DashboardCommand] = {
    **{
        name: DashboardCommand(
            f"{name} NODE...", summary, partial(_process_action, name), _node_names
        )
        for name, (summary, *_) in _PROCESS_COMMANDS.items()
    },
    "node": DashboardCommand(
        "node add",
        "add a node (node rm NODE removes one)",
        _node,
        lambda view: ("add", "rm", *view.nodes),
    ),
    "wipe": DashboardCommand("wipe NODE", "delete all data on a node", _wipe, _node_names),
    "partition": DashboardCommand(
        "partition n1,n2 n3,n4",
        "partition the network into groups",
        partial(_cut, "partition"),
        _node_names,
    ),
    "isolate": DashboardCommand(
        "isolate NODE...", "isolate nodes from the rest", _isolate, _node_names
    ),
    "link": DashboardCommand(
        "link 'n1>n2' --drop", "drop messages on specific links", _link, lambda view: ["--drop"]
    ),
    "heal": DashboardCommand(
        "heal [ID]", "heal one fault or all faults", _heal, lambda view: view.faults
    ),
    "hints": DashboardCommand(
        "hints [hold|release]",
        "pause or resume hint delivery",
        _hints,
        lambda view: ("hold", "release"),
    ),
    "handoff": DashboardCommand(
        "handoff [NODE...]", "deliver pending hints now", _handoff, _node_names
    ),
    "merkle": DashboardCommand(
        "merkle NODE NODE", "compare two nodes' Merkle trees", _merkle, _node_names
    ),
    "repair": DashboardCommand("repair [NODE...]", "run anti-entropy repair", _repair, _node_names),
    "config": DashboardCommand(
        "config set r=1 w=3 mode=strict",
        "change R, W or the quorum mode",
        _config,
        lambda view: ("set", "r=", "w=", "mode=strict", "mode=sloppy"),
    ),
    "put": DashboardCommand("put KEY VALUE", "write a key", _put),
    "get": DashboardCommand("get KEY", "read a key", _get),
    "del": DashboardCommand("del KEY", "delete a key", lambda _, key: _write(key, None)),
    "where": DashboardCommand(
        "where KEY", "locate a key's replicas on the ring", lambda _, key: f"app.walk_key({key!r})"
    ),
    "status": _page_command("status", "nodes"),
    "ring": _page_command("ring", "overview"),
    "gossip": _page_command("gossip", "overview"),
    "watch": _page_command("watch", "overview"),
    "events": _page_command("events", "timeline"),
    "faults": _page_command("faults", "timeline"),
    "metrics": _page_command("metrics", "load"),
    "logs": DashboardCommand(
        "logs [NODE]", "show the logs of one or all nodes", _logs, _node_names
    ),
    "help": DashboardCommand("help", "list key bindings and commands", lambda _: "app.help"),
    "quit": DashboardCommand("quit", "quit; the cluster keeps running", lambda _: "app.quit"),
}
USAGES = tuple((command.usage, command.summary) for command in COMMANDS.values())
"""The usage line and summary of each command."""
