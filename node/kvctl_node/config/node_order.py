"""The order in which messages and tables list node names, which puts n2 before n10."""

from collections.abc import Iterable


def natural_order(name: str) -> tuple[str, int, str]:
    """Return a sort key that compares a name's trailing digits numerically."""
    letters = name.rstrip("0123456789")
    digits = name[len(letters) :]
    # `int` raises `ValueError` for thousands of digits, so only the first ones count.
    return letters, int(digits[:100] or 0), name


def sort_names(names: Iterable[str]) -> list[str]:
    """Return the names in natural order."""
    return sorted(names, key=natural_order)
