"""Tests for the `kvctl config` commands and the sample configurations."""

import json
import os
import tempfile
from pathlib import Path
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from kvctl.cluster.config.explain import explain, may_miss_earlier_writes
from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.config_diff import with_setting
from kvctl.paths import cluster_directory
from kvctl.schemas.settings import QuorumChange
from kvctl.text.write_waits import MISSED_WRITE, WRITE_RULES
from kvctl_node.config import QuorumConfig
from kvctl_node.config.loader import load_config
from kvctl_node.runtime.curve_keys import create_keys
from tests.cli.cli_run import Command
from tests.cli.stopped_cluster import make_cluster

SAMPLES = Path(__file__).parents[3] / "sample_configs"
EXPECTED = {
    "single": (1, QuorumConfig(1, 1, 1)),
    "three": (3, QuorumConfig(3, 2, 2)),
    "five-zones": (5, QuorumConfig(3, 2, 2)),
    "two-centers": (5, QuorumConfig(5, 3, 3)),
    "tiny-memtable": (3, QuorumConfig(3, 2, 2)),
    "fast-read": (3, QuorumConfig(3, 1, 3, "strict")),
    "fast-write": (3, QuorumConfig(3, 3, 1, "strict")),
    "stale-reads": (5, QuorumConfig(3, 2, 2)),
    "strict": (5, QuorumConfig(3, 2, 2, "strict")),
}


@st.composite
def quorums(draw: st.DrawFn) -> QuorumConfig:
    n = draw(st.integers(1, 7))
    sizes = st.integers(1, n)
    return QuorumConfig(n, draw(sizes), draw(sizes), draw(st.sampled_from(["strict", "sloppy"])))


def test_every_sample_config_has_an_expectation() -> None:
    assert {path.stem for path in SAMPLES.glob("*.toml")} == set(EXPECTED)


@pytest.mark.parametrize("name", EXPECTED)
def test_sample_config_is_valid_and_documented(name: str, kvctl: Command) -> None:
    path = SAMPLES / f"{name}.toml"
    nodes, quorum = EXPECTED[name]
    config = load_config(path)
    assert (len(config.nodes), config.quorum) == (nodes, quorum)
    assert path.read_text().startswith("# "), "a sample must start with a description"
    assert f"kvctl up --config sample_configs/{name}.toml" in path.read_text()
    document = kvctl("config", "check", str(path), "-o", "json").document
    assert document["valid"] is True
    assert len(document["nodes"]) == nodes


def test_check_exits_with_code_1_and_names_an_invalid_file(kvctl: Command, tmp_path: Path) -> None:
    file = tmp_path / "wrong.toml"
    file.write_text('[quorum]\nr = 9\n[[nodes]]\nname = "n1"\n')
    outcome = kvctl("config", "check", str(file))
    assert outcome.code == 1
    assert str(file) in outcome.stderr
    assert "R must be between 1 and N=3, not 9" in outcome.stderr
    assert kvctl("config", "check", str(tmp_path / "absent.toml")).code == 2


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize(
    "text",
    [
        'nodes = [{name = "a"}, {name = "b"}, {name = "c"}]\r\n',
        ' {"nodes": [{"name": "a"}, {"name": "b"}, {"name": "c"}]}',
    ],
)
def test_a_configuration_can_be_piped(kvctl: Command, text: str, encoding: str) -> None:
    data = text.encode(encoding)
    assert kvctl("config", "check", "-", stdin=data).code == 0
    assert "a, b, c" in kvctl("up", "-n", "4", "--config", "-", stdin=data).stderr
    reader, writer = os.pipe()
    os.write(writer, data)
    os.close(writer)
    with os.fdopen(reader):
        assert kvctl("config", "check", f"/dev/fd/{reader}").code == 0


def test_explain_lists_guarantees_without_a_cluster(kvctl: Command) -> None:
    outcome = kvctl("config", "explain", "n=3", "r=1", "w=1", "mode=strict", "-o", "json")
    assert outcome.code == 0
    document = outcome.document
    assert (document["n"], document["r"], document["w"], document["mode"]) == (3, 1, 1, "strict")
    assert (document["read_failures_tolerated"], document["write_failures_tolerated"]) == (2, 2)
    holds = {guarantee["name"]: guarantee["holds"] for guarantee in document["guarantees"]}
    assert holds["read_your_writes"] is False
    assert "R+W = 2 <= N = 3" in kvctl("config", "explain", "r=1", "w=1").text


