"""The operations of the HTTP API, and the routing of requests to them."""

import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final
from urllib.parse import unquote_to_bytes

from aiohttp import web
from msgspec import UNSET

from kvctl.client.client import name_stale_option
from kvctl.client.request import Page, ScanCursor
from kvctl.client.results import KeyOnlyResult, PutResult
from kvctl.errors import ExitCode
from kvctl.extensions.gateways.http import inputs
from kvctl.extensions.gateways.http.access import check_token, reject_web_pages
from kvctl.extensions.gateways.http.health import PollingClient, check_health
from kvctl.extensions.gateways.http.openapi import describe_api
from kvctl.extensions.gateways.http.preconditions import (
    CONDITIONAL_HEADERS,
    Preconditions,
    precondition_error,
    reject_headers,
)
from kvctl.extensions.gateways.http.responses import (
    CONTEXT_HEADER,
    STALE_HEADER,
    TYPE_HEADER,
    HttpError,
    conflict_response,
    etag_header,
    json_response,
    not_modified_response,
    value_response,
)
from kvctl.gateway.gateway_types import POLL_ONLY_HEADER
from kvctl.gateway.settings import Access
from kvctl.schemas.http import KeyPageDocument
from kvctl.text.durations import parse_ttl
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import Quorum
from kvctl_node.errors import (
    ConditionFailedError,
    InvalidRequestError,
    TooLargeError,
    UnavailableError,
)

Operation = Callable[[web.BaseRequest], Awaitable[web.Response]]

STALL_TIMEOUT_S: Final = 10.0
"""The time that a client has to send its headers, to send its body, or to read a response."""
_CAS_TIMEOUT_S: Final = 5.0
"""The time for which a write is retried while its preconditions hold but the revision changes."""
_JSON_EXPANSION: Final = 8
"""The size limit of a set update's body, relative to that of a value. JSON escapes take 6 bytes."""
MANAGEMENT_PATHS: Final = ("/health", "/openapi.json")


class PagingClient(PollingClient):
    """A client that can resume a scan from a cursor."""

    _is_exempt = True  # Client link faults apply to the application's connection instead.

    async def key_page(
        self, cursor: ScanCursor, prefix: bytes, *, limit: int, r: Quorum | None, via: str | None
    ) -> Page:
        """Read up to `limit` keys, starting at `cursor`. Raises the same errors as `scan`."""
        build = partial(self._builder.page, cursor, prefix, limit=limit, r=r, via=via)
        return (await self._call(build)).result()


