"""The shipped runs show what they say, and can be drawn."""

from __future__ import annotations

from functools import cache

import pytest

from kvctl.lab.examples import EXAMPLES, example_text, summary_of
from kvctl.lab.steps.diagram import draw
from kvctl.lab.steps.run import Run
from kvctl.lab.steps.script import read_script

SHOWN = {
    "gossip": "n1 has newer heartbeats of n2 and n3.",
    "hint": "n2 stores cart = apples, and tells n4 that it has it now.",
    "join": "n4 stores 14 keys",
    "merkle": "merged 1 key with n3",
    "quorum": "n3 has 2 of 2 answers needed, and answers the client: apples, from n3 and n1.",
    "siblings": "n3 stores cart = milk | bread",
    "suspicion": "n2 has newer heartbeats of n1, and considers n3 down.",
    "truncation": "v8, with 6 entries in its version vector, shortened the version vector of cart",
}
"""What some step of each has to say."""


@cache
def played(name: str) -> Run:
    """Once for all tests here."""
    return read_script(example_text(name), name).played()


def test_each_part_of_the_store_has_its_run() -> None:
    assert {*EXAMPLES} == SHOWN.keys()


@pytest.mark.parametrize("name", EXAMPLES)
def test_a_run_shows_its_part_of_the_store(name: str) -> None:
    said = [taken.said for taken in played(name).taken]
    assert any(SHOWN[name] in one for one in said), said
    assert summary_of(name).endswith(".")


@pytest.mark.parametrize("name", EXAMPLES)
def test_a_diagram_has_the_messages_of_its_run(name: str) -> None:
    first, *lines = draw(played(name)).splitlines()
    assert first == "sequenceDiagram"
    assert any(arrow in line for line in lines for arrow in ("->>", "-x"))
    assert all(len(line) < 700 for line in lines)
    assert not [line for line in lines if "..." in line], "no sentence is cut off"
    assert not [line for line in lines if "= had" in line], "an answer is no value"
    assert all(line.endswith("(lost)") for line in lines if "-xp" in line)
