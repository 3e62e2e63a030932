"""Conversion of a TOML document to a Struct, continuing past the fields that are wrong.

msgspec stops at the first error. Here, a wrong field is recorded as a mistake and gets its default,
so that the rest of the file can be checked too.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Any, get_args, get_origin

import msgspec

from kvctl.demos.mistakes import Mistakes, Place
from kvctl_node.config.suggestions import closest_matches, unknown_field_hint
from kvctl_node.errors import ConfigError


class LenientDecoder[StructT: msgspec.Struct]:
    """A decoder for one document. See `unknown_field_hint` for `synonyms`."""

    def __init__(
        self, kind: type[StructT], mistakes: Mistakes, synonyms: Mapping[str, Collection[str]]
    ) -> None:
        self._kind = kind
        self._mistakes = mistakes
        self._synonyms = synonyms

    def decode(self, document: dict[str, Any]) -> StructT:
        decoded: StructT = self._convert(document, self._kind, ())
        return decoded

    def _convert(self, value: Any, kind: Any, place: Place) -> Any:
        """Return `value` as `kind`. Raises `msgspec.ValidationError` if no part of it is usable."""
        try:
            return msgspec.convert(value, kind, strict=False)
        except msgspec.ValidationError:
            inner = next(iter(get_args(kind)), kind)  # This unwraps `list[T]` and `T | None`.
            is_list = get_origin(kind) is list
            if not (isinstance(inner, type) and issubclass(inner, msgspec.Struct)):
                raise
            if not is_list and isinstance(value, dict):
                return self._convert_table(value, inner, place)
            if is_list and isinstance(value, list):
                items = enumerate(value)
                return [self._convert_item(item, inner, (*place, index)) for index, item in items]
            raise

    def _convert_item(self, value: Any, kind: type[msgspec.Struct], place: Place) -> Any:
        try:
            return self._convert(value, kind, place)
        except msgspec.ValidationError as error:
            self._add_invalid(place, error)
            return self._build(kind, {})  # It keeps the numbers of the later items right.

    def _convert_table(
        self, table: dict[str, Any], kind: type[msgspec.Struct], place: Place
    ) -> msgspec.Struct:
        fields = {field.encode_name: field for field in msgspec.structs.fields(kind)}
        values: dict[str, Any] = {}
        for name in filter(table.__contains__, fields):
            try:
                values[name] = self._convert(table[name], fields[name].type, (*place, name))
            except msgspec.ValidationError as error:
                self._add_invalid((*place, name), error)
        unused = [name for name in fields if name not in table]
        for name, value in table.items():
            if name in fields or self._mistakes.is_full:
                continue
            self._add_unknown(place, name)
            # A misspelled `let` or `background` still defines the names that later steps use.
            for meant in closest_matches(name, unused)[:1]:
                self._mistakes.mark_incomplete(*place, meant)
                with suppress(msgspec.ValidationError):
                    values[meant] = msgspec.convert(value, fields[meant].type, strict=False)
        for name in unused:
            if fields[name].required and name not in values:
                self._mistakes.add(place, ConfigError(f"missing required field `{name}`"))
                self._mistakes.mark_incomplete(*place)
        return self._build(kind, values)

    def _build(self, kind: type[msgspec.Struct], values: Mapping[str, Any]) -> msgspec.Struct:
        """Return a Struct with these values, and an empty one for any other required field."""
        return kind(
            **{
                field.name: values[field.encode_name]
                if field.encode_name in values
                else field.type()
                for field in msgspec.structs.fields(kind)
                if field.required or field.encode_name in values
            }
        )

    def _add_invalid(self, place: Place, error: msgspec.ValidationError) -> None:
        reason, _, inner_path = str(error).partition(" - at `$")
        field = _format_place(place).lstrip(".") + inner_path.rstrip("`")
        if len(place) > 2 and isinstance(place[1], int):  # The location names the step.
            field = field.partition(".")[2]
        self._mistakes.add(place, ConfigError(f"{lower_first(reason)} in `{field}`"))
        self._mistakes.mark_incomplete(*place)
        self._mistakes.mark_incomplete(*place[:-1])

    def _add_unknown(self, table: Place, name: str) -> None:
        message = f"unknown field `{name}`"
        error = msgspec.ValidationError(f"{message} - at `${_format_place(table)}`")
        hint = unknown_field_hint(error, self._kind, self._synonyms)
        self._mistakes.add((*table, name), ConfigError(message, hint=hint))
        self._mistakes.mark_incomplete(*table)


def lower_first(sentence: str) -> str:
    return sentence[:1].lower() + sentence[1:]


def _format_place(place: Place) -> str:
    """Return a place in msgspec's notation, such as `.step[2].check[0]`."""
    return "".join(f"[{part}]" if isinstance(part, int) else f".{part}" for part in place)
