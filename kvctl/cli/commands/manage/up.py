"""Whole clusters: up, down, ls, doctor."""

from __future__ import annotations

from contextlib import nullcontext
from datetime import datetime
from pathlib import Path
from typing import Annotated, Literal

from msgspec import Struct
from msgspec.structs import asdict

from kvctl.cli.commands.experiment.fault_words import in_force_note
from kvctl.cli.commands.manage.nodes import tells_what_runs
from kvctl.cli.failures import shown_hint
from kvctl.cli.invocation import Invocation, command
from kvctl.cli.options import NODE_COUNT, Level, Mode, refuse_together
from kvctl.cli.parameters import Between, Parameter, Seconds
from kvctl.cluster.cluster import Cluster
from kvctl.cluster.gateway.settings import GatewaySettings, read_settings
from kvctl.cluster.home import Home
from kvctl.cluster.observe.facts import DoctorFinding, UpReport
from kvctl.cluster.processes.foreground import run_in_foreground
from kvctl.cluster.settings.up_options import UpOptions
from kvctl.cluster_directory import cluster_names
from kvctl.errors import ExitCode
from kvctl.output.documents.cluster import UpDocument
from kvctl.output.terminal.output import Columns, Table
from kvctl.output.text.durations import format_duration
from kvctl_node.config.config_file import load_config


class Wish(Struct, frozen=True):
    """What the cluster is to be like; what is left out stays as it is."""

    nodes: Annotated[int | None, "-n", "--nodes", "How many nodes (default: 5).", NODE_COUNT] = None
    dc: Annotated[dict[str, int], "DC=K,...", "Data centers, and their nodes.", NODE_COUNT] = {}
    replicas: Annotated[str, "N", "N, copies of each key (default: 3); of centers a=3,b=2."] = ""
    r: Annotated[int | None, "-r", "R, answers to wait for (default: most).", Between(1)] = None
    w: Annotated[int | None, "-w", "W, replicas to wait for (default: most).", Between(1)] = None
    mode: Annotated[Mode | None, "Who counts toward R and W: owners only, or stand-ins too."] = None
    level: Annotated[Level | None, "Where requests need a quorum (default: all together)."] = None
    capacity: Annotated[dict[str, float], "NODE=X,...", "2 owns twice as much as 1."] = {}
    zone: Annotated[dict[str, str], "NODE=Z,...", "Failure domains, to spread replicas."] = {}
    config: Annotated[Path | None, "A configuration file, TOML or JSON."] = None
    durability: Annotated[Literal["os", "fsync"] | None, "fsync survives a power loss."] = None
    base_port: Annotated[int | None, "P", "The first port; a node has 3.", Between(1, 65535)] = None
    partitions: Annotated[int | None, "Parts of the ring (default: 1024).", Between(8)] = None
    ephemeral: Annotated[bool, "Remove the cluster and its data when it stops."] = False
    ttl_s: Annotated[Seconds | None, "--ttl", "Stop by itself after so long, such as 10m."] = None


_REPLICAS = Parameter("replicas", Annotated[int, "N", "", Between(1)], None)
_OF_CENTERS = Parameter("replicas", Annotated[dict[str, int], "a=3,b=3", "", Between(1)], None)


def _options(wish: Wish) -> UpOptions:
    """The same for a `Cluster`. Raises `InvalidRequestError`, and `ConfigError` for a bad file."""
    has_centers = "=" in wish.replicas
    return UpOptions(
        **asdict(wish)
        | {
            "replicas": _REPLICAS.read([wish.replicas])
            if wish.replicas and not has_centers
            else None,
            "config": load_config(wish.config) if wish.config else None,
            "ephemeral": wish.ephemeral or None,
        },
        dc_replicas=_OF_CENTERS.read([wish.replicas]) if has_centers else {},
    )


@command("up", goes_on=True)
def up(
    run: Invocation,
    *,
    wish: Wish,
    redis: Annotated[bool, "Let clients of Redis in, as kvctl gateway redis does."] = False,
    fg: Annotated[bool, "Stay in the foreground; Ctrl-C stops the cluster."] = False,
    no_wait: Annotated[bool, "Return at once, not when all nodes serve."] = False,
) -> None:
    """Start a cluster, creating it if it does not exist.

    Repeating it is safe: what runs is left alone, and options left out keep what the cluster was
    made with. It returns when every node serves and sees every other.

    Examples:
      kvctl up                                 five nodes, N=3 R=2 W=2
      kvctl up -n 3 --mode strict --ttl 10m    three nodes for ten minutes
      kvctl up --zone n1=a,n2=b,n3=c -n 3      replicas in distinct zones
      kvctl up --dc a=3,b=3                    two data centers, each with all keys
      kvctl up -c shop --config shop.toml      as the file says
    """
    refuse_together(fg=fg, no_wait=no_wait)
    options, cluster = _options(wish), run.cluster(may_be_new=True)

    def start() -> None:
        with nullcontext() if fg else tells_what_runs(run):
            report = cluster.up(options, wait=not no_wait)
        _show_up(run, report, waited=not no_wait)
        if redis:
            settings = read_settings(cluster.directory) or GatewaySettings()
            cluster.set_gateway(settings)
            run.out.note(f"redis-cli -p {settings.port} reaches it.")
        if report.ends_in_s is not None:
            left = format_duration(max(round(report.ends_in_s), 1))
            run.out.note(f"it stops by itself in {left}.")
        if fg:
            run.out.note("Ctrl-C stops the cluster.")

    if fg:
        run_in_foreground(up=start, is_up=lambda: bool(cluster.running_pids()), down=cluster.down)
    else:
        start()


