"""Diagnosis of a connection to Redis or etcd that fails."""

import re
from collections.abc import Sequence

from kvctl.text.store_url import StoreUrl
from kvctl_node.errors import UnavailableError

PERMISSION_HINT = "grant the permissions that `kvctl help records permissions` lists"
PERMISSION_DENIED, LOGIN_REJECTED = -1, -2
"""The `cause` of an external store's denial. No `FailureCause` has these values."""
_CLOSED = "reset by peer|closed|broken pipe|EOF|BadStatusLine"
_TIMED_OUT = "timeout|timed out"
_TLS_HINTS = {
    "mismatch": "use a host name that the server's certificate lists",
    "has expired|not yet valid": "check this machine's clock, or renew the server's certificate",
    "certificate verify failed": "name the server's CA certificate in the URL, as in ?cacert=FILE",
    "wrong version number|record layer": "use {scheme}:// if the server does not use TLS",
    "alert": "name a client certificate that the server trusts, as in ?cert=FILE&key=FILE",
    _CLOSED: "check that the server uses TLS; if it requires a client certificate, name one in "
    "the URL, as in ?cert=FILE&key=FILE",
    _TIMED_OUT: "check the address, and use {scheme}:// if the server does not use TLS",
}
"""Hints by error pattern. Only the text of an error survives redis-py's wrapping."""
_PLAINTEXT_HINTS = {f"{_CLOSED}|HTTPS server": "use {scheme}s:// if the server requires TLS"}


def diagnose(url: StoreUrl, errors: Sequence[UnavailableError]) -> UnavailableError:
    """Combine the errors of all servers, so that a dead one cannot hide a wrong password or CA."""
    message = "; ".join(error.message for error in errors)
    patterns = _TLS_HINTS if url.uses_tls else _PLAINTEXT_HINTS
    if url.password and any(error.cause == LOGIN_REJECTED for error in errors):
        return UnavailableError(message, "check the user name and password")
    hints = [error.advice for error in errors if error.advice]
    hints += [
        hint.format(scheme=url.scheme)
        for pattern, hint in patterns.items()
        if re.search(pattern, message, re.IGNORECASE)
    ]
    return UnavailableError(message, hints[0] if hints else "")
