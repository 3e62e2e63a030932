"""What a running gateway reports about itself: the secret that it uses, and whom it has refused.

Only the gateway writes the file. It does so before it listens, so the file of a gateway that is
serving never describes an earlier process.
"""

import hmac
import os
from pathlib import Path
from typing import Any, Literal

import msgspec

from kvctl.gateway import peer_auth
from kvctl.gateway.gateway_types import GatewayKind
from kvctl.gateway.settings import load_settings
from kvctl.paths import ClusterDirectory
from kvctl.text.plural import pluralize

Refusal = Literal["unauthenticated", "over_limit"]


class RuntimeState(msgspec.Struct, frozen=True):
    """The state of a gateway's process."""

    salt: bytes
    secret_digest: bytes
    refused: dict[Refusal, int] = {}
    """The number of connections that were refused for each reason."""

    @classmethod
    def using(cls, secret: bytes) -> RuntimeState:
        """Return the state of a gateway that starts with this secret."""
        salt = os.urandom(16)
        return cls(salt, hmac.digest(salt, secret, "sha256"))

    def uses(self, secret: bytes) -> bool:
        """Return True if the gateway started with this secret."""
        return hmac.digest(self.salt, secret, "sha256") == self.secret_digest


def state_path(directory: ClusterDirectory, kind: GatewayKind[Any]) -> Path:
    """Return the file that holds a gateway's `RuntimeState`."""
    return directory.path / f"gateway-state-{kind.name}.json"


def read_runtime_state(directory: ClusterDirectory, kind: GatewayKind[Any]) -> RuntimeState | None:
    """Return the state of the gateway's latest process, or None if it has not reported any."""
    return load_settings(state_path(directory, kind), RuntimeState)


def describe_refusals(
    kind: GatewayKind[Any], reason: Refusal, count: int, *, trusts_owner: bool
) -> str:
    """Describe the connections that a gateway has refused for one reason, with the remedy."""
    refused = f"the {kind.label} has refused {pluralize(count, 'connection')}"
    if reason == "over_limit":
        return (
            f"{refused} at its connection limit; use fewer connections, or restart it with a "
            "higher `ulimit -n` if that is the limit"
        )
    remedy = f"send the {kind.secret_name} that `kvctl exec` passes on"
    if trusts_owner and peer_auth.is_supported():
        remedy += ", or, in your own processes, wait for the reply before closing the connection"
    return f"{refused} without a valid {kind.secret_name}; {remedy}"
