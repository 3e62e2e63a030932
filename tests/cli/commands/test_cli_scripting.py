"""Tests that commands in scripts act on the cluster, options and keys that the script meant."""

from __future__ import annotations

import fcntl
import os
import shlex
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import psutil
import pytest
from msgspec.structs import replace

from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.processes.elsewhere import sidecars_elsewhere
from kvctl.cluster.state.create import open_existing
from kvctl.cluster.state.process_registry import ClusterRun, Registry
from kvctl.engine.caller import Caller
from kvctl.paths import ClusterDirectory, cluster_names
from kvctl.processes.discovery import DEFERRED_MODULE
from kvctl_node.config import QuorumConfig
from tests.cli.cli_run import Command
from tests.cli.fake_client import FakeClient, stored_object
from tests.cli.stopped_cluster import make_cluster
from tests.dashboard.end_to_end.terminal import Terminal
from tests.support.unprivileged import file_permissions_enforced
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.usefixtures("shop")


def make_ephemeral(directory: ClusterDirectory) -> None:
    run = ClusterRun(cluster_id=directory.load().cluster_id, ephemeral=True)
    Registry(directory.home).update(directory.name, lambda _: run)


@pytest.fixture
def default_deleted(kvctl: Command, shop: ClusterDirectory) -> None:
    """Delete the cluster `default`, after which commands infer `shop`."""
    make_cluster("default")
    assert kvctl("down", "--purge", "-q") == (0, b"", "")


# ------------------------------------------------------------------ inferred clusters


@pytest.mark.parametrize(
    "line",
    ["down --purge", "down", "reset --purge", "wipe n1", "salvage n1", "del --prefix a"],
)
@pytest.mark.usefixtures("default_deleted")
def test_erasing_an_inferred_cluster_asks_on_a_terminal(
    line: str, kvctl: Command, shop: ClusterDirectory
) -> None:
    make_ephemeral(shop)
    outcome = kvctl(*line.split(), terminal=True, typed=b"\n")
    assert (outcome.code, cluster_names()) == (1, ["shop"])
    assert "cluster 'shop'" in outcome.stderr


@pytest.mark.usefixtures("default_deleted", "no_nodes")
def test_up_makes_an_earlier_deletion_irrelevant(kvctl: Command) -> None:
    assert kvctl("up").code == 0
    assert kvctl("down", "--purge", terminal=True, typed=b"no\n").code == 0


@pytest.mark.usefixtures("default_deleted")
def test_a_second_purge_warns_in_a_script(kvctl: Command) -> None:
    second = kvctl("down", "--purge", "-q")
    assert (second.code, cluster_names()) == (0, [])
    assert second.stderr.startswith("warning: about to delete cluster 'shop'")


