"""Scenario variables, which hold keys and values captured from command output.

`$name` expands in commands, checks and narration, and `$$` is a literal dollar sign. A string that
consists of a single variable evaluates to the value itself, which can be a list or a number. A
variable inside a longer string is converted to text.
"""

import re
from typing import Any

from kvctl_node.errors import ConfigError

VARIABLE = re.compile(r"\$(?:(?P<name>[a-z][a-z0-9_]*)|(?P<dollar>\$)|(?P<wrong>))")
NAME = re.compile(r"[a-z][a-z0-9_]*\Z")


def variable_names(text: str) -> list[str]:
    """Return the variables that `text` references. Raise `ConfigError` for a stray `$`."""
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


def undefined_variable_error(name: str, known: set[str]) -> ConfigError:
    hint = f'define it in an earlier step with `let = {{ {name} = "SELECTOR" }}`'
    if known:
        hint += f", or use one of: {', '.join(sorted(known))}"
    return ConfigError(f"undefined variable ${name}", hint=hint, rejected=f"${name}")


def check_name(name: str, what: str) -> None:
    if not NAME.match(name):
        raise ConfigError(
            f"invalid {what} name {name!r}",
            hint="use lowercase letters, digits and underscores, starting with a letter",
        )


class Variables(dict[str, Any]):
    """The variable bindings of a running scenario."""

    def expand(self, text: str) -> str:
        """Return `text` with every variable replaced by its value."""
        return VARIABLE.sub(self._replacement, text)

    def expand_value(self, value: Any) -> Any:
        """Expand the variables in a string or list.

        If a string consists of a single variable, such as `"$nodes"`, return the variable's value
        without converting it to text.
        """
        if isinstance(value, list):
            return [self.expand_value(item) for item in value]
        if not isinstance(value, str):
            return value
        match = VARIABLE.fullmatch(value)
        if match is not None and match["name"]:
            return self[match["name"]]
        return self.expand(value)

    def _replacement(self, match: re.Match[str]) -> str:
        if match["dollar"]:
            return "$"
        value = self[match["name"]]
        if isinstance(value, list):
            return ",".join(str(item) for item in value)
        return str(value)
