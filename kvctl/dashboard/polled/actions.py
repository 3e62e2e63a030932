"""An action runner that refuses the commands that the engine does not support."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from typing import TYPE_CHECKING, Any

from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.controller import ClusterActionRunner
from kvctl.dashboard.actions.syntax import shell_only_error
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.errors import KvctlError
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.cluster.repair_sessions import Rows

_NEEDS = {
    **dict.fromkeys(
        ("kill", "start", "stop", "pause", "resume", "restart", "wipe"), Capability.NODE_CONTROL
    ),
    **dict.fromkeys(("partition", "isolate", "link", "heal"), Capability.NETWORK_FAULTS),
    **dict.fromkeys(("repair", "merkle"), Capability.REPAIR),
    **dict.fromkeys(("hints", "handoff"), Capability.HINT_CONTROL),
    **dict.fromkeys(("put", "get", "del"), Capability.KEY_VALUE),
    "node": Capability.MEMBERSHIP,
    "config": Capability.SETTINGS,
}
_SHELL_ONLY = frozenset({"wipe", "merkle", "node", "put", "get", "del"})
"""The commands whose previews or results in the dashboard depend on kvctl's node protocol."""


class EngineActionRunner(ClusterActionRunner):
    """Checks each action against the engine's capabilities before it runs."""

    def __init__(self, open_engine: Callable[[], Engine], *args: Any, **options: Any) -> None:
        """Create the runner. The other arguments are those of `ClusterActionRunner`."""
        super().__init__(*args, **options)
        self._open_engine = open_engine

    def refuse(self, words: Sequence[str]) -> bool:
        """Return True and show the reason if the dashboard cannot run a command."""
        command = words[0]
        try:
            with closing(self._open_engine()) as engine:
                engine.require(_NEEDS[command], f"`{command}`")
        except StoreError as error:
            self._status.show_error(error)
            return True
        if command in _SHELL_ONLY:
            path = " ".join(words[:2]) if command == "node" else command
            line = [word for word in words if command != "node" or word != "--plan"]
            self._status.show_error(shell_only_error(path, line))
        return command in _SHELL_ONLY

    def submit(self, action: Action, *, undoes: bool = False) -> None:
        if self.refuse(action.words):
            action.on_done(False)
            return
        if action.words[0] == "repair":
            words = action.words
            action = action._replace(perform=lambda _: self._repair(words))
        super().submit(action, undoes=undoes)

    def _repair(self, words: Sequence[str]) -> ActionResult:
        """Run a repair to completion in the calling thread, and show its progress."""

        def on_progress(rows: Rows) -> None:
            for level in {row.level for row in rows.values() if not row.finished}:
                self._app.call_from_thread(
                    self._status.show, f"repairing: {level}", DIM, command=words, sticky=True
                )

        nodes = words[1:]
        with closing(self._open_engine()) as engine:
            rows = engine.repair(*nodes, dc="", timeout_s=None, on_progress=on_progress)
        for row in rows:
            if row.state == "interrupted":
                raise KvctlError(f"the repair was interrupted: {row.reason}")
        return ActionResult(f"finished the repair of {', '.join(nodes) or 'all nodes'}")
