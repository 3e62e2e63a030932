"""Tests that no read-only command and no dashboard page describes a hidden fault.

The commands come from the registry, so a new one is covered, or fails here until `ARGUMENTS` has
its arguments. Each test then reveals its faults, to show that the search would have found them.
"""

import asyncio
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

import msgspec
import pytest

import kvctl
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.timeline.timeline_rows import timeline_rows
from kvctl.cli.app import find_command
from kvctl.cli.registry import COMMANDS
from kvctl.dashboard.app import KvctlApp, wall_clock_ms
from kvctl.dashboard.cli import create_live_app
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.dashboard.feeds.replay import read_recording
from kvctl.dashboard.pages import PAGES, UNNUMBERED_PAGES
from kvctl.engine.up_options import UpOptions
from kvctl.errors import ExitCode
from tests.cli.cli_run import Command
from tests.cluster.fast_timing import fast_config
from tests.dashboard.make_pictures import open_dashboard
from tests.support.waiting import until

FAULTS = (
    "partition n1 n2",
    "isolate n4 --out",
    "link n1>n3 --drop",
    "link n2<>n3 --loss 7% --dup 3%",
    "link n3>n2 --delay 137ms --for 1h",
    "link client<>* --delay 13ms",
    "link client>n4 --reset",
    "disk n2 --delay 11ms",
    "disk n4 --full",
    "clock n3 --skew 1h",
)
NOT_ABOUT_A_CLUSTER = {"demo", "lab", "help", "schema", "version", "completion", "config check"}
ARGUMENTS = {
    "config get": ["r"],
    "config explain": ["r=1"],
    "doctor": [""],
    "get": ["k --via n1"],
    "inspect": ["k", "--node n1"],
    "merkle": ["n1 n2"],
    "partition": ["n1 --dry-run"],
    "isolate": ["n1 --dry-run"],
    "kill": ["n1 --dry-run"],
    "status": ["", "--check --check-quorum"],
    "wait": ["noticed", "converged"],
    "watch": ["--initial --for 100ms"],
    "where": ["k"],
    "why": ["k"],
}
"""The ways to run the commands that need arguments, or that the registry does not call harmless."""
TRACES = re.compile(
    r"""
    fault_set | link_fault | applied\ (a\ )?fault | injected\ f\d+(?!\d|:\ hidden\ fault)
    | [Ff]ault\ f\d+\ (affects|cuts)
    | \b(loses|doubles|delays|delays\ commits)\ \d
    | "(drop|reset|disk_full)":\ ?true | "(delay_ms|skew_ms|disk_delay_ms|delayed_frames)":\ ?[1-9]
    | "(links|cut_peers)":\ ?\[\s*["\[] | "kind":\ ?"(partition|isolate|link|clock|disk)"
    | "faults":\["f[^]]*\],"cut_peers"  # A snapshot would show which nodes have a fault.
    | \bf\d+\b(\ \(|\t|\ +(\S+\ +)?)(partition|isolate|link|clock|disk|cut|resets)\b
    # A denial gives away as much as a description.
    | no\ (injected|active)\ fault | all\ keys\ are\ available
    """,
    re.VERBOSE,
)


def read_only_lines() -> Iterator[str]:
    """Yield each read-only command line, with --explain if the command has that option."""
    paths = {name for name, entry in COMMANDS.items() if entry.is_harmless}
    for name, entry in COMMANDS.items():
        paths.update(f"{name} {subcommand}" for subcommand in entry.harmless_subcommands)
    for path in sorted(paths.union(ARGUMENTS) - {"dashboard"}):
        if NOT_ABOUT_A_CLUSTER.isdisjoint((path, path.split()[0])):
            command, _ = find_command(path.split(), {})
            explain = "--explain" if "--explain" in map(str, command.parameters) else ""
            yield from (f"{path} {words} {explain}" for words in ARGUMENTS.get(path, [""]))


def read_commands(run: Command, lines: Sequence[str]) -> dict[str, str]:
    """Return all that each command prints on a terminal, in a pipe and as JSON."""
    outputs = {}
    for line in lines:
        words = (*line.split(), "--timeout", "0.3")
        results = (run(*words, terminal=True), run(*words), run(*words, "-o", "json"))
        assert all(result.code != ExitCode.USAGE for result in results), (line, results)
        outputs[line.strip()] = "\n".join(result.text + result.stderr for result in results)
    return outputs


