"""`kvctl dashboard`: launch the terminal UI that monitors a cluster and injects faults.

The dashboard attaches to a running cluster without owning it, so closing or killing the dashboard
does not affect the cluster. Cluster management code is imported only after the first frame.
"""

import gc
import io
import os
import shlex
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import cache, partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

from msgspec import Struct

from kvctl.cli.context import Invocation
from kvctl.cli.error_handler import hint_with_cluster, redact_url
from kvctl.cli.options import Keyspace, Theme, check_mutually_exclusive
from kvctl.cli.parameters import Between
from kvctl.cli.registration import command
from kvctl.dashboard.app import KvctlApp, wall_clock_ms
from kvctl.dashboard.asciicast import write_cast
from kvctl.dashboard.exit_report import TAB_VARIABLE, ExitReport
from kvctl.dashboard.feeds.live import LiveFeed
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.dashboard.feeds.replay import ReplayFeed, read_recording
from kvctl.dashboard.node_queries import Lookups
from kvctl.dashboard.web.launch import DEFAULT_PORT, dashboard_command, serve
from kvctl.engine.base import STATUS_TIMEOUT_S, EngineOptions
from kvctl.engine.caller import Caller
from kvctl.engine.capabilities import BuiltinOnly, Capability
from kvctl.engine.registry import open_engine
from kvctl.engine.roles import Events
from kvctl.errors import ExitCode
from kvctl.paths import cluster_directory, home_directory
from kvctl.paths.selection import is_temporary_home
from kvctl.schemas.cluster import DashboardDocument
from kvctl.terminal.tty import check_terminal, request_theme, requested_theme
from kvctl.text.plural import pluralize
from kvctl_node.advice import command_line
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.storage.disk.durable_file import create_private

if TYPE_CHECKING:
    from kvctl.dashboard.feeds.base import Feed
    from kvctl.dashboard.feeds.live import ProcessInfo
    from kvctl.dashboard.feeds.process_lookup import ProcessLookup
    from kvctl.engine.base import Engine


LOCK_WAIT_S = 10.0


class DashboardOptions(Struct, frozen=True):
    """Options that select the dashboard's data source and display."""

    read_only: Annotated[bool, "Disable all actions that change the cluster."] = False
    slow_motion: Annotated[
        bool,
        "Start in slow motion, in which a recovery takes up to 15 seconds. Z turns it on and off.",
        BuiltinOnly("slow motion"),
    ] = False
    record: Annotated[
        Path | None,
        "Record the session to a new file, which grows by about 860 MB a day for five idle nodes.",
    ] = None
    replay: Annotated[Path | None, "Replay a recording; no cluster is needed."] = None
    cast: Annotated[
        Path | None, "OUT", "Output file for an asciinema export of the --replay recording."
    ] = None
    ascii: Annotated[bool, "Use only ASCII characters."] = False
    theme: Theme = None
    web: Annotated[
        bool, "Serve a read-only dashboard on localhost, at a secret URL (needs the `web` extra)."
    ] = False
    port: Annotated[int | None, "Port for --web (default: 8765).", Between(1, 65535)] = None
    writable: Annotated[bool, "With --web, allow every browser tab to change the cluster."] = False
    keyspace: Keyspace = None


