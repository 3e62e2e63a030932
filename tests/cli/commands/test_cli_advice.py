"""Tests that commands point out the trouble that they cause, and give advice that works."""

import re
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kvctl.cli.commands.batch_line import ALLOWED_COMMANDS, FOREIGN_COMMANDS
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.state.autoscale import AutoscaleState, write_state
from tests.cli.shown_lines import command_words

STALE_READS = "reads can be stale"


def test_a_quiet_write_warns_of_siblings_unless_it_is_blind(kvctl, simulated):
    context = kvctl("get", "cart", "--json").document["context"]
    assert kvctl("put", "cart", "eggs", "-w", "all", "-q") == (0, b"", "")
    stale = kvctl("put", "cart", "milk", "--context", context, "-q")
    assert (stale.code, stale.text) == (0, "")
    assert "2 conflicting versions" in stale.stderr
    assert kvctl("put", "cart", "tea", "--blind", "-q") == (0, b"", "")


def test_a_quiet_update_warns_of_siblings(kvctl, simulated):
    simulated.client.put("doc", "old")
    with simulated.racing("get", lambda: simulated.client.put("doc", "other")):
        result = kvctl("update", "doc", "-q", "--", "cat")
    assert result.code == 0
    assert "2 conflicting versions" in result.stderr


@pytest.mark.ci
def test_up_and_config_set_mention_stale_reads_when_they_are_chosen(kvctl):
    try:
        created = kvctl("up", "-n", "2", "-N", "2", "-r", "1", "-w", "1")
        assert (created.code, created.stderr.count(STALE_READS)) == (0, 1)
        assert STALE_READS not in kvctl("up").stderr
        for setting, count in (("autoscale.max=9", 0), ("w=2", 0), ("w=1", 1)):
            result = kvctl("config", "set", setting)
            assert (result.code, result.stderr.count(STALE_READS)) == (0, count)
    finally:
        kvctl("down", "--purge")


@pytest.mark.parametrize("setting", ["autoscale.host_cpu_max", "partitions=8", "n1.capacity"])
def test_config_explain_refers_other_settings_to_commands_that_work(kvctl, shop, setting):
    error = kvctl("config", "explain", setting, "--json").error
    assert error["code"] == 2
    assert "unknown" not in error["message"]
    assert [kvctl(*words).code for words in command_words(error["hint"])] == [0, 0]


def test_autoscale_status_says_how_to_lift_the_cpu_limit(kvctl, shop):
    assert kvctl("autoscale", "on").code == 0
    assert kvctl("autoscale", "status").stderr == ""
    write_state(shop, AutoscaleState(at_ms=1, is_held_by_cpu=True))
    [words] = command_words(kvctl("autoscale", "status").stderr)
    assert kvctl(*words).code == 0
    assert shop.load().autoscale.host_cpu_max == 0
    assert kvctl("autoscale", "status").stderr == ""


def test_the_cpu_limit_hint_needs_an_enabled_autoscaler_and_a_human_reader(kvctl, shop):
    kvctl("autoscale", "on")
    kvctl("config", "set", "autoscale.host_cpu_max=1")
    write_state(shop, AutoscaleState(at_ms=1, is_held_by_cpu=True))
    assert "host_cpu_max=0" in kvctl("autoscale", "status").stderr
    assert kvctl("autoscale", "status", "--json").stderr == ""
    kvctl("autoscale", "off")
    write_state(shop, AutoscaleState(at_ms=1, is_held_by_cpu=True))
    assert kvctl("autoscale", "status").stderr == ""


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("quit", "Ctrl-D"),
        ("exit", "Ctrl-D"),
        ("set members tags", "`get`"),
        ("shutdown", "put, get"),
        ("flushall", "put, get"),
        ("-o json flushall", "put, get"),
        ("hdel user name", "put, get"),
        ("putt", "`put`"),
        ("PUT a b", "did you mean `put`?"),
        ("INCR a", "did you mean `incr`?"),
        ("SET a b", "`kvctl put KEY VALUE`"),
        ("put color #fff", "quote a value"),
    ],
)
def test_a_batch_suggests_only_what_it_can_run(kvctl, simulated, line, hint):
    result = kvctl("batch", stdin=f"{line}\n".encode())
    assert result.code == 2
    assert hint in result.stderr
    assert "--purge" not in result.stderr


def test_a_batch_can_run_the_equivalents_of_foreign_commands(kvctl, simulated):
    for name in FOREIGN_COMMANDS:
        result = kvctl("batch", stdin=f"{name} a b\n".encode())
        suggested = re.findall(r"`(?:kvctl )?([^`]+)`", result.stderr)
        assert suggested, name
        assert all(command.startswith(ALLOWED_COMMANDS) for command in suggested), name


@pytest.mark.parametrize(("word", "state"), [("hold", "off"), ("release", "on")])
def test_repair_takes_hold_and_release_for_a_guess_unless_they_name_a_node(
    kvctl, shop, monkeypatch, word, state
):
    repair = Mock(return_value=())
    monkeypatch.setattr(BuiltinEngine, "repair", repair)
    assert f"background repair {state}," in kvctl("repair", word).stderr
    config = shop.load()
    shop.save(replace(config, nodes=(replace(config.nodes[0], name=word), *config.nodes[1:])))
    kvctl("repair", word)
    kvctl("repair", "dc:a")
    assert [call.args for call in repair.call_args_list] == [(word,), ("dc:a",)]
