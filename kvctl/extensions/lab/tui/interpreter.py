"""Execution of the steps and commands typed at the lab's prompt."""

import os
import re
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from kvctl.dashboard.actions.action import OnDone, ignore_outcome
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.command_line import parse_command
from kvctl.dashboard.export import create_file
from kvctl.dashboard.platform import IN_BROWSER
from kvctl.dashboard.widgets.glyphs import BAD, OK
from kvctl.extensions.lab.steps.grammar import STEPS, parse_step
from kvctl.extensions.lab.steps.in_flight import quote_arg
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.mode import LabMode
from kvctl.extensions.lab.tui.step_runner import StepRunner
from kvctl.text.typed_commands import split_typed_command
from kvctl_node.advice import command_line
from kvctl_node.errors import StoreError

SAVE = ("save FILE", "Save the run as a lab script.")
INSPECT = ("inspect KEY", "Show a key's copies and history, without taking a step.")
_KEY_COMMANDS = ("inspect", "why", "key")
_NUL_OR_INVALID_UTF8 = re.compile(r"[\0\udc80-\udcff]")


class LabInterpreter:
    """The lab's `CommandInterpreter`."""

    def __init__(
        self,
        app: KvctlApp,
        lab: Run,
        mode: LabMode,
        steps: StepRunner,
        on_saved: Callable[[], None],
    ) -> None:
        self._app = app
        self._lab = lab
        self._mode = mode
        self._steps = steps
        self._on_saved = on_saved

    def usages(self) -> Sequence[tuple[str, str]]:
        """Return the usage line and summary of each step and command."""
        extra = ((name, summary) for name, (summary, _) in self._mode.commands.items())
        return (*((kind.usage, kind.summary) for kind in STEPS.values()), INSPECT, SAVE, *extra)

    def complete(self, text: str) -> str:
        """Complete a step or node name, or return "" if there is no completion."""
        before, _, word = text.rpartition(" ")
        choices: Iterable[str] = self._lab.cluster.hosts if before else (*STEPS, "inspect", "save")
        completion = next((choice for choice in choices if word and choice.startswith(word)), "")
        return f"{before} {completion}".lstrip() if completion else ""

    def values_of(self, words: list[str]) -> Sequence[str]:
        """Return the words that are values. Raise `InvalidRequestError` for a malformed command."""
        _, args = parse_step(" ".join(map(quote_arg, words)))
        written = {"put": args.positional[1:], "fill": args.positional[2:]}.get(words[0], ())
        return (*written, args.options.get("if-value", ""))

    def run(self, text: str, on_done: OnDone = ignore_outcome) -> None:
        """Handle a typed step, page name, mode command, `inspect KEY`, `save FILE` or `quit`."""
        on_done(self._run(text))

    def _run(self, text: str) -> bool:
        try:
            words = split_typed_command(text)
        except StoreError as error:
            self._app.status.show_error(error)
            return False
        if not text.isprintable():  # A saved script has one step per line.
            text = " ".join(map(quote_arg, words))
        first = text.partition(" ")[0]
        if text in self._mode.commands:
            _, handler = self._mode.commands[text]
            handler()
            self._steps.show_guide()
        elif text in self._app.navigator.names:
            self._app.navigator.show_page(text)
        elif first in _KEY_COMMANDS:
            return self._inspect(text)
        elif first == "save":
            return self._save(" ".join(words[1:]))
        elif text in ("quit", "q"):
            self._app.exit()
        elif text:
            return self._steps.try_take(text.removeprefix("config "))  # `c` types `config set`.
        return True

    def _inspect(self, text: str) -> bool:
        try:
            action = parse_command(text, self._app.view, ())
        except StoreError as error:
            self._app.status.show_error(error)
            return False
        self._app.call_next(self._app.run_action, action)
        return True

    def _save(self, path: str) -> bool:
        if _NUL_OR_INVALID_UTF8.search(path):
            self._app.status.show(f"invalid file name '{path}'", BAD, "use UTF-8 text without NUL")
            return False
        # In a browser, only a file in the working directory is downloaded.
        path = Path(path).name if IN_BROWSER else os.path.expanduser(path)  # noqa: PTH111 - "" must stay empty
        if not path:
            self._app.status.show("missing file name", BAD, "usage: save FILE")
            return False
        try:
            create_file(Path(path), self._lab.text)
        except OSError as error:
            self._app.status.show(f"cannot write {path}: {error.strerror}", BAD)
            return False
        self._on_saved()
        # Without `./`, a name such as `-x` or `grade` would be an option or a subcommand.
        reopen = command_line(["lab", os.path.join(os.curdir, Path(path))])  # noqa: PTH118 - keeps `./`
        hint = "see your downloads" if IN_BROWSER else f"run `{reopen}` to reopen it"
        self._app.status.show(f"saved {path}", OK, hint)
        return True
