"""What can be done to the cluster: commands, named and used as those of `kvctl`.

A key, a choice of a menu and a typed line all mean one of them: words, such as `kill n2`. `meaning`
makes an `Action` of them, for the cluster that is shown. Of commands that only show something it
makes the name of a Textual action.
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
"""An action on the cluster, or Textual's name of one of the application."""
STARTING = frozenset(("start", "restart"))
"""Commands that can wait until the node serves; nobody waits for that here."""


class Command(NamedTuple):
    """One command of the dashboard."""

    usage: str
    summary: str
    make: Callable[..., Meaning]
    """Gets the view and the words after the name. Raises `InvalidRequestError`."""
    arguments: Callable[[ClusterView], Iterable[str]] = lambda view: ()
    """What its arguments can be, as far as that is known."""


def meaning(view: ClusterView, name: str, *words: str) -> Meaning:
    """What a command means. Raises `InvalidRequestError` with a sentence and a hint."""
    make = COMMANDS[name].make
    try:
        signature(make).bind(view, *words)
    except TypeError as error:
        raise _misused(name) from error
    return make(view, *words)


def _misused(name: str) -> InvalidRequestError:
    return InvalidRequestError(
        f"invalid arguments for `{name}`", hint=f"usage: {COMMANDS[name].usage}"
    )


# ---------------------------------------------------------------- nodes


def _names(view: ClusterView) -> Iterable[str]:
    return view.nodes


def _nodes(view: ClusterView, words: Sequence[str]) -> list[str]:
    """The nodes that are meant, also with commas and `@b`. Raises `InvalidRequestError`."""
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
"""Command → its summary, what was done then, the command that undoes it, and the state of the
process after it."""


def _on_nodes(name: str, view: ClusterView, node: str, *more: str) -> Action:
    nodes = list(view.nodes) if node == "--all" and not more else _nodes(view, (node, *more))
    _, done, back, process = _ON_NODES[name]

    def perform(cluster: Cluster) -> ActionResult:
        changed = getattr(cluster, name)(*nodes, **({"wait": False} if name in STARTING else {}))
        if not changed:
            return ActionResult(f"no nodes to {name}")
        return ActionResult(
            f"{done} {listed_names(changed)}",
            _on_nodes(back, view, *changed) if back else None,
            final="" if back else "restarts are not reversible",
            processes=dict.fromkeys(changed, process),
        )

    taken = frozenset(() if name in ("start", "resume") else nodes)  # a restart, for a moment
    return Action(command_words(name, nodes), perform, taken)


def _node(view: ClusterView, verb: str, *words: str) -> Action:
    match (verb, *(word for word in words if word != "--plan")):  # it is shown first anyway
        case ("add",):
            return change_members()
        case ("add", "--dc", center):
            return change_members(dc=center)
        case ("rm", name) if len(named := _nodes(view, [name])) == 1:
            return change_members(*named)
    raise _misused("node")


def _wipe(view: ClusterView, node: str) -> Action:
    check_names(tuple(view.nodes), [node])
    return wipe(node)


# ---------------------------------------------------------------- links


def _cut(command: str, view: ClusterView, *words: str, **options: bool) -> Action:
    """What `partition`, `isolate` or `link` does with these words."""
    links = LinksMeant.said(command, words).among(tuple(view.nodes), view.centers)

    def perform(cluster: Cluster) -> ActionResult:
        fault_id = getattr(cluster, command)(*words, **options)
        return ActionResult(f"partitioned the network (fault {fault_id})", _heal(view, fault_id))

    shown = command_words(command, words, [f"--{name}" for name in options])
    return Action(shown, perform, takes_links=frozenset(links))


def _isolate(view: ClusterView, node: str, *more: str) -> Action:
    return _cut("isolate", view, *split_list((node, *more)))


def _link(view: ClusterView, *words: str) -> Action:
    links = [word for word in words if word != "--drop"]
    if not links or "--drop" not in words:
        raise _misused("link")
    return _cut("link", view, *links, drop=True)


def _heal(_: ClusterView, fault_id: str = "") -> Action:
    def perform(cluster: Cluster) -> ActionResult:
        lifted = len(cluster.heal(fault_id))
        if not lifted:
            return ActionResult("no active faults to heal")
        words = f"healed {counted(lifted, 'fault')}"
        return ActionResult(words, final="press X to create a new partition instead")

    return Action(command_words("heal", [fault_id] if fault_id else []), perform)


