"""What the dashboard does for each `kvctl` command: previews, undo and status messages.

The commands are defined in `kvctl.cli.commands`, and `syntax` parses them with those definitions.
Key bindings, menu items and typed input all produce a command such as `kill n2`. `resolve_command`
turns it into an `Action` on the current cluster or, if the command only displays something, into a
Textual action string.

Every argument either has its effect or is refused. None is ignored, and whatever the CLI refuses is
refused here too.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from os import fsdecode
from typing import TYPE_CHECKING, Any, NamedTuple

from msgspec.structs import asdict

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.cli.commands.lifecycle import check_selection
from kvctl.client.operations import DELETE, GET, INCREMENT, PUT, SET_ADD, SET_REMOVE, Operation
from kvctl.cluster.config.explain import update_quorum
from kvctl.dashboard.actions import faults
from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.doctor import doctor
from kvctl.dashboard.actions.key_commands import (
    increment_key,
    prompt_options,
    read_key,
    update_set,
    write_key,
)
from kvctl.dashboard.actions.key_requests import ChangedMeanwhileError
from kvctl.dashboard.actions.members import add_node, decommission, set_capacity, wipe
from kvctl.dashboard.actions.repair import compare, repair
from kvctl.dashboard.actions.reset import reset
from kvctl.dashboard.actions.syntax import (
    CommandLine,
    Syntax,
    parse_line,
    reject_arguments,
    shell_only_error,
)
from kvctl.dashboard.model.hint_queues import hint_queues
from kvctl.engine.action_text import PAST_TENSE
from kvctl.engine.base import Need
from kvctl.engine.capabilities import BuiltinOnly
from kvctl.engine.node_selectors import check_names, expand_selectors
from kvctl.engine.roles import (
    BackgroundWork,
    Copies,
    Events,
    HintControl,
    Logs,
    NodeControl,
    Settings,
)
from kvctl.engine.startup import wait_for_response
from kvctl.health.multi_dc_quorum import MultiDcQuorum
from kvctl.text.node_names import format_names, split_list
from kvctl.text.plural import pluralize
from kvctl.text.write_waits import ignored_quorums_note
from kvctl_node.advice import Advice, command_arguments
from kvctl_node.config.parsing import is_integer
from kvctl_node.errors import InvalidRequestError

if TYPE_CHECKING:
    from kvctl.engine.base import Engine

ResolvedCommand = Action | str
"""An action on the cluster, or a Textual action string for the application."""
START_COMMANDS = frozenset(("start", "restart"))
"""The commands that normally wait until a node is ready. The dashboard waits only for a reply."""
STARTUP_TIMEOUT_S = 10.0
Completions = Callable[[ClusterView], Iterable[str]]


class ClusterCommand(NamedTuple):
    """A `kvctl` command, or group of commands, that the dashboard can run."""

    syntaxes: tuple[Syntax, ...]
    build: Callable[[ClusterView, CommandLine], ResolvedCommand]
    """Called with the parsed command. May raise `InvalidRequestError`."""
    arguments: Completions = lambda view: ()
    """Called with the view to get the known completions for the positional arguments."""

    @property
    def usage(self) -> str:
        return self.syntaxes[0].usage

    def help_rows(self, engine: "Engine | None") -> list[tuple[str, str]]:
        return [
            (syntax.usage, syntax.summary)
            for syntax in self.syntaxes
            if syntax.is_supported(engine)
        ]

    def completions(self, view: ClusterView) -> Iterable[str]:
        return [*self.arguments(view), *(flag for syntax in self.syntaxes for flag in syntax.flags)]

    def resolve(self, view: ClusterView, words: Sequence[str]) -> ResolvedCommand:
        return self.build(view, parse_line(words, self.syntaxes, view.cluster))


class ViewCommand(NamedTuple):
    """A command that changes what the dashboard displays."""

    usage: str
    summary: str
    build: Callable[[ClusterView, Sequence[str]], ResolvedCommand]
    """Called with the command's arguments. Raises `InvalidRequestError` unless it uses them all."""
    completions: Completions = lambda view: ()
    needs: Need | None = None
    """The role or capability without which the display lacks what `summary` promises."""

    def help_rows(self, engine: "Engine | None") -> list[tuple[str, str]]:
        is_supported = engine is None or self.needs is None or engine.supports(self.needs)
        return [(self.usage, self.summary)] if is_supported else []

    def resolve(self, view: ClusterView, words: Sequence[str]) -> ResolvedCommand:
        return self.build(view, words[1:])