def test_explain_says_what_each_kind_of_write_waits_for(kvctl: Command) -> None:
    make_cluster(quorum=QuorumConfig(3, 3, 1, "strict"))
    text = " ".join(kvctl("config", "explain", "-o", "table").text.split())
    assert text.startswith("With N=3 R=3 W=1 strict, reads see every acknowledged write")
    assert "a write for 3 because it also reads, or for 1 with `--context` or `--blind`." in text
    assert "- Plain writes need every replica of a key" in text


def test_explain_leads_with_what_applies_to_a_default_request(kvctl: Command) -> None:
    directory = make_cluster(quorum=QuorumConfig(5, 3, 3), dc="aaabb")
    directory.save(replace(directory.load(), level="each"))
    text = kvctl("config", "explain", "-o", "table").text
    assert text.startswith("At --level each (the default):")
    assert [text.count(f"--level {level}") for level in ("each", "quorum", "local")] == [1, 1, 1]
    directory = make_cluster("locks")
    directory.save(replace(directory.load(), linearizable=("",)))
    text = kvctl("-c", "locks", "config", "explain", "-o", "table").text
    assert text.startswith("All keys are linearizable") and "R+W" not in text


def test_help_says_what_each_kind_of_write_waits_for(kvctl: Command) -> None:
    assert " ".join(WRITE_RULES) in " ".join(kvctl("put", "--help").text.split())
    assert MISSED_WRITE in " ".join(kvctl("del", "--help").text.split())


@pytest.mark.parametrize(("r", "w", "is_advised"), [(3, 1, True), (2, 2, False), (1, 3, False)])
def test_set_names_the_fast_write_if_r_exceeds_w(
    r: int, w: int, is_advised: bool, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_cluster()
    change = QuorumChange(QuorumConfig(3, r, w), confirmed=("n1", "n2", "n3"), unconfirmed=())
    monkeypatch.setattr(BuiltinEngine, "change_settings", Mock(return_value=change))
    notes = kvctl("config", "set", f"r={r}", f"w={w}").stderr
    assert [word in notes for word in ("--context", "--blind", "sibling")] == [is_advised] * 3


@pytest.mark.parametrize(
    ("level", "setting", "is_ignored"),
    [
        ("local", "r=1", True),
        ("each", "w=4", True),
        ("quorum", "r=1", False),
        ("local", "mode=strict", False),
    ],
)
def test_set_says_if_the_default_level_ignores_the_quorums(
    level: str, setting: str, is_ignored: bool, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = make_cluster(quorum=QuorumConfig(5, 3, 3), dc="aaabb")
    directory.save(replace(directory.load(), level=level))
    change = QuorumChange(QuorumConfig(5, 1, 4), confirmed=(), unconfirmed=())
    monkeypatch.setattr(BuiltinEngine, "change_settings", Mock(return_value=change))
    assert ("--level quorum" in kvctl("config", "set", setting).stderr) == is_ignored


def test_a_space_can_separate_a_setting_from_its_value(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_cluster()
    change = Mock(return_value=QuorumChange(QuorumConfig(3, 1, 3), confirmed=(), unconfirmed=()))
    monkeypatch.setattr(BuiltinEngine, "change_settings", change)
    assert kvctl("config", "set", "w", "3", "r").code == 2
    assert kvctl("config", "set", "w", "r=1").code == 2
    assert kvctl("config", "set", "w", "3", "r", "1").code == 0
    change.assert_called_once_with({"quorum.w": "3", "quorum.r": "1"})
    assert kvctl("config", "explain", "w", "3", "-o", "json").document["w"] == 3


def test_explain_defaults_to_the_cluster_settings(kvctl: Command) -> None:
    make_cluster("shop", QuorumConfig(5, 4, 2, "strict"))
    document = kvctl("config", "explain", "w=3", "-o", "json").document
    assert (document["n"], document["r"], document["w"], document["mode"]) == (5, 4, 3, "strict")


def test_explain_names_the_consistency_level_of_its_guarantees(kvctl: Command) -> None:
    """The explanation must name the consistency level that its guarantees apply to.

    At consistency level `local`, an acknowledged write can be on fewer than W disks.
    """
    make_cluster("far", QuorumConfig(5, 3, 3), dc="aaabb")
    first, *others = kvctl("config", "explain").text.splitlines()
    assert first.endswith("; at --level quorum:")
    local = others[others.index("--level local") + 1]
    assert "2 of 3 in a, 2 of 2 in b" in local and "only in that data center" in local
    assert "--level" not in kvctl("config", "explain", "n=3").text


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("set", "n=5"), "cannot change the replication factor (N) of cluster 'shop' from 3 to 5"),
        (
            ("set", "timing.suspect_after_ms=3s"),
            "timing.suspect_after_ms must be an integer (milliseconds)",
        ),
        (("set", "partitions=8"), "cannot change partitions from"),
        (("get", "timing.gosip_interval_ms"), "unknown setting 'timing.gosip_interval_ms'"),
        (("explain", "quorum.r=4"), "R must be between 1 and N=3, not 4"),
        (("explain", "x=1"), "unknown setting 'x'"),
        (("explain", "r"), "missing value for setting 'r'"),
        (("explain", "r=two"), "r must be an integer, not 'two'"),
        (("explain", "r=1", "r=2"), "conflicting values for setting 'r'"),
        (("explain", "n=0"), "N must be at least 1, not 0"),
        (("explain", "mode=lax"), "mode must be strict or sloppy, not 'lax'"),
        (("explain", "durability=ram"), "durability must be os or fsync, not 'ram'"),
        (("set", "durability=ram"), "durability must be os or fsync, not 'ram'"),
        (("set", "partitions=8"), "cannot change partitions from 1024 to '8'"),
        (("set", "storage.durable=1"), "unknown setting 'storage.durable'"),
    ],
)
def test_invalid_settings_are_rejected(
    arguments: tuple[str, ...], message: str, kvctl: Command
) -> None:
    make_cluster()
    outcome = kvctl("config", *arguments)
    assert outcome.code == 2
    assert outcome.stderr.startswith(f"error: {message}")