# ---------------------------------------------------------------- the quorum and keys


def _config(view: ClusterView, verb: str, setting: str, *more: str) -> Action:
    """Change R, W or mode; undone by setting the old values. N is refused, with the reason."""
    wanted: dict[str, Any] = {}
    for word in (setting, *more):
        name, _, value = word.partition("=")
        if name not in ("n", "r", "w", "mode") or value.isdecimal() == (name == "mode"):
            raise _misused("config")
        wanted[name] = int(value) if value.isdecimal() else value
    if verb != "set":
        raise _misused("config")
    before = view.quorum

    def perform(cluster: Cluster) -> ActionResult:
        cluster.set_quorum(**wanted)
        back = (f"r={before.r}", f"w={before.w}", f"mode={before.mode}")
        return ActionResult(f"set {', '.join((setting, *more))}", _config(view, "set", *back))

    words = command_words("config set", (setting, *more))
    return Action(words, perform, quorum=changed_live(view.cluster, before, wanted))


def _write(key: str, value: str | None) -> Action:
    """Write a key; None deletes it."""

    def perform(cluster: Cluster) -> ActionResult:
        with cluster.client(timeout_s=REQUEST_TIMEOUT_S) as client:
            result = write(client, key, None if value is None else value.encode("utf-8"))
        told = f"{words[0]} {brief_text(key)}: acknowledged by {', '.join(result.acked)}"
        stand_ins = [
            f"{holder} stored a hint for {primary}" for holder, primary in result.hinted.items()
        ]
        told += f"; {', '.join(stand_ins)}" if stand_ins else ""
        return ActionResult(told, final="the previous value is not retained")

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
            shown = f"{len(values)} siblings"
        elif not result.found or values[0] is None:
            shown = "not found"
        else:
            shown = values[0].decode("utf-8", "backslashreplace")
        size = f" ({len(shown)} characters)" if len(shown) > BRIEF_WIDTH else ""
        return ActionResult(f"{brief_text(key)}: {brief_text(shown)}{size}")

    return Action(command_words("get", [key]), perform, only_reads=True)


# ---------------------------------------------------------------- replicas


def _hints(view: ClusterView, what: str) -> Action:
    """Deliver no hints, or deliver them again; each undoes the other."""
    if what not in ("hold", "release"):
        raise _misused("hints")

    def perform(cluster: Cluster) -> ActionResult:
        cluster.replicas.hold_hints(what == "hold")
        done, back = ("paused", "release") if what == "hold" else ("resumed", "hold")
        return ActionResult(f"{done} hint delivery", _hints(view, back))

    return Action(command_words("hints", [what]), perform)


def _handoff(view: ClusterView, *nodes: str) -> Action:
    """Deliver hints now; those for nodes that are away will wait."""
    holders = _nodes(view, nodes)
    targets = {
        target
        for (holder, target), queue in view.hints.items()
        if queue.now.count and (holder in holders or not holders)
    }
    away = [name for name, node in view.nodes.items() if name in targets and not node.answers]

    def perform(cluster: Cluster) -> ActionResult:
        count = cluster.replicas.push_hints(*holders).total
        waits = f"; cannot deliver to {listed_names(away)} (unreachable)" if away else ""
        return ActionResult(f"started handoff ({counted(count, 'hint')} pending){waits}")

    return Action(command_words("handoff", holders), perform)


def _merkle(view: ClusterView, *nodes: str) -> Action:
    """Start a comparison, which changes nothing."""
    pair = _nodes(view, nodes)
    if len(pair) != 2:
        raise _misused("merkle")

    def perform(cluster: Cluster) -> ActionResult:
        cluster.replicas.begin_comparison(*pair)
        return ActionResult(f"comparing the Merkle trees of {' and '.join(pair)}")

    return Action(command_words("merkle", pair), perform)


def _repair(view: ClusterView, *nodes: str) -> Action:
    """Start a repair of these nodes with all others; none: of all."""
    chosen = _nodes(view, nodes)

    def perform(cluster: Cluster) -> ActionResult:
        cluster.replicas.begin_repair(*chosen)
        return ActionResult(f"started anti-entropy repair of {', '.join(chosen) or 'all nodes'}")

    return Action(command_words("repair", chosen), perform)


# ---------------------------------------------------------------- all of them


def _on_page(name: str, page: str) -> Command:
    """A command of `kvctl` that only shows something, which a page does here."""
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
"""How each of them is typed, and what it does."""
