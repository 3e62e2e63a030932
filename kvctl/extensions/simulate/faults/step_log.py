"""The steps that the functions of a run have taken, and the logical request behind each one.

A step's number counts every earlier step, so it changes when a fault adds retries. A *logical
request* does not: all attempts to make one request share it, in every run of the test.
"""

from collections import Counter
from collections.abc import Hashable
from typing import NamedTuple

from kvctl.extensions.simulate.faults.kinds import Action, Position


class Site(NamedTuple):
    """What a thread asks for at one line of code. A sleep has no command and no key."""

    thread: int
    location: str
    command: str
    key: Hashable


class LogicalRequest(NamedTuple):
    """A request or a sleep, identified by how many at its site have succeeded before it."""

    site: Site
    ordinal: int


class LoggedStep(NamedTuple):
    """One attempt at a logical request."""

    position: Position
    action: Action
    request: LogicalRequest
    failed_before: LogicalRequest | None
    """The thread's previous request, if it failed. This step is then a retry or a backoff."""


class StepLog:
    """The steps of one run. It does not refer to the run, so keeping it is cheap."""

    def __init__(self) -> None:
        self.steps: dict[Position, LoggedStep] = {}
        self._succeeded: Counter[Site] = Counter()
        self._in_flight: dict[int, LogicalRequest] = {}
        """The request of each thread's latest step. It counts as a success unless it fails."""
        self._failed: dict[int, LogicalRequest] = {}

    def add(self, position: Position, action: Action, site: Site) -> LogicalRequest:
        """Log a step, and return its logical request."""
        request = LogicalRequest(site, self._succeeded[site])
        failed = self._failed.get(site.thread)
        self.steps[position] = LoggedStep(position, action, request, failed)
        if action is Action.SLEEP:
            self._in_flight.pop(site.thread, None)
            if failed is None:  # A backoff would not happen without the failure.
                self._succeeded[site] += 1
        else:
            self._failed.pop(site.thread, None)
            self._in_flight[site.thread] = request
            self._succeeded[site] += 1
        return request

    def mark_failed(self, thread: int) -> None:
        """Record that a thread's latest step has failed, if that step is a request."""
        if request := self._in_flight.pop(thread, None):
            self._succeeded[request.site] -= 1
            self._failed[thread] = request

    def request_at(self, position: Position) -> LogicalRequest | None:
        """Return the logical request of a step, or None if the run did not take that step."""
        step = self.steps.get(position)
        return step.request if step else None

    def writes(self) -> list[LoggedStep]:
        """Return the steps that can change data, in the order in which they were taken."""
        return [step for step in self.steps.values() if step.action is Action.WRITE]
