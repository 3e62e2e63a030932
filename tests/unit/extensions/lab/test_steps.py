"""Tests for the output of each lab step, and for the determinism of lab runs."""

import os
import shlex
import subprocess
import sys
from functools import partial

import pytest

from kvctl.extensions.lab.examples import EXAMPLES, example_text
from kvctl.extensions.lab.steps.event_log import EVENTS_MAX, EntryKind, JournalEntry, event_lines
from kvctl.extensions.lab.steps.grammar import parse_step
from kvctl.extensions.lab.steps.mermaid_export import draw
from kvctl.extensions.lab.steps.script import ScriptError, parse_script
from kvctl.extensions.lab.steps.session import FOLLOWERS, Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl.extensions.lab.steps.state_document import run_document
from kvctl_node.errors import StorageError, StoreError

CRASH = """\
# n2 stores a write, and nobody hears of it
cluster nodes=3 seed=7
put cart apples --via n1
crash n2 --before-answer
deliver n1>n2 put
deliver n1>n3
deliver n3>n1
"""


def step_summaries(*steps: str, settings: str = "") -> list[str]:
    run = Run(parse_settings(settings.split()))
    return [run.take(step).summary for step in steps]


def test_put_is_narrated_from_request_to_quorum() -> None:
    steps = ["put cart apples --via n1", "deliver n1>n2 put", "deliver n2>n1", "deliver", "deliver"]
    assert [taken.events for taken in Run(None, steps).history] == [
        ("n1 sent the write for cart to n2 and n3", "n1 stored cart = apples"),
        ("n2 stored cart = apples", "n2 sent n1 an acknowledgment for cart"),
        ("n1 has 2 of 2 required responses", "n1 replied to the client: OK (stored on n1 and n2)"),
        ("n3 stored cart = apples", "n3 sent n1 an acknowledgment for cart"),
        ("nothing changed",),
    ]


def test_where_does_not_list_a_joining_node_as_a_fallback() -> None:
    run = Run(parse_settings(["partitions=16"]), ["add n4"])
    for _ in range(200):
        if "n4" in run.cluster.ring.members:
            break
        run.take("deliver" if run.cluster.in_flight else "time 100ms")
    assert "n4" in run.cluster.ring.members
    assert not any("n4" in event for event in run.take("where cart").events)


def test_events_of_different_nodes_are_in_chronological_order() -> None:
    run = Run(None, ["put cart a --via n1", "drop n1>n3", "settle", "repair n1 n3"])
    events = run.take("settle 1s").events
    assert [event.split()[0] for event in events[:4]] == ["n3", "n1", "n3", "n1"]


def test_a_long_step_keeps_its_first_and_last_events() -> None:
    entries = [JournalEntry(EntryKind.HAPPENED, "n1", f"stored k{number}") for number in range(100)]
    lines = event_lines(entries)
    assert (len(lines), lines[0], lines[-1]) == (EVENTS_MAX, "n1 stored k0", "n1 stored k99")
    assert f"... {100 - (EVENTS_MAX - 1)} events omitted ..." in lines
    assert not any("omitted" in line for line in event_lines(entries[:EVENTS_MAX]))


def test_braces_in_a_key_are_printed_literally() -> None:
    assert "n1 sent the write for {to} to n2 and n3" in Run().take("put {to} a --via n1").events


def test_node_that_crashes_before_replying_has_stored_the_write() -> None:
    run = parse_script(CRASH).run_to_end()
    assert run.history[2].events[:2] == (
        "n2 stored cart = apples",
        "n2 crashed after committing but before replying",
    )
    assert run.history[4].events[-1] == "n1 replied to the client: OK (stored on n1 and n3)"
    nodes = {node.name: node for node in run_document(run).nodes}
    assert nodes["n2"].state == "down"
    assert nodes["n2"].copies["cart"].values == ["apples"]
    assert nodes["n1"].hints == {"n2": ["cart"]}


