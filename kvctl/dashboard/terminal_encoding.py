"""Support for terminals whose input or output is not UTF-8, which Textual assumes."""

import codecs
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from kvctl.dashboard.input_parser import InputParser
from kvctl.dashboard.pasting import PasteSplitter, hide_controls
from kvctl.terminal.display import UTF8, limited_encoding

_LEGACY_MOUSE_REPORT = re.compile(rb"\x1b\[M(?:...|(?P<incomplete>.{0,2}\Z))", re.DOTALL)
_NO_KITTY_PROTOCOL = {
    "KITTY_DISAMBIGUATE_ESCAPE_CODES": 0,
    "KITTY_REPORT_ALL_KEYS": 0,
    "KITTY_REPORT_ASSOCIATED_TEXT": 0,
}
"""The flags of the kitty keyboard protocol that Textual requests, all turned off.

In that protocol, Ctrl-S on a Russian layout is Ctrl with a Cyrillic letter, which Textual cannot
map back. Without the protocol, the terminal does that.
"""


class InputDecoder:
    """An incremental decoder for terminal input that replaces invalid bytes.

    It drops legacy mouse reports, whose coordinates are raw bytes that are not text.
    """

    def __init__(self, encoding: str) -> None:
        self._decoder = codecs.getincrementaldecoder(encoding)("replace")
        self._incomplete_report = b""
        self._pastes = PasteSplitter()

    def decode(self, data: bytes, final: bool = False) -> str:
        """Return the characters that `data` completes."""
        text = "".join(
            hide_controls(self._decoder.decode(part)) if is_pasted else self._decode_keys(part)
            for part, is_pasted in self._pastes.split(data)
        )
        return text + self._decoder.decode(b"", final) if final else text

    def _decode_keys(self, data: bytes) -> str:
        data, self._incomplete_report = self._incomplete_report + data, b""
        return self._decoder.decode(_LEGACY_MOUSE_REPORT.sub(self._drop_report, data))

    def _drop_report(self, report: re.Match[bytes]) -> bytes:
        if report["incomplete"] is not None:
            self._incomplete_report = report[0]
        return b""


@contextmanager
def use_terminal_encoding() -> Iterator[None]:
    """Make Textual read the terminal's encoding, and survive any input."""
    from textual.drivers import linux_driver  # noqa: PLC0415 - not in a browser

    encoding = limited_encoding(sys.__stderr__)
    # The driver offers no hooks for its strict UTF-8 decoder, its parser or the keyboard protocol.
    replacements = {
        "getincrementaldecoder": lambda _: partial(InputDecoder, encoding or UTF8),
        "XTermParser": InputParser,
        **_NO_KITTY_PROTOCOL,
    }
    names = vars(linux_driver)
    originals = {name: names[name] for name in replacements}
    names.update(replacements)
    try:
        yield
    finally:
        names.update(originals)