def _show_up(run: Invocation, report: UpReport, *, waited: bool) -> None:
    config, quorum = report.config, report.config.quorum
    for announcement in report.announcements:
        run.out.note(announcement)
    for warning in report.warnings:
        run.out.warn(warning)
    if run.out.is_json:
        run.out.json_line(UpDocument.from_report(report))
        return
    count = len(config.nodes)
    what = f"cluster {report.cluster}: {count} node{'s' if count != 1 else ''}"
    if not report.started:
        run.out.note(f"{what}, all of them ran already.")
        return
    centers = ""
    if config.replicas:
        replicas = " and ".join(f"{count} in {dc}" for dc, count in config.replicas.items())
        centers = f"; replicas: {replicas}; level {config.level}"
    run.out.note(
        f"{what} {'serving' if waited else 'starting'} after {format_duration(report.seconds)}; "
        f"N={quorum.n} R={quorum.r} W={quorum.w}, {quorum.mode}{centers}."
    )


@command("down", goes_on=True)
def down(
    run: Invocation, *, purge: Annotated[bool, "Delete the cluster with all its data."] = False
) -> None:
    """Stop a cluster; add --purge to delete its data.

    Nodes finish what they are doing; one that does not end in time is killed, which loses nothing
    that was acknowledged.

    Examples:
      kvctl down              stop all nodes, keep the data
      kvctl down --purge      and delete the cluster
    """
    report = run.cluster(may_be_new=True).down(purge=purge, grace_s=run.options.timeout or 10.0)
    if report.killed:
        run.out.warn(f"had to be killed: {', '.join(report.killed)}.")
    if run.out.is_json:
        run.out.json_line(report)
    elif report.purged:
        run.out.note(f"cluster {report.cluster} is stopped and deleted.")
    elif report.stopped or report.killed:
        run.out.note(f"cluster {report.cluster} is stopped; kvctl up starts it again.")
    else:
        run.out.note(f"cluster {report.cluster} was not running.")


@command("ls")
def ls(run: Invocation) -> None:
    """List the clusters on this machine."""
    clusters = Home().clusters()
    columns: Columns = {
        "NAME": "name",
        ">NODES": "nodes",
        ">RUNNING": "running",
        "EPHEMERAL": lambda cluster: "yes" if cluster.ephemeral else "no",
        "EXPIRES": lambda cluster: _stamp(cluster.expires_ms),
        "PROBLEM": "problem",
    }
    run.out.result({"clusters": clusters}, Table.of(clusters, columns), clusters)
    if not clusters:
        run.out.told("there is no cluster yet; kvctl up starts one.")


def _stamp(at_ms: int) -> str:
    if not at_ms:
        return "-"
    return datetime.fromtimestamp(at_ms / 1000).isoformat(sep=" ", timespec="seconds")


@command("doctor", goes_on=True)
def doctor(run: Invocation, *, fix: Annotated[bool, "Mend what can be."] = False) -> ExitCode:
    """Diagnose leftover or corrupt state; --fix repairs it.

    Looks at all clusters: processes nobody remembers, records of processes long gone, unreadable
    configurations, loose permissions, nodes that refuse writes. Exits with 1 while something is
    wrong. Injected faults are named, and are nothing wrong.

    Examples:
      kvctl doctor            what is wrong, and what --fix would do
      kvctl doctor --fix      mend it
    """
    findings = Home(lock_wait_s=run.wait_timeout_s).doctor(fix=fix)
    columns: Columns = {
        "KIND": "kind",
        "SUBJECT": "subject",
        "FINDING": "message",
        "REMEDY": _remedy,
    }
    run.out.result({"findings": findings}, Table.of(findings, columns), findings)
    if not findings:
        run.out.told("nothing is wrong.")
    for name in cluster_names():
        faults = Cluster(name=name).network.remembered()
        if faults:  # made on purpose, so nothing is wrong; but many a riddle is one of them
            run.out.note(f"{name}: {shown_hint(in_force_note(faults), name)}")
    return ExitCode.DONE if all(finding.fixed for finding in findings) else ExitCode.NO


def _remedy(finding: DoctorFinding) -> str:
    if finding.fixed:
        return f"done: {finding.fix}"
    return f"--fix: {finding.fix}" if finding.fixable else finding.fix