@pytest.mark.sample(every=13, ci="all")
@pytest.mark.parametrize(
    ("text", "prepared"),
    [*((example_text(name), 5) for name in EXAMPLES), (CRASH, 0), (CRASH, 5), (CRASH, 999)],
    ids=[*EXAMPLES, "not prepared", "partly prepared", "prepared"],
)
def test_undone_steps_can_be_redone(text: str, prepared: int) -> None:
    run = parse_script(text).run_to_end()
    for _ in range(prepared):
        run.prepare_undo()
    before = dump_run(run)
    run.undo(len(run.lines) // 2)
    while run.redo():
        pass
    assert dump_run(run) == before


@pytest.mark.ci
@pytest.mark.slow
def test_adding_and_removing_a_node_under_load_loses_no_keys() -> None:
    run = Run(parse_settings(["partitions=8"]))
    for step in ("fill 20 k$n", "add n4", "bench --time 2s", "settle 9s", "remove n4", "settle 9s"):
        run.take(step)
    assert "with 0 errors" in run.history[2].summary
    assert run.take("scan k").summary == "the scan returned 20 keys"
    assert [node.name for node in run_document(run).nodes] == ["n1", "n2", "n3"]
    with pytest.raises(StoreError, match="n4"):
        run.take("restart n4")
    run.take("add n4")
    run.take("settle 9s")
    before = run_document(run)
    assert [node.state for node in before.nodes] == ["up"] * 4
    assert before.nodes[3].copies, "it is filled again"
    run.undo(len(run.history))
    while run.redo():
        pass
    assert run_document(run) == before


@pytest.mark.parametrize("change", ["capacity n1=3", "add n5", "remove n4"])
def test_canceled_change_leaves_the_topology_unchanged(change: str) -> None:
    run = Run(parse_settings(["nodes=4", "partitions=8"]), ["fill 20"])
    before = run.cluster.config.nodes, run.cluster.ring.owners
    assert "pending" in run.take(change).summary
    run.take("cancel")
    run.take("settle 3s")
    assert (run.cluster.config.nodes, run.cluster.ring.owners) == before
    assert run.cluster.running() == ["n1", "n2", "n3", "n4"]


@pytest.mark.parametrize("wiped", [("n1", "n2"), ("n1", "n2", "n3")])
def test_membership_can_change_after_a_majority_of_disks_is_wiped(wiped: tuple[str, ...]) -> None:
    steps = [f"{verb} {name}" for verb in ("crash", "wipe", "restart") for name in wiped]
    run = Run(parse_settings(["partitions=8"]), [*steps, "settle 3s", "add n4", "settle 3s"])
    assert run.cluster.ring.partitions_of("n4")


def test_node_with_more_capacity_owns_more_ranges() -> None:
    run = Run(parse_settings(["nodes=4", "partitions=8"]), ["capacity n1=3", "settle 3s"])
    assert len(run.cluster.ring.partitions_of("n1")) == 8


def test_bench_counts_errors() -> None:
    run = Run()
    for name in ("n2", "n3"):
        run.cluster.time.after(0.5, partial(run.cluster.kill, name))
        run.cluster.time.after(0.8, partial(run.cluster.start, name))
    summary, sample = run.take("bench").events
    assert "with 0 errors" not in summary
    assert sample.startswith("first error: ")


def test_message_selectors_distinguish_similar_messages() -> None:
    keys = ("cart", "7", "cart", "n1>n2", "put", "'a b'", "7")
    in_flight = Run(None, [f"put {key} v --via n1" for key in keys]).cluster.in_flight
    assert [
        in_flight.select(shlex.split(name))[0] for name, _ in in_flight.with_selectors()
    ] == in_flight.flights


def test_required_responses_are_summed_over_data_centers() -> None:
    last = step_summaries("put cart a --via n1 -w each", "settle", settings="dc=aabb")[-1]
    assert "has 4 of 4 required responses" in last


def test_zones_setting_spreads_replicas_across_zones() -> None:
    ring = Run(parse_settings(["zones=aabb", "n=2"])).cluster.ring
    assert all(len({"n1", "n2"}.intersection(owners)) == 1 for owners in ring.owners)


def test_run_text_round_trips() -> None:
    run = parse_script(CRASH).run_to_end()
    assert run.text == CRASH.partition("\n")[2]


def test_saved_run_keeps_its_undone_steps() -> None:
    run = parse_script(CRASH).run_to_end()
    run.undo(2)
    reloaded = parse_script(run.text).run_to_marker()
    assert (reloaded.lines, reloaded.redo_stack) == (run.lines, run.redo_stack)


@pytest.mark.parametrize(
    ("steps", "last"),
    [
        # A retried request is applied only once.
        (
            ("put cart a --blind --via n1", "retry --via n2", "settle", "get cart", "settle"),
            "replied to the client: a (read from",
        ),
        (
            ("put cart a --via n1 --timeout 1s", "time 2s"),
            "1 of W=2 required replicas acknowledged",
        ),
        (
            ("put cart a --via n1 --with-next", "put tea b --via n1", "deliver n1>n2"),
            "n2 stored cart = a; n2 stored tea = b; n2 sent n1 an acknowledgment",
        ),
        (("crash n2", "crash n3", "fill 5"), "wrote only 0 of 5 keys (k1 to k5)"),
        (("clock n2 5s --behind", "time 3s"), "clock correction to 5000 ms"),
        (("clock n1 1h", "time 3s", "put cart a --via n2", "settle"), "replied to the client: OK"),
        (("slow n2 1s", "put a 1 --via n1", "put b 1 --via n1", "settle", "time"), "n2 stored b"),
        (("time",), "time advanced by 6s with no events"),
        (("cut n1 n2", "cut n1 n3", "heal f1"), "healed fault f1 (still active: f2)"),
        (("backup n1", "crash n1", "restore n1"), "n1 was restored from its backup"),
        (
            ("put cart a", "settle", "damage n1 cart", "get cart --via n1 -r 3", "settle"),
            "n1 stored cart = a",
        ),
        (("pause n1", "add n4 --plan"), "would move 48 range replicas"),
        (("fill 2 x$n", "get x1", "settle"), "replied to the client: v (read from"),
        (("disk n1 full", "put cart a --via n1"), "n1 is not accepting writes"),
        (("disk n1 full", "disk n1 free", "put cart a --via n1"), "n1 stored cart = a"),
        (("put cart a --via n1", "get cart --via n3 --repair blocking", "settle"), "n3 stored"),
    ],
)
def test_client_disk_and_clock_steps_report_their_effects(
    steps: tuple[str, ...], last: str
) -> None:
    assert last in step_summaries(*steps)[-1]


def test_retry_is_recognized_after_writes_by_other_clients() -> None:
    """Nodes keep idempotency records for the last few requests of each client."""
    run = Run(None, ["pause n1", "put cart a --as ann --via n1"])
    for name in ("ben", "cid", "dan"):
        run.take(f"put cart {name} --as {name} --via n2")
        run.take("settle")
    run.take("retry --as ann --via n2")
    assert "replied to ann: OK" in run.take("settle").summary


def test_retry_waits_for_a_forwarded_write_to_expire() -> None:
    summaries = step_summaries(
        *("put cart old --via n4", "crash n4", "retry --via n1", "drop all n1>"),
        *("put cart new --via n2 --as ben", "deliver all n2>n3", "deliver n4>n3"),
        settings="nodes=4 r=1 w=1",
    )
    assert "stored cart = old" not in summaries[-1]
    assert summaries[2].startswith("the client waited for any write forwarded by n4 to expire")


def test_prepared_undo_replays_no_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    run = Run(None, ["where cart"] * 50)
    while run.prepare_undo():  # the dashboard does this while idle
        pass
    repeated: list[str] = []
    monkeypatch.setattr(
        "kvctl.extensions.lab.steps.session._apply", lambda _, line: repeated.append(line)
    )
    for _ in range(FOLLOWERS):
        run.undo()
        assert run.cluster.steps == len(run.history)
    assert repeated == []


@pytest.mark.parametrize("here", [0, 1, 2])
def test_script_opens_at_its_marker_with_the_rest_as_redo_steps(here: int) -> None:
    lines = ["put cart a", "settle"]
    script = parse_script("\n".join((*lines[:here], "here", *lines[here:])))
    run = script.run_to_marker()
    assert run.lines == lines[:here]
    while run.redo():
        pass
    assert run.lines == script.run_to_end().lines == lines


def test_invalid_redo_step_stays_on_the_redo_stack() -> None:
    run = parse_script("here\nrestart n9\n").run_to_marker()
    for _ in range(2):
        with pytest.raises(StoreError, match="n9"):
            run.redo()
    with pytest.raises(ScriptError, match="line 3"):
        parse_script("put cart a\nhere\nfly\n").run_to_marker()


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(
    ("text", "message", "hint"),
    [
        ("put cart", "line 1 of f ('put cart'): missing argument", "usage: put"),
        ("\ncluster nodes=3\n\nfly n1", "line 4 of f ('fly n1'): unknown step 'fly'", "deliver"),
        ("put a 1\ndeliver n1>n9", "message matches 'n1>n9'", "include `deliver n1>"),
        ("crash", "missing argument", "[--before-store]; steps available at this point include"),
        ("restart n1 n2", "unexpected argument 'n2'", "usage: restart NODE"),
        ("bench --keys many", "--keys must be an integer", ""),
        ("time 1s\ncluster nodes=5", "line 2 of f", "to the top of the script"),
        ("wipe n1", "n1 is still running", "`crash n1`"),
        ("cluster nodes=x", "nodes must be a non-negative integer", ""),
        ("cluster r=9", "R must be between 1 and N=3", ""),
        ("set w=9", "W must be between 1 and N=3", ""),
        (r"put cart $'\xff'", "not valid UTF-8", "use text"),
        (r"get $'\xff'", "not valid UTF-8", "use text"),
        ("retry", "the client has no request to retry", "put"),
        ("get cart --repair soon", "unknown read repair mode 'soon'", "blocking"),
        ("crash n1\nrestore n1", "n1 has no backup", "`backup n1`"),
        ("damage n1 cart", "n1 does not store key 'cart'", ""),
        ("capacity n1=much", "capacity must be a number", "n1=2"),
        ("cancel", "no membership change is in progress", ""),
        ("disk n1 broken", "unknown disk state 'broken'", "`full` or `free`"),
        ("cut n1 n2 --kind letters", "letters", "put-ack"),
        ("heal f2", "unknown fault ID 'f2'", "no links are cut"),
        ("cut n1 n2\nheal n1", "unknown fault ID 'n1'", "IDs: f1"),
        ("put 'a b", "unclosed quote", ""),
        ("add n1", "node 'n1' already exists", ""),
        ("remove n1 n2 n3", "a running node that will remain in the cluster", ""),
        ("crash n2\nremove n2", "cannot reach n2", "--lost"),
        ("pause n1\nhints hold", "is paused or too slow to respond", "resume NODE"),
        ("cluster nodes.n1=2", "unknown setting 'nodes.n1'", ""),
        ("cluster allow_stale=true", "does not support allow_stale", "`-r 1`"),
        (f"put cart a -w {2**64}", "-w must be an integer from 0 to 999999", ""),
        ("crash n2\ncrash n3\nbench", "cannot preload the benchmark keys", ""),
    ],
)
def test_invalid_line_is_reported_with_a_hint(text: str, message: str, hint: str) -> None:
    with pytest.raises(ScriptError) as caught:
        parse_script(text, "f").run_to_end()
    assert message in caught.value.message
    assert hint in caught.value.hint


@pytest.mark.slow
def test_a_benchmark_ends_normally_although_some_ranges_have_no_read_quorum() -> None:
    text = "cluster nodes=5 mode=sloppy\ncrash n1\ncrash n2\nbench --workload get"
    _, [measured] = parse_script(text, "f").run_to_end().cluster.last_bench
    assert measured.ops and not measured.errors


def test_invalid_step_changes_nothing() -> None:
    run = parse_script(CRASH).run_to_end()
    before = run_document(run)
    for step in (
        "deliver n1>n9",
        "crash n2",
        "wipe n1",
        "put cart a --as ann --context",
        "cut n1 n1",
        "cut n1 n2 --kind letters",
    ):
        with pytest.raises(StoreError):
            run.take(step)
    assert run_document(run) == before
    run.take("cut n1 n2")
    assert [fault.id for fault in run.cluster.faults] == ["f1"], "as when the run is repeated"


def test_rejected_step_does_not_occupy_a_slow_node() -> None:
    run, repeated = (Run(None, ["slow n1 10ms"]) for _ in range(2))
    with pytest.raises(StoreError):
        run.take("cancel")
    assert run.take("put cart a --via n1") == repeated.take("put cart a --via n1")


@pytest.mark.long
@pytest.mark.slow
def test_run_does_not_depend_on_the_hash_seed() -> None:
    code = (
        "import sys, msgspec;"
        "from tests.unit.extensions.lab.test_steps import CRASH, dump_script_run;"
        "sys.stdout.write(dump_script_run(CRASH + 'time 9s\\nrestart n2\\ntime 3s\\nsettle'))"
    )
    outputs = {
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": seed},
            check=True,
            capture_output=True,
        ).stdout
        for seed in ("1", "2")
    }
    assert len(outputs) == 1