DashboardCommand = ClusterCommand | ViewCommand


def resolve_command(view: ClusterView, name: str, *args: str) -> ResolvedCommand:
    """Build the action for a command. Raise `InvalidRequestError` if its arguments are invalid."""
    return COMMANDS[name].resolve(view, (name, *args))


def _one(items: Sequence[Any], line: CommandLine, what: str) -> Any:
    """Return the only item, or raise `InvalidRequestError`."""
    if len(items) != 1:
        raise InvalidRequestError(f"`{line.path}` takes exactly one {what} in the dashboard")
    return items[0]


# ---------------------------------------------------------------- nodes


def _node_names(view: ClusterView) -> Iterable[str]:
    return view.nodes


def _expand_nodes(view: ClusterView, args: Sequence[str]) -> list[str]:
    """Expand comma-separated names and selectors such as `@b` into node names.

    Raise `InvalidRequestError` if a name is unknown.
    """
    names = expand_selectors(view.node_groups, split_list(args))
    check_names(tuple(view.nodes), names)
    return names


_PROCESS_COMMANDS = {
    "kill": ("start", ProcessStatus.DEAD),
    "start": ("kill", ProcessStatus.RUNNING),
    "stop": ("start", ProcessStatus.STOPPED),
    "pause": ("resume", ProcessStatus.PAUSED),
    "resume": ("pause", ProcessStatus.RUNNING),
    "restart": ("", ProcessStatus.RUNNING),
}
"""Each command's inverse command and resulting process state."""


def _selected_nodes(view: ClusterView, line: CommandLine) -> list[str]:
    nodes, select_all = line.values["nodes"], line.values["everyone"]
    check_selection(nodes, select_all)
    return list(view.nodes) if select_all else _expand_nodes(view, nodes)


def _process(view: ClusterView, line: CommandLine) -> Action:
    for_s = line.values.get("for_")
    duration = {} if for_s is None else {"for_s": for_s}
    action = _process_action(line.path, _selected_nodes(view, line), **duration)
    options = [word for word in line.options if word != "--all"]
    return action._replace(words=(*action.words, *options))


def _process_action(name: str, nodes: Sequence[str], **options: float) -> Action:
    inverse, process = _PROCESS_COMMANDS[name]
    if name in START_COMMANDS:
        options["wait"] = False

    def perform(engine: "Engine") -> ActionResult:
        if name == "stop":
            from kvctl.processes.discovery import GRACE_S  # noqa: PLC0415 - not in a browser

            options["grace_s"] = GRACE_S
        changed = getattr(NodeControl.of(engine), name)(*nodes, **options)
        if not changed:
            return ActionResult(f"no nodes to {name}")
        if name not in START_COMMANDS:
            is_done = True
        elif isinstance(engine, BackgroundWork):
            is_done = wait_for_response(engine, changed, timeout_s=STARTUP_TIMEOUT_S)
        else:
            is_done = False  # A Cassandra node takes too long to start for the action to wait.
        verb = PAST_TENSE[name] if is_done else f"{name}ing"
        return ActionResult(
            f"{verb} {format_names(changed)}",
            _process_action(inverse, changed) if inverse else None,
            irreversible_reason="" if inverse else "a restart cannot be reversed",
            processes=dict.fromkeys(changed, process),
            is_in_effect=partial(_any_is_in_state, changed, process),
        )

    downed = frozenset(() if name in ("start", "resume") else nodes)  # includes restarts
    return Action(command_arguments(name, nodes), perform, downed)


def _any_is_in_state(nodes: Sequence[str], process: ProcessStatus, view: ClusterView) -> bool:
    return any(view.nodes[node].process is process for node in nodes if node in view.nodes)


def _node(view: ClusterView, line: CommandLine) -> Action:
    """Build the action for a `node` command, which always shows the plan first."""
    if line.path == "node add":
        return add_node(dc=line.values["dc"], capacity=line.values["capacity"])
    if line.path == "node set":
        return set_capacity(line.values["node"], line.values["capacity"])
    return decommission(_one(_expand_nodes(view, line.values["nodes"]), line, "node"))


