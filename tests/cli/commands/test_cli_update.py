"""Tests of `kvctl update` on simulated nodes, where the key `lock` is linearizable."""

import errno
import os
from contextlib import ExitStack, nullcontext, suppress
from itertools import accumulate
from types import SimpleNamespace

import psutil
import pytest

from kvctl.cli.commands import update
from kvctl.client import Client, GetResult
from kvctl.errors import LockedError
from kvctl.paths import lock
from kvctl.paths.directory import UPDATE_LOCK_PREFIX
from kvctl.processes import update_lock
from kvctl.processes.update_lock import hold_update_lock
from kvctl_node.errors import IndeterminateError
from tests.support.waiting import wait_until

UPPERCASE = ("--", "tr", "a-z", "A-Z")
both_kinds_of_key = pytest.mark.parametrize("key", ["doc", "lock"])


@pytest.fixture(autouse=True)
def simulated_time(simulated, monkeypatch):
    clock = SimpleNamespace(sleep=simulated.nodes.run_for)
    monkeypatch.setattr(update, "time", clock)


@both_kinds_of_key
def test_the_exact_output_is_stored(kvctl, simulated, key):
    simulated.client.put(key, b"a\0\r\n\n")
    result = kvctl("update", key, "-o", "json", *UPPERCASE)
    assert (result.code, result.document["siblings"]) == (0, 1)
    assert simulated.values(key) == [b"A\0\r\n\n"]


@both_kinds_of_key
def test_the_hint_on_a_minority_lowers_both_quorums_if_that_helps(kvctl, simulated, key):
    simulated.client.put(key, "old", w=None if key == "lock" else "all")
    simulated.nodes.isolate(["n3"])
    simulated.nodes.run_for(6)
    refused = kvctl("update", key, "--via", "n3", *UPPERCASE)
    assert (refused.code, "`-r 1` and `-w 1`" in refused.stderr) == (3, key == "doc")
    if key == "doc":
        assert kvctl("update", key, "--via", "n3", "-r", "1", "-w", "1", *UPPERCASE).code == 0


def test_arguments_reach_neither_a_shell_nor_the_option_parser(kvctl, simulated):
    words = ("printf", "%s ", "-c", "--help", "--", "$HOME;")
    assert kvctl("update", "--default", "", "--", "-key", "--", *words).code == 0
    assert simulated.values("-key") == [b"-c --help -- $HOME; "]


@pytest.mark.parametrize("line", ["doc pwd", "doc sort -q", "-- doc pwd", "doc --", "a doc -- pwd"])
def test_one_key_and_the_separator_are_required(kvctl, simulated, line):
    simulated.client.put("doc", "old")
    assert kvctl("update", *line.split()).code == 2
    assert simulated.values("doc") == [b"old"]


def test_the_hint_for_a_missing_separator_omits_the_options_of_the_program(kvctl):
    assert "`kvctl update KEY -- COMMAND`" in kvctl("update", "doc", "jq", "-c", ".").stderr


@pytest.mark.parametrize(
    ("program", "code", "kind"),
    [
        (["sh", "-c", "echo half; exit 4"], 1, "command_failed"),
        (["sh", "-c", "echo half; kill -9 $$"], 1, "command_failed"),
        (["./no-such-program"], 1, "command_failed"),
        ([""], 1, "command_failed"),
        (["true"], 1, "empty_output"),
        (["yes"], 2, "too_large"),
    ],
)
def test_a_failed_command_writes_nothing(kvctl, simulated, program, code, kind):
    simulated.client.put("doc", "old")
    result = kvctl("update", "doc", "-o", "json", "--", *program)
    assert (result.code, result.error["kind"]) == (code, kind)
    assert simulated.values("doc") == [b"old"]


def test_the_command_runs_only_on_one_plain_value(kvctl, simulated, tmp_path):
    simulated.write_siblings("cart", b"eggs", None)
    simulated.write_mixed_siblings("mixed", total=1, value=b"text")
    simulated.client.increment("hits")
    simulated.client.set_add("tags", "red")
    program = ("--", "touch", str(tmp_path / "ran"))
    for key, code in {"cart": 6, "mixed": 6, "hits": 2, "tags": 2}.items():
        assert kvctl("update", key, "--default", "x", *program).code == code
    assert kvctl("update", "absent", "-o", "json", *program).error["kind"] == "not_found"
    simulated.stop("n2", "n3")
    assert kvctl("update", "absent", "--default", "x", "-w", "1", *program).code == 3
    assert not (tmp_path / "ran").exists()


