"""The `Host` header, by which kvctl's HTTP servers detect DNS rebinding.

A web page whose own domain briefly resolves to 127.0.0.1 counts as same-origin in the browser, but
its requests still name that domain. Each server therefore accepts only certain names. The port is
irrelevant, and differs from the server's behind an SSH tunnel.
"""

import re
from typing import Final

_HOST: Final = re.compile(r"(?:([a-z0-9.-]+)|\[([0-9a-f:.]+)\])(?::[0-9]{1,5})?")


def host_name(header: str) -> str:
    """Return a header's name or IP address in lowercase, or "" if the header is malformed."""
    match = _HOST.fullmatch(header.lower())
    return match[1] or match[2] if match else ""