def _wipe(view: ClusterView, line: CommandLine) -> Action:
    return wipe(_one(_selected_nodes(view, line), line, "node"))


# ---------------------------------------------------------------- quorum settings and keys


def _config(view: ClusterView, line: CommandLine) -> Action:
    from kvctl.cli.settings.names import parse_changes  # noqa: PLC0415 - fast startup

    changes: dict[str, Any] = {}
    for setting, value in parse_changes(line.values["settings"]).items():
        name = setting.removeprefix("quorum.")
        if name not in ("n", "r", "w", "mode"):
            words = line.words(line.values["settings"])
            raise shell_only_error(f"config set {name}", words, view.cluster)
        if name != "mode" and not is_integer(value):
            raise InvalidRequestError(f"{name} must be a positive integer, not {value!r}")
        changes[name] = value if name == "mode" else int(value)
    return _quorum_action(view, changes)


def _quorum_action(
    view: ClusterView, changes: Mapping[str, Any], expected: Mapping[str, Any] | None = None
) -> Action:
    """Build an action that changes R, W or the mode. Its undo restores only what it changed.

    The action fails unless the `expected` settings are still in effect, so that an undo cannot
    revert a later change from a shell. An attempt to change N is rejected with an explanation.
    """
    quorum = update_quorum(view.cluster, view.quorum, changes)
    settings = [f"{name}={value}" for name, value in changes.items()]
    message = f"set {', '.join(settings)}"
    level = view.quorum.level if isinstance(view.quorum, MultiDcQuorum) else "quorum"
    if changes.keys() & {"r", "w"} and (note := ignored_quorums_note(level)):
        message += f"; {note}"

    def perform(engine: "Engine") -> ActionResult:
        before = asdict(engine.config.quorum)  # The view may lag behind a command in a shell.
        for name, value in (expected or {}).items():
            if before[name] != value:
                raise ChangedMeanwhileError(
                    f"{name} has since been set to {before[name]}; nothing was undone"
                )
        wanted = {f"quorum.{name}": value for name, value in changes.items()}
        Settings.of(engine).change_settings(wanted)
        changed = {name: value for name, value in changes.items() if value != before[name]}
        previous = {name: before[name] for name in changed}
        return ActionResult(message, _quorum_action(view, previous, changed) if changed else None)

    return Action(command_arguments("config set", settings), perform, quorum=quorum)


def _put(_: ClusterView, line: CommandLine) -> Action:
    value = line.values["value"]
    if value is None:
        raise InvalidRequestError("missing argument VALUE", hint="usage: put KEY VALUE")
    if value == b"-":
        raise InvalidRequestError(
            "the dashboard cannot read a value from standard input",
            hint=Advice("run {} in a shell", ("put", "KEY", "-")),
        )
    return write_key(line, fsdecode(value))


def _get(_: ClusterView, line: CommandLine) -> Action:
    return read_key(line, fsdecode(_one(line.values["keys"], line, "key")))


# ---------------------------------------------------------------- replicas


def _hints(view: ClusterView, line: CommandLine) -> ResolvedCommand:
    verb = line.values["action"]
    if verb is None:
        return "app.show_page('hints')"
    held = {queue.history.latest.held for queue in hint_queues(view)}
    return _hints_action(verb, can_undo=held != {verb == "hold"})


def _hints_action(verb: str, *, can_undo: bool) -> Action:
    """Build an action that pauses (`hold`) or resumes (`release`) hint delivery.

    There is nothing to undo if the queues were already in that state.
    """

    def perform(engine: "Engine") -> ActionResult:
        HintControl.of(engine).hold_hints(verb == "hold")
        past_tense, inverse = ("paused", "release") if verb == "hold" else ("resumed", "hold")
        undo = _hints_action(inverse, can_undo=False) if can_undo else None
        return ActionResult(f"{past_tense} hint delivery", undo)

    return Action(command_arguments("hints", [verb]), perform)


