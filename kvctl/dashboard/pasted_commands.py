"""Execution of several commands that were pasted into the prompt together."""

import asyncio

from textual.app import App

from kvctl.dashboard.command_interpreter import CommandInterpreter
from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.dashboard.exit_report import ExitNotice
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.text.plural import pluralize
from kvctl.text.typed_commands import split_pasted_script
from kvctl_node.errors import StoreError


class PastedCommands:
    """Runs pasted commands, and remembers those that are still waiting for their turn."""

    def __init__(
        self, app: App[None], interpreter: CommandInterpreter, status: StatusReporter
    ) -> None:
        self._app = app
        self._interpreter = interpreter
        self._status = status
        self._waiting: list[str] = []

    async def run(self, script: str) -> None:
        """Confirm the commands, then run them in order until one fails or is canceled.

        Comments are skipped. Call this method in a Textual worker.
        """
        status = self._status
        try:
            commands = split_pasted_script(script)
        except StoreError as error:
            status.show_error(error)
            return
        if not commands:
            status.show("the pasted text contains only comments", DIM)
            return
        total = pluralize(len(commands), "pasted command")
        preview = [f"Run {total} in order?"]
        for command in commands:
            first, *continued = command.split("\n")
            preview += (f"  {first}", *(f"    {line}" for line in continued))
        if not await self._app.push_screen_wait(ConfirmDialog((), preview, is_harmless=True)):
            status.show("canceled", DIM)
            return
        self._waiting += commands
        for number, command in enumerate(commands, 1):
            self._waiting.remove(command)
            outcome = asyncio.Queue[bool]()
            self._interpreter.run(command, outcome.put_nowait)
            if not await outcome.get():
                for skipped in commands[number:]:
                    self._waiting.remove(skipped)
                status.prefix(f"stopped at command {number} of {len(commands)}")
                return
            await asyncio.sleep(0)  # Lab steps finish without yielding to the event loop.
        status.prefix(f"ran {total}")

    def finish(self) -> list[ExitNotice]:
        """Report the commands that a quit has kept from running."""
        if not self._waiting:
            return []
        total = pluralize(len(self._waiting), "pasted command")
        return [ExitNotice(f"{total} did not run, starting with {self._waiting[0]!r}")]
