"""Support for terminals whose input or output is not UTF-8, which Textual assumes."""

import codecs
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from kvctl.dashboard.pasting import PasteSplitter, hide_controls
from kvctl.terminal.display import UTF8, limited_encoding

_LEGACY_MOUSE_REPORT = re.compile(rb"\x1b\[M(?:...|(?P<incomplete>.{0,2}\Z))", re.DOTALL)
_COMPOSED_TEXT = re.compile(r"(?P<key>\x1b\[[\d:]*;[\d:]*;)(?P<code_points>\d+(?::\d+)+)u")
"""A key event of the Kitty keyboard protocol that carries several characters."""
_INCOMPLETE_KEY = re.compile(r"\x1b\[\d[\d:;]*\Z")


class InputDecoder:
    """An incremental decoder for terminal input that replaces invalid bytes.

    It drops legacy mouse reports, whose coordinates are raw bytes that are not text.

    It also splits a Kitty key event with several characters, as an input method produces, into one
    event per character. Textual would take an escape sequence of over 32 characters for typed text.
    """

    def __init__(self, encoding: str) -> None:
        self._decoder = codecs.getincrementaldecoder(encoding)("replace")
        self._incomplete_report = b""
        self._incomplete_key = ""
        self._pastes = PasteSplitter()

    def decode(self, data: bytes, final: bool = False) -> str:
        """Return the characters that `data` completes."""
        text = "".join(
            hide_controls(self._decoder.decode(part)) if is_pasted else self._decode_keys(part)
            for part, is_pasted in self._pastes.split(data)
        )
        return text + self._incomplete_key + self._decoder.decode(b"", final) if final else text

    def _decode_keys(self, data: bytes) -> str:
        data, self._incomplete_report = self._incomplete_report + data, b""
        decoded = self._decoder.decode(_LEGACY_MOUSE_REPORT.sub(self._drop_report, data))
        text = self._incomplete_key + decoded
        self._incomplete_key = ""
        if incomplete := _INCOMPLETE_KEY.search(text):
            self._incomplete_key = incomplete[0]  # The next call continues this escape sequence.
            text = text[: incomplete.start()]
        return _COMPOSED_TEXT.sub(_split_key_event, text)

    def _drop_report(self, report: re.Match[bytes]) -> bytes:
        if report["incomplete"] is not None:
            self._incomplete_report = report[0]
        return b""


def _split_key_event(event: re.Match[str]) -> str:
    return "".join(f"{event['key']}{point}u" for point in event["code_points"].split(":"))


@contextmanager
def use_terminal_encoding() -> Iterator[None]:
    """Make Textual read the terminal's encoding, and survive any input."""
    from textual.drivers import linux_driver  # noqa: PLC0415 - not in a browser

    encoding = limited_encoding(sys.__stderr__)
    # The driver's input thread creates a strict UTF-8 decoder, and offers no hook to replace it.
    names = vars(linux_driver)
    names["getincrementaldecoder"] = lambda _: partial(InputDecoder, encoding or UTF8)
    try:
        yield
    finally:
        names["getincrementaldecoder"] = codecs.getincrementaldecoder