async def read_dashboard(app: KvctlApp, faults: int) -> dict[str, str]:
    """Return the text of each page, and of the dialogs that list the active faults."""
    screens = {}
    async with app.run_test(size=(200, 70)) as pilot:

        async def read(name: str) -> None:
            app.paint()
            await pilot.pause()
            strips = app.screen._compositor.render_strips()
            screens[f"dashboard {name}"] = "\n".join(strip.text for strip in strips)

        await until(lambda: app.view.is_complete and app.view.events)
        await until(lambda: len(app.view.faults) == faults)
        for page in (*PAGES.values(), *UNNUMBERED_PAGES):
            action = "inspect('k')" if page == "key" else f"show_page({page!r})"
            await app.run_action(action)
            await until(lambda page=page: page == app.page.NAME)
            await read(page)
        await app.run_action("show_page('overview')")
        for key in "XL":
            await pilot.press(key)
            await until(lambda: len(app.screen_stack) > 1)
            await read(key)
            await pilot.press("escape")
    return screens


def read_everything(
    cluster: kvctl.Cluster, run: Command, lines: Sequence[str], faults: int
) -> dict[str, str]:
    return {
        **read_commands(run, lines),
        **asyncio.run(read_dashboard(open_dashboard(cluster), faults)),
        "Cluster.status": msgspec.json.encode(cluster.status()).decode(),
        "Cluster.faults": msgspec.json.encode(cluster.faults()).decode(),
    }


def find_traces(outputs: dict[str, str]) -> dict[str, list[str]]:
    return {
        source: found
        for source, text in outputs.items()
        if (found := [line for line in text.splitlines() if TRACES.search(line)])
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    "faults",
    [
        pytest.param(FAULTS, id="all at once", marks=pytest.mark.ci),
        *(pytest.param([fault], id=fault, marks=pytest.mark.long) for fault in FAULTS),
    ],
)
def test_a_hidden_fault_leaves_no_trace_until_it_is_revealed(
    faults: Sequence[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    run = Command(monkeypatch)
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=4))) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
        assert run("put", "k", "v", "-w", "all").code == 0
        for number, fault in enumerate(faults, 1):
            injected = run(*fault.split(), "--hidden", terminal=True)
            assert (injected.text.split()[-1], injected.stderr) == (f"f{number}", "")
        cluster.wait("noticed")
        run("put", "k", "w", "--via", "n1", "--timeout", "0.3")

        outputs = read_everything(cluster, run, list(read_only_lines()), len(faults))
        assert find_traces(outputs) == {}
        for source in (
            "status",
            "faults",
            "doctor",
            "timeline",
            "dashboard overview",
            "dashboard L",
        ):
            assert re.search(r"\bf1\b.*hidden", outputs[source]), source

        assert run("faults", "--reveal").code == 0
        lines = ["status", "faults", "doctor", "events", "logs"]
        found = find_traces(read_everything(cluster, run, lines, len(faults)))
        assert found.keys() >= {*lines, "Cluster.status", "Cluster.faults", "dashboard timeline"}


def injection_times(view: ClusterView) -> list[int]:
    rows = timeline_rows(view.events, now_ms=view.at_ms)
    return [row.at_ms for row in rows if row.text.startswith("injected f1: isolate n1")]


@pytest.mark.slow
@pytest.mark.ci
def test_an_open_dashboard_and_its_recording_gain_the_injection_once(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    async def watch(app: KvctlApp, cluster: kvctl.Cluster) -> int:
        async with app.run_test():
            fault = (await asyncio.to_thread(cluster.isolate, "n1", hidden=True)).fault
            await until(lambda: app.view.faults and app.view.events)
            assert injection_times(app.view) == []
            await asyncio.to_thread(cluster.kill, "n3")
            await asyncio.to_thread(cluster.faults, reveal=True)
            await until(lambda: app.view.fault_onsets["f1"].at_ms == fault.injected_ms)
            await asyncio.to_thread(cluster.start, "n3")
            await asyncio.to_thread(cluster.heal)
            await until(lambda: sum(item.kind == "fault_lifted" for item in app.view.events) == 4)
            assert injection_times(app.view) == [fault.injected_ms]
            return fault.injected_ms

    path = tmp_path / "exercise.kvrec"
    with kvctl.Cluster(config=fast_config(UpOptions(nodes=3))) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        with FeedRecorder(path, cluster=cluster.name, began_ms=wall_clock_ms()) as recorder:
            app = create_live_app(cluster.name, recorder=recorder)
            injected_ms = asyncio.run(watch(app, cluster))
    recording = read_recording(path)
    assert injection_times(recording.view_at(recording.ended_ms)) == [injected_ms]
