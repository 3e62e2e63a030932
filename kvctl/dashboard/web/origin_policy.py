"""The web dashboard's access rules and content security policy.

The server has no authentication, and browsers allow any page to open a WebSocket to localhost. To
compensate:

* The server binds only to 127.0.0.1.
* It accepts a request only if the Host header names the server, which prevents DNS rebinding, and
  the Origin header, if present, is the server's own.
* The page may not load anything from other servers, even fonts, and other pages may not frame it.
"""

from __future__ import annotations

import re
from html import escape

HOST = "127.0.0.1"
_EXTERNAL_STYLES = re.compile(r'<link\s[^>]*href="https?://(?!127\.0\.0\.1)[^>]*>', re.DOTALL)
_HEAD = """
<meta name="viewport" content="width=device-width, initial-scale=1">
<link rel="icon" href="data:image/svg+xml,<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 8 8'>
<circle cx='4' cy='4' r='3' fill='none' stroke='%234e9bff' stroke-width='2'/>
<path d='M4 1a3 3 0 0 1 3 3' fill='none' stroke='%23f5b82e' stroke-width='2'/></svg>">"""
_FIT_FONT_SCRIPT = """<script>
const shown = document.getElementById("terminal").dataset;
shown.fontSize = Math.min(shown.fontSize, Math.floor(innerWidth / 48));  // 80 letters of 0.6 em
</script>"""


def is_same_origin(host: str, origin: str | None, port: int) -> bool:
    """Return True if a request comes from this server's own page or from the address bar."""
    hosts = {f"{HOST}:{port}", f"localhost:{port}"}
    return host in hosts and (origin is None or origin in {f"http://{name}" for name in hosts})


def rewrite_page(page: str, title: str) -> str:
    """Add a title and an icon to the HTML page, and remove its external stylesheets.

    An added script shrinks the font so that 80 columns fit on a narrow screen, such as a phone's.
    """
    head = f"<head><title>{escape(title)}</title>{_HEAD}"
    page = _EXTERNAL_STYLES.sub("", page).replace("<head>", head, 1)
    return page.replace("</body>", f"{_FIT_FONT_SCRIPT}</body>", 1)


def security_headers(port: int) -> dict[str, str]:
    """Return the HTTP headers that restrict what the page can load and where it can be embedded."""
    origins = f"http://{HOST}:{port} http://localhost:{port}"
    policy = (
        f"default-src {origins}; style-src {origins} 'unsafe-inline'; "
        f"script-src {origins} 'unsafe-inline'; "
        f"img-src {origins} data:; connect-src {origins} ws://{HOST}:{port} ws://localhost:{port}; "
        "frame-ancestors 'none'"
    )
    return {
        "Content-Security-Policy": policy,
        "X-Content-Type-Options": "nosniff",
        "Referrer-Policy": "no-referrer",
        "Cache-Control": "no-store",
    }
