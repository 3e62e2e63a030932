"""Parsing of a request's query parameters, headers and body.

Anything that the gateway would otherwise ignore is rejected, so that a misspelled parameter cannot
silently weaken a quorum or store a value without its TTL.
"""

import asyncio
import base64
import re
from collections.abc import Sequence
from typing import Final, cast
from urllib.parse import parse_qsl

import msgspec
from aiohttp import HttpVersion11, web
from aiohttp.http import HttpProcessingError

from kvctl.client.request import ScanCursor
from kvctl.extensions.gateways.http.responses import CONTEXT_HEADER, HttpError
from kvctl.schemas.http import SetUpdateRequest
from kvctl_node.causality.crdt import parse_integer
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import QUORUM_NAMES, Quorum
from kvctl_node.config.fixed_settings import VALUE_SIZE_HINT
from kvctl_node.config.parsing import DECODE_ERRORS
from kvctl_node.errors import InvalidRequestError, TooLargeError

READ_PARAMETERS: Final = ("r", "mode", "level", "via", "allow_stale")
DELETE_PARAMETERS: Final = ("w", "mode", "level", "via")
PUT_PARAMETERS: Final = (*DELETE_PARAMETERS, "ttl")
INCREMENT_PARAMETERS: Final = ("by", *PUT_PARAMETERS)
LIST_PARAMETERS: Final = ("prefix", "limit", "cursor", "r", "via")
PAGE_KEYS_DEFAULT: Final = 100
PAGE_KEYS_MAX: Final = 1000

_SUPPORTED_ENCODINGS: Final = {"Content-Encoding": "identity", "Transfer-Encoding": "chunked"}
_RANGE_BYTES: Final = 4
"""The size of the token range index at the start of a cursor."""


def parse_query(request: web.BaseRequest, allowed: Sequence[str]) -> dict[str, str]:
    """Return the query parameters. Raise `InvalidRequestError` if one is unknown or repeated."""
    try:
        pairs = parse_qsl(request.rel_url.raw_query_string, keep_blank_values=True, errors="strict")
    except UnicodeError as error:
        raise InvalidRequestError("the query string must be valid UTF-8") from error
    query: dict[str, str] = {}
    for name, value in pairs:
        if name not in allowed:
            raise InvalidRequestError(
                f"unknown query parameter {name!r} for this request",
                hint=f"use one of: {', '.join(allowed)}" if allowed else "omit the query string",
            )
        if name in query:
            raise InvalidRequestError(f"query parameter {name!r} is repeated")
        query[name] = value
    return query


def positive_integer(query: dict[str, str], name: str, *, hint: str = "") -> int | None:
    """Return a numeric parameter, or None if it is absent. Raises `InvalidRequestError`."""
    text = query.get(name)
    if text is None:
        return None
    if not re.fullmatch(r"[1-9][0-9]{0,17}", text):
        raise InvalidRequestError(f"{name} must be a positive integer, not {text!r}", hint=hint)
    return int(text)


def boolean(query: dict[str, str], name: str, default: bool | None) -> bool | None:
    """Return a parameter that is `true` or `false`. Raises `InvalidRequestError`."""
    text = query.get(name)
    if text is None:
        return default
    if text.lower() not in ("true", "false"):
        raise InvalidRequestError(f"{name} must be true or false, not {text!r}")
    return text.lower() == "true"


def amount(query: dict[str, str]) -> int:
    """Return the amount of an increment, which is 1 by default. Raises `InvalidRequestError`."""
    text = query.get("by", "1")
    number = parse_integer(text.encode())
    if number is None:
        raise InvalidRequestError(f"by must be an integer, not {text!r}")
    return number


