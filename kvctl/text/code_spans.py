"""Protection of inline code from the word wrapping of Rich and Typer.

Neither library can keep a span on one line, and Rich even breaks at a no-break space. The
characters at which they break are therefore replaced with private-use characters of the same width
until the text has been wrapped.
"""

import re

_BREAKS = " -"
_PLACEHOLDERS = "\ue000\ue001"
_CODE_SPAN = re.compile(r"`[^`]+`")
_PUNCTUATION_WIDTH = len("().")
"""Room for the punctuation that wraps together with a span."""


def protect_code(code: str, width: int) -> str:
    """Return code as one unbreakable word, or unchanged if it cannot fit in `width` columns."""
    if len(code) + _PUNCTUATION_WIDTH > width:
        return code
    return code.replace("\n", " ").translate(str.maketrans(_BREAKS, _PLACEHOLDERS))


def protect_code_spans(text: str, width: int) -> str:
    """Apply `protect_code` to each span in backticks."""
    return _CODE_SPAN.sub(lambda span: protect_code(span[0], width), text)


def restore_code(wrapped: str) -> str:
    """Put back the characters that `protect_code` replaced."""
    return wrapped.translate(str.maketrans(_PLACEHOLDERS, _BREAKS))
