"""Tests that the bundled lab examples demonstrate their topics and render as diagrams."""

import re
from functools import cache

import pytest

from kvctl.extensions.lab.examples import EXAMPLES, example_summary, example_text
from kvctl.extensions.lab.steps.mermaid_export import draw
from kvctl.extensions.lab.steps.script import parse_script
from kvctl.extensions.lab.steps.session import Run

EXPECTED_SUMMARIES = {
    "gossip": "n1 received newer heartbeats for n2 and n3",
    "hint": "n2 stored cart = apples; n2 sent n4 an acknowledgment of the hinted write",
    "intro": "n3 replied to the client: apples (read from n3 and n2)",
    "join": "n4 stored 14 keys",
    "merkle": "repaired 1 key with n3",
    "paxos": "n3 replied to ben: OK (revision 2, stored on n3 and n2)",
    "quorum": "2 required responses; n3 replied to the client: apples (read from n3 and n1)",
    "siblings": "n3 stored cart = milk | bread",
    "suspicion": "n2 received newer heartbeats for n1; n2 marked n3 down",
    "truncation": "n1 stored cart = v8 (6 vector clock entries)",
}
"""For each example, text that the summary of some step must contain."""


@cache
def example_run(name: str) -> Run:
    """Run an example to its end. The result is shared by all tests in this file."""
    return parse_script(example_text(name), name).run_to_end()


def test_every_example_has_an_expected_summary() -> None:
    assert {*EXAMPLES} == EXPECTED_SUMMARIES.keys()


@pytest.mark.parametrize("name", EXAMPLES)
def test_example_demonstrates_its_topic(name: str) -> None:
    summaries = [step.summary for step in example_run(name).history]
    assert any(EXPECTED_SUMMARIES[name] in summary for summary in summaries), summaries
    assert example_summary(name).endswith(".")
    assert parse_script(example_text(name)).notes[1], "the narration starts at the first step"


@pytest.mark.parametrize("name", EXAMPLES)
def test_diagram_shows_the_messages_of_the_run(name: str) -> None:
    first, *lines = draw(example_run(name)).splitlines()
    assert first == "sequenceDiagram"
    assert any(arrow in line for line in lines for arrow in ("->>", "-x"))
    assert all(len(line) < 700 for line in lines)
    assert not [line for line in lines if "..." in line], "no sentence is cut off"
    assert not [line for line in lines if re.search("= (no )?previous value", line)], (
        "an answer is no value"
    )
    assert all(line.endswith("(lost)") for line in lines if "-xp" in line)