def test_an_empty_value_does_not_select_the_default(kvctl, simulated):
    simulated.client.put("doc", "")
    assert kvctl("update", "doc", "--default", "abc", "--", "wc", "-c").code == 0
    assert int(simulated.client.get("doc").value) == 0


@both_kinds_of_key
def test_the_default_replaces_a_tombstone(kvctl, simulated, key):
    simulated.client.put(key, "old")
    simulated.client.delete(key)
    assert kvctl("update", key, "--default", "new", *UPPERCASE).code == 0
    assert simulated.client.get(key).values == (b"NEW",)


@pytest.mark.parametrize("exists", [True, False])
@pytest.mark.parametrize(("key", "values"), [("doc", [b"OLD", b"other"]), ("lock", [b"OTHER"])])
def test_a_concurrent_write_is_never_lost(kvctl, simulated, key, values, exists):
    if exists:
        simulated.client.put(key, "old")
    with simulated.racing("get", lambda: simulated.client.put(key, "other")):
        result = kvctl("update", key, "--default", "old", *UPPERCASE)
    assert (result.code, simulated.values(key)) == (0, values)
    assert ("--merge" in result.stderr) == (key == "doc")


def test_conflicts_are_retried_up_to_a_limit(kvctl, simulated, monkeypatch):
    inputs = []

    def lose_the_race(words, value, **_):
        inputs.append(value)
        simulated.client.put("lock", value + b"x")
        return b"mine"

    monkeypatch.setattr(update, "ATTEMPTS_MAX", 3)
    monkeypatch.setattr(update, "run_update_command", lose_the_race)
    result = kvctl("update", "lock", "--default", "", "-o", "json", *UPPERCASE)
    assert (result.code, result.error["kind"]) == (1, "condition_failed")
    assert (inputs, simulated.values("lock")) == ([b"", b"x", b"xx"], [b"xxx"])


def test_only_an_update_of_the_same_key_waits(kvctl, simulated):
    def update_briefly(key):
        return kvctl("update", key, "--default", "new", "--timeout", "50ms", *UPPERCASE).code

    directory = simulated.engine.directory
    files = set(directory.path.iterdir())
    with hold_update_lock(directory, b"doc", None, print):
        assert (update_briefly("doc"), update_briefly("other")) == (124, 0)
        assert simulated.values("doc") == []
    assert update_briefly("doc") == 0
    assert set(directory.path.iterdir()) == files


@pytest.mark.parametrize(("turns_s", "waited_s"), [([0.75] * 12, 9), ([0.75, 9], 2.75)])
def test_the_timeout_applies_to_each_holder(simulated, monkeypatch, turns_s, waited_s):
    directory, ends_s = simulated.engine.directory, list(accumulate(turns_s))
    now_s, holder = 0.0, ExitStack()

    def take_turn():
        holder.enter_context(hold_update_lock(directory, b"doc", None, print))
        [path] = directory.path.glob(f"{UPDATE_LOCK_PREFIX}*")
        os.utime(path, (now_s, now_s))

    def sleep(_):
        nonlocal now_s
        now_s += 0.25
        if now_s == ends_s[0]:
            holder.close()
            del ends_s[0]
            if ends_s:
                take_turn()

    for module in (lock, update_lock):
        clock = SimpleNamespace(monotonic=lambda: now_s, sleep=sleep, time_ns=lambda: 0)
        monkeypatch.setattr(module, "time", clock)
    with holder, pytest.raises(LockedError) if max(turns_s) > 2 else nullcontext():
        take_turn()
        with hold_update_lock(directory, b"doc", 2, print):
            pass
    assert now_s == waited_s


