"""The effects that a row of the option table can expect."""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from tests.cli.cli_run import CommandResult
from tests.cli.options.recording import Calls
from tests.support.simulated_store import SimulatedStore


class Outcome(NamedTuple):
    calls: Calls
    store: SimulatedStore
    result: CommandResult | None = None
    """The command's output, or None for a dashboard action."""


Effect = Callable[[Outcome], None]


def called(name: str, /, **expected: object) -> Effect:
    """Expect at least one call of a function, and these arguments in every call of it."""

    def check(outcome: Outcome) -> None:
        assert outcome.calls[name], f"{name} was not called"
        for arguments in outcome.calls[name]:
            actual = {parameter: arguments.get(parameter) for parameter in expected}
            assert actual == expected, f"{name} received {actual} instead of {expected}"

    return check


def not_called(name: str) -> Effect:
    def check(outcome: Outcome) -> None:
        assert not outcome.calls[name], f"{name} was called"

    return check


def holds(key: str, *values: bytes) -> Effect:
    """Expect the key to have exactly these siblings afterward."""

    def check(outcome: Outcome) -> None:
        actual = outcome.store.values(key)
        assert actual == sorted(values), f"key {key!r} holds {actual} instead of {list(values)}"

    return check


def prints(text: str) -> Effect:
    """Expect this text on stdout."""

    def check(outcome: Outcome) -> None:
        assert text in outcome.result.text, f"{text!r} is not in {outcome.result.text!r}"

    return check


def explains(outcome: Outcome) -> None:
    """Expect text on stderr, from a command that otherwise prints none there."""
    assert outcome.result.stderr, "nothing was explained"


def writes_file(name: str, containing: str = "") -> Effect:
    def check(_: Outcome) -> None:
        assert containing in Path(name).read_text(encoding="utf-8"), f"{name} lacks {containing!r}"

    return check
