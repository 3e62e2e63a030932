"""The effect of each option of the data, fault and membership commands.

Give an option a value that differs from its default. Each row starts with the keys that
`test_option_effects.py` writes, and `CONTEXT` stands for a context that covers only the first
sibling of the key `cart`.
"""

from collections.abc import Iterator
from typing import NamedTuple

from kvctl.client import ScanGaps
from kvctl.engine.change_request import MembershipChange
from kvctl.engine.faults import FaultOptions
from kvctl.engine.link_selectors import LinkSelector
from kvctl.extensions.targets.target import RequestOptions
from kvctl_node.config import NodeSpec
from tests.cli.options.effects import (
    Effect,
    called,
    explains,
    holds,
    not_called,
    prints,
    writes_file,
)
from tests.cli.options.recording import PLAN_VERSION


class Row(NamedTuple):
    command: str
    option: str
    """The options under test and their values, or "" to test only the command's arguments."""
    effects: tuple[Effect, ...]
    stdin: bytes
    code: int
    in_dashboard: tuple[Effect, ...]
    """The effects at the dashboard's prompt, if it accepts this command line."""

    @property
    def line(self) -> str:
        start, separator, program = self.command.partition(" -- ")
        return " ".join(f"{start} {self.option}{separator}{program}".split())


def row(
    command: str,
    option: str,
    *effects: Effect,
    stdin: bytes = b'{"key":"k","value":"v"}',
    code: int = 0,
    in_dashboard: Effect | None = None,
) -> Row:
    return Row(command, option, effects, stdin, code, (in_dashboard,) if in_dashboard else effects)


class _InstanceOf:
    def __init__(self, kind: type) -> None:
        self._kind = kind

    def __eq__(self, other: object) -> bool:
        return isinstance(other, self._kind)

    __hash__ = None


_REQUEST_OPTIONS = {
    "-r": ("3", {"r": 3}),
    "-w": ("all", {"w": "all"}),
    "--mode": ("strict", {"mode": "strict"}),
    "--via": ("n2", {"via": "n2"}),
    "--ttl": ("1m30s", {"ttl_s": 90}),
    "--limit": ("1", {"limit": 1}),
    "--partial": ("", {"gaps": _InstanceOf(ScanGaps)}),
}


def _requests(command: str, flags: str, *calls: str, **arguments: object) -> Row:
    """Return a row for options that the command passes to each of `calls`, with `arguments`."""
    words = []
    for flag in flags.split():
        value, passed = _REQUEST_OPTIONS[flag]
        words += [flag, value]
        arguments |= passed
    return row(command, " ".join(words), *(called(call, **arguments) for call in calls))


def _connects(command: str) -> Row:
    creates_client = called("client.__init__", level="each", dc="west", timeout_s=7)
    return row(command, "--level each --dc west --timeout 7s", creates_client)


def _single_key(command: str, flags: str, call: str, **arguments: object) -> Iterator[Row]:
    yield _requests(command, f"--mode --via {flags}", call, **arguments)
    yield _connects(command)
    yield row(command, "--trace spans.json", writes_file("spans.json", "resourceSpans"))
    if not command.startswith("set "):
        yield row(command, "--explain", explains)


