"""User, password and TLS, from where `cqlsh` has them, the shell of Cassandra.

`CASSANDRA_USERNAME` and `CASSANDRA_PASSWORD`, else `~/.cassandra/credentials`:

    [PlainTextAuthProvider]
    username = fred
    password = ...

TLS, if `~/.cassandra/cqlshrc` has `ssl = true` under `[connection]`, or `SSL_CERTFILE` is set. The
section `[ssl]` has `certfile`, which must have signed the servers' certificates, `validate`, and
`usercert` and `userkey` for servers that ask for a certificate. As with `cqlsh`, the names in
certificates are not compared with the servers' addresses.
"""

from __future__ import annotations

import os
import ssl
import stat
from configparser import ConfigParser
from configparser import Error as ConfigParserError
from pathlib import Path

from kvctl.experiments.check.targets.store_url import StoreUrl
from kvctl_node.errors import InvalidRequestError

SECTIONS = ("PlainTextAuthProvider", "plain_text_auth")
"""Of the file with the password; the second is the older name."""


def login(url: StoreUrl) -> tuple[str, str] | None:
    """User and password; None if there is no user. Raises `InvalidRequestError`."""
    path = Path.home() / ".cassandra" / "credentials"
    user = url.user or os.environ.get("CASSANDRA_USERNAME", "")
    if user and url.password:
        return user, url.password
    kept = _read(path)
    for section in filter(kept.has_section, SECTIONS):
        if path.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO):
            raise InvalidRequestError(
                f"{path} is accessible to other users", hint=f"run `chmod 600 {path}`"
            )
        if user in ("", kept.get(section, "username", fallback="")):
            user = user or kept.get(section, "username", fallback="")
            return user, url.password or kept.get(section, "password", fallback="")
    return (user, url.password) if user else None


def tls() -> ssl.SSLContext | None:
    """What connections are encrypted with; None if they are not. Raises `InvalidRequestError`."""
    path = Path.home() / ".cassandra" / "cqlshrc"
    kept = _read(path)
    authority = os.environ.get("SSL_CERTFILE", "")
    try:
        if not authority and not kept.getboolean("connection", "ssl", fallback=False):
            return None
        validates = kept.getboolean("ssl", "validate", fallback=True)
    except ValueError as error:
        raise InvalidRequestError(f"{path} is malformed: {error}") from error
    authority = authority or kept.get("ssl", "certfile", fallback="")
    validates = os.environ.get("SSL_VALIDATE", str(validates)).lower() != "false"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED if validates else ssl.CERT_NONE
    if validates and not authority:
        raise InvalidRequestError(
            "TLS requires a CA certificate to verify the servers",
            hint=f"set certfile in the [ssl] section of {path}, or set SSL_CERTFILE",
        )
    certificate = kept.get("ssl", "usercert", fallback="")
    try:
        if authority:
            context.load_verify_locations(Path(authority).expanduser())
        if certificate:
            key = kept.get("ssl", "userkey", fallback="") or certificate
            context.load_cert_chain(Path(certificate).expanduser(), Path(key).expanduser())
    except OSError as error:  # SSLError is one, too
        raise InvalidRequestError(f"cannot load a TLS certificate: {error}") from error
    return context


def _read(path: Path) -> ConfigParser:
    """A file of `cqlsh`; empty if there is none."""
    kept = ConfigParser(interpolation=None)
    try:
        kept.read(path, encoding="utf-8")
    except (ConfigParserError, UnicodeDecodeError):
        # `from None`: the error has the line, which may be a password.
        raise InvalidRequestError(f"{path} is malformed") from None
    return kept
