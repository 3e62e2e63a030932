"""The fixed hints from `equivalents`, and other short hints that several commands share.

Every command imports this module. The hints that take a search to find are in `guesses`.
"""

import re
from collections.abc import Sequence
from functools import cache

from kvctl.cli.error_handler import redact_url
from kvctl_node.advice import Advice, Hint, command_arguments

# This pattern is compiled on first use, because every command imports this module.
_CODE = r"`([^`]+)`"


@cache
def _equivalents_by_input() -> dict[str, str]:
    from kvctl.cli.equivalents import equivalents  # noqa: PLC0415 - only after a usage error

    return dict(equivalents())


def equivalent_hint(*words: str) -> str:
    """Return the fixed hint for these words, or "" if there is none."""
    equivalent = _equivalents_by_input().get(" ".join(words), "")
    hint = f"did you mean {equivalent}?" if re.fullmatch(_CODE, equivalent) else equivalent
    # On a terminal, commands keep their backticks and options do not.
    return re.sub(_CODE, lambda span: span[1] if span[1].startswith("-") else span[0], hint)


def hint_for_prefix_flag(command: str, words: Sequence[str]) -> Hint:
    """Return the hint for etcdctl's `--prefix` flag. `words` are the arguments that work."""
    return Advice("run {} to match keys by prefix", (command, *map(redact_url, words)))


def usage_hint(command: str) -> str:
    return f"run `{f'kvctl {command}'.strip()} --help` for usage"


def hint_for_pattern(key: str) -> Hint:
    """Return a hint if a missing key looks like a wildcard pattern, or "" otherwise."""
    prefix = key.removesuffix("*")
    if prefix == key or "*" in prefix:
        return ""
    scan = command_arguments("scan", [prefix])
    return Advice("wildcards are not supported; run {} to list keys by prefix", scan)