def _key_rows() -> Iterator[Row]:
    yield from _single_key("put k v", "-w --ttl", "client.put", value=b"v", blind=False)
    yield row("put cart new", "--context CONTEXT", holds("cart", b"milk", b"new"))
    yield row("put user:1 new", "--blind", holds("user:1", b"ann", b"new"))
    yield row("put lock new", "--if-revision 1", called("client.put", if_revision=1))
    yield row("put lock new", "--if-value held", called("client.put", if_value=b"held"))
    yield row("put lock2 new", "--if-absent", called("client.put", if_absent=True))

    yield from _single_key("del user:1", "-w", "client.delete")
    yield row("del cart", "--context CONTEXT", holds("cart", b"milk"))
    yield row("del lock", "--if-revision 1", called("client.delete", if_revision=1))
    yield row("del lock", "--if-value held", called("client.delete", if_value=b"held"))
    yield _requests("del user:1 user:2", "-w --mode --via", "batch.delete")
    yield _connects("del user:1 user:2")
    yield row("del", "--prefix user:", holds("user:1"), holds("user:2"), holds("lock", b"held"))
    yield _requests("del --prefix user:", "-w --mode", "batch.delete")
    yield _requests("del --prefix user:", "--via", "client.scan", "batch.delete")
    yield _connects("del --prefix user:")
    yield row("del --prefix user:1", "--dry-run", prints("user:1\n"), holds("user:1", b"ann"))
    yield _requests("del --prefix user: --dry-run", "--via", "client.scan")

    yield from _single_key("get user:1", "-r", "client.get", repair="async")
    for mode in ("blocking", "none"):
        yield row("get user:1", f"--repair {mode}", called("client.get", repair=mode))
    yield row("get user:1", "--allow-stale", called("client.get", allow_stale=True))
    yield row("get user:1", "--with-key", prints("user:1\tann\n"))
    yield row("get user:1", "--newline", prints("ann\n"))
    yield row("get absent", "--wait 1ms", called("client.get", key=b"absent"), code=124)
    yield _requests("get user:1 user:2 user:3", "-r --mode --via", "client.get", "batch.get")
    yield row("batch", "--keep-going", holds("k", b"v"), stdin=b"get k\nput k v", code=4)
    yield row("batch", "--timeout 7s", called("client.__init__", timeout_s=7), stdin=b"put k v")

    yield from _single_key("incr hits", "-w --ttl", "client.increment", by=1)
    yield row("incr hits 5", "", called("client.increment", by=5))
    yield row("incr hits", "--by -2", called("client.increment", by=-2))
    elements = (b"a", b"b")
    yield from _single_key("set add tags a b", "-w --ttl", "client.set_add", elements=elements)
    yield from _single_key("set rm tags a b", "-w", "client.set_remove", elements=elements)

    yield row("resolve cart", "--pick n1:2", holds("cart", b"milk"))
    yield row("resolve cart", "--value both", holds("cart", b"both"))
    yield row("resolve cart", "--merge 'grep -c value'", holds("cart", b"2\n"))
    yield _requests("resolve cart --value both", "--via", "client.get", "client.put")
    yield _requests("resolve cart --pick n1:2", "--via", "client.put")
    yield row("resolve cart", "--via n2", called("client.get", via="n2"), code=6)
    yield _connects("resolve cart --value both")


def _update_rows() -> Iterator[Row]:
    yield row("update new -- tr a-z A-Z", "--default ann", holds("new", b"ANN"))
    yield _requests("update user:1 -- cat", "-r --mode --via", "client.get")
    yield _requests("update user:1 -- cat", "-w --ttl --mode --via", "client.put")
    yield _connects("update user:1 -- cat")


def _scan_rows() -> Iterator[Row]:
    yield row("scan user:", "", called("client.scan", prefix=b"user:", keys_only=False, gaps=None))
    yield _requests("scan user:", "-r --via --limit --partial", "client.scan")
    yield row("scan user:1", "--keys-only", called("client.scan", keys_only=True), prints("1\n"))
    yield row("scan user:1", "--null", prints("user:1\0"))
    yield row("scan user:1", "--count", called("client.scan", keys_only=True), prints("1\n"))
    yield row("scan user: --limit 1", "--sort", called("client.scan", limit=None))
    yield _connects("scan user:")

    flags = "--via --limit --partial"
    yield _requests("conflicts ca", flags, "client.scan", prefix=b"ca", conflicts_only=True)
    yield row("conflicts", "--explain", explains)
    yield _connects("conflicts")