@pytest.mark.parametrize("call", ["open", "unlink"])
@pytest.mark.parametrize("code", [errno.EROFS, errno.EACCES])
def test_the_context_alone_protects_an_update_in_a_read_only_home(
    kvctl, simulated, monkeypatch, call, code
):
    original = getattr(os, call)

    def refuse_lock_files(path, *arguments, **options):
        if UPDATE_LOCK_PREFIX in str(path):
            raise OSError(code, os.strerror(code))
        return original(path, *arguments, **options)

    simulated.client.put("doc", "old")
    monkeypatch.setattr(os, call, refuse_lock_files)
    with simulated.racing("get", lambda: simulated.client.put("doc", "other")):
        assert kvctl("update", "doc", *UPPERCASE).code == 0
    assert simulated.values("doc") == [b"OLD", b"other"]


def test_an_unknown_outcome_is_not_retried(kvctl, simulated):
    def lose_the_reply():
        raise IndeterminateError("no response")

    with simulated.racing("put", lose_the_reply):
        result = kvctl("update", "lock", "--default", "", "--", "sh", "-c", "cat; printf x")
    assert (result.code, simulated.values("lock")) == (4, [b"x"])
    assert "twice" in result.stderr


@both_kinds_of_key
def test_the_expiry_is_kept_unless_a_ttl_is_given(kvctl, simulated, key):
    def expires_ms():
        return simulated.client.get(key).siblings[0].expires_ms

    simulated.client.put(key, "old", ttl_s=100)
    original_ms = expires_ms()
    assert kvctl("update", key, *UPPERCASE).code == 0
    assert expires_ms() == original_ms
    assert kvctl("update", key, "--ttl", "200s", *UPPERCASE).code == 0
    assert expires_ms() - original_ms == pytest.approx(100_000, abs=2000)


@both_kinds_of_key
@pytest.mark.parametrize("ttl", [(), ("--ttl", "1h")])
@pytest.mark.parametrize("successors", [[], [b"next"]])
def test_a_value_that_expires_meanwhile_is_not_written(kvctl, simulated, key, ttl, successors):
    def expire():
        simulated.nodes.run_for(2)
        for value in successors:
            simulated.client.put(key, value, ttl_s=100)

    simulated.client.put(key, "old", ttl_s=1)
    with simulated.racing("get", expire):
        result = kvctl("update", key, "--default", "new", "-o", "json", *ttl, *UPPERCASE)
    assert (result.code, result.error["kind"]) == (1, "expired")
    assert simulated.values(key) == successors


@pytest.mark.parametrize(("key", "values"), [("doc", [b"OLD", b"renewed"]), ("lock", [b"RENEWED"])])
def test_an_update_lives_as_long_as_a_concurrent_renewal(kvctl, simulated, key, values):
    simulated.client.put(key, "old", ttl_s=10)
    with simulated.racing("get", lambda: simulated.client.put(key, "renewed", ttl_s=1000)):
        assert kvctl("update", key, *UPPERCASE).code == 0
    assert simulated.values(key) == values
    [expires_ms] = {version.expires_ms for version in simulated.client.get(key).siblings}
    assert expires_ms / 1000 - simulated.wall() > 900


def test_a_read_without_a_cluster_time_still_shows_that_a_value_is_gone():
    with pytest.raises(update.KeyExpiredError):
        update._require_unexpired(1, GetResult(b"doc", b"", cluster_id=""))


def test_a_retry_does_not_recreate_an_expired_lease(kvctl, simulated, monkeypatch):
    simulated.client.put("lock", "old", ttl_s=1)
    put = Client.put

    def put_after_the_expiry(*arguments, **options):
        simulated.nodes.run_for(2)
        return put(*arguments, **options)

    monkeypatch.setattr(Client, "put", put_after_the_expiry)
    assert kvctl("update", "lock", "--default", "new", *UPPERCASE).code == 1
    assert simulated.values("lock") == []


def test_an_aborted_command_leaves_no_process(kvctl, simulated, tmp_path):
    script = 'sleep 600 & echo $! >"$0"; yes'
    program = ("--", "sh", "-c", script, str(tmp_path / "pid"))
    assert kvctl("update", "doc", "--default", "", *program).code == 2
    with suppress(psutil.NoSuchProcess):
        child = psutil.Process(int((tmp_path / "pid").read_text()))
        wait_until(lambda: child.status() == psutil.STATUS_ZOMBIE)


def test_a_replaced_stderr_receives_the_messages_of_the_command(kvctl, simulated):
    result = kvctl("update", "doc", "--default", "", "--", "sh", "-c", r"printf 'a\033' >&2")
    assert result.stderr.startswith("a\\x1b\nerror:")