def test_diagram_omits_only_a_wait_of_less_than_a_second() -> None:
    diagram = draw(parse_script("time 999ms\ntime 1s").run_to_end())
    assert "999ms" not in diagram
    assert "time advanced by 1s" in diagram


def test_journal_describes_an_exit_on_a_disk_error() -> None:
    cluster = parse_script("time 1s").run_to_end().cluster
    cluster.kill("n1", StorageError("the disk failed"))
    assert "exited: the disk failed" in [entry.text for entry in cluster.journal]


def dump_script_run(text: str) -> str:
    return dump_run(parse_script(text).run_to_end())


def dump_run(run: Run) -> str:
    return f"{run_document(run)}{draw(run)}{run.cluster.node_events}"


@pytest.mark.parametrize(
    ("line", "positional", "options"),
    [
        ("incr k --via=n1 --by=-1 -w1", ["k"], {"via": "n1", "by": "-1", "w": "1"}),
        ("put --if-value=a=b k v", ["k", "v"], {"if-value": "a=b"}),
        ("put --if-value= k v", ["k", "v"], {"if-value": ""}),
        ("get k -rall -repair blocking", ["k"], {"r": "all", "repair": "blocking"}),
        ("put k -1 -with-next --as -w1", ["k", "-1"], {"with-next": "", "as": "-w1"}),
        ("put -- -w1 --via=n1", ["-w1", "--via=n1"], {}),
    ],
)
def test_an_option_can_have_an_attached_value(
    line: str, positional: list[str], options: dict[str, str]
) -> None:
    assert parse_step(line)[1] == (positional, options)


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("--blind=no", "does not take a value"),
        ("--by=1", "unknown option"),
        ("-r1", "unknown option"),
    ],
)
def test_an_attached_value_needs_an_option_that_takes_one(option: str, message: str) -> None:
    with pytest.raises(StoreError, match=message):
        parse_step(f"put k v {option}")


