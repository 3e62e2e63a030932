"""Abbreviation of keys that do not fit, including the long keys of the background traffic."""

import re
from secrets import token_hex

from kvctl.text.width import cell_width, stabilize_width, truncate_middle

_TRAFFIC_KEY = re.compile(r"kvctl-traffic:[0-9a-f]{6}:(?P<name>\w+)")


def new_traffic_prefix() -> str:
    """Return a unique prefix for the keys of one run of background traffic."""
    return f"kvctl-traffic:{token_hex(3)}:"


def shorten_key(key: str, width: int) -> str:
    """Escape `key` and fit it in `width` cells. `~` stands for the part that is left out.

    A traffic key first loses the parts that all such keys share, as in `traffic~21`.
    """
    text = stabilize_width(key)
    if cell_width(text) > width and (traffic := _TRAFFIC_KEY.fullmatch(text)):
        text = f"traffic~{traffic['name']}"
    return truncate_middle(text, width)
