"""Tests that commands in scripts act on the cluster, options and keys that the script meant."""

import fcntl
import os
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
from tests.support.unprivileged import file_permissions_enforced
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.usefixtures("shop")


def make_ephemeral(directory: ClusterDirectory) -> None:
    run = ClusterRun(cluster_id=directory.load().cluster_id, ephemeral=True)
    Registry(directory.home).update(directory.name, lambda _: run)


# ------------------------------------------------------------------ inferred clusters


@pytest.mark.parametrize("terminal", [False, True])
@pytest.mark.parametrize("line", ["down --purge", "down", "reset --purge"])
def test_an_inferred_cluster_is_not_erased(
    line: str, terminal: bool, kvctl: Command, shop: ClusterDirectory
) -> None:
    if line == "down":
        make_ephemeral(shop)
    outcome = kvctl(*line.split(), terminal=terminal, typed=b"yes\n")
    assert (outcome.code, cluster_names()) == (2, ["shop"])
    assert f"`kvctl -c shop {line}`" in outcome.stderr


def test_a_repeated_purge_spares_the_remaining_cluster(kvctl: Command) -> None:
    make_cluster("default")
    assert kvctl("down", "--purge", "-q") == (0, b"", "")
    assert (kvctl("down", "--purge", "-q").code, cluster_names()) == (2, ["shop"])


def test_a_named_cluster_is_purged(kvctl: Command, monkeypatch: pytest.MonkeyPatch) -> None:
    assert kvctl("-c", "shop", "down", "--purge", "-q", terminal=True) == (0, b"", "")
    make_ephemeral(make_cluster())
    monkeypatch.setenv("KVCTL_CLUSTER", "shop")
    assert kvctl("down", "-q", terminal=True) == (0, b"", "")
    assert cluster_names() == []


def test_other_commands_infer_the_cluster_silently(kvctl: Command) -> None:
    make_cluster("default")
    assert kvctl("down", "--purge").code == 0
    assert kvctl("down", "-q", terminal=True) == (0, b"", "")
    assert kvctl("wipe", "n1", "-q", terminal=True) == (0, b"", "")


@pytest.fixture
def no_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Make `up` succeed without starting a process."""
    monkeypatch.setattr("kvctl.cluster.lifecycle.up_down.start_all", Mock(return_value=((), "")))


@pytest.mark.usefixtures("no_nodes")
def test_up_says_when_it_infers_a_cluster_other_than_default(kvctl: Command) -> None:
    assert "`kvctl up -c default`" in kvctl("up").stderr
    assert "only one" not in kvctl("up", "-c", "shop").stderr
    kvctl("-c", "shop", "down", "--purge")
    make_cluster("default")
    assert "only one" not in kvctl("up").stderr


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


def test_stop_all_does_not_delete_an_inferred_cluster(
    kvctl: Command, shop: ClusterDirectory
) -> None:
    make_ephemeral(shop)
    with shop.foreground_path.open("w") as marker:
        fcntl.flock(marker, fcntl.LOCK_SH)
        assert kvctl("stop", "--all").code == 2
        assert cluster_names() == ["shop"]
        assert kvctl("-c", "shop", "stop", "--all").code == 0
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
    "arguments",
    ["-q --timeout 5", "-h localhost", "a -c shop -v", "--cluster=shop", "-- a", "log -- b", "--"],
)
@pytest.mark.parametrize(
    ("before", "cluster"), [("", "default"), ("--", "default"), ("-q -c shop", "shop")]
)
def test_exec_passes_what_follows_the_program(
    arguments: str, before: str, cluster: str, kvctl: Command, monkeypatch: pytest.MonkeyPatch
) -> None:
    make_cluster("default")
    monkeypatch.setattr(os, "execvpe", execute := Mock())
    monkeypatch.setattr("signal.signal", Mock())
    assert kvctl("exec", *before.split(), "job", *arguments.split()).stderr == ""
    _, words, environment = execute.call_args.args
    assert (environment["KVCTL_CLUSTER"], words) == (cluster, ["job", *arguments.split()])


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
    storage = replace(config.storage, durability="fsync")
    with_defaults = replace(changed, repair=config.repair, storage=storage)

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
