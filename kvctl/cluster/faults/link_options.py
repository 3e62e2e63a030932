"""The options of `Cluster.link`: the fields of `FaultOptions`, or their command-line forms."""

from collections.abc import Mapping
from typing import Any, get_type_hints

from kvctl.cluster.argument_types import check_type
from kvctl.engine.faults import HOST_EFFECTS, FaultOptions
from kvctl.text.durations import parse_duration, parse_milliseconds, parse_percentage
from kvctl_node.config.suggestions import did_you_mean
from kvctl_node.errors import InvalidRequestError

_FIELD_BY_FLAG = {
    "delay": "delay_ms",
    "jitter": "jitter_ms",
    "dup": "duplicate",
    "kind": "messages",
    "for_": "for_s",
}
"""The options of `kvctl link` whose names differ from the field that they set."""


def parse_link_options(options: Mapping[str, object]) -> FaultOptions:
    """Return the effect that keyword arguments describe. Raises `InvalidRequestError`."""
    hints = get_type_hints(FaultOptions)
    types = {name: hint for name, hint in hints.items() if name not in HOST_EFFECTS}
    fields: dict[str, Any] = {}
    set_by: dict[str, str] = {}
    for name, value in options.items():
        field = _FIELD_BY_FLAG.get(name, name)
        if field not in types:
            known = sorted([*_FIELD_BY_FLAG, *types])
            raise InvalidRequestError(
                f"unknown link option {name!r}",
                hint=did_you_mean(name, known) or f"use one of: {', '.join(known)}",
            )
        if value is None:
            continue
        if set_by.setdefault(field, name) != name:
            raise InvalidRequestError(f"`{set_by[field]}` and `{name}` cannot be used together")
        fields[field] = _parse(name, field, value)
        check_type(fields[field], types[field], f"`{name}`")
    return FaultOptions(**fields).normalized()


def _parse(name: str, field: str, value: object) -> object:
    """Convert a value from its command-line form, and return any other value unchanged."""
    if name in ("delay", "jitter"):
        # A number is rejected as on the command line, because its unit would be a guess.
        return parse_milliseconds(str(value), option=name)
    if field in ("drop", "reset", "hidden"):
        return bool(value)
    if isinstance(value, str) and field in ("loss", "duplicate"):
        return parse_percentage(value, option=name)
    if isinstance(value, str) and field == "for_s":
        return parse_duration(value, option=name)
    return value
