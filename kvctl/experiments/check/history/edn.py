r"""EDN, Clojure's notation for data, as far as histories use it.

    {:type :invoke, :f :write, :value [1 "a"], :time 41250000, :process 0}

It reads maps, vectors, lists, sets, strings, characters, numbers, keywords, symbols, nil, true and
false. It ignores tags and keeps the tagged value. A keyword becomes its name, and a set a sorted
tuple, because its elements are written in any order. It writes the same, and a `Keyword` as
`:name`. Source: github.com/edn-format/edn.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

from kvctl.experiments.check.history.operation import frozen_value

_TOKEN = re.compile(
    r"""[\s,]+ | ;[^\n]* | (?P<string>"(?:[^"\\]|\\.)*") | (?P<open>\#\{|[\[({]) | (?P<close>[\])}])
    | (?P<discard>\#_) | (?P<tag>\#[\w./*+!?$%&=<>:-]+)
    | (?P<atom>\\.[^\s,;"\[\](){}]* | [^\s,;"\[\](){}]+)""",
    re.VERBOSE | re.DOTALL,
)
_CLOSES = {"[": "]", "(": ")", "{": "}", "#{": "}"}
_CONSTANTS = {"nil": None, "true": True, "false": False}
_NUMBER = re.compile(r"[+-]?\d+(N|(\.\d*)?([eE][+-]?\d+)?M?)\Z")


class Keyword(str):
    """A string that is written as a keyword."""


class EdnError(ValueError):
    """The text is not EDN."""


def read_edn(text: str) -> Iterator[Any]:
    """All forms of a text, in order. Raises `EdnError`."""
    return _forms(_tokens(text), "")


def write_edn(value: Any) -> str:
    """Plain data as one form."""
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


def _tokens(text: str) -> Iterator[tuple[str, str]]:
    position = 0
    while position < len(text):
        match = _TOKEN.match(text, position)
        if match is None:
            line = text.count("\n", 0, position) + 1
            raise EdnError(f"unexpected {text[position : position + 20]!r} on line {line}")
        position = match.end()
        if match.lastgroup and match.lastgroup != "tag":
            yield match.lastgroup, match.group()


def _forms(tokens: Iterator[tuple[str, str]], closing: str) -> Iterator[Any]:
    """The forms up to a closing bracket; "": up to the end."""
    to_discard = 0
    for kind, token in tokens:
        if kind == "discard":
            to_discard += 1
            continue
        if kind == "close" and token == closing and not to_discard:
            return
        form = _form(kind, token, tokens)
        if to_discard:
            to_discard -= 1
        else:
            yield form
    if closing or to_discard:
        expected = repr(closing) if closing else "a form after #_"
        raise EdnError(f"unexpected end of file, expected {expected}")


def _form(kind: str, token: str, tokens: Iterator[tuple[str, str]]) -> Any:
    if kind == "open":
        return _collection(token, list(_forms(tokens, _CLOSES[token])))
    if kind == "close":
        raise EdnError(f"unmatched {token!r}")
    if kind == "string":
        # Half of a surrogate pair is not a character, and could not be encoded again.
        return json.loads(token, strict=False).encode("utf-8", "backslashreplace").decode()
    if token in _CONSTANTS:
        return _CONSTANTS[token]
    if _NUMBER.match(token):
        digits = token.rstrip("NM")
        return int(digits) if digits.lstrip("+-").isdigit() else float(digits)
    return token.removeprefix(":")


def _collection(opening: str, found: list[Any]) -> Any:
    if opening == "#{":
        return tuple(sorted(found, key=lambda one: repr(frozen_value(one))))
    if opening != "{":
        return found
    if len(found) % 2:
        raise EdnError("a map has a key without a value")
    return {_key(key): value for key, value in zip(found[::2], found[1::2], strict=True)}


def _key(key: Any) -> str | int | float:
    """A key that JSON allows: others become text."""
    return key if isinstance(key, str | float) or type(key) is int else write_edn(key)
