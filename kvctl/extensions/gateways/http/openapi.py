"""The OpenAPI description of the HTTP gateway. Its schemas come from the CLI's JSON documents."""

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from kvctl.extensions.gateways.http import inputs
from kvctl.extensions.gateways.http.responses import (
    CONTEXT_HEADER,
    JSON_TYPE,
    STALE_HEADER,
    TYPE_HEADER,
    VALUE_TYPE,
)
from kvctl.schemas.base import documented_fields
from kvctl.schemas.cluster import ErrorDetails, ErrorDocument
from kvctl.schemas.data import (
    GetDocument,
    IncrementDocument,
    PutDocument,
    SetUpdateDocument,
    VersionDocument,
)
from kvctl.schemas.http import (
    ConflictDocument,
    HttpHealthDocument,
    KeyPageDocument,
    SetUpdateRequest,
)
from kvctl_node import VERSION
from kvctl_node.causality.crdt import INTEGER_MAX, INTEGER_MIN
from kvctl_node.config import ClusterConfig
from kvctl_node.config.data_centers import QUORUM_NAMES

Json = dict[str, Any]

_DOCUMENTS: Final = (
    *(GetDocument, ConflictDocument, VersionDocument, PutDocument, KeyPageDocument),
    *(IncrementDocument, SetUpdateDocument, SetUpdateRequest),
    *(HttpHealthDocument, ErrorDocument, ErrorDetails),
)
_REFERENCE: Final = "#/components/schemas/{name}"
_TEXT: Final = {"type": "string"}
_OPAQUE: Final = {**_TEXT, "minLength": 1}
_RAW_VALUE: Final = {VALUE_TYPE: {"schema": {"type": "string", "format": "binary"}}}
_HEADERS: Final[Json] = {
    CONTEXT_HEADER: {
        "description": "Causal context to send with the next write of this key.",
        "required": True,
        "schema": _TEXT,
    },
    "ETag": {
        "description": "The revision of a linearizable key that exists, in double quotes.",
        "schema": _TEXT,
    },
    STALE_HEADER: {
        "description": "Present if the read had to do without R primary replicas: fallback nodes "
        "completed its quorum, or it fell back on `allow_stale`.",
        "schema": {**_TEXT, "enum": ["true"]},
    },
    TYPE_HEADER: {
        "description": "The key's data type.",
        "required": True,
        "schema": {**_TEXT, "enum": ["value", "counter", "set"]},
    },
}
_PRECONDITIONS: Final = [
    {
        "name": name,
        "in": "header",
        "description": f"`*` or a list of entity tags, {rule}. On a key that is not linearizable, "
        "a read ignores this header and a write is rejected.",
        "schema": _OPAQUE,
    }
    for name, rule in (
        ("If-Match", "one of which the key must match"),
        ("If-None-Match", "none of which the key may match"),
    )
]
_ERRORS: Final = {
    400: "The request is invalid, and was not applied.",
    401: "The token is missing or incorrect.",
    403: "The request came from a web page, or its `Host` is not a loopback name.",
    408: "The request body did not arrive in time. The write was not applied.",
    409: "The key holds another data type. The update was not applied.",
    412: "A precondition, or the causal context of a linearizable key, does not match. The "
    "request was not applied.",
    413: "The key, value or headers are too large. The request was not applied.",
    414: "The URL is too long. The request was not applied.",
    415: "The body has an unsupported content or transfer encoding. The write was not applied.",
    503: "Too few nodes are reachable, or a limit was reached. The request was not applied.",
    504: "The outcome is unknown: the write may have been applied, or may be applied later.",
}
_COMMON_ERRORS: Final = (400, 401, 403, 413, 414, 503)