@given(quorums(), st.sampled_from(["os", "fsync"]))
def test_guarantees_follow_from_the_quorum_settings(quorum: QuorumConfig, durability: str) -> None:
    explanation = explain(quorum, durability)
    assert explanation.read_failures_tolerated == quorum.n - quorum.r
    needed = max(quorum.r, quorum.w) if quorum.mode == "strict" else quorum.w
    assert explanation.write_failures_tolerated == quorum.n - needed
    holds = {guarantee.name: guarantee.holds for guarantee in explanation.guarantees}
    overlap = quorum.r + quorum.w > quorum.n
    assert holds["read_your_writes"] == (overlap and quorum.mode == "strict")
    assert holds["one_side_writes"] == (quorum.mode == "strict" and 2 * quorum.w > quorum.n)
    assert holds["acknowledged_writes_survive_a_lost_disk"] == (quorum.w > 1)
    assert holds["acknowledged_writes_survive_power_loss"] == (durability == "fsync")


def test_show_prints_the_configuration_the_cluster_uses(kvctl: Command) -> None:
    make_cluster()
    document = kvctl("config", "show", "-o", "json").document
    assert document["quorum"] == {"n": 3, "r": 2, "w": 2, "mode": "sloppy"}
    assert "nodes.n1.client_port\t7001" in kvctl("config", "show").text.splitlines()


def test_show_begins_with_the_quorum_and_the_customized_settings(kvctl: Command) -> None:
    directory = make_cluster(quorum=QuorumConfig(3, 1, 3, "strict"))
    config = with_setting(directory.load(), "storage.durability", "fsync")
    directory.save(config)
    first, _, heading, *nodes = kvctl("config", "show", "-o", "table").text.splitlines()
    assert first == "The quorum is N=3 R=1 W=3 strict, and all other settings have their defaults."
    assert "`kvctl config show -o plain`" in kvctl("config", "show", "-o", "table").stderr
    assert heading.split()[:3] == ["NODE", "CAPACITY", "HOST"]
    assert nodes[0].split()[:4] == ["n1", "1", "127.0.0.1", "7001"]
    directory.save(with_setting(config, "timing.gossip_fanout", 3))
    first, _, row, *_ = kvctl("config", "show", "-o", "table").text.splitlines()
    assert first.endswith("and 1 other setting is customized.")
    assert row.split() == ["timing.gossip_fanout", "3", "1"]


