"""Whether the cursor of the command prompt is in a value, as opposed to a key or a name.

A copied line often ends with a line break. That is part of a value, but in a key it would select a
different key, which looks the same.
"""

from collections.abc import Callable, Sequence

from kvctl.text.literal_insertion import append_literal
from kvctl.text.typed_commands import open_quote, split_typed_command
from kvctl_node.errors import InvalidRequestError

_CURSOR = "\N{OBJECT REPLACEMENT CHARACTER}"


def ends_in_value(command: str, values_of: Callable[[list[str]], Sequence[str]]) -> bool:
    """Return True if text that is appended to the start of a command becomes part of a value.

    `values_of` returns the values among a command's words, or raises `InvalidRequestError`.
    """
    line = append_literal(command, _CURSOR)
    try:
        values = values_of(split_typed_command(line + open_quote(line)[-1:]))
    except InvalidRequestError:  # For example, `put KEY` lacks its value.
        return False
    return any(value.endswith(_CURSOR) for value in values)
