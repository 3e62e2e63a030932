"""Credentials and TLS settings, read from the same files as `cqlsh`.

The username and the password each come from the first of these that has one:

1. the URL (username only), `CASSANDRA_USERNAME` and `CASSANDRA_PASSWORD`;
2. `[PlainTextAuthProvider]` or `[plain_text_auth]` in the credentials file, which is
   `~/.cassandra/credentials` unless cqlshrc sets `credentials` under `[authentication]`;
3. `[authentication]` or `[auth_provider]` in `~/.cassandra/cqlshrc`.

A password that is stored next to a different username is never sent.

TLS is on if cqlshrc has `ssl = true` under `[connection]`, or if `SSL_CERTFILE` is set. That
variable overrides the trusted certificates, which are otherwise `certfile` under `[ssl]` and the
`[certfiles]` entries of the URL's hosts. `[ssl]` also has `validate`, and `usercert` and `userkey`
for client authentication. As with `cqlsh`, host names in certificates are not verified.

The nodes of a local cluster have no TLS, and their credentials never come from these files.
"""

import os
import ssl
import stat
from configparser import ConfigParser, SectionProxy
from configparser import Error as ConfigParserError
from contextlib import suppress
from pathlib import Path
from shlex import quote

import psutil

from kvctl.paths.process_info import process_arguments
from kvctl.processes.discovery import DIRECTORY_TAG
from kvctl.processes.ports import process_listening_at
from kvctl.text.store_url import StoreUrl, split_server
from kvctl_node.errors import InvalidRequestError

CREDENTIALS_SECTIONS = ("PlainTextAuthProvider", "plain_text_auth")
CQLSHRC_SECTIONS = ("authentication", "auth_provider")
_OWN_TAGS = (f"-D{DIRECTORY_TAG}", f"-X{DIRECTORY_TAG}")
"""The options that mark a local cluster's JVMs, and the fault proxy that listens in their place."""


def is_local_cluster(url: StoreUrl) -> bool:
    """Return whether `url` addresses a cluster that kvctl runs for this user.

    A loopback address is not enough, because it may be a tunnel to a cluster that requires TLS.
    """
    if url.is_managed:
        return True
    servers = [split_server(server) for server in url.servers]
    return all(host in ("127.0.0.1", "localhost") for host, _ in servers) and any(
        _is_own_listener(process_listening_at(*server)) for server in servers
    )


def _is_own_listener(process: psutil.Process | None) -> bool:
    with suppress(psutil.Error):  # the process has exited
        if process is not None and process.uids().real == os.getuid():
            return any(word.startswith(_OWN_TAGS) for word in process_arguments(process))
    return False


def given_credentials(url: StoreUrl) -> tuple[str, str] | None:
    """Return the username and password from the URL and the environment, if both are there."""
    user = _given_user(url)
    return (user, url.password) if user and url.password else None


def _given_user(url: StoreUrl) -> str:
    return url.user or os.environ.get("CASSANDRA_USERNAME", "")


def load_credentials(url: StoreUrl) -> tuple[str, str] | None:
    """Return the username and password, or None if no username is configured.

    Raise `InvalidRequestError` if a file is malformed or other users can read the credentials file.
    """
    if given := given_credentials(url):
        return given
    stored = [
        (section.get("username", ""), section.get("password", "")) for section in _login_sections()
    ]
    user = _given_user(url) or next((name for name, _ in stored if name), "")
    if not user:
        return None
    passwords = (password for name, password in stored if password and name in ("", user))
    return user, url.password or next(passwords, "")


def _login_sections() -> list[SectionProxy]:
    """Return the sections that can hold a username or password, in order of precedence."""
    cqlshrc = _read_config(_cqlshrc_path())
    default = _cqlshrc_path().with_name("credentials")
    path = _expand_user(cqlshrc.get("authentication", "credentials", fallback=str(default)))
    credentials = _read_config(path)
    sections = [credentials[name] for name in CREDENTIALS_SECTIONS if name in credentials]
    if sections and path.stat().st_mode & (stat.S_IRWXG | stat.S_IRWXO):
        raise InvalidRequestError(
            f"{path} is accessible to other users", hint=f"run `chmod 600 {quote(str(path))}`"
        )
    return sections + [cqlshrc[name] for name in CQLSHRC_SECTIONS if name in cqlshrc]


def load_tls_context(url: StoreUrl) -> ssl.SSLContext | None:
    """Return the TLS context, or None if TLS is off.

    Raise `InvalidRequestError` if the TLS settings are invalid.
    """
    path = _cqlshrc_path()
    cqlshrc = _read_config(path)
    authority = os.environ.get("SSL_CERTFILE", "")
    try:
        if not authority and not cqlshrc.getboolean("connection", "ssl", fallback=False):
            return None
        validates = cqlshrc.getboolean("ssl", "validate", fallback=True)
    except ValueError as error:
        raise InvalidRequestError(f"{path} is malformed: {error}") from error
    trusted = [authority] if authority else _certfiles(cqlshrc, url)
    validates = os.environ.get("SSL_VALIDATE", str(validates)).lower() != "false"
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_REQUIRED if validates else ssl.CERT_NONE
    if validates and not trusted:
        raise InvalidRequestError(
            "TLS requires a CA certificate to verify the servers",
            hint=f"set certfile in the [ssl] section of {path}, or set SSL_CERTFILE",
        )
    certificate = cqlshrc.get("ssl", "usercert", fallback="")
    try:
        for certfile in trusted:
            context.load_verify_locations(_expand_user(certfile))
        if certificate:
            key = cqlshrc.get("ssl", "userkey", fallback="") or certificate
            context.load_cert_chain(_expand_user(certificate), _expand_user(key))
    except OSError as error:  # This includes `SSLError`.
        raise InvalidRequestError(f"cannot load a TLS certificate: {error}") from error
    return context


def _certfiles(cqlshrc: ConfigParser, url: StoreUrl) -> list[str]:
    """Return the certificate files that cqlshrc trusts for the hosts of `url`."""
    options = [("certfiles", split_server(server)[0]) for server in url.servers]
    options.append(("ssl", "certfile"))
    return [path for section, name in options if (path := cqlshrc.get(section, name, fallback=""))]


def _cqlshrc_path() -> Path:
    return Path.home() / ".cassandra" / "cqlshrc"


def _expand_user(path: str) -> Path:
    """Expand `~`. Unlike `Path.expanduser`, leave an unknown `~user` as it is."""
    return Path(os.path.expanduser(path))  # noqa: PTH111


def _read_config(path: Path) -> ConfigParser:
    """Parse a `cqlsh` configuration file. A missing file yields an empty configuration."""
    config = ConfigParser(interpolation=None)
    try:
        config.read(path, encoding="utf-8")
    except ConfigParserError, UnicodeDecodeError:
        # Drop the cause, because it quotes the offending line, which may contain a password.
        raise InvalidRequestError(f"{path} is malformed") from None
    return config
