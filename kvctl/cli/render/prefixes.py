"""The note about a cluster's linearizable keys, which `up` and `status` print."""

from collections.abc import Sequence


def linearizable_note(prefixes: Sequence[str]) -> str:
    """Return a line that says which keys are linearizable. `prefixes` must not be empty."""
    if "" in prefixes:
        return "all keys are linearizable"
    return f"keys that start with {' or '.join(map(repr, prefixes))} are linearizable"
