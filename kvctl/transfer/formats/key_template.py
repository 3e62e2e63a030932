"""The fields that make up a record's key, as `--key` or `--key-template` selects them."""

import re
from collections.abc import Iterable
from typing import NamedTuple

from kvctl_node.errors import InvalidRequestError
from kvctl_node.shell_quoting import shell_join

TEMPLATE_HINT = "to build keys from several fields, pass `--key-template '{FIELD}:{FIELD}'`"
_EXAMPLE_CHARS_MAX = 60
_TOKEN = re.compile(r"\{\{|\}\}|\{(?P<field>[^{}]+)\}|(?P<stray>[{}])|[^{}]+")
_SYNTAX_HINT = "put each field in braces, as in 'order:{user}:{id}', and double a literal brace"


class KeyTemplate(NamedTuple):
    """The names of one or more fields, and the text around them."""

    fields: tuple[str, ...]
    pattern: str = "{}"
    """A format string with an empty placeholder for each field, so that no name is evaluated."""
    option: str = "--key"
    """The option that named the fields, for messages."""

    @property
    def is_plain(self) -> bool:
        """Whether the key is a single field, unchanged."""
        return self.pattern == "{}"

    def render(self, values: Iterable[str]) -> str:
        """Return the key for the values of `fields`."""
        return self.pattern.format(*values)


DEFAULT_KEY = KeyTemplate(("key",))


def in_braces(field: str) -> str:
    """Return the part of a hint that shows how a template refers to a field."""
    is_usable = len(field) <= _EXAMPLE_CHARS_MAX and not {*"{}"} & {*field}
    template = f"{{{field if is_usable else 'FIELD'}}}"
    return f"as in `{shell_join('--key-template', template)}`"


def parse_key_template(text: str) -> KeyTemplate:
    """Parse a template such as `order:{user}:{id}`. Raise `InvalidRequestError` if invalid."""
    tokens = list(_TOKEN.finditer(text))
    if any(token["stray"] for token in tokens):
        raise InvalidRequestError(
            f"key template {text!r} has unmatched or empty braces", _SYNTAX_HINT
        )
    fields = tuple(token["field"] for token in tokens if token["field"])
    if not fields:
        raise InvalidRequestError(f"key template {text!r} names no field", _SYNTAX_HINT)
    pattern = "".join("{}" if token["field"] else token[0] for token in tokens)
    return KeyTemplate(fields, pattern, "--key-template")