def _handoff(view: ClusterView, line: CommandLine) -> Action:
    """Build an action that delivers hints now. Blocked queues stay as they are."""
    holders = _expand_nodes(view, line.values["nodes"])
    obstacles = dict.fromkeys(
        queue.reason
        for queue in hint_queues(view)
        if queue.is_blocked and (queue.holder in holders or not holders)
    )

    def perform(engine: "Engine") -> ActionResult:
        count = HintControl.of(engine).deliver_hints(*holders, timeout_s=0).total
        note = f"; blocked: {'; '.join(obstacles)}" if obstacles else ""
        return ActionResult(f"started handoff ({pluralize(count, 'hint')} pending){note}")

    return Action(command_arguments("handoff", holders), perform)


def _merkle(view: ClusterView, line: CommandLine) -> Action:
    pair = line.values["one"], line.values["other"]
    check_names(tuple(view.nodes), pair)
    return compare(*pair)


def _repair(view: ClusterView, line: CommandLine) -> Action:
    return repair(_expand_nodes(view, line.values["nodes"]))


# ---------------------------------------------------------------- command table


def _runs(
    path: str,
    supported: str,
    build: Callable[[ClusterView, CommandLine], ResolvedCommand],
    arguments: Completions = lambda view: (),
    **help_texts: str,
) -> ClusterCommand:
    """Return the entry for a CLI command. `supported` names the parameters that `build` honors."""
    return ClusterCommand((Syntax(path, supported.split(), **help_texts),), build, arguments)


def _runs_operation(
    path: str,
    arguments: str,
    operation: Operation,
    build: Callable[[ClusterView, CommandLine], ResolvedCommand],
    **help_texts: str,
) -> ClusterCommand:
    """Return the entry for a CLI command that takes `arguments` and the options of `operation`."""
    return _runs(
        path,
        " ".join((arguments, *prompt_options(operation))),
        build,
        lambda view: (),
        **help_texts,
    )


def _page_command(name: str, page: str, needs: Need | None = None) -> ViewCommand:
    """Return a command that opens `page` in place of a `kvctl` command that only prints."""

    def build(view: ClusterView, words: Sequence[str]) -> str:
        if words:
            parse_line((name, *words), [Syntax(name)], view.cluster)  # This accepts only -c.
        return f"app.show_page('{page}')"

    return ViewCommand(name, f"open the {page} page", build, needs=needs)


def _faults(view: ClusterView, words: Sequence[str]) -> ResolvedCommand:
    line = parse_line(("faults", *words), [Syntax("faults", ["reveal"])], view.cluster)
    return faults.reveal() if line.values["reveal"] else "app.show_page('timeline')"


def _bare_command(name: str, summary: str) -> ViewCommand:
    """Return a command that takes no arguments, and runs the application's action `name`."""

    def build(_: ClusterView, words: Sequence[str]) -> str:
        reject_arguments(name, words)
        return f"app.{name}"

    return ViewCommand(name, summary, build)


def _where(_: ClusterView, line: CommandLine) -> str:
    return f"app.walk_key({fsdecode(_one(line.values['keys'], line, 'key'))!r})"


def _key_command(name: str, summary: str, shell_option: str, needs: Need) -> ViewCommand:
    """Return a command that opens a key's page in place of the `kvctl` command `name`."""

    def build(_: ClusterView, words: Sequence[str]) -> str:
        match words:
            case [key] | ["--", key] if key and (words[0] == "--" or not key.startswith("-")):
                return f"app.inspect({key!r})"
        raise InvalidRequestError(
            f"`{name}` takes exactly one key here",
            hint=Advice.join(
                "put `--` before a key that starts with a dash",
                Advice(f"for {shell_option}, run {{}} in a shell", name.split()),
            ),
        )

    return ViewCommand(f"{name} KEY", summary, build, needs=needs)


def _logs(view: ClusterView, nodes: Sequence[str]) -> str:
    if len(nodes) != 1:
        raise InvalidRequestError("`logs` takes exactly one node in the dashboard")
    check_names(tuple(view.nodes), nodes)
    return f"app.show_node('logs', {nodes[0]!r})"


