"""Compare the output that a page shows with the output of a real run.

Only values that differ between runs are masked: measurements, times, PIDs, ports, seeds, and
whatever depends on the randomly chosen coordinator or on which replicas reply first. Every other
word, number and node name must match. Whitespace is ignored, and `...` matches any text.

If a new example has another value that varies, add a narrow pattern here or replace the value with
`...` on the page.
"""

import re

_ELLIPSIS = "\0"
"""Replaces `...`, which would merge with a preceding period once whitespace is removed."""
_MASK = "#"
_NUMBER = r"\d+(?:[.,]\d+)*"
_NODE = r"n\d+"
_NODES = rf"{_NODE}(?:(?:, | and ){_NODE})*"
_DOT = rf"{_NODE}:\d+"
_CLOCK_TIME = r"\d\d:\d\d(?::\d\d(?:\.\d+)?)?"

_COLUMNS = {
    "PID": {"PID", "KEYS"},  # `status`, whose key counts are estimates
    "HOLDER": {"HOLDER", "BYTES", "DELIVERED"},
    "BACKUP": {"BYTES"},
    "FULL COPY": {"BYTES", "FULL COPY"},
    "COMPARISON": {"CLOCK", "VERSION", "COMPARISON"},  # `inspect`, whose dots name the coordinator
    "GUARANTEE": {"CHECKED"},
}
"""A heading that identifies a table, and the columns of that table whose numbers vary."""

# In each of the following patterns, the one group captures the text to mask.
_IN_TEXT = (
    # The coordinator is random, so the replicas that reply first and the vector clock are too.
    rf"\b(?:stored|deleted|resolved) \S+ on ({_NODES}) \(coordinator",
    rf", clock ({_DOT}(?: {_DOT})*)\)",
    r"\{(n#:#(?: n#:#)*)\}",  # a CLOCK column, whose numbers are already masked
    rf"\backed by ({_NODES})\.",
    rf"\b{_CLOCK_TIME} ({_NODE}) key_written",
    # Times and durations.
    r"\b(\d{4}-\d\d-\d\d)\b",
    rf"(?<![\w:])({_CLOCK_TIME})\b",
    rf"\b((?:\d+m)?{_NUMBER}(?:ms|s| ns))\b",
    # Values that the operating system or a random generator assigns.
    r"\b127\.0\.0\.1:(\d+)",
    r"\b(?:pid|seed) (\d+)",
    # Benchmark results and estimates.
    rf"\b(?:ops|seconds|ops_per_s|echo_per_s|echo_ms|p\d\d_ms) ({_NUMBER})",
    r"\bkvctl_keys\{[^}]*\} (\d+)",
)
_IN_FIELDS = (
    r'"(?:at|generation|seq)":(\d+)',
    rf'"at":#,"node":"({_NODE})"',
    r'"context":"([\w-]+)"',
    rf'(?:"(?:acked|replied)":|acked=)\[((?:"{_NODE}",?)+)\]',
    rf'(?:"dot":|dot=)\[("{_NODE}",\d+)\]',
    rf'(?:"version":|version=)\[((?:\["{_NODE}",\d+\],?)+)\]',
    rf'"clock":\{{((?:"{_NODE}":\d+,?)+)\}}',
)
"""Applied with all whitespace removed, because a terminal wraps JSON in the middle of a word."""
_COORDINATOR = rf'coordinator(?:":")?({_NODE})'


def output_matches(shown: str, printed: str, command: str = "") -> bool:
    """Return whether `printed` matches the output that a page shows for `command`."""
    parts = _mask_output(shown.replace("...", _ELLIPSIS), command).split(_ELLIPSIS)
    return (
        re.fullmatch(".*".join(map(re.escape, parts)), _mask_output(printed, command)) is not None
    )


def _mask_output(output: str, command: str) -> str:
    """Return the output without whitespace and with its varying values masked."""
    text = " ".join(_mask_columns(output).split())
    for pattern in _IN_TEXT:
        text = re.sub(pattern, _mask_group, text)
    text = text.replace(" ", "")
    for pattern in _IN_FIELDS if "--via" in command else (*_IN_FIELDS, _COORDINATOR):
        text = re.sub(pattern, _mask_group, text)
    return text


def _mask_group(match: re.Match[str]) -> str:
    text = match.string
    return text[match.start() : match.start(1)] + _MASK + text[match.end(1) : match.end()]


def _mask_columns(output: str) -> str:
    """Mask the numbers in the varying columns of each table."""
    lines = []
    varying: set[int] = set()
    for line in output.splitlines():
        cells = re.split(r" {2,}", line.strip())
        if len(cells) == 1:
            if cells != [_ELLIPSIS]:
                varying = set()
        elif line.isupper():
            names = {name for heading in cells for name in _COLUMNS.get(heading, ())}
            varying = {index for index, heading in enumerate(cells) if heading in names}
        lines.append(
            " ".join(
                re.sub(_NUMBER, _MASK, cell) if index in varying else cell
                for index, cell in enumerate(cells)
            )
        )
    return "\n".join(lines)