def test_an_exported_file_is_valid_but_cannot_create_another_cluster(kvctl: Command) -> None:
    make_cluster()
    exported = kvctl("config", "show", "-o", "json").document
    foreign = json.dumps(exported | {"cluster_id": "f" * 32, "made_at": "1:2:/there"}).encode()
    checked = kvctl("config", "check", "-", stdin=foreign)
    started = kvctl("-c", "other", "up", "--config", "-", stdin=foreign)
    assert (checked.code, started.code) == (0, 2)
    assert "'shop'" in checked.stderr
    assert all(field in started.stderr for field in ("name", "cluster_id", "made_at"))


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        ("[quorum]\nr = 1\nallow_stale = true", "move `allow_stale` to the top level"),
        ('[[nodes]]\nname = "n1"\nlinearizable = ["a"]', "move `linearizable` to the top level"),
        ('[replicas]\na = 3\nlevel = "each"', "move `level` to the top level"),
        ("[timing]\nr = 1", "move `r` to the [quorum] section"),
        ("[quorum]\nreplicas = 3", "use one of these fields: n,"),
        ("[quorum]\nnodes = 3", "did you mean `mode`?"),
        ("allow_stale = True", "write `true` instead of `True`"),
        ('{"allow_stale": False}', "write `false` instead of `False`"),
        ("[quorum]\nmode = strict # safer", 'write `"strict"` instead of `strict`'),
    ],
)
def test_check_says_how_to_correct_a_setting(kvctl: Command, text: str, advice: str) -> None:
    outcome = kvctl("config", "check", "-", stdin=text.encode())
    assert outcome.code == 1 and advice in outcome.stderr


def test_check_says_which_cluster_a_named_file_needs(kvctl: Command) -> None:
    arguments, text = ("config", "check", "-"), b'name = "billing"'
    outcome = kvctl(*arguments, stdin=text)
    assert outcome.code == 0 and "`-c billing`" in outcome.stderr
    assert kvctl("-c", "billing", *arguments, stdin=text).stderr == ""


def test_set_shows_the_quorums_on_a_terminal_only_if_it_changes_them(kvctl: Command) -> None:
    make_cluster()
    create_keys(cluster_directory("shop").keys, ["n1", "n2", "n3", "n4", "n5"])
    change = ("config", "set", "autoscale.max=9")
    assert kvctl(*change, "-o", "table").text.split() == ["SETTING", "VALUE", "autoscale.max", "9"]
    assert kvctl(*change).text == "3\t2\t2\tsloppy\t-\n"
    assert "MODE" in kvctl(*change, "r=1", "-o", "table").text


def test_the_title_of_status_shows_allow_stale(kvctl: Command) -> None:
    make_cluster()
    create_keys(cluster_directory("shop").keys, ["n1", "n2", "n3", "n4", "n5"])
    assert "allow_stale" not in kvctl("status", "-o", "table").text
    kvctl("config", "set", "allow_stale=true")
    assert "sloppy, allow_stale" in kvctl("status", "-o", "table").text


