"""Records the calls that a command makes to the client and the engine.

The client's methods still run, against simulated nodes. The engine's methods that need processes
are replaced, and return a fixed result.
"""

import inspect
from annotationlib import Format
from collections import defaultdict
from collections.abc import Callable
from functools import cache, partial
from typing import Any

import pytest

from kvctl.cli import dry_run
from kvctl.cli.commands import node
from kvctl.client.batch import Batch
from kvctl.client.client import Client
from kvctl.cluster.engine import BuiltinEngine
from kvctl.cluster.lost_found.recover import Recovery
from kvctl.cluster.membership.manager import Members
from kvctl.engine.faults import Healed, Injected
from kvctl.engine.loss_estimate import DataLossEstimate
from kvctl.engine.reports import UpReport
from kvctl.extensions.targets import client_adapter
from kvctl.schemas.cluster import ChangesDocument
from kvctl.schemas.replication import HintsDocument
from kvctl.schemas.storage import StorageDocument
from kvctl_node.protocol.admin_messages import ComparisonRow, PlanAnswer
from kvctl_node.protocol.link_fault import LinkFault
from tests.support.simulated_store import CONFIG
from tests.unit.extensions.check_runner.memory_target import MemoryTarget

Calls = dict[str, list[dict[str, Any]]]
"""The arguments of each call, by parameter name, under a name such as `client.put`."""

PLAN_VERSION = "7-ab"
_PLAN = PlanAnswer(version=PLAN_VERSION, epoch=7, moves=1, keys=1, bytes=0, shares={}, alters=True)
_HINTS = HintsDocument(total=0, queues=(), dropped=0)
_STORAGE = StorageDocument(nodes=(), silent=())
_DIFFERENCE = ComparisonRow(a="n1", b="n2", state="different")
_ENGINE_RESULTS = {
    **dict.fromkeys(("start", "stop", "restart", "kill", "pause", "resume", "wipe"), ()),
    **dict.fromkeys(("flush", "compact", "salvage"), _STORAGE),
    **dict.fromkeys(("hints", "hold_hints", "deliver_hints"), _HINTS),
    **dict.fromkeys(("begin_comparison", "begin_repair", "finish_healing"), None),
    **dict.fromkeys(("change_settings", "reset", "reveal_faults", "wait"), None),
    "compare": _DIFFERENCE,
    "faults": (),
    "has_last_copies": False,
    "heal": Healed((), ()),
    "inject_fault": Injected(LinkFault(id="f1", kind="link", links=(("n1", "n2"),)), (), ()),
    "up": UpReport(
        cluster=CONFIG.name,
        created=False,
        started=(),
        nodes=CONFIG.names,
        quorum=CONFIG.quorum,
        seconds=0,
        config=CONFIG,
    ),
}
_MEMBERSHIP_RESULTS = {
    "begin": _PLAN,
    "cancel": None,
    "cost": DataLossEstimate(),
    "detach": None,
    "follow": (),
    "plan": _PLAN,
}
_CLIENT_METHODS = ("get", "put", "delete", "increment", "set_add", "set_remove", "scan", "batch")
_signature = cache(partial(inspect.signature, annotation_format=Format.FORWARDREF))


def _returning(result: object) -> Callable[..., object]:
    return lambda *_, **__: result


def _repair(*_: object, on_progress: Callable[[object], None], **__: object) -> object:
    on_progress({("n1", "n2"): ComparisonRow(a="n1", b="n2", state="comparing")})
    return (_DIFFERENCE,)


def record_calls(monkeypatch: pytest.MonkeyPatch) -> Calls:
    """Start recording, and return the dictionary that receives the calls."""
    calls: Calls = defaultdict(list)

    def record(label: str, owner: object, name: str, replacement: Any = None) -> None:
        original = getattr(owner, name)

        def recorded(*arguments: object, **options: object) -> object:
            bound = _signature(original).bind(*arguments, **options)
            bound.apply_defaults()
            calls[f"{label}.{name}"].append({**bound.arguments, **bound.kwargs})
            return (replacement or original)(*arguments, **options)

        monkeypatch.setattr(owner, name, recorded)

    record("client", Client, "__init__")
    for name in _CLIENT_METHODS:
        record("client", Client, name)
    for name in ("get", "put", "delete"):
        record("batch", Batch, name)
    for name, result in _ENGINE_RESULTS.items():
        record("engine", BuiltinEngine, name, _returning(result))
    record("engine", BuiltinEngine, "repair", _repair)
    for name, result in _MEMBERSHIP_RESULTS.items():
        record("members", Members, name, _returning(result))
    phases = iter(("pending", "stable"))
    record(
        "members",
        Members,
        "changes",
        lambda _: ChangesDocument(epoch=7, phase=next(phases), blocked_by=()),
    )
    monkeypatch.setattr(node, "WATCH_INTERVAL_S", 0)
    record("faults", dry_run, "preview_cut", _returning(None))
    record("lifecycle", dry_run, "preview_outage", _returning(None))
    record("recovery", Recovery, "__init__")
    record("target", client_adapter, "open_target", _returning(MemoryTarget()))
    record("target", MemoryTarget, "create_schema")
    return calls
