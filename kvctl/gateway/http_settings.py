"""The HTTP gateway's settings."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import msgspec

from kvctl.gateway.settings import read_secret
from kvctl_node.errors import ConfigError

HTTP_PORT: Final = 8098
"""The default port, which is also Riak's."""


class HttpGatewaySettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of the HTTP gateway."""

    port: int = HTTP_PORT
    """The port to listen on, on the loopback interface, or 0 for any free port."""
    token_file: str | None = None
    """The absolute path of a file whose first line is the token, or None for no authentication."""
    allow_stale: bool = False
    """Whether a read without a quorum returns a possibly stale value, even if the cluster's
    `allow_stale` setting is off."""

    def token(self) -> str | None:
        """Read the token from `token_file`.

        Returns:
            The token, or None if none is required.

        Raises:
            `ConfigError`: The file is unreadable, or its first line is not a valid token.
        """
        if self.token_file is None:
            return None
        token = read_secret(Path(self.token_file), "token")
        if not re.fullmatch(rb"[!-~]{1,4096}", token):
            raise ConfigError(
                f"the token in {self.token_file} cannot be sent in an HTTP header",
                hint="use up to 4096 printable ASCII characters, without spaces",
            )
        return token.decode("ascii")
