"""Tests that JSON output matches its schema, with no extra or missing fields."""

import copy
import json
from pathlib import Path
from typing import Any

import pytest

from kvctl.api import Cluster
from kvctl.cli.commands.schema import SCHEMAS, build_schema
from kvctl.engine.reports import NODE_STATES
from tests.cli.cli_run import Command

jsonschema = pytest.importorskip("jsonschema", reason="a dev dependency: pip install '.[dev]'")

COMMANDS = """
up               up
wait             wait ready
status           status
put              put k v
get              get k
get              get k --explain
put              put k v --explain
get              get never
put              put torn a --ttl 1h
put              put torn b --blind
get              get torn
incr             incr visits --ttl 1h
set              set add cart milk eggs
set              set rm cart eggs
put              put cart plain --blind
get              get visits cart
conflicts        conflicts
inspect          inspect cart
inspect          inspect never
inspect-node     inspect --node n1
get              scan
put              del cart
put              del visits
scan-keys-only   scan --keys-only
dump             dump
backup           backup DIR
load             restore DIR --replace
put              del k
load             load RECORDS
ring             ring
ring-compare     ring --compare
where            where k
where            where k other --without n1
gossip           gossip
node-changes     node changes
node-plan        node add --plan
autoscale        autoscale status
gateway          gateway status
hints            hints
hints            handoff
storage          flush
storage          compact
storage          salvage n1
merkle           merkle n1 n2
repair           repair
link             link n1>n2 --delay 1ms
faults           faults
foresight        kill n2 --dry-run
foresight        isolate n2 --dry-run
foresight        partition n1 n2 --dry-run
heal             heal
events           events --tail 50
watch            watch --after n1:1:1 --limit 1
logs             logs --tail 5
config-show      config show
config-explain   config explain r=1 w=1
config-set       config set r=2
ls               ls
doctor           doctor
bench            bench --time 100ms --keys 9 --interval 1s
nodes-acted-on   pause n3
status           status --timeout 300ms
nodes-acted-on   resume n3
demos            demo
schemas          schema
down             down
"""
"""Schema names and commands, which run in this order on one cluster."""


def test_every_command_output_matches_its_schema(
    three_nodes: Cluster, kvctl: Command, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(three_nodes.home))
    monkeypatch.setenv("KVCTL_CLUSTER", three_nodes.name)
    records = tmp_path / "records.jsonl"
    records.write_text('{"key": "loaded", "value": "v"}\n')
    paths = {"RECORDS": str(records), "DIR": str(tmp_path / "backup")}
    for line in COMMANDS.strip().splitlines():
        name, *words = line.split()
        outcome = kvctl(*(paths.get(word, word) for word in words), "-o", "json")
        assert outcome.lines, (words, outcome.stderr)
        for document in outcome.lines:
            if document == []:  # an empty list
                assert name == "conflicts"
                continue
            jsonschema.Draft202012Validator(build_schema(name)).validate(document)


def test_error_matches_its_schema(kvctl: Command) -> None:
    jsonschema.validate({"error": kvctl("status", "-o", "json").error}, build_schema("error"))


NODE = {
    **{"id": "n1", "node": "n1", "state": "up", "pid": 7, "endpoint": "tcp://127.0.0.1:7000"},
    **{"zone": "", "capacity": 1.0, "share": 1.0, "keys": 3, "hints": 0, "conflicts": None},
}
STATUS: dict[str, Any] = {
    "cluster": "shop",
    "quorum": {"n": 3, "r": 2, "w": 2, "mode": "sloppy"},
    "epoch": 1,
    "faults": [],
    "missing": [],
    "failing": [],
    "linearizable": [],
    "problems": [],
    "nodes": [{**NODE, "state": state} for state in NODE_STATES],
}


def test_schema_rejects_extra_missing_and_invalid_fields() -> None:
    jsonschema.validate(STATUS, build_schema("status"))
    extra, missing, invalid = (copy.deepcopy(STATUS) for _ in range(3))
    extra["nodes"][0]["moons"] = 2
    del missing["nodes"][0]["keys"]
    invalid["nodes"][0]["state"] = "asleep"
    for document in (extra, missing, invalid):
        with pytest.raises(jsonschema.ValidationError):
            jsonschema.validate(document, build_schema("status"))


@pytest.mark.ci
def test_every_schema_is_valid_and_printable(kvctl: Command) -> None:
    checked: list[object] = []
    for name in SCHEMAS:
        printed = kvctl("schema", name)
        assert printed.document == json.loads(json.dumps(build_schema(name)))
        # Schemas share most of their definitions, so check each definition once.
        new = {
            key: value for key, value in printed.document["$defs"].items() if value not in checked
        }
        jsonschema.Draft202012Validator.check_schema(printed.document | {"$defs": new})
        checked += new.values()
    assert build_schema("node changes") == build_schema("node-changes"), "command names also work"
    rejected = kvctl("schema", "moons")
    assert rejected.code == 2 and "status" in rejected.stderr


def test_history_schema_validates_lines_and_describes_fields() -> None:
    schema = build_schema("history")
    line = {"index": 0, "process": 3, "type": "invoke", "f": "read", "key": "k", "value": None}
    jsonschema.validate({**line, "time": 5}, schema)
    with pytest.raises(jsonschema.ValidationError):
        jsonschema.validate(line, schema)
    fields = schema["$defs"]["HistoryLine"]["properties"]
    assert "description" in fields["saw"]
    assert fields["time"]["description"].startswith("Nanoseconds since the start of the run")
