"""The comparison of a run with its replay, which tells a library's warm-up from leaked state.

A library may ask the server about itself once, and keep the answer. The first run then has extra
requests that use no key, and different timing. State that leaks between runs can look the same,
but it also makes some request for a key disappear from all later runs.

A difference in time-ordered IDs alone is accepted (see `time_ordered_ids`).
"""

import re
from collections import Counter
from dataclasses import replace
from itertools import zip_longest

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import Run
from kvctl.extensions.simulate.timeline.events import Event, render
from kvctl.extensions.simulate.timeline.time_ordered_ids import mask_key, mask_text

__tracebackhide__ = True

_LEAK_HINT = (
    "create all state inside the test, because globals and fixtures outlive a run; seed any "
    "`random.Random`, and replace native random generators"
)


def _site(event: Event) -> object:
    """Identify a request, without the IDs and numbers in its keys, which can depend on the time."""
    command = re.split(r"[ (]", event.text, maxsplit=1)[0]
    keys = map(mask_key, (event.keys or ())[:1])
    return event.location, command, *(re.sub(rb"\d", b"", key) for key in keys)


def _without_ids(event: Event | None) -> Event | None:
    return event and replace(
        event,
        text=mask_text(event.text),
        result=mask_text(event.result),
        keys=event.keys and tuple(map(mask_key, event.keys)),
        written=tuple(map(mask_key, event.written)),
    )


def keyless_requests(run: Run) -> Counter[object]:
    """Count the requests that used no key, by site."""
    return Counter(_site(event) for event in run.events if event.keys == ())


def difference(first: Run, again: Run) -> BaseException | None:
    """Return the error to raise if two executions of one schedule have different timelines."""
    for events in zip_longest(first.events, again.events):
        if events[0] != events[1] and _without_ids(events[0]) != _without_ids(events[1]):
            failure = first.failure or again.failure
            if failure and isinstance(failure.error, SimulationError):
                return failure.error
            rows = [render([e], in_full=True)[0] if e else "  the test ends" for e in events]
            message = "the test behaved differently on replay\n  first: {}\n  replay:{}"
            error = SimulationError(message.format(*rows), hint=_LEAK_HINT)
            error.__cause__ = failure.error if failure else None
            return error
    return None


def describe_changed_id(first: Run, again: Run) -> str:
    """Return a note if two executions that have no `difference` have different IDs, or else ""."""
    for event, replayed in zip(first.events, again.events, strict=True):
        if event != replayed:
            return (
                "  Replays may differ, because a generator of time-ordered IDs keeps its state "
                "between runs:\n"
                f"    first: {render([event], in_full=True)[0]}\n"
                f"    replay:{render([replayed], in_full=True)[0]}"
            )
    return ""


class WarmUps:
    """The requests of runs that warmed something up, until a later run repeats them."""

    def __init__(self) -> None:
        self._unrepeated: dict[object, Event] = {}

    def accept(self, first: Run, again: Run) -> bool:
        """Return whether a warm-up can explain why a replay differs."""
        if not keyless_requests(first) - keyless_requests(again):
            return False
        self._unrepeated |= {_site(event): event for event in first.events if event.keys}
        self.observe(again)
        return True

    def observe(self, run: Run) -> None:
        """Note the requests of a later run."""
        for event in run.events if self._unrepeated else ():
            self._unrepeated.pop(_site(event), None)

    def check(self) -> None:
        """Raise `SimulationError` if the later runs tested less."""
        for event in self._unrepeated.values():
            raise SimulationError(
                "the test behaved differently on replay: no later run made this request\n"
                + render([event], in_full=True)[0],
                hint=_LEAK_HINT,
            )
