"""Pluralization of counted nouns."""


def pluralize(number: int, singular: str, plural: str = "") -> str:
    """Format a count with its noun, as in `1 key` or `2,000 keys`.

    Pass `plural` if the plural is not formed by adding an s.
    """
    return f"{number:,} {singular if number == 1 else plural or singular + 's'}"