def _transfer_rows() -> Iterator[Row]:
    for command, option, stdin, value in (
        ("load", "--format map", b'{"k":"v","key":"x","value":"y"}', b"v"),
        ("load --value b", "--key c", b"a,b,c\nx,v,k\n", b"v"),
        ("load --value b", "--key-template {c}", b"a,b,c\nx,v,k\n", b"v"),
        ("load --key a", "--value c", b"a,b,c\nk,x,v\n", b"v"),
        ("load --key 1 --value 2", "--header", b"k,name\n", None),
        ("load --format csv --no-header", "--delimiter :", b"k:v,w\n", b"v,w"),
        ("load --format csv --no-header", "--quoting none", b'k,"v"\n', b'"v"'),
        ("load", "--skip-lines 1", b'{"key":"k","value":"v"}\n', None),
        ("load --format csv --no-header", "--encoding cp437", b"k,\x82\n", "é".encode()),
    ):
        yield row(command, option, holds("k", value) if value else holds("k"), stdin=stdin)
    yield row("load", "--ignore-ttl", holds("k", b"v"), stdin=b"key,value,ttl\nk,v,60\n")
    repeats = b"a,value\nk,old\nk,v\n"
    yield row("load --key a", "--allow-repeats", holds("k", b"v"), stdin=repeats)
    yield row("load", "--no-header", holds("key", b"value"), stdin=b"key,value\nk,v\n")
    yield _requests("load", "-w", "batch.put")
    yield row("load", "--in-flight 7", called("client.batch", in_flight=7))
    yield _connects("load")

    yield _requests("dump user:", "-r", "client.scan", prefix=b"user:")
    yield row("dump user:1", "--format csv", prints("user:1,ann"))
    in_order = "user:1,ann,utf-8\nuser:2,bob,utf-8\nuser:3,cy,utf-8\n"
    yield row("dump user: --format csv", "--sort", prints(in_order))
    yield _connects("dump")

    yield row("backup new", "", called("client.scan", r=2, complete=True))
    yield row("backup new", "-r 3", called("client.scan", r=3, complete=False))
    yield row("backup new", "--level local", called("client.scan", r=None, complete=False))
    yield _connects("backup new")
    yield row("restore saved", "", holds("user:1", b"ann"), code=2)
    yield row("restore saved -c demo", "--replace", holds("user:1"), holds("saved", b"v"))
    yield _connects("restore saved --replace -c demo")

    yield row("recover", "", called("recovery.__init__", write=True, include_unverified=False))
    yield row("recover", "--dry-run", called("recovery.__init__", write=False))
    yield row(
        "recover", "--include-unverified", called("recovery.__init__", include_unverified=True)
    )
    yield row("recover", "--export skipped.jsonl", writes_file("skipped.jsonl"))


def _external_store_rows() -> Iterator[Row]:
    """Yield the rows for `--target`, whose URL the recorder replaces with an in-memory store."""
    for command, quorum in (("load", "w"), ("dump", "r")):
        yield row(command, "--target redis://x", called("target.open_target", text="redis://x"))
        external = f"{command} --target redis://x"
        opens = called("target.open_target", options=RequestOptions(**{quorum: 3}))
        yield row(external, f"-{quorum} 3", opens)
        options = RequestOptions(level="each", dc="west", timeout_s=7)
        opens = called("target.open_target", options=options)
        yield row(external, "--level each --dc west --timeout 7s", opens)
    load = "load --target redis://x"
    yield row(load, "--dry-run", not_called("target.create_schema"))
    siblings = b'{"key":"k","siblings":[{"value":"a"},{"value":"b"}]}'
    yield row(
        load,
        "--merge 'tee merged'",
        writes_file("merged", '"b"'),
        called("target.create_schema"),
        stdin=siblings,
    )


def _injects(links: LinkSelector, **effect: object) -> Effect:
    return called("engine.inject_fault", links=links, options=FaultOptions(**effect))


