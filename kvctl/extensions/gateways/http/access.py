"""Access control: keep web pages out, and check the bearer token.

Listening on loopback does not stop a page in the user's browser from sending requests. The gateway
serves no pages of its own, so it rejects every request that a page could have caused:

* A page that uses DNS rebinding counts as same-origin, but sends its own domain in `Host`.
* A cross-origin `fetch` or form submission sends `Origin`. So does a CORS preflight, without which
  a browser sends no cross-origin PUT or DELETE.
* An image, script, frame or link sends no `Origin`, but its `Sec-Fetch-Site` is not `none`.
"""

import hmac
from typing import Final

from aiohttp import web

from kvctl.extensions.gateways.http.responses import HttpError
from kvctl.gateway.host_header import host_name
from kvctl_node.advice import Advice

_HOST_NAMES: Final = ("127.0.0.1", "localhost", "::1")


def reject_web_pages(request: web.BaseRequest) -> None:
    """Raise a 403 `HttpError` if a web page could have sent the request."""
    host = request.headers.get("Host", "")
    if host_name(host) not in _HOST_NAMES:
        raise HttpError(
            403, "forbidden", f"host {host!r} is not allowed", hint="use 127.0.0.1 or localhost"
        )
    if "Origin" in request.headers or request.headers.get("Sec-Fetch-Site", "none") != "none":
        raise HttpError(
            403,
            "forbidden",
            "requests from web pages are not allowed",
            hint="send the request from a program, without an Origin or Sec-Fetch-Site header",
        )


def check_token(request: web.BaseRequest, token: bytes) -> None:
    """Raise a 401 `HttpError` unless the request has the token."""
    scheme, _, sent = request.headers.get("Authorization", "").partition(" ")
    is_bearer = scheme.lower() == "bearer" and sent.isascii()
    if not (is_bearer and hmac.compare_digest(sent.strip().encode(), token)):
        raise HttpError(
            401,
            "unauthorized",
            "the token is missing or incorrect",
            hint=Advice(
                "send the header `Authorization: Bearer TOKEN`; {} sets KVCTL_HTTP_TOKEN", ("exec",)
            ),
            headers={"WWW-Authenticate": 'Bearer realm="kvctl"'},
        )
