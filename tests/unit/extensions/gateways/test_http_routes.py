"""Tests that the HTTP gateway's parameters and headers reach the client, and its results return."""

import asyncio
import json
from typing import Any, NamedTuple
from unittest.mock import AsyncMock, Mock

import pytest
from aiohttp import HttpVersion11, web
from multidict import CIMultiDict
from yarl import URL

from kvctl.client import GetResult
from kvctl.client.request import Page
from kvctl.errors import ExitCode
from kvctl.extensions.gateways.http import inputs, routes
from kvctl.extensions.gateways.http.openapi import describe_api
from kvctl.extensions.gateways.http.responses import CONTEXT_HEADER, TYPE_HEADER, HttpError
from kvctl.extensions.gateways.http.routes import HttpApi
from kvctl.gateway.settings import Access
from kvctl_node.causality.dvvset import encode_object
from kvctl_node.errors import (
    ConditionFailedError,
    InvalidRequestError,
    TooLargeError,
    UnavailableError,
)
from tests.cli.fake_client import stored_object
from tests.support.simulated_store import CONFIG

PARAMETERS = {
    "r": ("3", {"r": 3}),
    "w": ("ALL", {"w": "all"}),
    "allow_stale": ("true", {"allow_stale": True}),
    "mode": ("strict", {"mode": "strict"}),
    "level": ("each", {"level": "each"}),
    "via": ("n2", {"via": "n2"}),
    "ttl": ("1m30s", {"ttl_s": 90}),
}
"""A value for each query parameter, and the keyword argument that the client must receive."""


class Route(NamedTuple):
    method: str
    path: str
    body: bytes
    call: str
    arguments: tuple[object, ...]


ROUTES = [
    Route("GET", "/kv/{key}", b"", "get", (b"k",)),
    Route("PUT", "/kv/{key}", b"v", "put", (b"k", b"v")),
    Route("DELETE", "/kv/{key}", b"", "delete", (b"k",)),
    Route("POST", "/counters/{key}", b"", "increment", (b"k", -5)),
    Route("POST", "/sets/{key}", b'{"add":["a","b"]}', "set_add", (b"k", b"a", b"b")),
    Route(
        "POST", "/sets/{key}", b'{"remove":["/w=="],"enc":"base64"}', "set_remove", (b"k", b"\xff")
    ),
]
PATHS = describe_api(CONFIG, requires_token=False)["paths"]


def read_result(*values: bytes, revision: int | None = None) -> Any:
    content = encode_object(stored_object(*values)) if values else b""
    result = GetResult(b"k", content, cluster_id=CONFIG.cluster_id)
    names = ("context", "found", "possibly_stale", "siblings", "text", "to_json", "type")
    value = values[0] if values else None
    return Mock(**{name: getattr(result, name) for name in names}, value=value, revision=revision)


@pytest.fixture
def client() -> Mock:
    written = Mock(context="next", revision=8, to_json=lambda: {"key": "k"})
    writes = ("put", "delete", "increment", "set_add", "set_remove")
    return Mock(
        is_linearizable=lambda key: key == b"lock",
        get=AsyncMock(return_value=read_result(b"v")),
        key_page=AsyncMock(),
        **{name: AsyncMock(return_value=written) for name in writes},
    )


def respond(
    client: Mock, line: str, body: bytes = b"", *, allow_stale: bool = False, **headers: str
) -> web.Response:
    async def chunks() -> Any:
        yield body

    method, target = line.split()
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    request = Mock(
        method=method,
        rel_url=URL(target, encoded=True),
        headers=CIMultiDict(headers, Host="localhost"),
        version=HttpVersion11,
        content_length=len(body),
        body_exists=bool(body),
        content=Mock(iter_any=chunks),
    )
    return asyncio.run(
        HttpApi(client, CONFIG, access=Access(), allow_stale=allow_stale).respond(
            request, is_trusted=True
        )
    )


def test_every_operation_on_a_key_has_a_route_here() -> None:
    documented = {
        (method.upper(), path)
        for path, operations in PATHS.items()
        for method in operations
        if "{key}" in path and method not in ("parameters", "head")
    }
    assert documented == {(route.method, route.path) for route in ROUTES}


