"""TLS for `rediss://` and `etcds://` URLs.

The query parameters have the names of the options of redis-cli and etcdctl: `cacert`, `cert`, `key`
and `insecure`. Cassandra takes its settings from cqlshrc instead (see `cassandra.auth`).
"""

import os
import ssl
from functools import cache
from typing import NoReturn

from kvctl.text.store_url import StoreUrl
from kvctl_node.errors import InvalidRequestError


def tls_context(url: StoreUrl) -> ssl.SSLContext:
    """Return the context that connections share. Raise `InvalidRequestError` for a bad setting."""
    insecure = url.parameter("insecure") or "false"
    if insecure not in ("true", "false"):
        raise InvalidRequestError("the URL parameter 'insecure' must be true or false")
    authority, certificate, key = _path(url, "cacert"), _path(url, "cert"), _path(url, "key")
    if key and not certificate:
        raise InvalidRequestError(
            "a client key requires a client certificate", hint="add cert=FILE to the URL's query"
        )
    return _load_context(authority, certificate, key, verifies=insecure == "false")


def _path(url: StoreUrl, name: str) -> str:
    """Return the file that a query parameter names, or else the one that etcdctl would use."""
    default = os.environ.get(f"ETCDCTL_{name.upper()}", "") if url.scheme == "etcd" else ""
    return os.path.expanduser(url.parameter(name) or default)  # noqa: PTH111 - "" must stay empty


@cache
def _load_context(authority: str, certificate: str, key: str, *, verifies: bool) -> ssl.SSLContext:
    # `create_default_context` rejects many private CAs that redis-cli accepts.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if not verifies:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    try:
        if authority:
            context.load_verify_locations(authority)
            context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # It may be an intermediate CA.
        else:
            context.load_default_certs()
    except (OSError, ValueError) as error:
        raise InvalidRequestError(
            f"cannot load the CA certificate: {error}", hint="set cacert to the path of a PEM file"
        ) from error
    try:
        if certificate:
            context.load_cert_chain(certificate, key or None, password=_reject_encrypted_key)
    except (OSError, ValueError) as error:
        raise InvalidRequestError(
            f"cannot load the client certificate or its key: {error}",
            hint="set cert and key to the paths of a matching pair of PEM files",
        ) from error
    return context


def _reject_encrypted_key() -> NoReturn:
    """Keep OpenSSL from reading a passphrase from standard input, which may hold records."""
    raise InvalidRequestError(
        "the client key is encrypted",
        hint="run `openssl pkey -in KEY -out FILE` to write a decrypted copy",
    )
