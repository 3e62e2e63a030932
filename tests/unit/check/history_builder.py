"""Histories for tests: told line by line, or made by clients of one correct copy."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import Any

import msgspec

from kvctl.check import History, HistoryLine
from kvctl.check.history.operation import LineType
from kvctl.check.models import MODELS


def told(*lines: str, **more: Any) -> History:
    """One line each, `process type f value`: `1 ok read a`; `-` is no value, `a,b` siblings.

    Words behind it: `saw=a,b`, `saw=` and `final`. All of key k, a microsecond apart.
    """
    return History(_line(index, text.split()) for index, text in enumerate(lines))


def one_by_one(story: str) -> tuple[str, ...]:
    """The lines of operations that end before the next one begins.

    `0 write a | 0 fail write b saw=a | 1 read a final`; those that say nothing else were done.
    """
    lines: list[str] = []
    for step in story.split("|"):
        process, *words = step.split()
        kind = words.pop(0) if words[0] in ("fail", "info") else "ok"
        f, value, *more = words
        begun = "-" if f == "read" else value
        lines += [
            " ".join((process, "invoke", f, begun, *more)),
            f"{process} {kind} {f} {value}",
        ]
    return tuple(lines)


def followed_by(history: History, *lines: str) -> History:
    """The history, and then more lines, told as in `told`, about its first key."""
    after = len(history.lines)
    more = [_line(after + number, text.split()) for number, text in enumerate(lines)]
    key = history.lines[0].key
    return History([*history.lines, *(msgspec.structs.replace(one, key=key) for one in more)])


def _line(index: int, words: Sequence[str]) -> HistoryLine:
    process, kind, f, value, *more = words
    options: dict[str, Any] = {}
    for word in more:
        name, _, content = word.partition("=")
        options[name] = name == "final" or tuple(_value(one) for one in content.split(",") if one)
    if f == "read" and "," in value:
        options["siblings"] = tuple(_value(one) for one in value.split(","))
        value = "-"
    return HistoryLine(
        index=index,
        process=int(process) if process.isdigit() else process,
        type=LineType(kind),
        f=f,
        key="k",
        value=_value(value),
        time=index * 1000,
        **options,
    )


def _value(text: str) -> Any:
    if text.startswith("["):
        return tuple(one for one in text.strip("[]").split(";") if one)
    return None if text == "-" else text


CHANGES = {
    "register": ("write", "write", "delete"),
    "set": ("add",),
    "cart": ("add", "add", "remove"),
    "counter": ("add",),
    "append": ("append",),
}
"""What clients do besides reading."""


class OneCopy:
    """Clients of a single copy that answers rightly: what they see is linearizable."""

    def __init__(
        self, rng: random.Random, workload: str, *, clients: int = 4, keys: int = 1
    ) -> None:
        self._rng = rng
        self._workload = workload
        self._model = MODELS[workload]
        self._states: dict[str | None, Any] = {f"k{n}": self._model.initial for n in range(keys)}
        self._lines: list[HistoryLine] = []
        self._clients = clients
        self._written = 0

    def run(self, operations: int, *, unknown: float = 0.1, refused: float = 0.1) -> History:
        """So many operations, interleaved by chance, some without an answer, some refused."""
        pending: dict[int, list[HistoryLine]] = {}
        numbers = list(range(self._clients))
        while operations or pending:
            place = self._rng.randrange(self._clients)
            process = numbers[place]
            if process not in pending:
                if operations:
                    operations -= 1
                    pending[process] = [self._begin(process)]
                continue
            begin, *done = pending[process]
            chance = self._rng.random()
            if done:
                del pending[process]
                self._note(begin, LineType.OK, value=done[0].value)
            elif chance < refused:
                del pending[process]
                self._note(begin, LineType.FAIL)
            elif chance < refused + unknown:
                del pending[process]
                if self._rng.random() < 0.5:
                    self._apply(begin)
                self._note(begin, LineType.INFO)
                numbers[place] += self._clients
            else:
                pending[process].append(self._apply(begin))
        return History(self._lines)

    def final_value(self) -> Any:
        """What the copy of the first key holds in the end."""
        state = next(iter(self._states.values()))
        return tuple(sorted(state)) if isinstance(state, frozenset) else state

    def _begin(self, process: int) -> HistoryLine:
        f, value = self._next()
        key = self._rng.choice(list(self._states))
        line = HistoryLine(
            index=0, process=process, type=LineType.INVOKE, f=f, key=key, value=value, time=0
        )
        return self._note(line, LineType.INVOKE)

    def _next(self) -> tuple[str, Any]:
        if self._rng.random() < 0.5:
            return "read", None
        f = self._rng.choice(CHANGES[self._workload])
        self._written += 1
        if f == "remove":
            return f, f"v{self._rng.randint(1, self._written)}"
        if self._workload == "counter":
            return f, self._rng.randint(1, 5)
        return f, None if f == "delete" else f"v{self._written}"

    def _apply(self, line: HistoryLine) -> HistoryLine:
        if line.f == "read":
            state = self._states[line.key]
            value = tuple(sorted(state)) if isinstance(state, frozenset) else state
            return msgspec.structs.replace(line, value=value)
        [operation] = History([line]).operations
        self._states[line.key] = self._model.step(self._states[line.key], operation)
        return line

    def _note(self, about: HistoryLine, kind: LineType, **more: Any) -> HistoryLine:
        index = len(self._lines)
        line = msgspec.structs.replace(about, index=index, type=kind, time=index * 1000, **more)
        self._lines.append(line)
        return line


def with_value(history: History, index: int, value: Any) -> History:
    """The history with another value in one line."""
    lines = list(history.lines)
    lines[index] = msgspec.structs.replace(lines[index], value=value)
    return History(lines)
