"""Execution of several commands that were pasted into the prompt together."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from textual.app import App

from kvctl.dashboard.command_interpreter import CommandInterpreter
from kvctl.dashboard.dialogs.common import ConfirmDialog
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.text.plural import pluralize


async def run_pasted_commands(
    app: App[None], interpreter: CommandInterpreter, status: StatusReporter, lines: Sequence[str]
) -> None:
    """Confirm the commands, then run them in order until one fails or is canceled.

    Comment lines are skipped. Call this function in a Textual worker.
    """
    commands = [line for line in lines if not line.startswith("#")]
    if not commands:
        status.show("the pasted text contains only comments", DIM)
        return
    total = pluralize(len(commands), "pasted command")
    preview = [f"Run {total} in order?", *(f"  {command}" for command in commands)]
    if not await app.push_screen_wait(ConfirmDialog((), preview, is_harmless=True)):
        status.show("canceled", DIM)
        return
    for number, command in enumerate(commands, 1):
        outcome = asyncio.Queue[bool]()
        interpreter.run(command, outcome.put_nowait)
        if not await outcome.get():
            status.prefix(f"stopped at command {number} of {len(commands)}")
            return
        await asyncio.sleep(0)  # Lab steps finish without yielding to the event loop.
    status.prefix(f"ran {total}")