def test_set_applies_quorum_settings_and_reports_unconfirmed_nodes(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_cluster()
    quorum = QuorumConfig(3, 1, 3, "strict")
    change = Mock(return_value=QuorumChange(quorum, confirmed=("n1", "n2"), unconfirmed=("n3",)))
    monkeypatch.setattr(BuiltinEngine, "change_settings", change)
    outcome = kvctl("config", "set", "r=1", "w=3", "mode=strict", "-o", "json")
    change.assert_called_once_with({"quorum.r": "1", "quorum.w": "3", "quorum.mode": "strict"})
    assert outcome.code == 1, "one node did not confirm"
    assert outcome.document["quorum"] == {"n": 3, "r": 1, "w": 3, "mode": "strict"}
    assert "n3 did not confirm" in outcome.stderr
    assert (
        "reads can miss earlier writes until the replicas converge" in outcome.stderr
        and "`kvctl wait converged`" in outcome.stderr
    )


@pytest.mark.parametrize(
    ("before", "after", "leaves_out"),
    [
        (QuorumConfig(3, 2, 2), QuorumConfig(3, 1, 3), True),
        (QuorumConfig(3, 2, 1), QuorumConfig(3, 2, 2), True),
        (QuorumConfig(3, 2, 3), QuorumConfig(3, 1, 3), True),  # W may have been 2 earlier.
        (QuorumConfig(3, 2, 2, "sloppy"), QuorumConfig(3, 2, 2, "strict"), True),
        (QuorumConfig(3, 2, 2, "strict"), QuorumConfig(3, 2, 2, "sloppy"), False),
        (QuorumConfig(3, 2, 2), QuorumConfig(3, 2, 3), False),
        (QuorumConfig(3, 2, 2), QuorumConfig(3, 3, 1), False),
        (QuorumConfig(3, 2, 2), QuorumConfig(3, 1, 1), False),  # No read guarantee applies.
    ],
)
def test_quorum_change_may_let_reads_miss_earlier_writes(
    before: QuorumConfig, after: QuorumConfig, leaves_out: bool
) -> None:
    assert may_miss_earlier_writes(before, after) == leaves_out


def test_get_prints_single_settings(kvctl: Command) -> None:
    make_cluster()
    assert kvctl("config", "get", "R", "timing.gossip_interval_ms").text == "2\n1000\n"
    assert kvctl("config", "get", "n1.capacity").text == "1.0\n"
    assert kvctl("config", "get", "w", "-o", "json").document == {"name": "quorum.w", "value": 2}


def test_startup_setting_is_saved_only_if_all_settings_are_valid(
    kvctl: Command,
) -> None:
    make_cluster()
    change = ("config", "set", "timing.suspect_after_ms=6000")
    assert kvctl(*change, "r=4").code == 2
    assert kvctl("config", "get", "timing.suspect_after_ms").text != "6000\n"
    assert kvctl(*change, "-o", "json").document["at_start"] == {"timing.suspect_after_ms": 6000}
    assert kvctl("config", "get", "timing.suspect_after_ms").text == "6000\n"


def test_setting_that_nodes_do_not_read_needs_no_restart(kvctl: Command) -> None:
    make_cluster()
    outcome = kvctl("config", "set", "autoscale.max=9")
    assert "autoscale.max changed from 8 to 9\n" in outcome.stderr
    assert "restart" not in outcome.stderr


@pytest.fixture
def editor(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The path of a file that a fake editor copies over the file it is asked to edit."""
    saved, program = tmp_path / "saved", tmp_path / "editor"
    program.write_text(f'#!/bin/sh\ncp {saved} "$1"\n')
    program.chmod(0o700)
    monkeypatch.setenv("VISUAL", str(program))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    make_cluster()
    return saved


@pytest.mark.parametrize(
    ("encoding", "end"), [("utf-8", "\n"), ("utf-8-sig", "\r"), ("utf-16", "\r\n")]
)
def test_edit_accepts_any_encoding_and_line_ending(
    kvctl: Command, editor: Path, encoding: str, end: str
) -> None:
    lines = ("# Größen", "repair.keys_per_s = 99  # was more", "", "  # quorum.r = 1")
    editor.write_bytes(end.join(lines).encode(encoding))
    assert kvctl("config", "edit").code == 0
    assert kvctl("config", "get", "repair.keys_per_s", "r").text == "99\n2\n"
    assert "no settings were changed" in kvctl("config", "edit").stderr
    assert not [*editor.parent.glob("kvctl-*")]


@pytest.mark.parametrize(
    ("content", "code", "told"),
    [
        (b"colour = red", 2, "unknown setting 'colour'"),
        ("# Größen".encode("latin-1"), 74, "cannot read the edited settings: invalid UTF-8"),
    ],
)
def test_rejected_edit_is_preserved_in_a_file(
    kvctl: Command, editor: Path, content: bytes, code: int, told: str
) -> None:
    editor.write_bytes(content)
    rejected = kvctl("config", "edit")
    assert rejected.code == code and told in rejected.stderr
    [kept] = editor.parent.glob("kvctl-*/settings.conf")
    assert str(kept) in rejected.stderr and kept.read_bytes() == content
    editor.unlink()  # Make the editor fail.
    assert kvctl("config", "edit").code == 74


@pytest.mark.ci
@pytest.mark.parametrize("command", ["./no-such-editor", "'unclosed quote"])
def test_an_editor_that_cannot_be_run_is_reported_with_the_variables_that_select_it(
    kvctl: Command, editor: Path, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    monkeypatch.setenv("VISUAL", command)
    outcome = kvctl("config", "edit", "-o", "json")
    assert outcome.code == 74
    assert command in outcome.error["message"] and "VISUAL" in outcome.error["hint"]
    assert "settings.conf" not in outcome.error["hint"], "there are no edits to keep"
    assert not list(editor.parent.glob("kvctl-*/settings.conf"))


def test_check_derives_the_quorums_that_a_file_without_nodes_omits(kvctl: Command) -> None:
    quorum = kvctl("config", "check", "-", "--json", stdin=b"[quorum]\nn = 5").document["quorum"]
    assert (quorum["n"], quorum["r"], quorum["w"]) == (5, 3, 3)


def test_check_rejects_a_replication_factor_that_the_data_centers_contradict(
    kvctl: Command,
) -> None:
    nodes = "".join(f'[[nodes]]\nname = "n{i}"\ndc = "{dc}"\n' for i, dc in enumerate("aabb", 1))
    outcome = kvctl("config", "check", "-", stdin=f"[quorum]\nn = 3\n{nodes}".encode())
    assert outcome.code == 1 and "set it to 4" in outcome.stderr
