"""The seeded explorer, which chooses each step at random among those that the screen offers."""

import random
from collections.abc import Iterator

from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.screens import is_typing
from kvctl.extensions.lab.steps.in_flight import quote_arg
from kvctl.extensions.lab.tui.app import LabApp
from kvctl_node.shell_quoting import shell_quote
from tests.dashboard.search.cut_numbers import WIDTHS
from tests.dashboard.search.sample_keys import SAMPLES_BY_NAME
from tests.dashboard.search.session import Case, Crash, Step, run_steps
from tests.dashboard.search.sweep import bound_keys
from tests.dashboard.search.targets import STARTS

SAMPLES_PER_RUN = 6
DIALOG_STEPS_MAX = 12
"""The number of steps after which the explorer leaves a dialog, such as the key browser."""
SIZES = ((80, 24), (80, 24), (140, 40), (110, 28), (72, 18), (200, 60), (40, 12), (20, 5), (10, 3))
_REWIND_KEYS = ("left", "right", "comma", "full_stop", "less_than_sign", "greater_than_sign")
_RAW_WORDS = (
    *(r"$'\xff'", r"$'a\x00b'", "''", "'", "--", "-", "--help", "[/]", "{}", "%s", "@a", "n9"),
    *("0", "-1", "1e999", "nan", "9" * 30, "²", "k" * 1025),
)
"""Arguments that are typed as they stand, in place of any other."""
_DATA_COMMANDS = (
    *("put KEY VALUE", "put KEY VALUE --blind --via NODE", "put KEY VALUE --ttl TIME", "get KEY"),
    *("del KEY", "incr KEY --by COUNT", "set add KEY VALUE", "set rm KEY VALUE", "where KEY"),
    *("inspect KEY", "inspect KEY", "why KEY", "put KEY VALUE --if-value VALUE"),
)
_FAULT_COMMANDS = (
    *("kill NODE", "start NODE", "pause NODE", "resume NODE", "wipe NODE", "partition NODE NODE"),
    *("heal", "hints hold", "hints release", "merkle NODE NODE", "repair NODE NODE"),
    "config set r=COUNT w=COUNT",
)
_LAB_COMMANDS = (
    *("settle", "settle", "time TIME", "deliver all", "drop all", "fill COUNT", "scan"),
    *("damage NODE KEY", "forget NODE KEY", "disk NODE full", "clock NODE TIME", "add"),
    *("remove NODE", "remove NODE --lost", "expect siblings(cart) > COUNT", "save run.lab"),
)
_LIVE_COMMANDS = (
    *("link NODE>NODE --delay TIME", "isolate NODE --for TIME", "clock NODE --skew TIME"),
    *("disk NODE --full", "handoff", "doctor", "logs NODE", "reset"),
)
_SHELL_COMMANDS = (
    *("reset --purge", "down --purge", "node rm NODE --lost", "del --prefix KEY", "put KEY -"),
    *("down -c default", "doctor --fix", "update KEY --exec VALUE", "why"),
)
"""Commands that the dashboard refuses, usually with the advice to run them in a shell."""


def choose_case(target: str, seed: int, start: str = "") -> Case:
    """Return the initial state for a seed. Consecutive seeds cover all of `STARTS`."""
    rng = random.Random(seed)
    samples = tuple(rng.sample(sorted(SAMPLES_BY_NAME), SAMPLES_PER_RUN))
    return Case(target, start or list(STARTS)[seed % len(STARTS)], samples, rng.choice(SIZES[:4]))


def explore(case: Case, seed: int, steps: int) -> Crash | None:
    """Take random steps, and return the first crash."""
    return run_steps(case, lambda app: Explorer(app, case, seed).steps(steps))


