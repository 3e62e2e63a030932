"""An action runner that works through the `Engine` interface, within the engine's capabilities."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from typing import Any

from kvctl.dashboard.actions.action import Action, ActionResult
from kvctl.dashboard.actions.controller import ClusterActionRunner
from kvctl.dashboard.actions.syntax import check_capabilities
from kvctl.dashboard.polled.tasks import TaskRunner
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl_node.errors import StoreError

_DELETE_PREVIEW = ("The key will be deleted. This cannot be undone.",)


class EngineActionRunner(ClusterActionRunner):
    """Refuses the actions that the engine does not support, and runs long ones as tasks."""

    def __init__(self, open_engine: Callable[[], Engine], *args: Any, **options: Any) -> None:
        """Create the runner. The other arguments are those of `ClusterActionRunner`."""
        super().__init__(*args, **options)
        self._open_engine = open_engine
        self.tasks = TaskRunner(self._app, self._status, open_engine)

    def refuse(self, words: Sequence[str]) -> bool:
        """Return True and show the reason if a command is unsupported or cannot run yet."""
        try:
            with closing(self._open_engine()) as engine:
                command = check_capabilities(engine, words)
            if command.needs in (Capability.NODE_CONTROL, Capability.MEMBERSHIP):
                self.tasks.check_unlocked(command.path)
        except StoreError as error:
            self._status.show_error(error)
            return True
        return False

    def submit(self, action: Action, *, undoes: bool = False) -> None:
        if self.refuse(action.words):
            action.on_done(False)
            return
        if action.words[0] == "del":
            action = action._replace(preview=_DELETE_PREVIEW)
        super().submit(action, undoes=undoes)

    def _perform(self, action: Action) -> ActionResult:
        if action.on_engine is None:
            return super()._perform(action)
        with closing(self._open_engine()) as engine:
            result = action.on_engine(engine)
        if result.task is not None:
            self.tasks.check_can_start(result.task)
        return result

    def _complete(self, action: Action, result: ActionResult) -> None:
        if result.task is None:
            super()._complete(action, result)
        else:
            self.tasks.start(action, result.task)
