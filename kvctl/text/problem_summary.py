"""A summary that groups the problems in an input file by cause and reports each cause once.

    line 2: missing field 'key'
    3 lines (4, 7, 9): invalid JSON
    2,000 lines (10, 11, 12, 13, 14, ...): the value is too large

Memory use is bounded, however many lines or distinct causes there are.
"""

from bisect import insort
from dataclasses import dataclass, field

NUMBERS_MAX = 5
"""Maximum line numbers listed for one cause."""
CAUSES_MAX = 10
"""Maximum causes listed. Problems with any further cause are counted together."""


@dataclass
class _Group:
    message: str
    count: int = 0
    numbers: list[int] = field(default_factory=list)


class ProblemSummary:
    """Problems grouped by cause, in order of first occurrence."""

    def __init__(self, unit: str = "line") -> None:
        """Create an empty summary. `unit` names what is numbered, such as "line" or "row"."""
        self._unit = unit
        self._groups: dict[str, _Group] = {}
        self._others = _Group("other problems")
        self._count = 0

    def __len__(self) -> int:
        """Return the number of problems added."""
        return self._count

    def add(self, number: int, message: str, *, cause: str | None = None) -> bool:
        """Record a problem on line `number`.

        Return True if this is the first problem with its cause, and the summary lists that cause.

        If `message` has details that vary between lines, pass a `cause` that identifies the kind of
        problem. Each cause is reported with the message of its earliest line.
        """
        key = message if cause is None else cause
        is_new = key not in self._groups and len(self._groups) < CAUSES_MAX
        if is_new:
            self._groups[key] = _Group(message)
        group = self._groups.get(key, self._others)
        group.count += 1
        if group is not self._others and group.numbers and number < group.numbers[0]:
            group.message = message
        insort(group.numbers, number)
        del group.numbers[NUMBERS_MAX:]
        self._count += 1
        return is_new

    def lines(self) -> list[str]:
        """Return one line of text per cause. The caller escapes it for the terminal."""
        groups = [*self._groups.values(), self._others]
        return [f"{self._location(group)}: {group.message}" for group in groups if group.count]

    def _location(self, group: _Group) -> str:
        # Several records can share a line, as in a JSON array without line breaks.
        numbers = ", ".join(map(str, dict.fromkeys(group.numbers)))
        if group.count == 1:
            return f"{self._unit} {numbers}"
        more = ", ..." if group.count > len(group.numbers) else ""
        return f"{group.count:,} {self._unit}s ({numbers}{more})"
