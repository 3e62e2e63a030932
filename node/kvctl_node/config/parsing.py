"""Lenient decoding of JSON and TOML written by users or other programs.

Editors, spreadsheets and scripts write the same content in many ways. Unambiguous variations are
accepted: other Unicode encodings, any line endings, and integers written as `3.0` or `"3"`.

Call `read_json` or `read_toml` and catch `DECODE_ERRORS`, which covers bad syntax, a wrong
structure, binary input and excessive nesting. `describe_decode_error` turns any of these errors
into a message, and `suggestions` proposes corrections for misspelled names.

    try:
        document = read_json(data, decoder)
    except DECODE_ERRORS as error:
        raise ConfigError(f"cannot parse {path}: {describe_decode_error(error, data)}") from error

To read a stream of documents, use `kvctl.text.json_stream`.
"""

import codecs
import json
import re

import msgspec

DECODE_ERRORS = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""Errors that `normalize_text` and the msgspec decoders raise for unreadable input."""

DIGITS_MAX = 100
"""The length of the longest accepted number. `int` raises `ValueError` for thousands of digits,
and so does `str` for the result."""

# These patterns are compiled on first use, because every command imports this module.
_LINE = r"\(at line (\d+), column \d+\)$"
_LOOKALIKES = {"\u00a0": "a non-breaking space"} | dict.fromkeys("“”„‘’«»", "a typographic quote")
_FENCES = ("```", "~~~")
_FENCE_CAUSE = ": this is a Markdown code fence; delete the fence lines around the content"
_BARE_WORD = r"=\s*([A-Za-z][\w-]*)\s*(?:#.*)?$"
_BOOLEAN_WORDS = {"yes": "true", "on": "true", "no": "false", "off": "false"}
_BYTE = r"\(byte (\d+)\)$"
_INVALID = r"invalid character \(byte (\d+)\)$"
_TOML_STRING_OR_COMMENT = (
    rb'(?s)"""(?:[^"\\]++|\\.|"(?!""))*+"*|"(?:[^"\\\n]++|\\.)*+"?'
    rb"|'''(?:[^']++|'(?!''))*+'*|'[^'\n]*+'?|#[^\n]*+"
)
_KEY_DOTS_MAX = 32
_FILE_DOTS_MAX = 100_000
_ESCAPE = rb"(?s)\\(?:u([0-9a-fA-F]{4})|.)"


def is_integer(text: str) -> bool:
    """Return whether `text` is an unsigned decimal integer that is short enough to convert."""
    return text.isdecimal() and len(text) <= DIGITS_MAX


def normalize_text(data: bytes) -> bytes:
    """Convert text to UTF-8, with no byte order mark and with line endings that TOML accepts.

    Raises `UnicodeDecodeError` for invalid UTF-16 or UTF-32. UTF-8 is left for the caller to
    validate, because an invalid byte may affect only one record.
    """
    encoding = json.detect_encoding(data)
    if not encoding.startswith("utf-8"):
        data = data.decode(encoding).encode()
    if b"\n" not in data:
        data = data.replace(b"\r", b"\n")
    return data.removeprefix(codecs.BOM_UTF8)


def read_json[T](data: bytes, decoder: msgspec.json.Decoder[T]) -> T:
    """Decode JSON in any Unicode encoding. Raises one of `DECODE_ERRORS`."""
    return decoder.decode(normalize_text(data))


def read_toml[T](data: bytes, type: type[T]) -> T:
    """Decode TOML as `type`. Raises one of `DECODE_ERRORS`."""
    text = normalize_text(data)
    _check_toml_sizes(text)
    return msgspec.toml.decode(text, type=type, strict=False)


def blank_toml_strings(text: bytes) -> bytes:
    """Replace each string and comment with as many spaces, so that a search finds only syntax."""
    return re.sub(_TOML_STRING_OR_COMMENT, lambda match: b" " * len(match[0]), text)


def _check_toml_sizes(text: bytes) -> None:
    """Reject the keys and numbers that are too large for `tomllib`.

    `tomllib` stores every prefix of a dotted key, which can exhaust memory. It also converts
    integers with `int`, which has a limit of its own (see `DIGITS_MAX`).
    """
    syntax = re.sub(_TOML_STRING_OR_COMMENT, b"", text)
    if re.search(rb"[=\[,]\s*+[+-]?(?:0[xob]|[0-9])[0-9a-fA-F_]{%d}" % DIGITS_MAX, syntax):
        raise msgspec.DecodeError(f"a number has more than {DIGITS_MAX} digits")
    if syntax.count(b".") > _FILE_DOTS_MAX:
        raise msgspec.DecodeError("too many dotted keys")
    if re.search(rb"(?:\.[\w \t-]*+){%d}" % _KEY_DOTS_MAX, syntax):
        raise msgspec.DecodeError(f"a dotted key has more than {_KEY_DOTS_MAX} parts")


def json_error_line(error: BaseException, data: bytes) -> int | None:
    """Return the number of the line on which the JSON decoder found a syntax error, if any."""
    position = re.search(_BYTE, str(error))
    if position is None:
        return None
    before = data[: int(position[1])]
    # The decoder notices a trailing comma only at the bracket after it.
    return (before.rstrip() if "trailing comma" in str(error) else before).count(b"\n") + 1


def describe_decode_error(error: BaseException, data: bytes) -> str:
    """Return a human-readable clause that explains why decoding `data` raised `error`."""
    if isinstance(error, RecursionError):
        return "the input is nested too deeply"
    if isinstance(error, UnicodeDecodeError):
        return f"invalid {error.encoding.upper()} (byte {error.object[error.start]:#04x})"
    try:
        data.decode()
    except UnicodeDecodeError as wrong:  # Some msgspec versions omit the position.
        return f"invalid UTF-8 (byte {data[wrong.start]:#04x})"
    if has_lone_surrogate(data):
        return "a string contains an unpaired Unicode surrogate"
    if not data.strip():
        return "the input is empty"
    return f"{error}{_describe_error_location(str(error), data)}"


def _describe_error_location(message: str, data: bytes) -> str:
    """Return a suffix that shows the input at the position of a decoder error, or ""."""
    position = re.search(_INVALID, message)
    if position:
        excerpt = data[int(position[1]) :][:20].decode(errors="replace").splitlines()
        if excerpt and excerpt[0].startswith(_FENCES):
            return _FENCE_CAUSE
        if excerpt and (boolean := re.match(r"(True|False)\b", excerpt[0])):
            return _describe_bare_word(boolean[0])
        return f": {excerpt[0]!r}" if excerpt else ""
    line = re.search(_LINE, message)
    if line:
        lines = normalize_text(data).decode().splitlines()
        if lines[int(line[1]) - 1].lstrip().startswith(_FENCES):
            return _FENCE_CAUSE
        for character in lines[int(line[1]) - 1]:
            if character in _LOOKALIKES:
                return (
                    f": {character!r} is {_LOOKALIKES[character]}, probably pasted from a web page"
                )
        word = re.search(_BARE_WORD, lines[int(line[1]) - 1])
        if word and message.startswith("Invalid value"):
            return _describe_bare_word(word[1])
    return ""


def _describe_bare_word(word: str) -> str:
    """Return a suffix that shows how to write a value that was copied from `kvctl config get`."""
    if word.lower() in ("true", "false"):
        return f": write `{word.lower()}` instead of `{word}`; booleans in a file are lowercase"
    if boolean := _BOOLEAN_WORDS.get(word.lower()):
        return f": write `{boolean}` instead of `{word}` for a boolean; only a string needs quotes"
    return f': write `"{word}"` instead of `{word}`; strings in a file need quotes'


def has_lone_surrogate(data: bytes) -> bool:
    r"""Return whether JSON text has an unpaired surrogate escape, such as `\ud83d` alone.

    The decoder misreports an unpaired surrogate at the end of a string as truncated input.
    """
    high_ended_at = -1
    for escape in re.finditer(_ESCAPE, data):
        code = int(escape[1], 16) if escape[1] else 0
        is_low = 0xDC00 <= code <= 0xDFFF
        is_second = is_low and escape.start() == high_ended_at
        if (is_low or high_ended_at >= 0) and not is_second:
            return True
        high_ended_at = escape.end() if 0xD800 <= code <= 0xDBFF else -1
    return high_ended_at >= 0