def _fault_rows() -> Iterator[Row]:
    sides = LinkSelector("partition", (("n1",), ("n2",)))
    isolated = LinkSelector("isolate", (("n1",),))
    link = LinkSelector("link", (("n1>n2",),))
    disk = LinkSelector("disk", (("n1",),))
    clock = LinkSelector("clock", (("n1",),))
    for command, links, effect in (
        ("partition n1 n2", sides, {"drop": True}),
        ("isolate n1", isolated, {"drop": True}),
        ("link n1>n2 --drop", link, {"drop": True}),
        ("disk n1 --full", disk, {"disk_full": True}),
        ("clock n1 --skew 2s", clock, {"skew_ms": 2000}),
    ):
        yield row(command, "--for 9s", _injects(links, **effect, for_s=9))
        yield row(command, "--hidden", _injects(links, **effect, hidden=True))

    for command, cut in (
        ("partition n1 n2", (("n1", "n2"), ("n2", "n1"))),
        ("isolate n1 --in", (("n2", "n1"), ("n3", "n1"))),
    ):
        shows = called("faults.preview_cut", links=cut)
        yield row(command, "--dry-run", shows, not_called("engine.inject_fault"))
    for option, is_inward in (("--in", True), ("--out", False)):
        links = LinkSelector("isolate", (("n1",),), inward=is_inward, outward=not is_inward)
        yield row("isolate n1", option, _injects(links, drop=True))

    yield row("link n1>n2", "--drop", _injects(link, drop=True))
    yield row("link n1>n2", "--delay 20ms", _injects(link, delay_ms=20))
    yield row("link n1>n2 --delay 20ms", "--jitter 5ms", _injects(link, delay_ms=20, jitter_ms=5))
    yield row("link n1>n2", "--loss 25%", _injects(link, loss=0.25))
    yield row("link n1>n2", "--dup 25%", _injects(link, duplicate=0.25))
    yield row("link n1>n2", "--kind gossip", _injects(link, loss=1, messages="gossip"))
    yield row("link n1>n2", "--first 3", _injects(link, loss=1, first=3))
    client_link = LinkSelector("link", (("client>n1",),))
    yield row("link client>n1", "--reset", _injects(client_link, reset=True))
    yield row("clock n1", "--skew -2s", _injects(clock, skew_ms=-2000))
    yield row("disk n1", "--full", _injects(disk, disk_full=True))
    yield row("disk n1", "--delay 20ms", _injects(disk, disk_delay_ms=20))

    yield row("faults", "", called("engine.faults"), not_called("engine.reveal_faults"))
    yield row("faults", "--reveal", called("engine.reveal_faults"))
    yield row("heal f2", "", called("engine.heal", fault_id="f2"))
    yield row("reset", "", called("engine.heal", fault_id=""), not_called("engine.reset"))
    yield row("reset -c demo", "--purge", called("engine.reset"), called("engine.up"))


def _process_rows() -> Iterator[Row]:
    for name in ("start", "stop", "restart", "kill", "pause", "resume", "wipe"):
        call = f"engine.{name}"
        waits = {"wait": True} if name in ("start", "restart", "wipe") else {}
        one_node = called(call, nodes=("n2",))
        yield row(f"{name} n2", "", one_node, called(call, **waits), in_dashboard=one_node)
        every_node = called(call, nodes=("n1", "n2", "n3"))
        yield row(name, "--all", called(call, nodes=()), in_dashboard=every_node)
        if waits:
            yield row(f"{name} n2", "--no-wait", called(call, wait=False))
        if name in ("stop", "kill", "pause"):
            yield row(f"{name} n2", "--for 9s", called(call, for_s=9))
        if name in ("kill", "pause"):
            previews = called("lifecycle.preview_outage", selectors=("n2",))
            yield row(f"{name} n2", "--dry-run", previews, not_called(call))
    yield row("stop n2", "--timeout 7s", called("engine.stop", grace_s=7))
    yield row("restart --all", "--rolling", called("engine.restart", rolling=True))
    yield row("wipe n1", "", called("engine.wipe", force=False))
    yield row(
        "wipe n2",
        "--force",
        called("engine.wipe", force=True),
    )
    for name in ("flush", "compact", "salvage"):
        yield row(
            f"{name} n2", "--timeout 7s", called(f"engine.{name}", nodes=("n2",), timeout_s=7)
        )


