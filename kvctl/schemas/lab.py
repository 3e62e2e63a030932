"""JSON documents for `kvctl lab` and its subcommands."""

from msgspec import UNSET, UnsetType

from kvctl.schemas.base import Document


class LabStep(Document):
    """A lab step that was run."""

    step: str
    """The step as written in the script."""
    said: str
    """The events that the step caused, separated by semicolons."""


class LabMessage(Document):
    """A message in flight in the simulated network."""

    sender: str
    receiver: str
    kind: str
    """Message type, such as `put` or `hint`."""
    key: str
    """The key that the message refers to. Empty if there is none."""
    text: str
    """Human-readable summary of the message's contents."""
    name: str
    """The name used to select this message in a lab step."""


class LabCopy(Document):
    """The record that a node stores for a key."""

    values: list[str | None]
    """The value of each sibling. A null element is a tombstone. A whole counter or set is one
    element: the total, or text such as `{a, b}`."""
    version: list[tuple[str, int]]
    """The record's vector clock, as `[node, counter]` pairs."""
    types: list[str]
    """The type of each element of `values`: `value`, `counter` or `set`."""
    elements: list[str]
    """The sorted elements of a set. Empty for other types."""
    revision: int | None
    """For a linearizable key, the ballot in which a client wrote the value. Otherwise null."""
    ballot: int | None
    """For a linearizable key, the ballot of the stored proposal. Otherwise null."""


class LabNode(Document):
    """The state of a simulated node."""

    name: str
    state: str
    """`up` or `down`."""
    beliefs: dict[str, str]
    """This node's failure detector state for each peer: `up`, `suspect`, `down` or `left`."""
    hints: dict[str, list[str]]
    """Keys for which this node stores pending hints, grouped by target node."""
    copies: dict[str, LabCopy]
    """The records that this node stores, by key."""


class LabDocument(Document):
    """The steps and final state of a lab run, as printed by `kvctl lab --script`."""

    cluster: str
    """The first line of the lab script, which defines the cluster settings."""
    time_ms: int
    """Elapsed simulated time in milliseconds."""
    steps: list[LabStep]
    nodes: list[LabNode]
    messages: list[LabMessage]
    """Messages still in flight, in the order in which they were sent."""


class LabWay(Document):
    """The output of `kvctl lab find`."""

    claim: str
    """The assertion that the search tried to satisfy."""
    runs: int
    """Number of simulation runs tried."""
    steps: int
    """Total number of steps across all runs."""
    script: str | None
    """A lab script that ends in a state that satisfies the assertion, or null if none was found."""


class LabPuzzle(Document):
    """A lab puzzle and your progress on it."""

    number: int
    """The position among the built-in puzzles, or 0 for a puzzle file."""
    name: str
    title: str
    task: str
    """Instructions for the puzzle."""
    goal: str
    """The assertion that must hold for the puzzle to be solved."""
    solved: bool
    """Whether the steps on standard input reach the goal or, without input, whether you have solved
    the puzzle before."""
    hints: list[str]
    """The puzzle hints revealed so far."""
    steps: list[str] | UnsetType = UNSET
    """The steps that were run. Present only when a solution was checked."""
    reason: str | UnsetType = UNSET
    """Why the goal holds or does not hold. Present only when a solution was checked."""


class LabPuzzles(Document):
    """The output of `kvctl lab puzzles` without a puzzle name."""

    puzzles: list[LabPuzzle]


class LabGrade(Document):
    """The verdict on one solution to a puzzle."""

    file: str
    passed: bool
    verdict: str
    """`passed`, `unsolved`, `forbidden`, `invalid`, `limit` or `error`. See `kvctl help
    assignments`."""
    steps: int
    """Number of steps that were run."""
    line: int | None
    """The line that reached the goal or caused the failure, or null if no single line did."""
    reason: str
    """Why the goal holds, or which goal, rule or limit the solution missed."""


class LabGrades(Document):
    """The output of `kvctl lab grade`."""

    puzzle: str
    goal: str
    """The assertion that a solution must satisfy."""
    passed: int
    failed: int
    grades: list[LabGrade]
    """One grade per file, in the order of the arguments."""


class LabCheck(Document):
    """The output of `kvctl lab check`."""

    puzzle: str
    goal: str
    """The assertion that a solution must satisfy."""
    ok: bool
    """Whether the reference solution passes and the empty solution does not."""
    empty: LabGrade
    """The grade of a solution with no steps."""
    reference: LabGrade | None
    """The grade of the reference solution, or null if there is none."""
