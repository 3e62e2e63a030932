"""The JSON documents of `kvctl timeline`."""

from kvctl.schemas.base import Document


class TimelineRowDocument(Document):
    """One row of `kvctl timeline --rows`, and one line of its `-o jsonl` output."""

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


class CauseDocument(Document):
    """A fault, a crash, an action on nodes or a membership change within an incident."""

    at: int
    """Unix time in milliseconds at which it began."""
    until: int | None
    """Unix time in milliseconds at which it ended, or null if it is still in force."""
    kind: str
    """The kind of the event that records it, such as `fault_set` or `operator_killed`."""
    text: str
    """A description. Its wording may change between releases."""
    fault: str | None
    """The ID of the fault, or null for any other cause."""
    nodes: tuple[str, ...]
    """The nodes that crashed or were acted on. Empty for any other cause."""


class CostDocument(Document):
    """What `kvctl bench` and the dashboard's background traffic measured during an incident or
    a phase."""

    requests: int
    """The number of requests that succeeded or failed."""
    failed: int
    """The number of requests that failed. No request is counted in two incidents."""
    usual_p99_ms: float | None
    """The median of each second's p99 latency in the 30 seconds of load before the incident, or
    null if the clients had not been running."""
    peak_p99_ms: float | None
    """The highest p99 latency of any second, or null if no request succeeded."""
    usual_p50_ms: float | None
    """Like `usual_p99_ms`, for each second's median latency. Also null if the log does not say."""
    peak_p50_ms: float | None
    """Like `peak_p99_ms`, for each second's median latency. Also null if the log does not say."""
    unmeasured_ms: int
    """How much of the time no client reported on. The other figures cover only the rest."""
    no_read_ms: int | None
    """For how long the clients tried to read and no read succeeded, or null if their log does not
    say."""
    no_write_ms: int | None
    """The same for writes."""
    stale: int | None
    """The number of stale reads that the quorums permitted, or null if the log does not say."""


class PhaseDocument(Document):
    """A part of an incident during which the same causes were in effect."""

    at: int
    """Unix time in milliseconds at which the phase began."""
    until: int
    """Unix time in milliseconds at which it ended, or its end so far."""
    causes: tuple[int, ...]
    """The causes in effect, as indexes into the incident's `causes`. An effect can outlast its
    cause's `until`, as while a node starts."""
    cost: CostDocument | None
    """The cost to the clients, or null if no client was measured."""
    marked_down_ms: dict[str, int]
    """For how long a running peer had each node marked down. Other nodes are omitted."""
    all_down_ms: int
    """For how long every node was stopped, dead or paused."""


class LostWriteDocument(Document):
    """An acknowledged write that no node has, and that nothing has superseded."""

    key: str
    at: int
    """Unix time of the write in milliseconds."""
    dot: tuple[str, int]
    """The `[node, counter]` pair that identifies the write in `kvctl why`."""
    acked: tuple[str, ...]
    """The nodes that acknowledged the write, all of which lost data afterward."""


class IncidentDocument(Document):
    """One incident in the output of `kvctl timeline`."""

    at: int
    """Unix time in milliseconds at which the incident began."""
    until: int
    """Unix time in milliseconds at which it ended, or its end so far if it is ongoing."""
    ongoing: bool
    """True if the incident is not over."""
    causes: tuple[CauseDocument, ...]
    """The causes, oldest first. Empty if only symptoms are on record. A fault that outlasts
    `kvctl down` is a cause of the next incident too."""
    detected_at: int | None
    """Unix time in milliseconds at which a node first reported a symptom, or null if none did."""
    cost: CostDocument | None
    """The cost to the clients, or null if no client was measured."""
    marked_down_ms: dict[str, int]
    """For how long a running peer had each node marked down. Other nodes are omitted."""
    all_down_ms: int
    """For how long every node was stopped, dead or paused."""
    phases: tuple[PhaseDocument, ...]
    """The phases, oldest first. Their requests and failures add up to those of the incident."""
    failed_attempts: int
    """The number of attempts to which a node returned an error. A retry may have succeeded, so this
    is not a number of failed requests."""
    hints_delivered: int
    """The number of hints that were delivered during the incident, except those that replaced
    redirected hints."""
    lost_writes: tuple[LostWriteDocument, ...]
    """The writes that are proven to have been lost in the incident, oldest first."""
    in_force: tuple[str, ...]
    """A description of each thing that the incident has left, such as a fault or siblings."""
    lines: tuple[str, ...]
    """The summary as the command prints it. Its wording may change between releases."""


class TimelineDocument(Document):
    """The output of `kvctl timeline`."""

    rows: tuple[TimelineRowDocument, ...]
    """The rows, oldest first."""
    incidents: tuple[IncidentDocument, ...]
    """The incidents, oldest first."""
    incomplete_before: int | None
    """Unix time in milliseconds before which the logs may have lost records of the requested
    period, or null if they have lost none."""
