"""Which browsers the dashboard's server answers, and what its page may do.

The server has no login, and browsers let any page open a websocket to this machine. So:

* it binds only to 127.0.0.1;
* it answers a request only if the Host is its own (against DNS rebinding), and the Origin, if there
  is one, is its own page;
* the page may load nothing from other servers, not even fonts, and no other page may frame it.
"""

from __future__ import annotations

import re
from html import escape

HOST = "127.0.0.1"
_OUTSIDE_STYLES = re.compile(r'<link\s[^>]*href="https?://(?!127\.0\.0\.1)[^>]*>', re.DOTALL)
_HEAD = """
<meta name="viewport" content="width=device-width, initial-scale=1">
<link rel="icon" href="data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 8 8'>
<circle cx='4' cy='4' r='3' fill='none' stroke='%234e9bff' stroke-width='2'/>
<path d='M4 1a3 3 0 0 1 3 3' fill='none' stroke='%23f5b82e' stroke-width='2'/></svg>">"""
_FIT = """<script>
const shown = document.getElementById("terminal").dataset;
shown.fontSize = Math.min(shown.fontSize, Math.floor(innerWidth / 48));  // 80 letters of 0.6 em
</script>"""


def is_own_request(host: str, origin: str | None, port: int) -> bool:
    """Whether a request comes from a page of this server, or from the address bar."""
    hosts = {f"{HOST}:{port}", f"localhost:{port}"}
    return host in hosts and (origin is None or origin in {f"http://{one}" for one in hosts})


def own_page(page: str, title: str) -> str:
    """The page with a title and an icon, and without resources of other servers.

    On a narrow screen, such as a phone's, the font is small enough for 80 columns.
    """
    head = f"<head><title>{escape(title)}</title>{_HEAD}"
    page = _OUTSIDE_STYLES.sub("", page).replace("<head>", head, 1)
    return page.replace("</body>", f"{_FIT}</body>", 1)


def headers_for(port: int) -> dict[str, str]:
    """The HTTP headers that restrict the page."""
    own = f"http://{HOST}:{port} http://localhost:{port}"
    policy = (
        f"default-src {own}; style-src {own} 'unsafe-inline'; script-src {own} 'unsafe-inline'; "
        f"img-src {own} data:; connect-src {own} ws://{HOST}:{port} ws://localhost:{port}; "
        "frame-ancestors 'none'"
    )
    return {
        "Content-Security-Policy": policy,
        "X-Content-Type-Options": "nosniff",
        "Referrer-Policy": "no-referrer",
        "Cache-Control": "no-store",
    }
