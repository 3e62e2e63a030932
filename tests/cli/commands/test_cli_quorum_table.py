"""Tests of the table of quorum settings that the fault commands print with `--dry-run`."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl_node.config import NodeSpec, QuorumConfig
from kvctl_node.topology.cluster_map import Phase
from tests.cli.cli_run import Command
from tests.support.faulty_store import faulty_store, plain_config
from tests.support.held_change import hold_change

pytestmark = pytest.mark.slow


def rows(kvctl: Command, command: str) -> dict[str, list[str]]:
    """Return the last three cells of each row, by its R, W and mode."""
    lines = [line.split("\t") for line in kvctl(*command.split(), "--dry-run").text.splitlines()]
    return {" ".join(cells[1:4]): cells[4:] for cells in lines if len(cells) > 1}


@pytest.mark.parametrize("verb", ["kill", "pause", "isolate", "partition"])
def test_each_command_compares_the_same_settings(kvctl: Command, home: Path, verb: str) -> None:
    with faulty_store(home, plain_config(3)):
        table = rows(kvctl, f"{verb} n1")
        shown = kvctl(verb, "n1", "--dry-run", terminal=True)
    assert list(table) == [
        f"{sizes} {mode}" for sizes in ("2 2", "1 1", "1 3", "3 1") for mode in ("sloppy", "strict")
    ]
    assert table["2 2 sloppy"] == ["100%", "100%", "no"]
    assert table["1 1 strict"] == ["100%", "100%", "possible: R+W <= N"]
    assert table["1 3 sloppy"] == ["100%", "0%", "no"]
    assert table["3 1 sloppy"] == ["0%", "100%", "no"]
    assert table["3 1 strict"] == ["0%", "0%", "no"]
    assert "STALE READS" in shown.text
    assert ("EACH SIDE" in shown.text) == (verb in ("isolate", "partition"))
    assert "read one, write all" in shown.text


@pytest.mark.parametrize(
    ("nodes", "command", "cost"),
    [
        (5, "kill n1 n2", "Without n1 and n2, 62% of keys can be read, and all can be written."),
        (3, "pause n1", "Without n1, all keys can be read and written."),
        (4, "kill --all", "Without n1,n2,n3,n4, no keys can be read or written."),
        (3, "isolate n1 --in", "With n1 unable to receive, all keys can be read and written."),
        (3, "partition n1", "With n1 cut off from the rest, all keys can be read and written."),
        (
            3,
            "partition n1 n2 n3",
            "With n1 cut off from n2 and n3, no keys can be read or written.",
        ),
    ],
)
def test_the_first_line_gives_the_cost_with_the_current_settings(
    kvctl: Command, home: Path, nodes: int, command: str, cost: str
) -> None:
    with faulty_store(home, plain_config(nodes)):
        assert kvctl(*command.split(), "--dry-run").stderr.splitlines()[0] == cost


def test_a_write_on_the_smaller_side_makes_reads_stale(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(5)) as store:
        table = rows(kvctl, "partition n1,n2 n3,n4,n5")
        current = kvctl("partition", "n1,n2", "--dry-run", "-o", "json").document["quorums"][0]
        store.inject("partition", "n1,n2")
        keys = [b"k%d" % number for number in range(10)]
        with store.connect() as client:
            for key in keys:
                client.put(key, b"new", via="n1")
            assert not all(client.get(key).values for key in keys)
    assert table["2 2 sloppy"] == ["100%", "100%", "possible: one-sided clients"]
    assert table["2 2 strict"] == ["100%", "100%", "no"]
    assert (current["stale"], current["stale_cause"]) == (True, "one_side")


def test_a_dry_run_refuses_to_pause_a_dead_node(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(3)) as store:
        store.inject("kill", "n1")
        refused = kvctl("pause", "n1", "--dry-run")
        assert "on top of the current faults" in kvctl("pause", "--all", "--dry-run").stderr
        assert kvctl("kill", "n1", "--dry-run").code == 0
    assert (refused.code, refused.text) == (2, "")
    assert "cannot pause n1: not running" in refused.stderr


def test_unusual_settings_get_a_row_of_their_own(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(3, quorum=QuorumConfig(3, 3, 2, "strict"))):
        lines = kvctl("kill", "n1", "--dry-run", "-o", "jsonl").lines
        assert kvctl("kill", "n9", "--dry-run").code == 2
        everyone = kvctl("kill", "--all", "--dry-run", "-o", "json").document["quorums"]
    names = [row["name"] for row in lines]
    assert names[::2] == ["current", "majority", "one", "fast-read", "fast-write"]
    assert (len(lines), lines[0]["r"], lines[0]["w"]) == (9, 3, 2)
    assert {(row["get"], row["put"]) for row in everyone} == {(0, 0)}


def test_quorums_that_add_up_to_n_do_not_overlap(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(3, quorum=QuorumConfig(3, 1, 2, "strict"))):
        table = rows(kvctl, "kill n1")
    assert (table["1 2 strict"][-1], table["2 2 strict"][-1]) == ("possible: R+W <= N", "no")


def test_the_faults_in_force_count(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(5)) as store:
        together, alone = rows(kvctl, "kill n1 n2"), rows(kvctl, "pause n2")
        store.inject("kill", "n1")
        assert rows(kvctl, "pause n2") == together != alone
    assert together["2 2 sloppy"][1:] == ["100%", "possible: fallback nodes"]


def test_writes_under_an_earlier_fault_can_be_missed(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(4)) as store:
        assert rows(kvctl, "kill n1 n2")["1 3 sloppy"][1:] == ["0%", "no"]
        store.inject("kill", "n1")
        assert rows(kvctl, "kill n2")["1 3 sloppy"][1:] == ["0%", "possible: fallback nodes"]


def test_last_resort_reads_succeed_but_can_be_stale(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(3, allow_stale=True)):
        table = rows(kvctl, "kill n1 n2")
    assert table["2 2 sloppy"] == ["100%", "0%", "possible: allow_stale"]
    assert table["2 2 strict"] == ["0%", "0%", "no"]


def test_linearizable_keys_have_no_alternatives(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(3, linearizable=("",))):
        assert rows(kvctl, "kill n1") == {"2 2 linearizable": ["100%", "100%", "no"]}


@pytest.mark.parametrize(
    ("level", "cells"),
    [("local", ["100%", "100%", "possible: in another DC"]), ("each", ["100%", "0%", "no"])],
)
def test_the_current_row_uses_the_clusters_level(
    kvctl: Command, home: Path, level: str, cells: list[str]
) -> None:
    nodes = (NodeSpec("n1", dc="a"), NodeSpec("n2", dc="b"))
    config = plain_config(2, replicas={"a": 1, "b": 1}, quorum=QuorumConfig(2, 2, 2), level=level)
    with faulty_store(home, replace(config, nodes=nodes)):
        table = rows(kvctl, "kill @b")
        assert "--level quorum" in kvctl("kill", "@b", "--dry-run").stderr
    assert table[f"local {level} sloppy"] == cells
    assert table["2 2 sloppy"] == ["0%", "0%", "no"]


@pytest.mark.parametrize(("nodes", "may_give_up"), [(6, False), (7, True)])
def test_a_note_says_if_a_client_may_not_find_a_side(
    kvctl: Command, home: Path, nodes: int, may_give_up: bool
) -> None:
    with faulty_store(home, plain_config(nodes)):
        assert ("can fail" in kvctl("partition", "n1,n2", "--dry-run").stderr) == may_give_up


def test_a_full_disk_makes_the_shares_upper_bounds_only_in_a_partition(
    kvctl: Command, home: Path
) -> None:
    with faulty_store(home, plain_config(4)) as store:
        assert "upper bound" not in kvctl("partition", "n1,n4", "--dry-run").stderr
        store.inject("disk", "n2", "--full")
        assert "upper bound" not in kvctl("kill", "n1", "--dry-run").stderr
        assert "upper bound" in kvctl("partition", "n1,n4", "--dry-run").stderr


def test_the_shares_are_upper_bounds_while_ranges_move(kvctl: Command, home: Path) -> None:
    with faulty_store(home, plain_config(4)) as store:
        hold_change(store.nodes, Phase.PENDING, remove=["n4"])
        assert "upper bound because token ranges" in kvctl("kill", "n1", "--dry-run").stderr
