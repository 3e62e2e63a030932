"""HTTP responses, and the mapping from errors to status codes."""

from collections.abc import Mapping
from typing import Final

import msgspec
from aiohttp import web

from kvctl.client.results import GetResult
from kvctl.errors import ClusterUnreachableError, ConflictError, ExitCode, KvctlError, exit_code_of
from kvctl.schemas.cluster import ErrorDetails, ErrorDocument
from kvctl.text.escaping import escape_unprintable
from kvctl_node.advice import Hint
from kvctl_node.errors import (
    ConditionFailedError,
    IndeterminateError,
    InvalidRequestError,
    StoreError,
    TooLargeError,
    UnavailableError,
    WrongTypeError,
)

CONTEXT_HEADER: Final = "X-Kvctl-Context"
TYPE_HEADER: Final = "X-Kvctl-Type"
STALE_HEADER: Final = "X-Kvctl-Possibly-Stale"
VALUE_TYPE: Final = "application/octet-stream"
JSON_TYPE: Final = "application/json"

_SAFETY_HEADERS: Final = {
    "Cache-Control": "no-store",
    "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'; sandbox",
    "Cross-Origin-Resource-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}
"""Headers that stop a browser from caching, rendering, running or embedding a response."""
_STATUS_CODES: Final = (
    (ConditionFailedError, 412),
    (WrongTypeError, 409),
    (TooLargeError, 413),
    (InvalidRequestError, 400),
    (UnavailableError, 503),
    (ClusterUnreachableError, 503),
    (IndeterminateError, 504),
)


class HttpError(KvctlError):
    """An error that the gateway itself reports, with its status code and headers."""

    def __init__(
        self,
        status: int,
        kind: str,
        message: str,
        *,
        hint: Hint = "",
        headers: Mapping[str, str] | None = None,
        exit_code: ExitCode = ExitCode.USAGE,
    ) -> None:
        super().__init__(message, hint)
        self.status = status
        self.kind = kind
        self.headers = headers
        self.exit_code = exit_code


def etag_header(revision: int | None) -> dict[str, str]:
    """Return the `ETag` header of a linearizable key that exists, and no header for other keys."""
    return {"ETag": f'"{revision}"'} if revision else {}


def not_modified_response(headers: Mapping[str, str]) -> web.Response:
    """Return a 304 response."""
    return web.Response(status=304, headers={**_SAFETY_HEADERS, **headers})


def value_response(value: bytes, headers: Mapping[str, str]) -> web.Response:
    """Return a stored value as opaque bytes, whatever it contains."""
    return web.Response(body=value, content_type=VALUE_TYPE, headers={**_SAFETY_HEADERS, **headers})


def json_response(
    document: object, status: int = 200, headers: Mapping[str, str] | None = None
) -> web.Response:
    """Return a document as one line of JSON."""
    return web.Response(
        status=status,
        body=msgspec.json.encode(document) + b"\n",
        content_type=JSON_TYPE,
        headers={**_SAFETY_HEADERS, **(headers or {})},
    )


def conflict_response(result: GetResult, headers: Mapping[str, str]) -> web.Response:
    """Return a key's siblings as an error, so that no client takes them for the value."""
    error = ConflictError(
        f"key '{result.text}' has {len(result.siblings)} conflicting siblings",
        hint=f"merge them, and PUT the result with this response's {CONTEXT_HEADER} header",
    )
    return json_response({**result.to_json(), "error": _details(error)}, 409, headers)


def _details(error: StoreError) -> ErrorDetails:
    return ErrorDetails(
        code=int(exit_code_of(error)),
        kind=error.kind,
        message=escape_unprintable(error.message),
        hint=escape_unprintable(error.hint),
    )


def error_response(error: StoreError) -> web.Response:
    """Return the CLI's JSON error object, with the status code that matches the error."""
    document = ErrorDocument(_details(error))
    if isinstance(error, HttpError):
        return json_response(document, error.status, error.headers)
    status = next((code for kind, code in _STATUS_CODES if isinstance(error, kind)), 500)
    revision = error.revision if isinstance(error, ConditionFailedError) else None
    return json_response(document, status, etag_header(revision))