@command("dashboard", needs=Capability.DASHBOARD, unless="replay")
def dashboard(run: Invocation, *, look: DashboardOptions) -> ExitCode:
    """Monitor the cluster and inject faults in a terminal UI.

    Press 1 to 8 to switch pages, Enter to list the available actions, ? for help and key bindings,
    and q to quit. The cluster keeps running after you quit. With --web, the command prints the URL
    to open on standard output.

    Examples:
      kvctl dashboard
      kvctl dashboard --read-only              monitor only
      kvctl dashboard --slow-motion            watch hints and repair at work
      kvctl dashboard --record monday.kvrec    record the session
      kvctl dashboard --replay monday.kvrec    replay it; the arrow keys seek
      kvctl dashboard --replay monday.kvrec --cast monday.cast
      kvctl dashboard --web                    view it in a local browser
      kvctl dashboard --web --writable         control it from there too
    """
    check_mutually_exclusive(
        record=look.record, replay=look.replay, web=look.web and not look.replay
    )
    check_mutually_exclusive(replay=look.replay, keyspace=look.keyspace)
    for other in ("read_only", "replay", "web"):
        check_mutually_exclusive(slow_motion=look.slow_motion, **{other: getattr(look, other)})
    if look.cast is not None and (look.replay is None or look.web):
        raise InvalidRequestError("--cast requires --replay and cannot be used with --web")
    if not look.web and (look.port is not None or look.writable):
        raise InvalidRequestError("--port and --writable require --web")
    if run.options.no_color:
        os.environ["NO_COLOR"] = "1"  # Textual has no other way to disable color.
    request_theme(look.theme)
    requested_theme()  # Fail here, not in each browser tab.
    if look.cast is None and not look.web:
        check_terminal()
        return _run_in_terminal(run, look)
    cluster = "" if look.replay else _cluster_name(run, look.keyspace)
    command = dashboard_command(
        cluster=cluster,
        replay=str(look.replay.absolute()) if look.replay else None,
        writable=look.writable and not look.read_only,
        ascii_only=look.ascii,
        keyspace=look.keyspace,
    )
    if look.web:
        _serve(run, look, command, cluster)
    elif look.replay is not None and look.cast is not None:
        _export_cast(run, command, look.replay, look.cast)
    return ExitCode.DONE


def _serve(run: Invocation, options: DashboardOptions, command: str, cluster: str) -> None:
    """Serve `command` to browsers, then print the notices that no tab has shown."""
    title = f"kvctl dashboard: {options.replay or cluster}"

    def check() -> None:
        if options.replay is not None:
            read_recording(options.replay)
            return
        try:
            with closing(open_engine(EngineOptions(cluster))) as engine:
                _check_cluster(engine, options.keyspace)
        except StoreError as error:
            error.advice = hint_with_cluster(error.advice, cluster)
            raise

    def announce(url: str) -> None:
        run.out.item(DashboardDocument(url), url)
        run.out.note(f"serving {title} (press Ctrl+C to stop)")
        if not (options.writable or options.read_only or options.replay):
            run.out.note("the dashboard is read-only; add --writable to allow changes")

    check()
    try:
        serve(
            command,
            port=options.port or DEFAULT_PORT,
            title=title,
            restart_command=_restart_command(options, cluster),
            check=check,
            announce=announce,
        )
    finally:
        report = _exit_report(run, cluster)
        report.deliver(report.take_saved(leaves_drafts=not options.writable))


def _restart_command(options: DashboardOptions, cluster: str) -> str:
    """Return the command that serves this dashboard again, or "" if no shell can reach it."""
    if cluster and is_temporary_home():
        return ""
    replay = options.replay and options.replay.absolute()
    values = {"--port": options.port, "--keyspace": options.keyspace, "--replay": replay}
    words = ["dashboard", "--web"]
    if options.writable and not options.read_only:
        words.append("--writable")
    words += (word for flag, value in values.items() if value for word in (flag, str(value)))
    return command_line(words, redact_url(cluster))


def _check_cluster(engine: "Engine", keyspace: str | None) -> str:
    """Return the name of the engine's cluster. Raise `StoreError` if it cannot be opened."""
    if keyspace is not None:
        engine.inspect_keyspace(keyspace)
        engine.status(timeout_s=STATUS_TIMEOUT_S)  # rejects an unknown keyspace
    return engine.config.name


def _cluster_name(run: Invocation, keyspace: str | None) -> str:
    """Return the selected cluster's name or URL. Raise `StoreError` if it cannot be opened."""
    with closing(run.engine) as engine:
        name = _check_cluster(engine, keyspace)
        return run.builtin().open()[0].name if isinstance(engine, Events) else name