class Explorer:
    """A source of random steps for one running application."""

    def __init__(self, app: KvctlApp, case: Case, seed: int) -> None:
        self._app = app
        self._random = random.Random(seed)
        self._keys = [SAMPLES_BY_NAME[name].key for name in (*case.samples, "absent")]

    def steps(self, count: int) -> Iterator[Step]:
        steps_in_dialog = 0
        for _ in range(count):
            steps_in_dialog = steps_in_dialog + 1 if len(self._app.screen_stack) > 1 else 0
            yield ("press", "escape") if steps_in_dialog > DIALOG_STEPS_MAX else self._step()

    def _step(self) -> Step:
        app = self._app
        weights = {
            self._local_key: 5,
            self._global_key: 4,
            self._row_key: 3,
            self._page: 2,
            self._command: 5,
            self._key_prompt: 1,
            self._mouse: 4,
            self._resize: 1 if app.size.width >= 72 else 8,
            self._paste: 0.3,
            self._burst: 0.5,
            self._rewind: 0 if app.monitor.history is None else 2,
        }
        if is_typing(app):
            weights = {self._text: 4, self._submit: 4, self._local_key: 2, self._mouse: 1}
            weights |= {self._resize: 0.3, self._paste: 0.3}
        elif len(app.screen_stack) > 1:
            weights |= {self._local_key: 16, self._command: 1, self._page: 0}
        return self._random.choices(list(weights), list(weights.values()))[0]()

    def _local_key(self) -> Step:
        return "press", self._random.choice(bound_keys(self._app, is_local=True) or ["escape"])

    def _global_key(self) -> Step:
        return "press", self._random.choice(bound_keys(self._app, is_local=False) or ["escape"])

    def _row_key(self) -> Step:
        return "press", self._random.choice(("enter", "enter", "I", "down", "tab", "escape"))

    def _page(self) -> Step:
        return "prompt", "colon", self._random.choice(self._app.navigator.names)

    def _burst(self) -> Step:
        return "burst", *(self._global_key()[1] for _ in range(3))

    def _rewind(self) -> Step:
        """Freeze the display if it is live, and move through its history."""
        freeze = ["space"] if self._app.monitor.frozen is None else []
        return "press", *freeze, *self._random.choices(_REWIND_KEYS, k=3)

    def _command(self) -> Step:
        return "prompt", "colon", self._command_line()

    def _command_line(self) -> str:
        others = _LAB_COMMANDS if isinstance(self._app, LabApp) else _LIVE_COMMANDS
        groups = (_DATA_COMMANDS, _DATA_COMMANDS, _FAULT_COMMANDS, _SHELL_COMMANDS, others)
        line = self._random.choice(self._random.choice(groups))
        return " ".join(self._fill(word) for word in line.split())

    def _fill(self, word: str) -> str:
        """Replace the placeholders in a word of a command."""
        choose = self._random.choice
        quote = quote_arg if isinstance(self._app, LabApp) else shell_quote
        choices = {
            "KEY": [quote(key) for key in self._keys],
            "VALUE": [*(quote(key) for key in self._keys), r"$'\xff'"],
            "NODE": list(self._app.view.nodes) or ["n1"],
            "TIME": ["200ms", "1s", "6s"],
            "COUNT": ["1", "2", "3"],
        }
        for name, values in choices.items():
            for _ in range(word.count(name)):
                # A huge count or time is valid in the lab, and would take as long as it says.
                is_raw = self._random.random() < 0.15 and name in ("KEY", "VALUE", "NODE")
                word = word.replace(name, choose(_RAW_WORDS if is_raw else values), 1)
        return word

    def _key_prompt(self) -> Step:
        return "prompt", self._random.choice(("w", "slash")), self._random.choice(self._keys)

    def _text(self) -> Step:
        return "type", self._random.choice((*self._keys, *_RAW_WORDS, *self._app.view.nodes))

    def _submit(self) -> Step:
        return "press", self._random.choice(("enter", "enter", "ctrl+s", "escape"))

    def _paste(self) -> Step:
        return "paste", "\n".join(self._command_line() for _ in range(self._random.randint(1, 3)))

    def _mouse(self) -> Step:
        size, choose = self._app.size, self._random.choice
        x, y = self._random.randrange(size.width), self._random.randrange(size.height)
        clicks = [("click", x, y)] * 3 + [("click", x, y, 1, 2), ("click", x, y, 3)]
        return choose([*clicks, ("drag", x, y, choose((-2, 3))), ("scroll", x, y, choose((-1, 1)))])

    def _resize(self) -> Step:
        width, height = self._random.choice(SIZES)
        if width in WIDTHS:
            width = self._random.choice((width, self._random.choice(WIDTHS)))
        return "resize", width, height