def parse_set_update(body: bytes) -> tuple[bool, list[bytes]]:
    """Return whether a set update adds, and its elements. Raises `InvalidRequestError`."""
    hint = 'send JSON such as {"add": ["milk"]} or {"remove": ["milk"]}'
    try:
        update = msgspec.json.decode(body, type=SetUpdateRequest)
    except DECODE_ERRORS as error:
        raise InvalidRequestError(f"invalid set update: {error}", hint=hint) from error
    if bool(update.add) == bool(update.remove):
        raise InvalidRequestError("a set update must either add or remove elements", hint=hint)
    texts = update.add or update.remove
    if update.enc == "utf-8":
        return bool(update.add), [text.encode() for text in texts]
    try:
        return bool(update.add), [base64.b64decode(text, validate=True) for text in texts]
    except ValueError as error:
        raise InvalidRequestError(f"an element is not valid base64: {error}") from error


def quorum(query: dict[str, str], name: str) -> Quorum | None:
    """Return a number of replicas or a quorum's name, or None if the parameter is absent.

    As on the command line, names are case-insensitive. Raises `InvalidRequestError`.
    """
    if (word := query.get(name, "").lower()) in QUORUM_NAMES:
        return cast(Quorum, word)
    hint = "specify a number of replicas, or use one, quorum or all"
    return positive_integer(query, name, hint=hint)


def write_context(request: web.BaseRequest) -> str | None:
    """Return a write's causal context. Raise `InvalidRequestError` if there are several."""
    contexts = request.headers.getall(CONTEXT_HEADER, [])
    if len(contexts) > 1:
        raise InvalidRequestError(f"header {CONTEXT_HEADER} is repeated")
    return contexts[0] if contexts else None


def encode_cursor(cursor: ScanCursor) -> str:
    """Encode a scan position as URL-safe text, so that the gateway keeps no state for a listing."""
    token_range, key = cursor
    return base64.urlsafe_b64encode(token_range.to_bytes(_RANGE_BYTES) + key).decode().rstrip("=")


def decode_cursor(text: str, config: ClusterConfig) -> ScanCursor:
    """Reverse `encode_cursor`. Raises `InvalidRequestError`."""
    try:
        raw = base64.urlsafe_b64decode(text + "==")
    except ValueError:
        raw = b""  # rejected below
    cursor = int.from_bytes(raw[:_RANGE_BYTES]), raw[_RANGE_BYTES:]
    # A position can be one byte longer than the key that precedes it.
    fits = cursor[0] < config.partitions and len(cursor[1]) <= config.limits.key_bytes_max + 1
    if not fits or encode_cursor(cursor) != text:
        raise InvalidRequestError(
            f"invalid cursor {text!r}", hint="pass the `next` field of the previous page"
        )
    return cursor


async def read_value(request: web.BaseRequest, bytes_max: int, timeout_s: float) -> bytes:
    """Read the body, and raise a `StoreError` as soon as it is too large, late or malformed."""
    for name, supported in _SUPPORTED_ENCODINGS.items():
        for encoding in request.headers.getall(name, []):
            if encoding.lower() != supported:
                message = f"{name} {encoding!r} is not supported"
                raise HttpError(415, "usage", message, hint="send the value as it is")
    if "Content-Range" in request.headers:
        raise InvalidRequestError("Content-Range is not supported", hint="send the entire value")
    _check_size(request.content_length or 0, bytes_max)
    body = bytearray()
    try:
        async with asyncio.timeout(timeout_s):
            expects = request.headers.get("Expect", "").lower()
            if expects == "100-continue" and request.version >= HttpVersion11:
                await request.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
                request.writer.output_size = 0  # the final response has not started
            async for chunk in request.content.iter_any():
                body += chunk
                _check_size(len(body), bytes_max)
    except TimeoutError as error:
        message = f"the request body did not arrive within {timeout_s:g} s"
        raise HttpError(408, "request_timeout", message) from error
    except (ConnectionError, HttpProcessingError, web.RequestPayloadError) as error:
        raise InvalidRequestError("the request body is incomplete or malformed") from error
    return bytes(body)


def _check_size(size_bytes: int, bytes_max: int) -> None:
    if size_bytes > bytes_max:
        raise TooLargeError(
            f"value is too large (the limit is {bytes_max} bytes)",
            hint=VALUE_SIZE_HINT,
        )
