"""Short descriptions of values and results, which are the same on replay."""

import reprlib

from kvctl.client.request import Page
from kvctl.client.results import GetResult, IncrementResult, PutResult
from kvctl.extensions.simulate.timeline.time_ordered_ids import ID, elide
from kvctl.text.plural import pluralize


class _ShortRepr(reprlib.Repr):
    def __init__(self) -> None:
        super().__init__()
        self.maxstring = 44

    def repr_str(self, value: str, level: int) -> str:
        size = self.maxstring
        # Look only near the ends, which are all that is shown, because a value can be large.
        ends = value if len(value) <= 4 * size else f"{value[: 2 * size]} {value[-2 * size :]}"
        if len(text := repr(ends)) > size and ID.search(text):
            return elide(text, size // 2 - 2, size // 2 - 1)
        return super().repr_str(value, level)

    def repr_bytes(self, value: bytes, level: int) -> str:
        try:
            return self.repr_str(value.decode(), level)
        except UnicodeDecodeError:
            return repr(value) if len(value) <= 8 else f"<{len(value)} bytes>"

    def repr_instance(self, value: object, level: int) -> str:
        # Another object's repr could contain its address, which differs on replay.
        is_plain = value is None or isinstance(value, bool | float)
        return repr(value) if is_plain else f"<{type(value).__name__}>"


short_repr = _ShortRepr().repr


def describe_result(result: object) -> str:
    """Summarize what a request returned or raised."""
    if isinstance(result, Page):
        return pluralize(len(result.entries), "key")
    if isinstance(result, IncrementResult):
        return str(result.total)
    if isinstance(result, GetResult):
        values = [
            short_repr(version.value if version.elements is None else set(version.elements))
            for version in result.siblings
        ]
        if len(values) > 1:
            text = f"siblings {', '.join(values)}"
        else:
            text = values[0] if values else "not found"
        nodes = result.replied
    elif isinstance(result, PutResult):
        text, nodes = "ok", result.acked
    else:
        return type(result).__name__
    if result.revision is None:
        return f"{text} [{','.join(sorted(nodes))}]"
    return f"{text}, revision {result.revision}"
