"""The error for a run that uses keys that the test's setup wrote only to the real server."""

from collections.abc import Mapping

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import Run
from kvctl.extensions.simulate.timeline.events import Event
from kvctl.extensions.simulate.timeline.summaries import short_repr

__tracebackhide__ = True

LISTED_KEYS_MAX = 5
_HINT = (
    "move those writes from the fixture or `setUp` into the test, before `sim.run`; if a key is "
    "meant to be missing, delete it at the start of the test"
)


def check_setup(run: Run, setup_keys: Mapping[bytes, str]) -> None:
    """Raise `SimulationError` if a run uses one of `setup_keys`, which has each write's line."""
    uses = _first_uses(run, setup_keys) if setup_keys else {}
    if not uses:
        return
    lines = ["each run starts empty, without these keys that the setup wrote to the real server:"]
    for key, event in list(uses.items())[:LISTED_KEYS_MAX]:
        written = f", written at {setup_keys[key]}" if setup_keys[key] else ""
        place = f" at {event.location}" if event.location else ""
        lines.append(f"  {short_repr(key)}{written}, used by {event.actor}{place}")
    if len(uses) > LISTED_KEYS_MAX:
        lines.append(f"  and {len(uses) - LISTED_KEYS_MAX:,} more")
    cause = run.failure.error if run.failure else None
    raise SimulationError("\n".join(lines), hint=_HINT) from cause


def _first_uses(run: Run, setup_keys: Mapping[bytes, str]) -> dict[bytes, Event]:
    """Return the first use of each setup key that the test has not itself written or deleted."""
    test_threads = {actor.task.name for actor in run.actors if not actor.process.number}
    prepared: set[bytes] = set()
    by_test: dict[bytes, Event] = {}
    by_functions: dict[bytes, Event] = {}
    for event in run.events:
        is_test = event.actor in test_threads
        if is_test:
            if event.text.startswith("FLUSH"):
                break
            is_delete = event.text.startswith(("DEL ", "UNLINK "))
            prepared.update((event.keys or ()) if is_delete else event.written)
        for key in event.keys or ():
            if key in setup_keys and key not in prepared:
                (by_test if is_test else by_functions).setdefault(key, event)
    # The test may read a key only to find out that it has to create it.
    return {key: event for key, event in by_test.items() if key not in prepared} | by_functions