def _run_in_terminal(run: Invocation, options: DashboardOptions) -> ExitCode:
    """Run the dashboard in the current terminal."""
    # Startup creates little garbage. The app re-enables GC after the first frame.
    gc.disable()
    if options.replay is not None:
        feed = ReplayFeed(read_recording(options.replay), clock=wall_clock_ms)
        KvctlApp(feed, clock=wall_clock_ms, ascii=options.ascii).run()
        return ExitCode.DONE
    if options.record is not None:
        run.engine.require(Events, "--record")
    name, recorder = _cluster_name(run, options.keyspace), None
    with ExitStack() as resources:
        if options.record is not None:
            recorder = FeedRecorder(options.record, cluster=name, began_ms=wall_clock_ms())
            resources.enter_context(recorder)
        application = create_live_app(
            name,
            keyspace=options.keyspace,
            recorder=recorder,
            ascii=options.ascii,
            read_only=options.read_only,
        )
        application.starts_in_slow_motion = options.slow_motion
        application.exit_report = _exit_report(run, name)
        application.run()
    return ExitCode.DONE


def _exit_report(run: Invocation, cluster: str) -> ExitReport:
    """Return the report for a cluster's name or URL. `cluster` is "" for a replay."""
    is_local = cluster and "://" not in cluster
    folder = cluster_directory(cluster).dashboard_warnings if is_local else None
    return ExitReport(run.out, folder, os.environ.get(TAB_VARIABLE, ""))


def _export_cast(run: Invocation, command: str, replay: Path, out: Path) -> None:
    """Replay a recording on a pseudo-terminal and save its output as an asciicast."""
    recording = read_recording(replay)
    seconds = (recording.ended_ms - recording.began_ms) / 1000
    run.out.note(f"exporting the recording in real time; this takes {seconds:.0f}s")
    with io.TextIOWrapper(create_private(out), encoding="utf-8") as file:
        frames = write_cast(file, shlex.split(command), seconds=seconds, title=replay.stem)
    run.out.note(
        f"wrote {pluralize(frames, 'frame')} to {out}; view the file with `asciinema play`"
    )


def create_live_app(name: str, *, keyspace: str | None = None, **options: Any) -> KvctlApp:
    """Return a dashboard for the cluster with this name or URL. `KvctlApp` receives `options`."""
    caller = Caller("kvctl dashboard", LOCK_WAIT_S)
    new_engine = partial(open_engine, EngineOptions(name, caller=caller))
    return KvctlApp(
        _create_feed(name, new_engine, keyspace),
        clock=wall_clock_ms,
        open_engine=new_engine,
        open_lookups=lambda: Lookups(new_engine()),
        cluster_option=None if is_temporary_home() else redact_url(name),
        usage_marker=home_directory() / "dashboard-used",
        **options,
    )


def _create_feed(name: str, new_engine: "Callable[[], Engine]", keyspace: str | None) -> "Feed":
    if isinstance(new_engine(), Events):
        return LiveFeed(name, clock=wall_clock_ms, look_up=partial(_inspect_process, name))
    from kvctl.dashboard.feeds.survey import SurveyFeed  # noqa: PLC0415 - fast startup

    def open_inspecting() -> "Engine":
        engine = new_engine()
        engine.inspect_keyspace(keyspace)
        return engine

    return SurveyFeed(open_inspecting, wall_clock_ms)


def _inspect_process(cluster: str, node: str) -> "ProcessInfo":
    """Return the state of a node's process as reported by the operating system."""
    return _process_lookup(cluster)(node)


@cache
def _process_lookup(cluster: str) -> "ProcessLookup":
    """Return the cluster's process lookup.

    It is first needed when a node stops responding, or shortly after the first frame.
    """
    from kvctl.dashboard.feeds.process_lookup import ProcessLookup  # noqa: PLC0415 - fast startup

    return ProcessLookup(cluster)
