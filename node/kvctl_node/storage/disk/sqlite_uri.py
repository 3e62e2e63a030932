"""The URI with which SQLite opens a file in a special mode."""

import os
from pathlib import Path
from urllib.parse import quote_from_bytes


def sqlite_uri(path: Path, query: str) -> str:
    """Return the `file:` URI of a path, followed by a query such as `mode=ro`.

    `Path.as_uri` imports `urllib.request` on its first call, which would stall a node's event loop
    for tens of milliseconds when it opens its first SSTable.
    """
    return f"file://{quote_from_bytes(os.fsencode(path.absolute()))}?{query}"
