"""The hint for a store URL that was given as an argument instead of with `--target`."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from kvctl.cli.parameters import RawValues
from kvctl.cli.parsing import Command
from kvctl_node.advice import Advice
from kvctl_node.errors import StoreError

TARGET_HINT = "to use an external store, put `--target` before its URL"


@contextmanager
def suggesting_target(
    command: Command, arguments: Sequence[str], given: RawValues
) -> Iterator[None]:
    """Add the hint to an error in the block if one of the positional `arguments` is a store URL."""
    try:
        yield
    except StoreError as error:
        takes_target = any("--target" in param.flags for param in command.parameters)
        if takes_target and "target" not in given:
            from kvctl.text.store_url import is_store_url  # noqa: PLC0415 - keeps startup fast

            if any(map(is_store_url, arguments)):
                error.advice = Advice.join(TARGET_HINT, error.advice, separator="; otherwise, ")
        raise
