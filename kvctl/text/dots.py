"""Formatting of dots, which name the versions of a key."""


def format_dot(dot: tuple[str, int]) -> str:
    """Format a dot as `n1:3`, the form that `resolve --pick` accepts."""
    return f"{dot[0]}:{dot[1]}"
