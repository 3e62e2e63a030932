"""The variables of a scenario: its keys, and values from the output of its commands.

`$owner` stands for a value in a command, a check or an explanation; `$$` is a dollar sign. A text
that is only one variable becomes the value itself, which may be a list or a number. Within other
text, the value is written as text.
"""

from __future__ import annotations

import re
from typing import Any

from kvctl_node.errors import ConfigError

VARIABLE = re.compile(r"\$(?:(?P<name>[a-z][a-z0-9_]*)|(?P<dollar>\$)|(?P<wrong>))")
NAME = re.compile(r"[a-z][a-z0-9_]*\Z")


def names_in(text: str) -> list[str]:
    """The variables that a text mentions. Raises `ConfigError` for a dollar that starts none."""
    names = []
    for match in VARIABLE.finditer(text):
        if match["wrong"] is not None:
            raise ConfigError(
                f"expected a variable name after $ in {text!r}",
                hint="use $$ for a literal dollar sign",
            )
        if match["name"]:
            names.append(match["name"])
    return names


class Variables(dict[str, Any]):
    """Names and their values, while a scenario is played."""

    def fill(self, text: str) -> str:
        """The text with every variable written out."""
        return VARIABLE.sub(self._written, text)

    def fill_all(self, value: Any) -> Any:
        """The same for all texts in a list; a text that is one variable becomes its value."""
        if isinstance(value, list):
            return [self.fill_all(one) for one in value]
        if not isinstance(value, str):
            return value
        match = VARIABLE.fullmatch(value)
        if match is not None and match["name"]:
            return self[match["name"]]
        return self.fill(value)

    def _written(self, match: re.Match[str]) -> str:
        if match["dollar"]:
            return "$"
        value = self[match["name"]]
        if isinstance(value, list):
            return ",".join(str(one) for one in value)
        return str(value)