COMMANDS: dict[str, DashboardCommand] = {
    **{
        name: _runs(
            name,
            "nodes everyone for_ no_wait",
            _process,
            _node_names,
            operands="NODE...",
            description="start nodes" if name == "start" else "",
        )
        for name in _PROCESS_COMMANDS
    },
    "node": ClusterCommand(
        (
            Syntax("node add", ("dc", "capacity", "plan"), description="add a node to the cluster"),
            Syntax("node rm", ("nodes", "plan"), "NODE", "decommission a node"),
            Syntax("node set", ("node", "capacity", "plan")),
        ),
        _node,
        lambda view: ("add", "rm", "set", *view.nodes),
    ),
    "wipe": _runs(
        "wipe",
        "nodes no_wait",
        _wipe,
        _node_names,
        operands="NODE",
        description="erase all data on a node and restart it",
    ),
    "partition": _runs("partition", "groups for_", faults.inject, _node_names),
    "isolate": _runs("isolate", "nodes inward outward for_", faults.inject, _node_names),
    "link": _runs(
        "link",
        "links drop reset delay_ms jitter_ms loss duplicate messages first for_",
        faults.inject,
        operands="LINK... --delay DURATION",
    ),
    "clock": _runs("clock", "nodes skew_ms for_", faults.inject, _node_names),
    "disk": _runs(
        "disk", "nodes full delay_ms for_", faults.inject, _node_names, operands="NODE... --full"
    ),
    "heal": _runs(
        "heal",
        "fault",
        lambda _, line: faults.heal(line.values["fault"]),
        lambda view: view.faults,
    ),
    "reset": _runs("reset", "", lambda *_: reset()),
    "hints": _runs("hints", "action", _hints, lambda view: ("hold", "release")),
    "handoff": _runs(
        "handoff", "nodes", _handoff, _node_names, description="deliver pending hints now"
    ),
    "merkle": _runs("merkle", "one other", _merkle, _node_names),
    "repair": _runs("repair", "nodes", _repair, _node_names),
    "config": _runs(
        "config set",
        "settings",
        _config,
        lambda view: ("set", "r=", "w=", "mode=strict", "mode=sloppy"),
        description="change r, w or mode",
    ),
    "put": _runs_operation("put", "key value", PUT, _put),
    "get": _runs_operation("get", "keys", GET, _get, operands="KEY"),
    "del": _runs_operation(
        "del", "key", DELETE, lambda _, line: write_key(line, None), description="delete a key"
    ),
    "incr": _runs_operation(
        "incr", "key amount by", INCREMENT, lambda _, line: increment_key(line)
    ),
    "set": ClusterCommand(
        (
            Syntax("set add", ("key", "elements", *prompt_options(SET_ADD))),
            Syntax("set rm", ("key", "elements", *prompt_options(SET_REMOVE))),
        ),
        lambda _, line: update_set(line),
        lambda view: ("add", "rm"),
    ),
    "doctor": _runs("doctor", "", lambda *_: doctor()),
    "where": _runs("where", "keys", _where, operands="KEY"),
    "inspect": _key_command("inspect", "watch each node's copy of a key", "--node", Copies),
    "why": _key_command(
        "why", "watch the history of a key", "--diagram", BuiltinOnly("key histories")
    ),
    "status": _page_command("status", "nodes"),
    "ring": _page_command("ring", "overview"),
    "gossip": _page_command("gossip", "overview"),
    "watch": _page_command("watch", "overview"),
    "events": _page_command("events", "timeline", Events),
    "timeline": _page_command("timeline", "timeline", Events),
    "faults": ViewCommand(
        "faults [--reveal]",
        "open the timeline page, or reveal the hidden faults",
        _faults,
        lambda view: ("--reveal",),
        Events,
    ),
    "metrics": _page_command("metrics", "load"),
    "logs": ViewCommand(
        "logs [NODE]", "show logs for one node or all nodes", _logs, _node_names, Logs
    ),
    "help": _bare_command("help", "list key bindings and commands"),
    "quit": _bare_command("quit", "quit and leave the cluster running"),
}


_READING_COMMANDS = ("get", "doctor", "where")
"""The cluster commands that a read-only dashboard runs."""


def usages(engine: "Engine | None" = None, *, read_only: bool = False) -> list[tuple[str, str]]:
    """Return the usage line and summary of each command that `engine` supports, or of all."""
    return [
        row
        for name, command in COMMANDS.items()
        if not read_only or isinstance(command, ViewCommand) or name in _READING_COMMANDS
        for row in command.help_rows(engine)
    ]
