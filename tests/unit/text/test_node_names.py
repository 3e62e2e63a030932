"""Tests for sorting and formatting node names."""

from kvctl.text.node_names import format_names, natural_order


def test_numeric_suffixes_sort_numerically() -> None:
    assert sorted(["n10", "b", "n9", "n1", "a2"], key=natural_order) == [
        "a2",
        "b",
        "n1",
        "n9",
        "n10",
    ]


def test_long_runs_of_names_are_collapsed_into_ranges() -> None:
    assert format_names(["n3", "n2", "n1"]) == "n1,n2,n3"
    many = [f"n{number}" for number in range(1, 31) if number not in (7, 10)]
    assert format_names(many) == "n1..n6,n8,n9,n11..n30"
    assert format_names(["left", "right", *many[:6]]) == "left,n1..n6,right"
