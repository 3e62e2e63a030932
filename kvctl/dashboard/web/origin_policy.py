"""The web dashboard's access rules and content security policy.

Any local user can connect to the port, and browsers allow any page to open a WebSocket to
localhost. Therefore:

* The server binds only to 127.0.0.1.
* Every request, except for static files, needs the token of the printed URL. The token is not kept
  in a cookie, which the browser would also send to other users' ports on localhost.
* The Host header must be a loopback name, and the Origin header, if present, must match it.
* The page may not load anything from other servers, even fonts, and other pages may not frame it.
"""

import re
from html import escape
from importlib.resources import files

from kvctl.gateway.host_header import host_name

HOST = "127.0.0.1"
PLACEHOLDER_URL = "http://dashboard.invalid"
"""The server's address in a page before `rewrite_page`. The real one depends on the request."""
_PLACEHOLDER_SOCKET = "ws://dashboard.invalid/ws"
_HOST_NAMES = (HOST, "localhost")
_EXTERNAL_STYLES = re.compile(r'<link\s[^>]*href="https?://[^>]*>', re.DOTALL)
_HEAD = """
<meta name="viewport" content="width=device-width, initial-scale=1">
<link rel="icon" href="data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 8 8'>
<circle cx='4' cy='4' r='3' fill='none' stroke='%234e9bff' stroke-width='2'/>
<path d='M4 1a3 3 0 0 1 3 3' fill='none' stroke='%23f5b82e' stroke-width='2'/></svg>">"""


def is_same_origin(host: str, origin: str | None) -> bool:
    """Return True if a request comes from this server's own page or from the address bar."""
    return host_name(host) in _HOST_NAMES and origin in (None, f"http://{host}")


def rewrite_page(page: str, title: str, socket_url: str, restart_command: str = "") -> str:
    """Add a title, an icon and the WebSocket's URL to the page, and remove external stylesheets.

    The added script, `page.js`, sets the font size, shares the keyboard with the browser, and
    shows `restart_command` if the server stops.
    """
    page = page.replace(_PLACEHOLDER_SOCKET, socket_url).replace(PLACEHOLDER_URL, "")
    head = f"<head><title>{escape(title)}</title>{_HEAD}"
    page = _EXTERNAL_STYLES.sub("", page).replace("<head>", head, 1)
    script = files(__package__).joinpath("page.js").read_text(encoding="utf-8")
    element = f'<script data-restart-command="{escape(restart_command)}">{script}</script>'
    return page.replace("</body>", f"{element}</body>", 1)


def security_headers(host: str) -> dict[str, str]:
    """Return the HTTP headers that restrict what the page can load and where it can be embedded."""
    policy = (
        "default-src 'self'; style-src 'self' 'unsafe-inline'; script-src 'self' 'unsafe-inline'; "
        f"img-src 'self' data:; connect-src 'self' ws://{host}; frame-ancestors 'none'"
    )
    return {
        "Content-Security-Policy": policy,
        "X-Content-Type-Options": "nosniff",
        "Referrer-Policy": "no-referrer",
        "Cache-Control": "no-store",
    }
