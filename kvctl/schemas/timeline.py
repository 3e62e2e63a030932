"""The JSON documents of `kvctl timeline`."""

from __future__ import annotations

from kvctl.schemas.base import Document


class TimelineRowDocument(Document):
    """One row of `kvctl timeline`, and one line of its `-o jsonl` output."""

    at: int
    """Unix time in milliseconds at which the row's period begins."""
    until: int
    """Unix time in milliseconds at which the row's period ends, or its latest report if it is
    ongoing."""
    text: str
    """The sentence that the table shows. Its wording may change between releases."""
    kind: str
    """The kind of the event that the row describes, or `client_requests_failed` for the failed
    requests of `kvctl bench` and of the dashboard's background traffic."""
    sources: tuple[str, ...]
    """The nodes that recorded the row's events, `(operator)` for an action that kvctl took, or the
    clients that counted the failures: `bench`, or `T` for the dashboard's background traffic."""
    failed: int
    """The number of failed requests if `kind` is `client_requests_failed`, or of failed attempts if
    it is `requests_failed`, and otherwise 0. A request can take several attempts, so do not add up
    rows of different kinds."""
    ongoing: bool
    """True if the row counts failures that are still occurring."""
    minor: bool
    """True if the row is printed only with `--all`."""


class TimelineDocument(Document):
    """The output of `kvctl timeline`."""

    rows: tuple[TimelineRowDocument, ...]
    """The rows, oldest first."""
    incomplete_before: int | None
    """Unix time in milliseconds before which the logs may have lost records of the requested
    period, or null if they have lost none."""
