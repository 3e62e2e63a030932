"""Tests for the arguments and output of the fault injection commands."""

import re
from unittest.mock import Mock

import pytest

from kvctl.cluster.faults.injection import Network
from kvctl.engine.faults import FaultOptions, Healed, Injected
from kvctl.engine.link_selectors import LinkSelector
from kvctl.paths import cluster_directory
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.runtime.curve_keys import create_keys
from tests.cli.cli_run import Command

CUT = LinkFault(
    id="f3", kind="partition", links=(("n1", "n2"), ("n2", "n1"), ("n1", "n3")), drop=True, hits=7
)


pytestmark = pytest.mark.usefixtures("shop")


def test_faults_abbreviates_links_and_describes_effects(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    many = tuple(("n1", f"n{number}") for number in range(2, 12))
    slow = LinkFault(
        id="f1", kind="link", links=many, delay_ms=200, jitter_ms=50, loss=0.1, duplicate=0.05
    )
    monkeypatch.setattr(Network, "faults", lambda self: (slow,))
    _, _, links, effect, *_ = kvctl("faults").text.split("\t")
    assert links.endswith(" and 4 more")
    assert effect == "loses 10%, delays 200ms±50ms, doubles 5%"


@pytest.mark.parametrize("command", ["faults", "heal", "doctor"])
def test_a_fault_on_all_links_is_named_so(kvctl: Command, command: str) -> None:
    kvctl("link", "*<>*", "--delay", "60ms")
    outcome = kvctl(command)
    assert "all links" in outcome.text + outcome.stderr


@pytest.mark.parametrize("links", ["n1<>n2,n1<>n3,n2<>n3", "*<>*,client<>n1"])
def test_a_fault_on_fewer_or_other_links_lists_them(kvctl: Command, links: str) -> None:
    kvctl("link", links, "--delay", "60ms")
    assert "n1<>n2 n1<>n3" in kvctl("faults").text


def test_faults_are_listed_with_their_hits(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Network, "faults", lambda self: (CUT,))
    assert kvctl("faults").text == "f3\tpartition\tn1<>n2 n1>n3\tcut\t7\twhen healed\n"


def test_partition_prints_fault_id_and_reports_unresponsive_nodes(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    inject = Mock(return_value=Injected(CUT, ("n1",), ("n2",)))
    monkeypatch.setattr(Network, "inject", inject)
    outcome = kvctl("partition", "n1,n2", "n3,n4", "--for", "30s")
    sides = LinkSelector("partition", (("n1", "n2"), ("n3", "n4")))
    inject.assert_called_once_with(sides, FaultOptions(drop=True, for_s=30.0))
    assert (outcome.code, outcome.text) == (0, "f3\n")
    assert "no response from n2" in outcome.stderr
    assert "n5 can still reach all groups" in outcome.stderr
    assert "`kvctl wait noticed`" in outcome.stderr
    document = kvctl("partition", "n1,n2", "n3,n4,n5", "-o", "json").document
    assert (document["told"], document["later"]) == (["n1"], ["n2"])


@pytest.mark.parametrize(("option", "link"), [("--in", ["n2", "n1"]), ("--out", ["n1", "n2"])])
def test_isolate_cuts_the_requested_direction(kvctl: Command, option: str, link: list[str]) -> None:
    kvctl("isolate", "n1", option)
    [fault] = kvctl("faults", "-o", "json").document["faults"]
    assert link in fault["links"] and len(fault["links"]) == 4


def test_heal_reports_healed_faults_and_unresponsive_nodes(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Network, "heal", lambda self, fault_id: Healed((CUT,), ("n4",)))
    outcome = kvctl("heal", "-o", "json")
    assert outcome.code == 0
    assert [fault["id"] for fault in outcome.document["healed"]] == ["f3"]
    assert outcome.document["later"] == ["n4"]
    assert "no response from n4" in outcome.stderr


def test_faults_can_be_injected_and_healed_on_a_stopped_cluster(kvctl: Command) -> None:
    assert kvctl("link", "n1>n2", "--delay", "20ms", "--for", "1h").text == "f1\n"
    assert kvctl("isolate", "n3").text == "f2\n"
    listed = kvctl("faults", "-o", "json").document["faults"]
    assert [(fault["id"], len(fault["links"]), fault["delay_ms"]) for fault in listed] == [
        ("f1", 1, 20),
        ("f2", 8, 0),
    ]
    assert listed[0]["expires_ms"] is not None
    assert kvctl("heal", "f2").text == "f2\tisolate\t0\tn1<>n3 n2<>n3 n3<>n4 n3<>n5\tcut\n"
    assert kvctl("heal").text == "f1\tlink\t0\tn1>n2\tdelays 20ms\n"
    assert kvctl("faults", "-o", "json").document == {"faults": []}
    assert kvctl("isolate", "n3").text == "f3\n", "fault IDs must not be reused"


@pytest.mark.parametrize("output", ["table", "json"])
def test_no_command_describes_a_hidden_fault_until_it_is_revealed(
    kvctl: Command, output: str
) -> None:
    def mentions(*lines: str) -> list[bool]:
        results = (kvctl(*line.split(), "-o", output) for line in lines)
        return [bool(re.search(r"\b7777(ms)?\b", item.text + item.stderr)) for item in results]

    readers = ("status", "faults", "events", "timeline")
    assert not any(mentions("disk n2 --delay 7777ms --hidden", *readers))
    assert all(mentions("faults --reveal", *readers))


def test_heal_prints_what_a_hidden_fault_was(kvctl: Command) -> None:
    assert kvctl("disk", "n2", "--delay", "700ms", "--hidden").text == "f1\n"
    assert kvctl("heal").text == "f1\tdisk\t0\tn2\tdelays commits 700ms\n"


def test_wait_reports_a_stopped_cluster_immediately(kvctl: Command) -> None:
    create_keys(cluster_directory("shop").keys, ["n1", "n2", "n3", "n4", "n5"])
    outcome = kvctl("wait", "ready", "--timeout", "1ms")
    assert outcome.code == 124
    first, _, hint = outcome.stderr.splitlines()
    assert first == "waiting for cluster 'shop', which is not running; run `kvctl up` to start it"
    assert hint.startswith("hint: ")


@pytest.mark.parametrize(
    "arguments",
    [("gossip",), ("hints",), ("handoff",), ("repair",), ("get", "k"), ("node", "changes")],
)
def test_commands_that_query_nodes_exit_with_code_5_if_none_responds(
    kvctl: Command, arguments: tuple[str, ...]
) -> None:
    create_keys(cluster_directory("shop").keys, ["n1", "n2", "n3", "n4", "n5"])
    outcome = kvctl(*arguments)
    assert outcome.code == 5
    assert outcome.stderr.startswith("error: cluster 'shop' is not running\n")


@pytest.mark.ci
def test_a_stopped_cluster_has_no_quorum(kvctl: Command) -> None:
    create_keys(cluster_directory("shop").keys, ["n1", "n2", "n3", "n4", "n5"])
    assert (kvctl("status").code, kvctl("status", "--check-quorum").code) == (0, 1)
