"""A test that operates the dashboard with the mouse alone, in a real terminal on real nodes."""

import re
from collections.abc import Callable

import pytest

from kvctl.api import Cluster
from tests.dashboard.end_to_end.terminal import Terminal

RIGHT = 2


def play_story(terminal: Terminal, cluster: Cluster, look: Callable[[str], None]) -> None:
    """Click through every main action. `look` is called with a name for each notable screen."""

    def see(name: str, *texts: str) -> None:
        terminal.until(lambda screen: all(text in screen for text in texts))
        look(name)

    def choose(item: str) -> None:
        terminal.click("■ n2", button=RIGHT)
        see("menu", item)
        terminal.click(item)

    see("start", "nodes are up")
    choose("C    create a conflict")
    terminal.click("press 3 to see the siblings")
    terminal.click("eggs  ")
    see("conflict", "t keep", "milk\\neggs")
    terminal.click("t keep")
    see("keep", "y confirm")
    terminal.click("Confirm")
    see("resolved", "no keys have siblings")
    with cluster.client() as client:
        assert client.get("example:cart1").value == b"milk\neggs"

    terminal.click("1:overview")
    choose("K    kill n2")
    see("killed", "n2 is down", "killed by")
    terminal.click("R start")
    see("started", "started n2", "nodes are up")

    terminal.click("X partition")
    see("partition-dialog", "Side A", "Side B")
    terminal.click("c clear")
    see("partition-cleared", "no links would be cut")
    terminal.click("● n2")
    terminal.click("● n3")
    # The preview grows in a later frame, which moves the line of keys.
    terminal.until(re.compile(r"B: n2,n3 .*\n.*Requests can be slow.*\n.*enter apply").search)
    see("partition-moved", " n2,n3 ")
    terminal.click("enter apply")
    terminal.until(lambda screen: "y confirm" in screen or "partitioned the network" in screen)
    if "y confirm" in terminal.text:
        terminal.click("Confirm")
    see("partitioned", "side B", "partition  A: ")
    terminal.click("H heal")
    see("healed", "healed 1 fault", "nodes are up")

    choose("F    repair n2")
    see("repaired", "repair of n2", "converged")
    assert not cluster.faults()


@pytest.mark.long
def test_the_main_actions_need_no_keyboard() -> None:
    with Cluster(nodes=3) as cluster:
        environment = {"KVCTL_HOME": str(cluster.home), "KVCTL_CLUSTER": cluster.name}
        with Terminal(["dashboard"], columns=80, rows=24, environment=environment) as terminal:
            play_story(terminal, cluster, lambda _: None)