class HttpApi:
    """The HTTP API of one cluster. The server updates `client` and `config` as they change."""

    def __init__(
        self,
        client: PagingClient,
        config: ClusterConfig,
        *,
        access: Access,
        stall_timeout_s: float = STALL_TIMEOUT_S,
        allow_stale: bool = False,
    ) -> None:
        self.use_client(client)
        self.config = config
        self.stall_timeout_s = stall_timeout_s
        self.access = access
        self._allow_stale = allow_stale or None  # None follows the cluster's setting.

    def use_client(self, client: PagingClient) -> None:
        """Send all later requests through `client`."""
        self.client = client
        name_stale_option(client, "`?allow_stale=true`")

    async def respond(self, request: web.BaseRequest, *, is_trusted: bool) -> web.Response:
        """Run the operation that a request selects. Raises a `StoreError` if it fails.

        Set `is_trusted` if the request's connection needs no token.
        """
        reject_web_pages(request)
        path = request.rel_url.raw_path
        if not is_trusted and path not in MANAGEMENT_PATHS:
            check_token(request, self.access.secret)
        operations = self._operations(path)
        operation = operations.get("GET" if request.method == "HEAD" else request.method)
        if operation is None:
            methods = [*operations, "HEAD"] if "GET" in operations else list(operations)
            allowed = ", ".join(sorted(methods))
            raise HttpError(
                405,
                "usage",
                f"method {request.method} is not allowed for this path",
                hint=f"use one of: {allowed}",
                headers={"Allow": allowed},
            )
        return await operation(request)

    def _operations(self, path: str) -> dict[str, Operation]:
        """Return the operations of a path by method. Keys may contain slashes."""
        collection, slash, encoded_key = path[1:].partition("/")
        by_collection = {
            "kv": {"GET": self._get, "PUT": self._put, "DELETE": self._delete},
            "counters": {"POST": self._increment},
            "sets": {"POST": self._update_set},
        }
        if slash and collection in by_collection:
            key = unquote_to_bytes(encoded_key.encode(errors="surrogateescape"))
            return {method: partial(run, key) for method, run in by_collection[collection].items()}
        reads = {"/kv": self._list, "/health": self._health, "/openapi.json": self._openapi}
        if path not in reads:
            hint = "use /kv/{key}, /kv, /counters/{key}, /sets/{key}, /health or /openapi.json"
            raise HttpError(404, "usage", f"unknown path {path!r}", hint=hint)
        return {"GET": reads[path]}

    async def _get(self, key: bytes, request: web.BaseRequest) -> web.Response:
        query = inputs.parse_query(request, inputs.READ_PARAMETERS)
        r = inputs.quorum(query, "r")
        allow_stale = inputs.boolean(query, "allow_stale", self._allow_stale)
        result = await self.client.get(key, r=r, allow_stale=allow_stale, **_common(query))
        headers = {CONTEXT_HEADER: result.context, **etag_header(result.revision)}
        if result.possibly_stale:
            headers[STALE_HEADER] = "true"
        if not result.found:
            message = f"key '{result.text}' not found"
            raise HttpError(404, "not_found", message, headers=headers, exit_code=ExitCode.NO)
        if len(result.siblings) > 1:
            return conflict_response(result, headers)
        if result.revision and (preconditions := Preconditions.parse(request)):
            if not preconditions.if_match_holds(result.revision):
                raise precondition_error(result)
            if not preconditions.if_none_match_holds(result.revision):
                return not_modified_response(headers)
        headers[TYPE_HEADER] = str(result.type)
        if result.type == "set":
            return json_response(result.to_json(), headers=headers)
        return value_response(result.value or b"", headers)

    async def _put(self, key: bytes, request: web.BaseRequest) -> web.Response:
        query = inputs.parse_query(request, inputs.PUT_PARAMETERS)
        options = {**_write_options(query), "context": inputs.write_context(request)}
        preconditions = self._write_preconditions(key, request)
        bytes_max = self.config.limits.value_bytes_max
        value = await inputs.read_value(request, bytes_max, self.stall_timeout_s)
        put = partial(self.client.put, key, value, **options)
        result = await self._write_if(preconditions, key, query, put)
        return _written(result, etag_header(result.revision))

    async def _delete(self, key: bytes, request: web.BaseRequest) -> web.Response:
        query = inputs.parse_query(request, inputs.DELETE_PARAMETERS)
        options = {**_write_options(query), "context": inputs.write_context(request)}
        preconditions = self._write_preconditions(key, request)
        delete = partial(self.client.delete, key, **options)
        return _written(await self._write_if(preconditions, key, query, delete), {})

    def _write_preconditions(self, key: bytes, request: web.BaseRequest) -> Preconditions | None:
        """Return a write's preconditions. Raise `InvalidRequestError` if they cannot be checked."""
        if not self.client.is_linearizable(key):
            reject_headers(
                request,
                CONDITIONAL_HEADERS,
                "on this key: only a linearizable key can be written conditionally",
                hint=Advice(
                    "create the cluster with {}, or send {context_header} to keep "
                    "concurrent writes as siblings",
                    ("up", "--linearizable", "PREFIX"),
                    context_header=CONTEXT_HEADER,
                ),
            )
            return None
        if "If-Match" not in request.headers:  # which takes precedence over a date
            reason = "because keys have no modification date"
            reject_headers(request, ["If-Unmodified-Since"], reason, hint="send If-Match instead")
        preconditions = Preconditions.parse(request)
        if preconditions:
            reason = "together with If-Match or If-None-Match"
            reject_headers(request, [CONTEXT_HEADER], reason, hint="send only one of them")
        return preconditions

    async def _write_if(
        self,
        preconditions: Preconditions | None,
        key: bytes,
        query: dict[str, str],
        write: Callable[..., Awaitable[PutResult]],
    ) -> PutResult:
        """Write a key if the preconditions hold, or raise `ConditionFailedError`.

        If they allow more than one revision, the write requires the one that the key was last seen
        to have. Only a failure of that condition is retried.
        """
        if preconditions is None:
            return await write()
        if (revision := preconditions.only_revision) is not None:
            return await write(if_revision=revision)
        deadline = time.monotonic() + _CAS_TIMEOUT_S
        while time.monotonic() < deadline:
            current = await self.client.get(key, **_common(query))
            if not preconditions.hold(current.revision or 0):
                raise precondition_error(current)
            with suppress(ConditionFailedError):
                return await write(if_revision=current.revision)
        raise UnavailableError(
            "other clients kept changing the key; nothing was stored", hint="retry the request"
        )

    async def _increment(self, key: bytes, request: web.BaseRequest) -> web.Response:
        query = inputs.parse_query(request, inputs.INCREMENT_PARAMETERS)
        options = _update_options(request, query)
        if request.body_exists:
            try:  # A chunked body can still be empty.
                await inputs.read_value(request, 0, self.stall_timeout_s)
            except TooLargeError:
                raise InvalidRequestError(
                    "an increment has no request body", hint="pass the amount as `?by=N`"
                ) from None
        return _written(await self.client.increment(key, inputs.amount(query), **options), {})

    async def _update_set(self, key: bytes, request: web.BaseRequest) -> web.Response:
        options = _update_options(request, inputs.parse_query(request, inputs.PUT_PARAMETERS))
        bytes_max = _JSON_EXPANSION * self.config.limits.value_bytes_max
        body = await inputs.read_value(request, bytes_max, self.stall_timeout_s)
        adds, elements = inputs.parse_set_update(body)
        update = self.client.set_add if adds else self.client.set_remove
        return _written(await update(key, *elements, **options), {})

    async def _list(self, request: web.BaseRequest) -> web.Response:
        query = inputs.parse_query(request, inputs.LIST_PARAMETERS)
        limit = inputs.positive_integer(query, "limit") or inputs.PAGE_KEYS_DEFAULT
        if limit > inputs.PAGE_KEYS_MAX:
            raise InvalidRequestError(f"limit must be at most {inputs.PAGE_KEYS_MAX}, not {limit}")
        prefix = query.get("prefix", "").encode(errors="surrogateescape")
        if len(prefix) > (bytes_max := self.config.limits.key_bytes_max):
            raise TooLargeError(f"prefix is too long (the limit is {bytes_max} bytes)")
        r = inputs.quorum(query, "r")
        cursor: ScanCursor | None = (
            inputs.decode_cursor(query["cursor"], self.config) if "cursor" in query else (0, b"")
        )
        keys: list[str] = []
        types: dict[str, Any] = {}
        while cursor is not None and len(keys) < limit:  # a node's page can be short or empty
            page = await self.client.key_page(
                cursor, prefix, limit=limit - len(keys), r=r, via=query.get("via")
            )
            for key, content in page.entries:
                keys.append(key.decode())
                kind = KeyOnlyResult(key, content, cluster_id=self.config.cluster_id).type
                if kind in ("counter", "set"):
                    types[keys[-1]] = kind
            cursor = page.following
        following = cursor and inputs.encode_cursor(cursor)
        return json_response(KeyPageDocument(keys, following, types or UNSET))

    async def _health(self, request: web.BaseRequest) -> web.Response:
        inputs.parse_query(request, ())
        probe = POLL_ONLY_HEADER not in request.headers
        return json_response(await check_health(self.client, self.config, probe=probe))

    async def _openapi(self, request: web.BaseRequest) -> web.Response:
        return json_response(describe_api(self.config, requires_token=bool(self.access.secret)))


def _common(query: dict[str, str]) -> dict[str, Any]:
    """Return the client options that reads and writes share. The client validates them."""
    return {name: query.get(name) for name in ("mode", "level", "via")}


def _write_options(query: dict[str, str]) -> dict[str, Any]:
    options = {"w": inputs.quorum(query, "w"), **_common(query)}
    if "ttl" in query:
        options["ttl_s"] = parse_ttl(query["ttl"], option="ttl")
    return options


def _update_options(request: web.BaseRequest, query: dict[str, str]) -> dict[str, Any]:
    """Return the client options of an increment or a set update, which is never conditional."""
    names = [*CONDITIONAL_HEADERS, CONTEXT_HEADER]
    reject_headers(request, names, "in an update of a counter or a set", hint="omit the header")
    return _write_options(query)


def _written(result: PutResult, headers: dict[str, str]) -> web.Response:
    return json_response(result.to_json(), headers={CONTEXT_HEADER: result.context, **headers})