def _begins(**change: object) -> Effect:
    return called("members.begin", wanted=MembershipChange(**change))


def _membership_rows() -> Iterator[Row]:
    add, n4 = "node add --dc east", NodeSpec("n4", dc="east")
    yield row("node add", "--dc west", _begins(joining=(NodeSpec("n4", dc="west"),)))
    yield row("node add extra", "--dc east", _begins(joining=(NodeSpec("extra", dc="east"),)))
    yield row(add, "--count 2", _begins(joining=(n4, NodeSpec("n5", dc="east"))))
    yield row(add, "--capacity 2", _begins(joining=(NodeSpec("n4", dc="east", capacity=2),)))
    yield row(add, "--zone z", _begins(joining=(NodeSpec("n4", dc="east", zone="z"),)))
    yield row("node set n2", "--capacity 2", _begins(capacities={"n2": 2}))

    for command, joining in (("node rm n2", ()), ("node replace n2", (n4,))):
        change = {"leaving": ("n2",), "joining": joining}
        yield row(command, "", _begins(**change))
        yield row(command, "--lost", _begins(**change, gives_up=True))
        yield row(f"{command} --lost", "--force", _begins(**change, gives_up=True, by_force=True))

    for command in (add, "node rm n2", "node replace n2", "node set n2 --capacity 2"):
        yield row(command, "--plan", called("members.plan"), not_called("members.begin"))
        commits = called("members.begin", version=PLAN_VERSION)
        yield row(command, f"--commit {PLAN_VERSION}", commits, called("members.follow"))
        yield row(command, "--no-wait", called("members.detach"), not_called("members.follow"))
    yield row("node cancel", "--timeout 7s", called("members.cancel", timeout_s=7))
    yield row("node changes", "", called("members.changes"), code=1)
    yield row("node changes", "--watch", called("members.changes"), code=0)


def _changes_settings(**settings: object) -> Effect:
    defaults = {"min": None, "max": None, "high": None, "low": None, "dry_run": False}
    wanted = {"enabled": True, **defaults, **settings}
    prefixed = {f"autoscale.{name}": value for name, value in wanted.items()}
    return called("engine.change_settings", wanted=prefixed)


def _autoscale_rows() -> Iterator[Row]:
    for name in ("min", "max", "high", "low"):
        yield row("autoscale on", f"--{name} 4", _changes_settings(**{name: 4}))
    yield row("autoscale on", "--dry-run", _changes_settings(dry_run=True))
    turns_off = called("engine.change_settings", wanted={"autoscale.enabled": False})
    yield row("autoscale off", "", turns_off)


def _replication_rows() -> Iterator[Row]:
    yield row("hints hold", "", called("engine.hold_hints", held=True))
    yield row("hints release", "", called("engine.hold_hints", held=False))
    yield row("hints", "--explain", explains)
    yield row("handoff n2", "", called("engine.deliver_hints", nodes=("n2",)))

    pair = {"one": "n1", "other": "n2"}
    begins = called("engine.begin_comparison", **pair)
    yield row("merkle n1 n2", "", called("engine.compare", **pair), in_dashboard=begins)
    yield row("merkle n1 n2", "--partition 3", called("engine.compare", partition=3))
    yield row("merkle n1 n2", "--check", code=1)
    yield row("merkle n1 n2", "--explain", explains)

    begins = called("engine.begin_repair", nodes=("n2",))
    yield row("repair n2", "", called("engine.repair", nodes=("n2",)), in_dashboard=begins)
    yield row("repair", "--dc west", called("engine.repair", dc="west"))
    yield row("repair", "--watch", prints("comparing"))
    yield row("repair", "--explain", explains)


ROWS = [
    *_key_rows(),
    *_update_rows(),
    *_scan_rows(),
    *_transfer_rows(),
    *_external_store_rows(),
    *_fault_rows(),
    *_process_rows(),
    *_membership_rows(),
    *_autoscale_rows(),
    *_replication_rows(),
]
