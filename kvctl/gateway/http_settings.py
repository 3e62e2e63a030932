"""The HTTP gateway's settings."""

from typing import Final

import msgspec

HTTP_PORT: Final = 8098
"""The default port, which is also Riak's."""


class HttpGatewaySettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of the HTTP gateway."""

    port: int = HTTP_PORT
    """The port to listen on, on the loopback interface, or 0 for any free port."""
    token_file: str | None = None
    """The absolute path of a file whose first line is the token, or None for a generated token. On
    Linux, your own processes need not send a generated token."""
    auth: bool = True
    """Whether to require a token. If False, every user of the machine can connect."""
    allow_stale: bool = False
    """Whether a read without a quorum returns a possibly stale value, even if the cluster's
    `allow_stale` setting is off."""
