"""Tests of what the commands that read before they write leave on simulated nodes."""

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.api import Cluster
from kvctl.cli.app import find_command
from kvctl.cli.commands import delete_prefix
from kvctl.client import Client, GetResult
from kvctl.transfer.backup import write_backup
from kvctl_node.errors import InvalidRequestError, UnavailableError
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient, stored_object
from tests.cli.shown_lines import command_words
from tests.support.simulated_store import CONFIG, SimulatedStore


def test_deleting_a_prefix_keeps_a_write_that_follows_the_scan(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    for key in ("l1", "l2", "lock", "other"):
        simulated.client.put(key, "old")
    with simulated.racing("scan", lambda: simulated.client.put("l2", "later")):
        result = kvctl("del", "--prefix", "l", "-o", "json")
    assert result.code == 0
    assert result.document == {"matched": 3, "deleted": 3, "unknown": 0, "scan_complete": True}
    assert (simulated.stored_keys(), simulated.values("l2")) == (["l2", "other"], [b"later"])


@pytest.mark.parametrize(
    ("options", "kept"),
    [(("--value", "both"), [b"both"]), (("--pick", "n1:1"), [b"eggs"]), (("--pick", "n1:2"), [])],
)
def test_resolving_keeps_a_write_that_follows_the_read(
    kvctl: Command, simulated: SimulatedStore, options: tuple[str, str], kept: list[bytes]
) -> None:
    simulated.write_siblings("cart", b"eggs", None)
    with simulated.racing("get", lambda: simulated.write_siblings("cart", b"later")):
        assert kvctl("resolve", "cart", *options).code == 0
    assert simulated.values("cart") == [*kept, b"later"]


def test_resolve_stores_a_value_argument_unless_it_is_ambiguous(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    simulated.write_siblings("cart", b"eggs", b"milk")
    for ambiguous in (["n1:1"], ["n1:9"], ["-"], ["both", "--pick", "n1:1"], ["a", "--value", "b"]):
        assert kvctl("resolve", "cart", *ambiguous).code == 2
    assert simulated.values("cart") == [b"eggs", b"milk"]
    assert kvctl("resolve", "cart", "both").code == 0
    assert simulated.values("cart") == [b"both"]


def test_resolve_suggests_picking_the_version_that_a_value_argument_names(
    kvctl: Command, store: FakeClient
) -> None:
    store.objects["cart"] = stored_object(b"eggs", b"milk", actor="alpha#1")
    error = kvctl("resolve", "cart", "alpha:2", "--json").error
    assert error["code"] == 2 and "'alpha:2'" in error["message"]
    assert list(command_words(error["hint"])) == [["resolve", "cart", "--pick", "alpha:2"]]


@pytest.mark.parametrize(
    ("words", "problem", "advice"),
    [
        (["-"], "standard input", "pipe"),
        (["both", "--value", "b"], "--value", "xargs"),
        (["basket"], "'basket'", "xargs"),
    ],
)
def test_resolve_explains_why_it_rejects_a_value_argument(
    kvctl: Command, store: FakeClient, words: list[str], problem: str, advice: str
) -> None:
    store.objects["cart"] = store.objects["basket"] = stored_object(b"eggs", b"milk")
    error = kvctl("resolve", "cart", *words, "--json").error
    assert problem in error["message"] and advice in error["hint"]


def test_resolve_does_not_store_a_second_conflicting_key_as_the_value(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    for key in ("cart:1", "cart:2"):
        simulated.write_siblings(key, b"eggs", b"milk")
    outcome = kvctl("resolve", "cart:1", "cart:2")
    assert (outcome.code, simulated.values("cart:1")) == (2, [b"eggs", b"milk"])
    assert "kvctl resolve cart:1 --value=cart:2" in outcome.stderr
    assert kvctl("resolve", "cart:1", "--value=cart:2").code == 0
    assert simulated.values("cart:1") == [b"cart:2"]


@pytest.mark.parametrize("value", ["head", "sibling", "single", "long" * 1000], ids=len)
def test_resolve_stores_a_value_that_is_not_evidently_a_second_key(
    kvctl: Command, simulated: SimulatedStore, value: str
) -> None:
    simulated.write_siblings("head", b"sibling", b"other")
    simulated.write_siblings("sibling", b"eggs", b"milk")
    simulated.client.put("single", "eggs")
    assert kvctl("resolve", "head", value).code == 0
    assert simulated.values("head") == [value.encode()]


def test_resolve_looks_for_a_second_key_through_the_chosen_node(
    kvctl: Command, store: FakeClient
) -> None:
    store.objects["cart"] = stored_object(b"eggs", b"milk")
    store.failures["both"] = UnavailableError("no quorum")
    assert kvctl("resolve", "cart", "both", "--via", "n2").code == 0
    assert store.calls_to("get")[-1] == ("both", {"via": "n2", "repair": "none"})


def test_get_ends_a_value_with_one_newline_on_request(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    for key, value in {"a": "10", "echoed": "20\n", "empty": ""}.items():
        simulated.client.put(key, value)
    lines = [kvctl("get", key, "--newline").text for key in ("a", "echoed", "empty", "absent")]
    assert lines == ["10\n", "20\n", "\n", ""]
    assert kvctl("get", "a").text == "10"


def test_a_picked_version_keeps_its_expiry(kvctl: Command, simulated: SimulatedStore) -> None:
    simulated.client.put("cart", "eggs", via="n1", ttl_s=100)
    [picked] = simulated.client.get("cart").siblings
    simulated.write_siblings("cart", b"milk")
    assert kvctl("resolve", "cart", "--pick", "n1:1").code == 0
    [kept] = simulated.client.get("cart").siblings
    assert (kept.value, kept.expires_ms) == (b"eggs", picked.expires_ms)


def test_a_picked_counter_stays_a_counter(kvctl: Command, simulated: SimulatedStore) -> None:
    simulated.write_mixed_siblings("mixed", total=7, value=b"text")
    assert kvctl("resolve", "mixed", "--pick", "n1:1").code == 0
    assert kvctl("incr", "mixed").text == "8\n"


def test_updates_report_their_totals_and_changes(kvctl: Command, simulated: SimulatedStore) -> None:
    assert kvctl("incr", "hits", "41").text == "41\n"
    assert kvctl("incr", "hits", "-o", "json").document["total"] == 42
    assert kvctl("set", "add", "tags", "a", "b", "-o", "json").document["changed"] == 2
    assert kvctl("set", "rm", "tags", "a", "x", "-o", "json").document["changed"] == 1
    assert kvctl("get", "tags").text == "b\n"
    assert kvctl("get", "hits", "tags").text == "hits\t42\ntags\tb\n"


@pytest.mark.parametrize("line", ["put k v", "del k", "incr k", "get k"])
def test_explain_adds_to_the_json_document(
    kvctl: Command, simulated: SimulatedStore, line: str
) -> None:
    result = kvctl(*line.split(), "--explain", "-o", "json")
    assert result.document["key"] == "k"
    assert result.document["explanation"]


def test_delete_reports_whether_it_found_the_key(kvctl: Command, simulated: SimulatedStore) -> None:
    def is_reported_absent(*arguments: str) -> bool:
        return kvctl("del", *arguments, "-o", "json").document.get("found") is False

    for key in ("k", "lock"):
        simulated.client.put(key, "v")
        assert (is_reported_absent(key), is_reported_absent(key)) == (False, True)
    assert is_reported_absent("never")
    assert not is_reported_absent("new", "--context", simulated.client.get("new").context)


@pytest.mark.parametrize(
    "line",
    [
        "put lock v --blind --if-revision 1",
        "put lock v --if-absent --if-revision 0",
        "put lock",
        "del",
        "del lock --dry-run",
        "del lock --prefix lock",
        "del --prefix lock --context x",
        "del --prefix lock --if-revision 1",
        "del --prefix lock --if-value v",
        "del --prefix lock --trace file",
        "del --prefix lock --explain",
        "incr hits 1 --by 1",
        "resolve k --pick n1:1 --value v",
        "resolve k --pick n1:1 --merge cat",
        "load --merge cat",
        "load --dry-run",
        "backup -",
        "restore -",
        *(
            f"{command} --level each -w 1"
            for command in ("put k v", "del k", "del --prefix k", "incr k", "load")
        ),
        *(f"set {verb} k a --level each -w 1" for verb in ("add", "rm")),
        *(f"{command} --level each -r 1" for command in ("get k", "dump", "backup new")),
    ],
)
@pytest.mark.usefixtures("shop")
def test_contradictory_arguments_are_rejected_before_any_request(
    kvctl: Command, store: FakeClient, line: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    result = kvctl(*line.split(), "-o", "json", stdin=b"")
    assert (result.code, store.calls) == (2, [])
    assert isinstance(result.error["message"], str) and isinstance(result.error["hint"], str)


def test_messages_on_a_terminal_name_their_subject_and_suggest_commands_that_parse(
    kvctl: Command, simulated: SimulatedStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    simulated.write_siblings("cart", b"eggs", b"milk")
    for line, code, mentioned in (
        ("put user:1 ann --ttl 30d", 0, "user:1"),
        ("put lock held", 0, "lock"),
        ("get lock", 0, "revision 1"),
        ("get user:1", 0, "expires"),
        ("get user:1 lock", 0, "user:1 expires"),
        ("get missing", 1, "kvctl why missing"),
        ("get user*", 1, "kvctl scan user"),
        ("get cart", 6, "kvctl resolve cart"),
        ("incr hits", 0, "hits"),
        ("set add tags a b", 0, "2 new elements"),
        ("set rm tags a", 0, "1 element"),
        ("del n1", 0, "kvctl node rm n1"),
        ("del user*", 2, "user*"),
        ("del --prefix user*", 2, "kvctl del --prefix user"),
        ("del --prefix user* --dry-run", 2, "--prefix user"),
        ("del --prefix -w 3", 2, "kvctl del --prefix 3 -w"),
        ("del --prefix user --dry-run", 0, "1 key"),
        ("conflicts", 0, "--explain"),
        ("conflicts c*", 2, "kvctl conflicts c"),
        ("resolve cart", 6, "kvctl resolve cart"),
        ("resolve cart --pick n9:9", 2, "n1:1, n1:2"),
        ("resolve cart --merge false", 1, "1"),
        ("resolve cart --pick n1:2", 0, "n1:1=eggs"),
        ("resolve cart", 0, "cart"),
        ("resolve missing", 1, "missing"),
        ("dump user", 0, "1 record"),
        ("dump user*", 2, "kvctl dump user"),
        ("dump out.jsonl", 2, "`kvctl dump > out.jsonl`"),
        ("backup saved", 0, ""),
        ("backup saved", 2, "saved"),
        ("backup saved/backup.json", 2, "saved/backup.json"),
        ("restore saved/backup.json", 2, "`kvctl restore saved`"),
        ("restore saved", 2, "--replace"),
        ("put extra v", 0, "extra"),
        ("-c demo restore saved --replace", 0, "1 key"),
        ("del --prefix user", 0, "1 key"),
    ):
        result = kvctl(*line.split(), terminal=True)
        message = " ".join(result.stderr.split())
        assert (result.code, mentioned in message) == (code, True), (line, message)
        assert not re.search(r"None|\{\}", message), line
        for suggestion in re.findall(r"`kvctl ([^`>|]*)", message):
            find_command(shlex.split(suggestion), {})


def test_deleting_a_prefix_without_a_quorum_deletes_nothing_and_says_so(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    for key in ("a1", "a2"):
        simulated.client.put(key, "v")
    assert kvctl("del", "--prefix", "a", "--dry-run", "-o", "json").document == {
        "matched": 2,
        "deleted": 0,
        "unknown": 0,
        "scan_complete": True,
    }
    assert kvctl("del", "--prefix", "a", "--dry-run", "-w", "3").text.count("a") == 2
    simulated.stop("n3")
    assert kvctl("del", "--prefix", "a", "--dry-run", "-w", "3").code == 3
    assert kvctl("del", "--prefix", "a", "--dry-run", "-w", "2").code == 0
    result = kvctl("del", "--prefix", "a", "-w", "3", "--mode", "strict", "-o", "json")
    assert result.code == 3
    assert result.document == {"matched": 2, "deleted": 0, "unknown": 0, "scan_complete": True}
    simulated.stop("n2")
    result = kvctl("del", "--prefix", "a", "-o", "json")
    assert result.code == 3
    assert result.document == {"matched": 0, "deleted": 0, "unknown": 0, "scan_complete": False}


def test_deleting_a_prefix_exits_with_code_4_if_it_deleted_only_some_keys(
    kvctl: Command, simulated: SimulatedStore
) -> None:
    for key in ("l1", "l2", "lock"):
        simulated.client.put(key, "v")
    assert kvctl("del", "--prefix", "l1").text == "1\n"
    # A linearizable key needs a majority, whatever -w is.
    with simulated.racing("scan", lambda: simulated.stop("n2", "n3")):
        result = kvctl("del", "--prefix", "l", "-w", "1", "-o", "json")
    assert (result.code, result.document["matched"], result.document["deleted"]) == (4, 2, 1)
    [suggestion] = re.findall(r"`kvctl (scan .*?)`", result.error["hint"])
    assert sorted(suggestion.split()) == ["--keys-only", "l", "scan"]


@pytest.mark.ci
def test_interrupting_a_prefix_deletion_reports_how_many_keys_are_gone(
    kvctl: Command, simulated: SimulatedStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    for number in range(5):
        simulated.client.put(f"k{number}", "v")
    results = list(simulated.client.scan("k", keys_only=True))

    def interrupted_scan(*_: object, **__: object) -> Iterator[GetResult]:
        yield from results[:3]
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(delete_prefix, "BATCH_KEYS", 2)
        patch.setattr(Client, "scan", interrupted_scan)
        result = kvctl("del", "--prefix", "k")
    assert (result.code, re.findall(r"\d+", result.stderr)) == (130, ["2"])
    assert len(simulated.stored_keys()) == 3


@pytest.mark.ci
def test_the_python_api_raises_if_a_restore_rejects_a_record(
    simulated: SimulatedStore, home: Path, tmp_path: Path
) -> None:
    source = FakeClient()
    # The key `lock` is linearizable in the target cluster, where it cannot have siblings.
    source.objects = {"k": stored_object(b"v"), "lock": stored_object(b"a", b"b")}
    write_backup(source, "source", tmp_path / "backup", r=None)
    with pytest.raises(InvalidRequestError, match="linearizable"):
        Cluster(name=CONFIG.name, home=home).restore(tmp_path / "backup")
    assert simulated.stored_keys() == ["k"]
