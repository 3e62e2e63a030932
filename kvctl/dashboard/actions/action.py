"""`Action`, a change to the cluster together with its equivalent CLI command.

An action is a plain value that holds the command's arguments, the function to call, and the nodes
that it stops or faults that it adds. The dashboard can therefore display it, predict its effect
(`predict_quorum_loss`), run it in a thread and undo it.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.widgets.status_bar import PageHint
from kvctl.health.assessment import Assessment
from kvctl.health.availability import describe_consequences, describe_exclusions
from kvctl.schemas.faults import ClusterOutlook
from kvctl.text.width import stabilize_width, truncate_middle
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import StoreError
from kvctl_node.protocol.link_fault import LinkFault

if TYPE_CHECKING:
    from rich.text import Text

    from kvctl.dashboard.shell_commands import ShellCommands
    from kvctl.engine.base import Engine

BRIEF_WIDTH = 40
OnDone = Callable[[bool], None]
"""A function that is called with True if a command succeeded, and otherwise with False."""
OnProgress = Callable[[str], None]
"""A function that is called with a short description of a task's progress, such as `40%`."""


def ignore_outcome(succeeded: bool) -> None:
    """Do nothing. This is the default `OnDone`."""


class Task(NamedTuple):
    """The long part of an action, which runs while other actions proceed."""

    label: str
    """What the task is doing, such as `repairing n1`."""
    run: Callable[[Engine, OnProgress], str]
    """The function that blocks until the end, and returns a message. It may raise `StoreError`."""
    group: str | None = None
    """The name of a kind of task of which only one may run at a time."""
    locks_nodes: bool = False
    """Whether the task holds the cluster's lock, which node and membership commands also need."""
    is_awaited: bool = False
    """Whether quitting waits for the task, which must then have a short timeout."""
    quit_note: str | None = None
    """The warning to print if the dashboard quits before the task ends."""
    quit_hint: str = ""


class ActionResult(NamedTuple):
    """The outcome of a completed action."""

    message: str
    undo: Action | None = None
    """The action that reverses this one, if there is one."""
    irreversible_reason: str = ""
    """Why the change cannot be undone, or "" if it can be or if nothing changed."""
    follow_up: Action | None = None
    """The action to confirm next, if this action only produced a plan."""
    processes: Mapping[str, ProcessStatus] = {}
    """The new process state of each affected node."""
    task: Task | None = None
    """The remaining work, which runs while other actions proceed."""
    hint: str = ""
    """What the user may want to do next."""
    page_hint: PageHint | None = None
    """The page that shows the action's effect."""
    report: Callable[[ShellCommands], Sequence[Text]] = lambda shell: ()
    """Returns the lines to show in a dialog, because they are too long for the status bar."""
    error: StoreError | None = None
    """The error that stopped the action after the changes that `message` and `undo` cover."""
    is_in_effect: Callable[[ClusterView], bool] = lambda view: True
    """Returns False if the outage or fault that `message` announces is not in the view."""
    supersedes: Callable[[Action], bool] = lambda undo: False
    """Returns True for the undo of an earlier change that this action has already reversed."""


class Action(NamedTuple):
    """A change to the cluster, or a read request."""

    words: tuple[str, ...]
    """The equivalent `kvctl` arguments, or an empty tuple if no command is equivalent."""
    perform: Callable[[Engine], ActionResult]
    """The function that performs the action. It blocks and may raise `StoreError`."""
    downed_nodes: frozenset[str] = frozenset()
    faults: tuple[LinkFault, ...] = ()
    quorum: QuorumConfig | None = None
    """The new quorum settings, if the action changes them."""
    preview: tuple[str, ...] = ()
    """Lines that describe the effects. If there are any, the user must confirm the action."""
    confirmation_text: str = ""
    """The text that the user must type to confirm, or ""."""
    is_read_only: bool = False
    """Whether the action is allowed in a read-only dashboard."""
    on_done: OnDone = ignore_outcome
    """Called once, when the action and its follow-up or task have ended or been canceled."""
    capacity_prompt: str = ""
    """The start of a command that plans the same change with another capacity, or ""."""
    parts: tuple[Action, ...] = ()
    """The actions that this one performs in order, if it combines several."""


def abbreviate(text: str) -> str:
    """Escape a key or value for a message, and shorten it in the middle if it is too long."""
    return truncate_middle(
        stabilize_width(text[:BRIEF_WIDTH] + text[BRIEF_WIDTH:][-BRIEF_WIDTH:]), BRIEF_WIDTH
    )


# ---------------------------------------------------------------- effect on availability


def predict_quorum_loss(view: ClusterView, action: Action) -> ClusterOutlook | None:
    """Return the predicted availability after `action`, if it would cost any range its quorum.

    Return None if no additional range would lose a quorum.
    """
    before, after = view.assessment.outlook, _preview(view, action).outlook
    if before is None or after is None:
        return None
    is_worse = after.no_write > before.no_write or after.no_read > before.no_read
    return after if is_worse else None


def _preview(view: ClusterView, action: Action) -> Assessment:
    return view.assessment.preview(
        without=action.downed_nodes, faults=action.faults, quorum=action.quorum
    )


def recheck_confirmation(
    action: Action, asked: ClusterView, current: ClusterView
) -> list[str] | None:
    """Return the lines that ask to confirm `action` now, or None if the question is obsolete.

    It is obsolete if the cluster has been recreated since the view `asked`, or if a node that the
    action stops has since been removed or its process has changed state.
    """
    before, now = (
        {name: view.nodes[name].process for name in action.downed_nodes if name in view.nodes}
        for view in (asked, current)
    )
    has_node_changed = asked.is_complete and before != now
    if asked.incarnation != current.incarnation or has_node_changed:
        return None
    after = predict_quorum_loss(current, action)
    if after is None:
        return list(action.preview) or ["No range would lose a quorum."]
    caveats = _preview(current, action).caveats
    exclusions = describe_exclusions(current.linearizable, action.quorum or current.quorum, caveats)
    return [*action.preview, *describe_consequences(after), *exclusions]
