"""Tests for the places at which a narrated step is split, and at which a table is wrapped."""

import pytest

from kvctl.dashboard.model.narration_screens import fit_table, split_into_screens


@pytest.mark.parametrize(
    ("text", "commands", "height", "screens"),
    [
        ("T", [("A", "12"), ("B", "3")], 6, "TA12B3"),
        ("T", [("A", "12"), ("B", "34")], 6, "TA12 TB34"),
        ("T", [("A", "12345")], 5, "TA123 TA45"),
        ("TU", [("A", "12345")], 5, "TU A1234 A5"),
        ("T", [("AB", "12345")], 5, "TAB12 T345"),
        ("TU", [], 1, "T U"),
    ],
)
def test_each_screen_repeats_the_text_and_the_command_if_they_leave_room(
    text: str, commands: list[tuple[str, str]], height: int, screens: str
) -> None:
    assert list(map("".join, split_into_screens(text, commands, height))) == screens.split()


def test_a_wrapped_cell_keeps_hyphenated_words_whole_and_has_at_most_four_lines() -> None:
    rows = ["f1  " + " ".join(f"node-{name}" for name in "abcdefghijkl"), "f2"]
    assert fit_table(rows, 23) == [
        "f1  node-a node-b",
        "    node-c node-d",
        "    node-e node-f",
        "    node-g node-h ...",
        "f2",
    ]
    assert fit_table(rows, 20) != rows == fit_table(rows, 19)
