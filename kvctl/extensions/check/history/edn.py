"""A reader and writer for the subset of EDN, Clojure's data notation, that histories use.

    {:type :invoke, :f :write, :value [1 "a"], :time 41250000, :process 0}

The reader supports maps, vectors, lists, sets, strings, characters, numbers, keywords, symbols,
nil, true and false. It drops tags and keeps the tagged value. A keyword becomes a string, and a set
becomes a sorted tuple because its elements can appear in any order. The writer handles the same
types, and writes a `Keyword` as `:name`. Source: github.com/edn-format/edn.
"""

import json
import re
from collections.abc import Iterator
from typing import Any

from kvctl.extensions.check.history.operation import freeze_value

_TOKEN = re.compile(
    r"""[\s,]+ | ;[^\n]* | (?P<string>"(?:[^"\\]|\\.)*") | (?P<open>\#\{|[\[({]) | (?P<close>[\])}])
    | (?P<discard>\#_) | (?P<tag>\#[\w./*+!?$%&=<>:-]+)
    | (?P<atom>\\.[^\s,;"\[\](){}]* | [^\s,;"\[\](){}]+) | (?P<unclosed>")""",
    re.VERBOSE | re.DOTALL,
)
_CLOSES = {"[": "]", "(": ")", "{": "}", "#{": "}"}
_CONSTANTS = {"nil": None, "true": True, "false": False}
_NUMBER = re.compile(r"[+-]?\d+(N|(\.\d*)?([eE][+-]?\d+)?M?)\Z")


class Keyword(str):
    """A string that is written as a keyword."""


class EdnError(ValueError):
    """The text is not valid EDN."""

    def __init__(self, message: str, *, is_truncated: bool = False) -> None:
        super().__init__(message)
        self.is_truncated = is_truncated
        """True if the text ends in the middle of a form."""
        self.line = 0
        """The line on which the invalid entry starts."""


Token = tuple[str, str, int]
"""The kind of a token, its text and its offset."""


def read_edn_entries(text: str) -> Iterator[tuple[int, Any]]:
    """Yield each top-level form with the line on which it starts. Raise `EdnError`.

    A top-level vector or list is replaced by its elements, and may be left unclosed.
    """
    tokens = _tokenize(text)
    closing = ""
    line, counted, to_discard = 1, 0, 0
    for kind, token, offset in tokens:
        line += text.count("\n", counted, offset)
        counted = offset
        if kind == "discard":
            to_discard += 1
        elif token in ("[", "(") and not closing and not to_discard:
            closing = _CLOSES[token]
        elif token == closing and not to_discard:
            closing = ""
        else:
            form = _read_entry(kind, token, tokens, line)
            if to_discard:
                to_discard -= 1
            else:
                yield line, form


def _read_entry(kind: str, token: str, tokens: Iterator[Token], line: int) -> Any:
    try:
        return _read_form(kind, token, tokens)
    except EdnError as error:
        failure = error
    except RecursionError:
        failure = EdnError("the entry is nested too deeply")
    except ValueError as error:  # An escape sequence is invalid, or a number is too long.
        failure = EdnError(getattr(error, "msg", str(error)))
    failure.line = line
    raise failure


def write_edn(value: Any) -> str:
    """Serialize plain data as one EDN form."""
    if value is None:
        return "nil"
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, Keyword):
        return f":{value}"
    if isinstance(value, str):
        return json.dumps(value, ensure_ascii=False)
    if isinstance(value, dict):
        return "{" + ", ".join(f"{write_edn(k)} {write_edn(v)}" for k, v in value.items()) + "}"
    if isinstance(value, set | frozenset):
        return "#{" + " ".join(sorted(map(write_edn, value))) + "}"
    if isinstance(value, list | tuple):
        return "[" + " ".join(map(write_edn, value)) + "]"
    return repr(value)


def _tokenize(text: str) -> Iterator[Token]:
    for match in _TOKEN.finditer(text):
        if match.lastgroup and match.lastgroup != "tag":
            yield match.lastgroup, match.group(), match.start()


def _read_forms(tokens: Iterator[Token], closing: str) -> Iterator[Any]:
    """Yield the forms up to a closing bracket."""
    to_discard = 0
    for kind, token, _ in tokens:
        if kind == "discard":
            to_discard += 1
            continue
        if kind == "close" and token == closing and not to_discard:
            return
        form = _read_form(kind, token, tokens)
        if to_discard:
            to_discard -= 1
        else:
            yield form
    raise EdnError(f"unexpected end of input, expected {closing!r}", is_truncated=True)


def _read_form(kind: str, token: str, tokens: Iterator[Token]) -> Any:
    if kind == "open":
        return _build_collection(token, list(_read_forms(tokens, _CLOSES[token])))
    if kind == "close":
        raise EdnError(f"unmatched {token!r}")
    if kind == "unclosed":
        raise EdnError("unterminated string", is_truncated=True)
    if kind == "string":
        # Half of a surrogate pair is not a character, and could not be encoded again.
        return json.loads(token, strict=False).encode("utf-8", "backslashreplace").decode()
    if token in _CONSTANTS:
        return _CONSTANTS[token]
    if _NUMBER.match(token):
        digits = token.rstrip("NM")
        return int(digits) if digits.lstrip("+-").isdigit() else float(digits)
    return token.removeprefix(":")


def _build_collection(opening: str, items: list[Any]) -> Any:
    if opening == "#{":
        return tuple(sorted(items, key=lambda item: repr(freeze_value(item))))
    if opening != "{":
        return items
    if len(items) % 2:
        raise EdnError("a map has a key without a value")
    return {_to_json_key(key): value for key, value in zip(items[::2], items[1::2], strict=True)}


def _to_json_key(key: Any) -> str | int | float:
    """Return `key` if it is a string or a number, and its EDN text otherwise."""
    return key if isinstance(key, str | float) or type(key) is int else write_edn(key)
