"""CURVE key pairs, stored as files in one directory, which determine who may connect.

Every TCP connection uses CURVE (RFC 26). Both ends have a Curve25519 key pair. The connecting side
knows the server's public key in advance, and the server checks the connecting side's key against an
allowlist (see `transport.authenticator`). On a Unix socket, a hash of the secret key serves as a
password instead. Each node has its own pair, and all clients of a cluster share one:

    keys/           mode 0700
      n1.key        mode 0600, JSON {"public": ..., "secret": ...}, both in Z85
      n2.key
      client.key    used by kvctl and applications

A key file without a secret key identifies a party that runs elsewhere. On a second host, a node
needs its own secret key but only the public keys of the others.

Invariants: a secret key is never in a file that other users can read, even while it is being
written, and existing keys are never replaced.
"""

import os
import shlex
import stat
import struct
from _blake2 import blake2b  # Importing `hashlib` would add milliseconds to every command.
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

import msgspec
import zmq
from zmq.utils import z85

from kvctl_node.advice import Advice
from kvctl_node.config import NAME_PATTERN
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.config.permissions import hint_if_denied
from kvctl_node.errors import ConfigError
from kvctl_node.storage.disk import durable_file

CLIENT_KEY_NAME = "client"
KEY_SUFFIX = ".key"
KEY_FILE_BYTES_MAX = 4096
_REPLACE_HINT = Advice("run {} to replace it", ("doctor", "--fix"))
_Z85_KEY_CHARS = 40


class CurveKey(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A Curve25519 key pair. Each key is 32 bytes in Z85 (40 characters); `secret` may be ""."""

    public: str
    secret: str = ""

    def public_bytes(self) -> bytes:
        """Return the public key as 32 raw bytes, the form that ZAP uses."""
        return _decode_z85(self.public)

    def password(self) -> bytes:
        """Return proof of having the secret key, from which the key cannot be recovered."""
        return hex_digest(self.secret).encode("ascii")


def hex_digest(text: str) -> str:
    """Return a cryptographic hash of the text, as 32 hexadecimal digits."""
    return blake2b(text.encode(), digest_size=16).hexdigest()


@lru_cache(maxsize=1024)
def _decode_z85(text: str) -> bytes:
    """Decode a key. The decoder is slow, and a starting node reads each peer's key file twice."""
    return bytes(z85.decode(text.encode("ascii")))


_DECODER = msgspec.json.Decoder(CurveKey)
"""Created on import for thread safety, like the decoder in `kvctl_node.config.loader`."""


def key_path(keys_dir: Path, name: str) -> Path:
    """Return the path of a node's key file. For the clients' key file, pass `CLIENT_KEY_NAME`."""
    return keys_dir / f"{name}{KEY_SUFFIX}"


def create_keys(keys_dir: Path, names: Iterable[str]) -> None:
    """Create a key pair for each named node and one for the clients, keeping existing keys.

    Raises `ConfigError` if a name is invalid or the directory is not writable.
    """
    node_names = list(names)
    for name in node_names:
        if not NAME_PATTERN.match(name) or name == CLIENT_KEY_NAME:
            raise ConfigError(
                f"cannot create a key for invalid node name {name!r}",
                hint=f"use a lower-case node name other than {CLIENT_KEY_NAME!r}",
            )
    try:
        durable_file.make_directory(keys_dir)
        keys_dir.chmod(0o700)
        for name in [*node_names, CLIENT_KEY_NAME]:
            _create_key(key_path(keys_dir, name))
    except OSError as error:
        raise ConfigError(f"cannot create keys in {keys_dir}: {error.strerror}") from error


def _create_key(path: Path) -> None:
    """Atomically create a key file with a new pair, unless the file already exists."""
    if path.exists():
        return
    public, secret = zmq.curve_keypair()
    document = msgspec.json.encode(CurveKey(public.decode("ascii"), secret.decode("ascii")))
    with suppress(FileExistsError):  # Another process created it first.
        durable_file.write_file(path, document, overwrite=False)


def load_key(path: Path) -> CurveKey:
    """Read a complete key pair.

    Raises `ConfigError` if the file is missing, corrupt, accessible to other users, or has no
    secret key.
    """
    key = load_public_key(path)
    if not key.secret:
        raise ConfigError(
            f"{path} does not contain a secret key",
            hint="use the copy of the file that includes the secret key, not the public copy",
        )
    return key


def load_public_key(path: Path) -> CurveKey:
    """Read a key file in which the secret key is optional. Raises `ConfigError`."""
    try:
        with path.open("rb") as file:
            mode = os.fstat(file.fileno()).st_mode
            document = file.read(KEY_FILE_BYTES_MAX)
    except OSError as error:
        hint = hint_if_denied(error, path) or "run `kvctl doctor --fix` to regenerate missing keys"
        raise ConfigError(f"cannot read key file {path}: {error.strerror}", hint=hint) from error
    exposed = stat.S_IMODE(mode) & 0o077
    try:
        key = _DECODER.decode(document)
    except DECODE_ERRORS as error:
        raise ConfigError(f"{path} is not a valid key file", _REPLACE_HINT) from error
    if exposed and key.secret:
        raise ConfigError(
            f"secret key file {path} is accessible to other users",
            hint=f"run `chmod 600 {shlex.quote(str(path))}`",
        )
    _validate_z85_key(path, key.public)
    if key.secret:
        _validate_z85_key(path, key.secret)
    return key


def is_corrupt_key(path: Path) -> bool:
    """Return whether a key file can be read, but holds no key or two halves that do not match."""
    try:
        key = load_public_key(path)
    except ConfigError as error:
        return error.__cause__ is not None and not isinstance(error.__cause__, OSError)
    return bool(key.secret) and zmq.curve_public(key.secret.encode()) != key.public.encode()


def _validate_z85_key(path: Path, text: str) -> None:
    """Raise `ConfigError` unless `text` is 32 bytes in Z85, so libzmq never sees a bad key."""
    try:
        if len(text) != _Z85_KEY_CHARS or len(_decode_z85(text)) != 32:
            raise ValueError("wrong length")
    except (ValueError, KeyError, struct.error) as error:
        raise ConfigError(
            f"{path} does not contain a Z85-encoded CURVE key", _REPLACE_HINT
        ) from error


def read_keys(keys_dir: Path) -> tuple[dict[str, CurveKey], list[ConfigError]]:
    """Return the keys by the name of their owner, and an error for each unreadable file.

    A corrupt key file locks out only its own owner.
    """
    keys: dict[str, CurveKey] = {}
    unreadable: list[ConfigError] = []
    try:
        paths = sorted(keys_dir.glob(f"*{KEY_SUFFIX}"))
    except OSError as error:
        return keys, [ConfigError(f"cannot list {keys_dir}: {error.strerror}")]
    for path in paths:
        name = path.name.removesuffix(KEY_SUFFIX)
        if not NAME_PATTERN.match(name):
            continue
        try:
            keys[name] = load_public_key(path)
        except ConfigError as error:
            unreadable.append(error)
    return keys, unreadable