@pytest.mark.parametrize("route", ROUTES, ids=lambda route: route.call)
def test_every_documented_parameter_reaches_the_client(client: Mock, route: Route) -> None:
    values = {**PARAMETERS, "by": ("-5", {})}
    query, expected = [], {}
    for parameter in PATHS[route.path][route.method.lower()]["parameters"]:
        if parameter.get("in") == "query":
            name = parameter["name"]
            assert name in values, f"add {name} to PARAMETERS"
            query.append(f"{name}={values[name][0]}")
            expected |= values[name][1]
    headers = {}
    if route.call in ("put", "delete"):
        headers[CONTEXT_HEADER] = expected["context"] = "seen"

    line = f"{route.method} {route.path.format(key='k')}?{'&'.join(query)}"
    response = respond(client, line, route.body, **headers)
    getattr(client, route.call).assert_awaited_once_with(*route.arguments, **expected)
    if route.call != "get":
        assert (response.status, json.loads(response.body)) == (200, {"key": "k"})
        assert response.headers[CONTEXT_HEADER] == "next"
        assert response.headers.get("ETag") == ('"8"' if route.call == "put" else None)


@pytest.mark.parametrize(("method", "call"), [("PUT", "put"), ("DELETE", "delete")])
@pytest.mark.parametrize(
    ("headers", "current", "condition"),
    [
        ({}, 7, None),
        ({"If_Match": '"1"'}, 7, 1),
        ({"If_Match": '"5"', "If_Unmodified_Since": "x"}, 7, 5),
        ({"If_None_Match": "*"}, 7, 0),
        ({"If_Match": "*"}, 1, 1),
        ({"If_Match": "*"}, 0, ConditionFailedError),
        ({"If_Match": '"6", "7"'}, 7, 7),
        ({"If_Match": '"5", "6"'}, 7, ConditionFailedError),
        ({"If_Match": 'W/"7"'}, 7, ConditionFailedError),
        ({"If_Match": '"07", "text"'}, 7, ConditionFailedError),
        ({"If_Match": f'"{2**63}"'}, 7, ConditionFailedError),
        ({"If_Match": '"6", "7"', "If_None_Match": '"7"'}, 7, 6),
        ({"If_None_Match": '"6"'}, 7, 7),
        ({"If_None_Match": 'W/"7"'}, 7, ConditionFailedError),
        ({"If_Match": "7"}, 7, InvalidRequestError),
        ({"If_Unmodified_Since": "x"}, 7, InvalidRequestError),
        ({"If_Match": '"7"', CONTEXT_HEADER: "seen"}, 7, InvalidRequestError),
    ],
)
def test_preconditions_become_a_condition_on_the_revision(
    client: Mock, method: str, call: str, headers: dict[str, str], current: int, condition: Any
) -> None:
    client.get.return_value = read_result(*[b"v"][:current], revision=current)
    write = getattr(client, call)
    if not isinstance(condition, type):
        respond(client, f"{method} /kv/lock?via=n2", **headers)
        assert write.await_args.kwargs.get("if_revision") == condition
        for read in client.get.await_args_list:
            assert (read.args, read.kwargs["via"]) == ((b"lock",), "n2")
        return
    with pytest.raises(condition) as raised:
        respond(client, f"{method} /kv/lock", **headers)
    write.assert_not_awaited()
    if condition is ConditionFailedError:
        assert (raised.value.revision, raised.value.value) == (current, b"v" if current else None)