def describe_api(config: ClusterConfig, *, requires_token: bool) -> Json:
    """Return the OpenAPI 3.1 document for a cluster's gateway."""
    health = {
        "operationId": "health",
        "summary": "Check whether the cluster's nodes respond",
        "security": [],
        "responses": {
            "200": _json("At least one node responded.", HttpHealthDocument),
            **_errors(400, 403, 503),
        },
    }
    listing = {
        "operationId": "listKeys",
        "summary": "List one page of keys",
        "parameters": _query(config, inputs.LIST_PARAMETERS),
        "responses": {"200": _json("A page of keys.", KeyPageDocument), **_errors(*_COMMON_ERRORS)},
    }
    return {
        "openapi": "3.1.0",
        "info": {
            "title": "kvctl HTTP gateway",
            "version": VERSION,
            "description": "Read and write the keys of a kvctl cluster. See `kvctl help http`.",
        },
        "security": [{"token": []}] if requires_token else [],
        "paths": {
            "/kv/{key}": _key_operations(config),
            "/kv": {"get": listing},
            **_update_paths(config),
            "/health": {"get": health},
        },
        "components": {
            "schemas": _SCHEMAS,
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    }


def _key_parameter(config: ClusterConfig) -> Json:
    return {
        "name": "key",
        "in": "path",
        "required": True,
        "description": f"The key: up to {config.limits.key_bytes_max} bytes of UTF-8.",
        "schema": {**_TEXT, "minLength": 1, "maxLength": config.limits.key_bytes_max},
    }


def _key_operations(config: ClusterConfig) -> Json:
    context = {
        "name": CONTEXT_HEADER,
        "in": "header",
        "description": "Causal context from an earlier response for this key. The write replaces "
        "only the versions that it covers. By default, the write replaces all current versions.",
        "schema": _OPAQUE,
    }
    failed = {"412": _json(_ERRORS[412], ErrorDocument) | _headers("ETag")}
    stored = _json("A write quorum stored the write.", PutDocument)
    write_errors = failed | _errors(*_COMMON_ERRORS, 504)
    found = _json("The value, a counter's total in decimal, or a set as JSON.", GetDocument)
    found["content"] = _RAW_VALUE | found["content"]
    unchanged = {"description": "The key matches `If-None-Match`."}
    return {
        "parameters": [_key_parameter(config), *_PRECONDITIONS],
        "get": {
            "operationId": "getKey",
            "summary": "Read a key",
            "parameters": _query(config, inputs.READ_PARAMETERS),
            "responses": {
                "200": found | _headers(CONTEXT_HEADER, "ETag", TYPE_HEADER, STALE_HEADER),
                "304": unchanged | _headers(CONTEXT_HEADER, "ETag"),
                "404": _json("The key has no value.", ErrorDocument)
                | _headers(CONTEXT_HEADER, STALE_HEADER),
                "409": _json("The key has conflicting siblings.", ConflictDocument)
                | _headers(CONTEXT_HEADER, STALE_HEADER),
                **failed,
                **_errors(*_COMMON_ERRORS),
            },
        },
        "put": {
            "operationId": "putKey",
            "summary": "Write a value",
            "parameters": [context, *_query(config, inputs.PUT_PARAMETERS)],
            "requestBody": {
                "description": f"The value: up to {config.limits.value_bytes_max} bytes.",
                "content": _RAW_VALUE,
            },
            "responses": {
                "200": stored | _headers(CONTEXT_HEADER, "ETag"),
                **write_errors,
                **_errors(408, 415),
            },
        },
        "delete": {
            "operationId": "deleteKey",
            "summary": "Delete a key",
            "parameters": [context, *_query(config, inputs.DELETE_PARAMETERS)],
            "responses": {"200": stored | _headers(CONTEXT_HEADER), **write_errors},
        },
    }


def _update_paths(config: ClusterConfig) -> Json:
    def responses(document: type, *errors: int) -> Json:
        stored = _json("A write quorum stored the update.", document) | _headers(CONTEXT_HEADER)
        return {"200": stored, **_errors(*_COMMON_ERRORS, 409, 504, *errors)}

    increment = {
        "operationId": "increment",
        "summary": "Add to a counter, or to the integer in a linearizable key",
        "parameters": _query(config, inputs.INCREMENT_PARAMETERS),
        "responses": responses(IncrementDocument),
    }
    update_set = {
        "operationId": "updateSet",
        "summary": "Add elements to a set, or remove them",
        "parameters": _query(config, inputs.PUT_PARAMETERS),
        "requestBody": {"required": True, **_json("The elements.", SetUpdateRequest)},
        "responses": responses(SetUpdateDocument, 408, 415),
    }
    key = {"parameters": [_key_parameter(config)]}
    return {
        "/counters/{key}": {**key, "post": increment},
        "/sets/{key}": {**key, "post": update_set},
    }


def _headers(*names: str) -> Json:
    return {"headers": {name: _HEADERS[name] for name in names}}


def _query(config: ClusterConfig, names: Sequence[str]) -> list[Json]:
    replicas = {"type": "integer", "minimum": 1, "maximum": config.quorum.n}
    quorum = {"oneOf": [replicas, {**_TEXT, "enum": list(QUORUM_NAMES)}]}
    page_size = {"minimum": 1, "maximum": inputs.PAGE_KEYS_MAX, "default": inputs.PAGE_KEYS_DEFAULT}
    parameters: dict[str, tuple[str, Json]] = {
        "by": (
            "The amount to add, which may be negative.",
            {"type": "integer", "minimum": INTEGER_MIN, "maximum": INTEGER_MAX, "default": 1},
        ),
        "r": ("Read quorum: a number of replicas, or `one`, `quorum` or `all`.", quorum),
        "w": ("Write quorum: a number of replicas, or `one`, `quorum` or `all`.", quorum),
        "mode": (
            "`sloppy` counts fallback nodes toward W, and toward R if they have the key; `strict` "
            "only primary replicas.",
            {**_TEXT, "enum": ["sloppy", "strict"]},
        ),
        "level": (
            "Consistency level to use instead of `r` or `w`.",
            {**_TEXT, "enum": ["local", "quorum", "each"]},
        ),
        "via": ("The node to send the request to.", {**_TEXT, "enum": list(config.names)}),
        "allow_stale": (
            "Whether a read without a quorum returns a reachable primary replica's value, which "
            "may be outdated or deleted. Defaults to the gateway's and the cluster's setting.",
            {"type": "boolean"},
        ),
        "ttl": (
            "Time until the value expires, such as `30s` or `730d`. It must end by the year 9999. "
            "For a counter or a set, it applies only if the update creates the key.",
            {**_TEXT, "pattern": r"^([0-9]+(\.[0-9]+)?|([0-9]+(\.[0-9]+)?(ms|s|m|h|d))+)$"},
        ),
        "prefix": ("List only the keys that start with this text.", _TEXT),
        "limit": ("Maximum number of keys in the page.", {"type": "integer", **page_size}),
        "cursor": ("The `next` field of the previous page.", _OPAQUE),
    }
    return [
        {"name": name, "in": "query", "description": description, "schema": schema}
        for name, (description, schema) in parameters.items()
        if name in names
    ]


def _json(description: str, document: type) -> Json:
    schema = {"$ref": _REFERENCE.format(name=document.__name__)}
    return {"description": description, "content": {JSON_TYPE: {"schema": schema}}}


def _errors(*statuses: int) -> Json:
    return {str(status): _json(_ERRORS[status], ErrorDocument) for status in statuses}


def _flatten_tuples(schema: Any) -> None:
    """Describe tuples as fixed-length arrays, because some tools mishandle `prefixItems`."""
    if isinstance(schema, dict):
        if "prefixItems" in schema:
            schema["items"] = {"anyOf": schema.pop("prefixItems")}
        schema = list(schema.values())
    if isinstance(schema, list):
        for child in schema:
            _flatten_tuples(child)


def _build_schemas() -> Json:
    _, schemas = msgspec.json.schema_components(_DOCUMENTS, ref_template=_REFERENCE)
    for document in _DOCUMENTS:
        for field in documented_fields(document):
            if field.description:
                properties = schemas[document.__name__]["properties"]
                properties[field.name]["description"] = field.description
    _flatten_tuples(schemas)
    return schemas


_SCHEMAS: Final = _build_schemas()
"""Built on import, because it reads source files that an upgrade can replace at any time."""