@pytest.mark.usefixtures("default_deleted")
def test_a_selected_cluster_is_purged_without_a_prompt(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert kvctl("down", "-q", terminal=True) == (0, b"", ""), "this erases nothing"
    assert kvctl("-c", "shop", "down", "--purge", "-q", terminal=True) == (0, b"", "")
    make_cluster()
    monkeypatch.setenv("KVCTL_CLUSTER", "shop")
    assert kvctl("down", "--purge", "-q", terminal=True) == (0, b"", "")


@pytest.mark.usefixtures("default_deleted")
def test_the_confirmed_cluster_is_purged_even_if_default_appears_meanwhile(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kvctl.terminal.output.Output.warn", lambda *_: make_cluster("default"))
    assert kvctl("down", "--purge", terminal=True, typed=b"yes\n").code == 0
    assert cluster_names() == ["default"]


@pytest.fixture
def no_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make `up` succeed without starting a process."""
    monkeypatch.setattr("kvctl.cluster.lifecycle.up_down.start_all", Mock(return_value=((), "")))


@pytest.mark.usefixtures("no_nodes")
def test_up_says_that_it_inferred_the_cluster_and_a_purge_then_warns(kvctl: Command) -> None:
    started = kvctl("up", terminal=True, typed=b"no\n")
    assert (started.code, "'shop' because it is the only one" in started.stderr) == (0, True)
    assert "`kvctl up -c default`" in started.stderr
    for line in ("down", "reset --purge", "salvage n1"):
        assert "about to" not in kvctl(*line.split()).stderr
    purged = kvctl("down", "--purge", "-q")
    assert (purged.code, cluster_names()) == (0, [])
    assert purged.stderr.startswith("warning: about to delete cluster 'shop'")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "answer", "remaining"),
    [
        ("{kvctl} down --purge", "no", ["shop"]),
        ("{kvctl} down --purge", "yes", []),
        ("{kvctl} down --purge -c shop", "", []),
        ('sh -c "{kvctl} down --purge; true"', "", []),
        ("exec {kvctl} down --purge", "", []),
    ],
    ids=["declined", "confirmed", "named", "script", "session leader"],
)
@pytest.mark.usefixtures("no_nodes")
def test_a_purge_after_an_inferred_up_asks_only_at_a_shell_prompt(
    line: str, answer: str, remaining: list[str], kvctl: Command
) -> None:
    kvctl("up")
    environment = {"CI": "", "HISTFILE": ""}
    with Terminal(["--norc", "-i"], program=["bash"], environment=environment) as shell:
        shell.press(line.format(kvctl=shlex.join([sys.executable, "-m", "kvctl"])) + "\n")
        shell.until(lambda screen: "type yes" in screen or "deleted cluster" in screen)
        assert ("type yes" in shell.text) == bool(answer)
        assert ("about to delete" in shell.text) == ("-c shop" not in line)
        if answer:
            shell.press(f"{answer}\n")
            shell.until(lambda screen: "canceled" in screen or "deleted cluster" in screen)
    assert cluster_names() == remaining


@pytest.mark.parametrize("naming", ["-c shop", "--config -", "KVCTL_CLUSTER"])
@pytest.mark.usefixtures("no_nodes")
def test_a_purge_is_silent_once_up_has_named_the_cluster(
    naming: str, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    kvctl("up")
    with monkeypatch.context() as patch:
        if naming == "KVCTL_CLUSTER":
            patch.setenv(naming, "shop")
        options = naming.split() if naming.startswith("-") else ()
        started = kvctl("up", *options, stdin=b"[quorum]\nr = 2\n")
    assert (started.code, "only one" in started.stderr) == (0, False)
    assert kvctl("down", "--purge", "-q") == (0, b"", "")


@pytest.mark.usefixtures("no_nodes")
def test_the_default_cluster_is_started_and_purged_silently(kvctl: Command) -> None:
    kvctl("down", "--purge")
    make_cluster("default")
    assert "only one" not in kvctl("up").stderr
    assert kvctl("down", "--purge", "-q") == (0, b"", "")


# ------------------------------------------------------------------ up --fg


@pytest.mark.parametrize("line", ["down", "stop --all"])
def test_down_and_stop_all_end_the_foreground_command(
    line: str, kvctl: Command, shop: ClusterDirectory
) -> None:
    from kvctl.processes.foreground_marker import create_marker, is_attached, wait_for_removal

    create_marker(shop)
    with ThreadPoolExecutor() as pool:
        foreground = pool.submit(wait_for_removal, shop)
        try:
            wait_until(lambda: is_attached(shop))
            for other in ("stop n1,n2,n3,n4,n5", "stop --all --for 1h"):
                assert kvctl(*other.split()).code == 0
            assert is_attached(shop)
            assert kvctl(*line.split()).code == 0
            foreground.result(DEADLINE_S)
        finally:
            shop.foreground_path.unlink(missing_ok=True)


@pytest.mark.usefixtures("default_deleted")
def test_stop_all_asks_before_it_deletes_an_inferred_cluster(
    kvctl: Command, shop: ClusterDirectory
) -> None:
    make_ephemeral(shop)
    with shop.foreground_path.open("w") as marker:
        fcntl.flock(marker, fcntl.LOCK_SH)
        assert kvctl("stop", "--all", terminal=True, typed=b"\n").code == 1
        assert cluster_names() == ["shop"]
        assert kvctl("stop", "--all", terminal=True, typed=b"yes\n").code == 0
    assert cluster_names() == []


def test_stop_all_ignores_a_killed_foreground_command(
    kvctl: Command, shop: ClusterDirectory
) -> None:
    make_ephemeral(shop)
    (shop.path / "foreground").touch()
    assert (kvctl("stop", "--all").code, cluster_names()) == (0, ["shop"])


# ------------------------------------------------------------------ other PID namespaces


@pytest.fixture
def hidden(monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """A function that locks a file on behalf of a process that kvctl cannot see."""
    monkeypatch.setattr(psutil, "pids", list)
    monkeypatch.setattr("kvctl.cluster.processes.elsewhere.REJECT_AFTER_S", 0.0)
    with ExitStack() as stack:

        def lock(path: Path) -> None:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"{os.getppid()}\n")  # Here, that pid is an unrelated process.
            fcntl.flock(stack.enter_context(path.open()), fcntl.LOCK_SH)

        yield lock


@pytest.mark.parametrize("file", ["nodes/n2/lock", "deferred-gateway.log"])
@pytest.mark.parametrize("line", ["up", "down --purge", "wipe n2", "stop n2", "gateway off"])
def test_hidden_processes_prevent_changes(
    file: str, line: str, hidden: Any, kvctl: Command, shop: ClusterDirectory
) -> None:
    hidden(shop.path / file)
    outcome = kvctl("-c", "shop", *line.split(), "-o", "json")
    assert (outcome.code, outcome.error["kind"]) == (5, "running_elsewhere")
    assert (shop.path / file).exists()


@pytest.mark.parametrize(
    ("path", "mode"),
    [("nodes", 0), ("nodes/n2", 0), ("nodes/n2/lock", 0), ("nodes/n2/lock", 0o400)],
)
def test_a_lock_that_cannot_be_opened_does_not_count_as_free(
    path: str, mode: int, hidden: Any, kvctl: Command, shop: ClusterDirectory
) -> None:
    hidden(shop.node("n2") / "lock")
    (shop.path / path).chmod(mode)
    with file_permissions_enforced():
        outcome = kvctl("-c", "shop", "down", "--purge")
    assert outcome.code != 0
    assert cluster_names() == ["shop"]
    (shop.path / path).chmod(0o700)


def test_the_sidecar_of_another_user_is_not_elsewhere(
    hidden: Any, shop: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    hidden(shop.path / "deferred-gateway.log")
    assert sidecars_elsewhere(shop) == ["gateway"]
    sidecar = ["python", "-m", DEFERRED_MODULE, "--directory", str(shop.path), "--nonce", "1"]
    monkeypatch.setattr("kvctl.processes.discovery.command_lines", lambda _: [(1, sidecar)])
    denied = Mock(side_effect=psutil.AccessDenied)
    monkeypatch.setattr("kvctl.processes.presence.open_descriptors", denied)
    assert sidecars_elsewhere(shop) == []


def test_hidden_nodes_count_as_running(hidden: Any, kvctl: Command, shop: ClusterDirectory) -> None:
    hidden(shop.node("n2") / "lock")
    assert kvctl("ls", "-o", "json").document["clusters"][0]["running"] == 1
    findings = kvctl("doctor", "--fix", "-o", "json").document["findings"]
    assert findings[-1]["kind"] == "running_elsewhere"


def test_a_visible_lock_holder_is_not_elsewhere(
    hidden: Any, kvctl: Command, shop: ClusterDirectory
) -> None:
    hidden(shop.node("n2") / "lock")
    (shop.node("n2") / "lock").write_text(f"{os.getpid()}\n")
    assert kvctl("down").code == 0


# ------------------------------------------------------------------ exec


@pytest.mark.parametrize(
    ("line", "cluster", "arguments", "warns"),
    [
        ("job -q --timeout 5", "default", "job -q --timeout 5", False),
        ("job -h localhost", "default", "job -h localhost", False),
        ("job -c job.ini -c", "default", "job -c job.ini -c", False),
        ("-- job log -- path", "default", "job log -- path", False),
        ("job -v -- -c shop", "default", "job -v -- -c shop", False),
        ("-q -c shop job -v", "shop", "job -v", False),
        ("-- job -c shop -- -v", "default", "job -c shop -- -v", False),
        ("job a -c shop -v", "shop", "job a -v", True),
        ("job --cluster=shop", "shop", "job", True),
        ("job -cshop", "shop", "job", True),
        ("job a -- -v", "default", "job a -v", True),
        ("job -- tests -x", "default", "job tests -x", True),
        ("job - -- -x", "default", "job - -x", True),
        ("job -- a", "default", "job a", True),
        ("job log -- path -- b", "default", "job log path -- b", True),
        ("job --", "default", "job", True),
    ],
)
def test_exec_passes_what_follows_the_program(
    line: str,
    cluster: str,
    arguments: str,
    warns: bool,
    kvctl: Command,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    make_cluster("default")
    monkeypatch.setattr(os, "execvpe", execute := Mock())
    monkeypatch.setattr("signal.signal", Mock())
    outcome = kvctl("exec", *line.split())
    _, words, environment = execute.call_args.args
    assert (environment["KVCTL_CLUSTER"], words) == (cluster, arguments.split())
    assert ("put -- before the program" in outcome.stderr) == warns


# ------------------------------------------------------------------ wait


def test_wait_with_a_timeout_waits_for_the_cluster(
    kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(BuiltinEngine, "wait", Mock(return_value=0.0))
    assert "does not exist" in kvctl("-c", "new", "wait", "ready").stderr
    assert kvctl("-c", "new", "wait", "redy", "--timeout", "1h").code == 2
    late = kvctl("-c", "new", "wait", "seen n1=up", "--timeout", "1ms")
    assert (late.code, "was not created within" in late.stderr) == (5, True)
    monkeypatch.setattr("time.sleep", lambda _: make_cluster("new"))
    assert kvctl("-c", "new", "wait", "ready", "--timeout", "1h").code == 0


# ------------------------------------------------------------------ up --config


@pytest.mark.parametrize(
    ("extra", "error"),
    [
        ("", ""),
        ("[quorum]\nr = 2\n", ""),
        ("[quorum]\nw = 2\n", "sets quorum.w to 2"),
        ("capacity = 2\n", "sets n1.capacity to 2.0"),
        ('[[nodes]]\nname = "n6"\n', "sets nodes to"),
    ],
)
def test_up_compares_only_what_the_file_spells_out(
    extra: str,
    error: str,
    kvctl: Command,
    shop: ClusterDirectory,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    config = shop.load()
    repair = replace(config.repair, keys_per_s=7)
    shop.save(replace(config, quorum=QuorumConfig(3, 2, 3), repair=repair, members_changed=True))
    changed = shop.load()
    with_defaults = replace(changed, repair=config.repair)

    def open_only(engine: BuiltinEngine, options: Any, *, wait: bool) -> None:
        open_existing(shop, options, Caller())
        raise KeyboardInterrupt

    monkeypatch.setattr(BuiltinEngine, "up", open_only)
    file = tmp_path / "c.toml"
    file.write_text("".join(f'[[nodes]]\nname = "n{n}"\n' for n in (2, 3, 4, 5, 1)) + extra)
    outcome = kvctl("up", "--config", str(file))
    assert (outcome.code, error in outcome.stderr) == (2 if error else 130, True)
    assert shop.load() == (changed if error else with_defaults)


# ------------------------------------------------------------------ scan -0


def test_scan_prints_raw_keys_for_xargs(kvctl: Command, store: FakeClient) -> None:
    store.objects = dict.fromkeys(("a\\b", "c\nd", "e\0a\\b"), stored_object(b"v"))
    assert kvctl("scan", "a", "-0") == (0, b"a\\b\0", "")
    outcome = kvctl("scan", "--keys-only", "-0")
    assert (outcome.code, outcome.stdout) == (1, b"a\\b\0c\nd\0")
    assert "contains NUL" in outcome.stderr
    assert kvctl("scan", "c", "-0", terminal=True).text == "c\\nd\n"
    assert kvctl("scan", "-0", "-o", "json").code == 2


@pytest.mark.parametrize("name", ["all.tsv", "ALL.CSV", "all.jsonl.zst"])
def test_dump_warns_of_a_file_name(name: str, kvctl: Command, store: FakeClient) -> None:
    assert "no file was written" in kvctl("dump", name).stderr
