"""The topics of the manual, and the text of one."""

from __future__ import annotations

import re
from difflib import get_close_matches

from kvctl.output.text.manual_pages import exit_code_meaning, page_files, page_text
from kvctl_node.errors import InvalidRequestError

_FIRST_TOPICS = ("keys", "failures", "guarantees")
"""Those that explain the field; the others are for looking up."""
_ROW = re.compile(r"^\| (.+?) \| (.+?) \| (.+?) \|$", re.MULTILINE)
_TITLE = re.compile(r"# (.+)\n\n(.+)\n")
_EXIT_CODE = re.compile(r"(?:exit )?(?:code )?(\d+)")


def topics() -> dict[str, str]:
    """Name of each topic → the question that it answers, in the order of the names."""
    found = {}
    for name, file in page_files().items():
        title = _TITLE.match(file.read_text(encoding="utf-8"))
        assert title is not None, f"{name} must begin with a title and a one-line description"
        found[name] = title[2]
    return found


def topic_text(name: str) -> str:
    """A topic as Markdown. Raises `InvalidRequestError` if there is none of that name."""
    known = topics()
    if name not in known:
        begun = [topic for topic in known if topic.startswith(name.replace(" ", "-"))]
        close = begun or get_close_matches(name, known, n=1)
        speaking = [topic for topic in known if name.lower() in page_text(topic).lower()]
        if close:
            hint = f"did you mean {close[0]}?"
        elif speaking:
            hint = f"it is spoken of in {', '.join(speaking)}: kvctl help {speaking[-1]}."
        else:
            hint = f"there are {', '.join(known)}."
        raise InvalidRequestError(f"the manual has no topic {name!r}.", hint=hint)
    return page_text(name)


def word_text(name: str) -> str | None:
    """What a word of the field means, from the topic `words`, or an exit code; None if neither
    knows it."""
    code = _EXIT_CODE.fullmatch(name.lower())
    if code is not None:
        return _exit_code_text(code[1])
    asked = _singular(name)
    for words, meaning, command in _ROW.findall(page_text("glossary"))[2:]:
        names = [one.removesuffix("s") for one in words.split(", ")]
        if asked in map(_singular, [words, *names]):
            order = dict.fromkeys((*_FIRST_TOPICS, *topics()))
            spoken = re.compile(rf"\b({'|'.join(map(re.escape, names))})s?\b")
            more = [one for one in order if one != "glossary" and spoken.search(page_text(one))]
            told = {one: text for one in more if (text := _introduction(names, page_text(one)))}
            page, text = next(iter(told.items()), (more[0] if more else "", ""))
            see = f"\nMore of it: kvctl help {page}.\n" if page else ""
            return f"**{words}**: {meaning}.\n\n{text}    $ {command.strip('`')}\n{see}"
    return None


def _introduction(names: list[str], page: str) -> str:
    """The paragraph in which a page introduces one of these words, as *word*; "" without one."""
    introduced = re.compile(rf"(?<!\*)\*({'|'.join(map(re.escape, names))})s?\*(?!\*)")
    for paragraph in page.split("\n\n"):
        if introduced.search(" ".join(paragraph.split())) and not paragraph.startswith(" "):
            return re.sub(r":$", ".", paragraph) + "\n\n"
    return ""


def _exit_code_text(code: str) -> str | None:
    meaning = exit_code_meaning(code)
    if not meaning:
        return None
    return f"**exit code {code}**: {meaning}\n\nMore of it: kvctl help exit-codes.\n"


def _singular(word: str) -> str:
    return word.lower().removesuffix("s")
