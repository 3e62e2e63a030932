"""The rows of the timeline: everything that happened, with related events folded together.

    12:00:10.080  operator killed n2,n3
    12:00:10      1,500 requests from bench failed within 15s
    12:00:10.089  n2,n3 are suspect: connection closed  (reported by n1)
    12:00:10.093  4,512 attempts failed within 15s: no quorum  (4,512 rejected; reported by n1)
    12:00:24.535  operator started n2,n3
    12:00:25.565  n2,n3 caught up on 3,342 hints from n1  (within 2s)

These invariants hold however the faults overlap:

* Every event is in a row. A row is dated at its first event, and says how long its events span.
* The nodes' reactions are folded only between one action and the next, so that every row of them
  describes one state of the faults.
* A period of failures is about the entire cluster, and has one row with its total. The requests
  that a client counted and the attempts that the nodes counted never share or replace a row.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from operator import attrgetter

from kvctl.analysis.cluster_view.snapshot import STALL_MS, ClientRun, LoadSample
from kvctl.analysis.diagrams.space_time import ClientRow, TimelineEntry, TimelineRow
from kvctl.analysis.event_format import is_routine, of_type
from kvctl.analysis.happened_before import event_key
from kvctl.analysis.timeline.action_rows import action_rows
from kvctl.analysis.timeline.failure_periods import (
    Span,
    failure_periods,
    group_periods,
    read_failures,
)
from kvctl.analysis.timeline.incident_cost import name_clients
from kvctl.analysis.timeline.interventions import INTERVENTION_KINDS, Action, find_actions
from kvctl.analysis.timeline.lateness_rows import LatenessReplay
from kvctl.analysis.timeline.reaction_rows import final_deliveries, plain_row, reaction_rows
from kvctl.analysis.timeline.roster import Roster
from kvctl.engine.operator_events import OPERATOR
from kvctl.processes.client_load import ROW_INTERVAL_MS
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.config.sections import TimingConfig
from kvctl_node.protocol.events import MerkleRound, NodeEvent, NodeStarted, PeerLate, PeerPrompt


def timeline_rows(
    events: Sequence[NodeEvent],
    runs: Iterable[ClientRun] = (),
    *,
    members: Collection[str] = (),
    now_ms: int,
    replica_timeout_ms: int = TimingConfig().replica_timeout_ms,
) -> list[TimelineEntry]:
    """Return the rows for events that are in causal order, and for the failures of `runs`."""
    actions = find_actions(events, Roster(members, events))
    times_ms = [action.at_ms for action in actions]
    phases: defaultdict[int, list[NodeEvent]] = defaultdict(list)
    for event in events:
        phases[bisect_right(times_ms, event.at_ms)].append(event)
    joining = {item.node for item in of_type(NodeStarted, events) if item.generation == 1}
    everyone = {*members, *(event.node for event in events)} - {OPERATOR}  # Some may have left.
    lateness = LatenessReplay(everyone - joining, replica_timeout_ms)
    finals = final_deliveries(events)
    logged: list[TimelineRow] = []
    for _, phase in sorted(phases.items()):
        logged += reaction_rows(list(filter(_is_reaction, phase)), finals)
        logged += lateness.rows(phase)
    timed = sorted((*action_rows(actions), *_attempt_rows(events, now_ms)), key=attrgetter("at_ms"))
    shown = {event_key(event) for row in (*logged, *timed) for event in row.events}
    logged += [
        plain_row([event])._replace(is_minor=True)
        for event in events
        if event_key(event) not in shown
    ]
    positions = {event_key(event): index for index, event in enumerate(events)}
    rows: list[TimelineEntry] = [*sorted(logged, key=lambda row: positions[event_key(row.anchor)])]
    # Causal order can differ from time order, so each row is kept ahead of the one after it.
    position = len(rows)
    for row in reversed(timed):
        position = bisect_left(rows, row.at_ms, hi=position, key=attrgetter("at_ms"))
        rows.insert(position, row)
    for outage in reversed(list(client_rows(runs, now_ms))):
        rows.insert(_client_position(rows, outage, actions), outage)
    return rows


def _is_reaction(event: NodeEvent) -> bool:
    has_other_row = event.kind in INTERVENTION_KINDS or isinstance(event, PeerLate | PeerPrompt)
    exchange = (event.trigger, event.state) if isinstance(event, MerkleRound) else None
    is_minor = is_routine(event) or exchange == ("background", "interrupted")
    return not (has_other_row or is_minor or read_failures(event))


def _attempt_rows(events: Sequence[NodeEvent], now_ms: int) -> Iterator[TimelineRow]:
    for failures, group in failure_periods(events):
        nodes, span = escape_unprintable(format_names({item.node for item in group})), failures.span
        is_ongoing = span.is_open(now_ms)
        summary = f"{pluralize(failures.count, 'attempt')} failed within {span.length}"
        note = f"{failures.outcomes}; reported by {nodes}"
        text = f"{summary}{', ongoing' * is_ongoing}: {failures.listed_causes}  ({note})"
        row = TimelineRow(span.began_ms, text, group, group[0], until_ms=span.ended_ms)
        yield row._replace(failed=failures.count, is_ongoing=is_ongoing)


def client_rows(runs: Iterable[ClientRun], now_ms: int) -> Iterator[ClientRow]:
    """Yield a row for each period of failed requests, with the stall that led to its timeouts."""
    disrupted = [(run, sample) for run in runs for sample in run.samples if sample.is_disrupted]
    for span, group in group_periods(disrupted, lambda pair: _affected_span(pair[1])):
        total = LoadSample.total(span, [sample for _, sample in group])
        if not total.failed:
            continue
        affected = {id(run): run for run, _ in group}.values()
        is_over = all(run.has_ended or run.is_in_setup for run in affected)
        is_ongoing = span.is_open(now_ms) and not is_over
        summary = f"{pluralize(total.failed, 'request')} from {name_clients(affected)} failed"
        text = f"{summary} within {span.length}{', ongoing' * is_ongoing}"
        outcomes = ", ".join(f"{count:,} {kind}" for kind, count in total.failures.items())
        sources = tuple(sorted({run.source for run in affected}))
        yield ClientRow(
            span.began_ms, text, outcomes, span.ended_ms, sources, total.failed, is_ongoing
        )


def _affected_span(sample: LoadSample) -> Span:
    """Return the sample's interval, from the start of a stall that began in the previous one."""
    waited_ms = sample.oldest_waiting_ms - sample.duration_ms if sample.is_stalled else 0
    return Span(sample.began_ms - min(max(0, waited_ms), STALL_MS), sample.at_ms)


def _client_position(
    rows: Sequence[TimelineEntry], outage: ClientRow, actions: Sequence[Action]
) -> int:
    """Place an outage after any action in its first second, since clients report only seconds."""
    began_ms = outage.at_ms
    times_ms = (action.at_ms for action in actions if action.at_ms < began_ms + ROW_INTERVAL_MS)
    at_ms = max([began_ms, *times_ms])
    return bisect_right(rows, at_ms, key=attrgetter("at_ms"))