def nodes_that_store(run: Run, key: str) -> list[str]:
    return [node.name for node in run_document(run).nodes if key in node.copies]


@pytest.mark.ci
def test_a_delayed_message_arrives_once_at_its_latest_delay_unless_it_is_dropped() -> None:
    run = Run(None, ["put k v --via n1", "delay all put 100ms", "delay n1>n2 300ms", "drop n1>n3"])
    run.take("time 200ms")
    assert nodes_that_store(run, "k") == ["n1"]
    run.take("time 200ms")
    assert nodes_that_store(run, "k") == ["n1", "n2"]
    assert not run.cluster.in_flight.select(["put"])


@pytest.mark.ci
def test_a_duplicate_survives_the_loss_of_the_original_message() -> None:
    run = Run(None, ["put k v --via n1", "duplicate n1>n2"])
    assert [flight.receiver for flight in run.cluster.in_flight.flights] == ["n2", "n2", "n3"]
    for step in ("drop n1>n2", "deliver n1>n2"):
        run.take(step)
    assert nodes_that_store(run, "k") == ["n1", "n2"]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("text", "culprit"),
    [
        ("put k v --via", "--via"),
        ("nodes=5", "nodes=5"),
        ("hold letters", "letters"),
        ("hints stop", "stop"),
        ("set partitions=8", "partitions"),
        ("set r=many", "quorum"),
        ("fill 0", "0"),
        ("put k v\nsettle\nforget n1 k", "n1"),
        ("put k v\ndelay soon", "soon"),
        ("crash n1\ncrash n2\ncrash n3\nget k", "running"),
        ("cluster nodes", "nodes"),
        ("cluster 'nodes=3", "quote"),
        (f"cluster seed={'9' * 5000}", "seed"),
    ],
    ids=lambda text: text[:30],
)
def test_the_error_for_an_invalid_line_names_the_culprit(text: str, culprit: str) -> None:
    with pytest.raises(ScriptError) as caught:
        parse_script(text).run_to_end()
    assert culprit in caught.value.__cause__.message


def test_a_comment_is_not_reported_as_an_open_quote() -> None:
    with pytest.raises(StoreError) as open_quote:
        parse_step("put 'k")
    with pytest.raises(StoreError) as comment:
        parse_step("# a note")
    assert comment.value.message != open_quote.value.message