def test_a_write_that_keeps_losing_its_race_is_unavailable(
    client: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(routes, "time", Mock(monotonic=iter(range(100)).__next__))
    client.get.return_value = read_result(b"v", revision=7)
    client.put.side_effect = ConditionFailedError("changed")
    with pytest.raises(UnavailableError):
        respond(client, "PUT /kv/lock", If_Match="*")
    assert client.put.await_count > 1


def test_a_read_returns_the_value_its_siblings_or_its_absence_with_the_context(
    client: Mock,
) -> None:
    response = respond(client, "GET /kv/k")
    assert (response.status, response.body, response.headers[TYPE_HEADER]) == (200, b"v", "value")
    assert response.headers[CONTEXT_HEADER] == client.get.return_value.context
    assert respond(client, "HEAD /kv/k").status == 200

    client.get.return_value = conflict = read_result(b"a", b"b")
    response = respond(client, "GET /kv/k")
    assert (response.status, response.headers[CONTEXT_HEADER]) == (409, conflict.context)
    error = json.loads(response.body)["error"]
    assert (error["kind"], error["code"]) == ("conflict", 6)
    assert json.loads(response.body)["context"] == conflict.context
    assert [sibling["value"] for sibling in json.loads(response.body)["siblings"]] == ["a", "b"]

    client.get.return_value = Mock(
        type="set", siblings=[1], context="c", revision=None, to_json=dict
    )
    response = respond(client, "GET /kv/k")
    assert (json.loads(response.body), response.headers[TYPE_HEADER]) == ({}, "set")

    client.get.return_value = absent = read_result()
    with pytest.raises(HttpError) as raised:
        respond(client, "GET /kv/k")
    error = raised.value
    assert (error.status, error.kind, error.exit_code) == (404, "not_found", ExitCode.NO)
    assert error.headers[CONTEXT_HEADER] == absent.context


def test_a_read_of_a_linearizable_key_checks_its_preconditions(client: Mock) -> None:
    client.get.return_value = read_result(b"v", revision=7)
    for headers, status in (({"If_None_Match": '"7"'}, 304), ({"If_Match": '"7"'}, 200)):
        response = respond(client, "GET /kv/lock", **headers)
        assert (response.status, response.headers["ETag"]) == (status, '"7"')
    with pytest.raises(ConditionFailedError):
        respond(client, "GET /kv/lock", If_Match='"6"')


def test_a_listing_reads_pages_until_it_reaches_the_limit(client: Mock) -> None:
    content = encode_object(stored_object(b"v"))
    client.key_page.side_effect = [
        Page([(b"pa", content)], (2, b"pa")),
        Page([(b"pb", content), (b"pc", content)], (3, b"pc")),
        Page([], None),
    ]
    first = json.loads(respond(client, "GET /kv?prefix=p&limit=3&r=all&via=n2").body)
    assert (first["keys"], "types" in first) == (["pa", "pb", "pc"], False)
    last = json.loads(respond(client, f"GET /kv?cursor={first['next']}").body)
    assert last == {"keys": [], "next": None}
    assert [(call.args, call.kwargs) for call in client.key_page.await_args_list] == [
        (((0, b""), b"p"), {"limit": 3, "r": "all", "via": "n2"}),
        (((2, b"pa"), b"p"), {"limit": 2, "r": "all", "via": "n2"}),
        (((3, b"pc"), b""), {"limit": inputs.PAGE_KEYS_DEFAULT, "r": None, "via": None}),
    ]


def test_a_listing_accepts_its_limits_and_nothing_more(client: Mock) -> None:
    client.key_page.return_value = Page([], None)
    prefix = "p" * CONFIG.limits.key_bytes_max
    assert respond(client, f"GET /kv?prefix={prefix}&limit={inputs.PAGE_KEYS_MAX}").status == 200
    with pytest.raises(TooLargeError):
        respond(client, f"GET /kv?prefix={prefix}p")


@pytest.mark.parametrize(
    ("line", "status", "allowed"),
    [
        ("POST /kv/k", 405, "DELETE, GET, HEAD, PUT"),
        ("GET /counters/k", 405, "POST"),
        ("GET /counters", 404, None),
    ],
)
def test_unknown_methods_and_paths_are_usage_errors(
    client: Mock, line: str, status: int, allowed: str | None
) -> None:
    with pytest.raises(HttpError) as raised:
        respond(client, line)
    error = raised.value
    assert (error.status, error.kind, dict(error.headers or {}).get("Allow")) == (
        status,
        "usage",
        allowed,
    )


@pytest.mark.parametrize(
    "body", [b"{}", b'{"add":["a"],"remove":["b"]}', b'{"add":["YQ==","!"],"enc":"base64"}']
)
def test_an_invalid_set_update_changes_nothing(client: Mock, body: bytes) -> None:
    with pytest.raises(InvalidRequestError):
        respond(client, "POST /sets/k", body)
    assert client.mock_calls == []


@pytest.mark.parametrize(
    ("of_gateway", "query", "of_get"),
    [
        (False, "", None),
        (True, "", True),
        (True, "?allow_stale=false", False),
        (False, "?allow_stale=TRUE", True),
    ],
)
def test_a_request_overrides_the_gateways_choice_of_stale_reads(
    client: Mock, of_gateway: bool, query: str, of_get: bool | None
) -> None:
    respond(client, f"GET /kv/k{query}", allow_stale=of_gateway)
    assert client.get.await_args.kwargs["allow_stale"] is of_get


def test_only_a_stale_response_is_marked(client: Mock) -> None:
    assert "X-Kvctl-Possibly-Stale" not in respond(client, "GET /kv/k").headers
    client.get.return_value.possibly_stale = True
    assert respond(client, "GET /kv/k").headers["X-Kvctl-Possibly-Stale"] == "true"
    with pytest.raises(InvalidRequestError, match="allow_stale must be true or false"):
        respond(client, "GET /kv/k?allow_stale=1")


def test_the_api_description_has_the_parameter_and_the_header_of_stale_reads() -> None:
    get = describe_api(CONFIG, requires_token=False)["paths"]["/kv/{key}"]["get"]
    schemas = {parameter["name"]: parameter["schema"] for parameter in get["parameters"]}
    assert schemas["allow_stale"] == {"type": "boolean"}
    stale = "X-Kvctl-Possibly-Stale"
    assert get["responses"]["200"]["headers"].keys() == {CONTEXT_HEADER, TYPE_HEADER, "ETag", stale}
    assert get["responses"]["409"]["headers"].keys() == {CONTEXT_HEADER, stale}
