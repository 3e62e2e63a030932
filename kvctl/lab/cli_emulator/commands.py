"""Emulated kvctl commands, which take equivalent lab steps and return the real CLI's output.

    kvctl put cart bread --via n1 -o json
    └▶ put cart bread --via n1 --as c4  ▶  settle  ▶  {"key": "cart", "context": "...", ...}

Every request uses a new client. A `--context` token is therefore always the latest context of an
earlier client, and can be translated to `--after CLIENT`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

import msgspec

from kvctl.bench.runner import aggregate
from kvctl.client.results import GetResult, PutResult
from kvctl.cluster.monitoring.ownership import placement_document
from kvctl.cluster.monitoring.wait import parse_condition
from kvctl.cluster.node_selectors import expand_selectors, nodes_by_dc
from kvctl.cluster.repair import hints_document
from kvctl.errors import ExitCode, WaitTimeoutError
from kvctl.lab.cli_emulator.faults import FaultCommands
from kvctl.lab.cli_emulator.members import MembershipCommands
from kvctl.lab.cli_emulator.result import EmulatedResult, error_result
from kvctl.lab.steps.admin_client import LabAdminClient
from kvctl.lab.steps.args import ParsedArgs, parse_args
from kvctl.lab.steps.in_flight import quote_arg
from kvctl.lab.steps.message_labels import format_record
from kvctl.lab.steps.session import Run
from kvctl.schemas.cluster import BeliefDocument, GossipDocument
from kvctl.schemas.replication import RepairDocument
from kvctl.sim.cluster import expect_reply
from kvctl.text.command_hints import wants_json
from kvctl.text.node_names import split_list
from kvctl_node.causality.context_token import token_to_text
from kvctl_node.causality.dvvset import is_deleted
from kvctl_node.errors import InvalidRequestError, StoreError, UnavailableError
from kvctl_node.protocol.admin_messages import (
    GOSSIP,
    HINTS,
    REPAIR_STATUS,
    ComparisonRow,
    SessionsRequest,
)
from kvctl_node.protocol.client_messages import ClientReply, GetDone, PutDone

REPLY_TIMEOUT_S = 10.0
"""An upper bound on the simulated duration of any request."""
WAIT_S_MAX = 120.0
_ROUTING = "[--via NODE] [--mode MODE] [--level LEVEL] [--dc DC]"
_WRITE = f"{_ROUTING} [-w N] [--context TOKEN] [--blind]"
_GLOBAL_OPTIONS = "[--timeout TIME] [-o FORMAT] [--output FORMAT]"
_BENCH = "[--workload WORKLOAD] [--in-flight N] [--keys N] [--time TIME]"
_EVENTS = "[--kind KIND] [--key KEY] [--node NODE]"


class CliEmulator:
    """An executor of kvctl command lines against a lab run.

    A UI can pass `take` to execute and display the resulting steps itself.
    """

    def __init__(self, run: Run, take: Callable[[str], object] | None = None) -> None:
        self.run = run
        self._take = take or run.take
        self._faults = FaultCommands(run, self._step)
        self._clients = 0
        self._commands: dict[str, tuple[str, Callable[[ParsedArgs], EmulatedResult]]] = {
            "put": (f"put KEY VALUE {_WRITE}", self._put),
            "del": (f"del KEY {_WRITE}", self._put),
            "get": (f"get KEY {_ROUTING} [-r N] [--explain]", self._get),
            "resolve": ("resolve KEY [--value VALUE]", self._resolve),
            "conflicts": ("conflicts KEY", self._conflicts),
            "where": ("where KEY", self._where),
            "load": ("load -", lambda _: EmulatedResult()),
            "kill": ("kill NODE...", self._kill),
            "stop": ("stop NODE...", self._kill),
            "start": ("start [NODE]... [--all]", self._start),
            "wipe": ("wipe NODE", self._wipe),
            "gossip": ("gossip", self._gossip),
            "wait": ("wait CONDITION", self._wait),
            "hints": ("hints [hold|release]", self._hints),
            "merkle": ("merkle NODE NODE", self._merkle),
            "repair": ("repair NODE", self._repair),
            "events": (f"events {_EVENTS}", self._events),
            "scan": ("scan [PREFIX] [--keys-only]", self._scan),
            "bench": (f"bench {_BENCH}", self._bench),
            **self._faults.commands(),
            **MembershipCommands(run, self._step).commands(),
        }

    def __call__(self, arguments: Sequence[str], stdin: bytes = b"") -> EmulatedResult:
        """Run a command line, given the arguments after `kvctl`."""
        name, *rest = arguments
        try:
            if name not in self._commands:
                raise InvalidRequestError(
                    f"`kvctl {name}` is not supported in the lab",
                    hint=f"use one of these commands: {', '.join(self._commands)}",
                )
            usage, handler = self._commands[name]
            args = parse_args(f"{usage} {_GLOBAL_OPTIONS}", rest)
            if stdin:
                self._load(stdin)
            return handler(args)
        except StoreError as error:
            return error_result(error, as_json=wants_json(rest))

    def unsupported(self, names: Iterable[str]) -> list[str]:
        """Return the command names in `names` that the emulator does not implement."""
        return [name for name in dict.fromkeys(names) if name not in self._commands]

    # ------------------------------------------------------------ requests

    def _put(self, args: ParsedArgs) -> EmulatedResult:
        key, *value = args.positional
        options = dict(args.options)
        token = options.pop("context", "")
        if token:
            options["after"] = self._client_with_context(key, token)
        reply = expect_reply(
            self._request("put" if value else "del", [key, *value], options), PutDone
        )
        result = PutResult(key.encode(), reply, cluster_id=self.run.cluster.config.cluster_id)
        return EmulatedResult([result.to_json()])

    def _get(self, args: ParsedArgs) -> EmulatedResult:
        [key], options = args.positional, dict(args.options)
        is_explained = options.pop("explain", None) is not None
        result = self._read(key, options)
        text = "\n".join(map(_text, result.values))
        code = ExitCode.DONE if result.found else ExitCode.NO
        if len(result.values) > 1:
            code = ExitCode.CONFLICT
        explained = "\n".join(self._explain_records(key, result.replied)) if is_explained else ""
        return EmulatedResult([result.to_json()], text, int(code), explained)

    def _explain_records(self, key: str, nodes: Sequence[str]) -> Iterator[str]:
        """Yield a sentence for each node that describes its record for the key."""
        for name in nodes:
            content = self.run.cluster.stored_content(name, key.encode())
            is_tombstone = bool(content) and is_deleted(content)
            yield f"{name} holds {'a tombstone' if is_tombstone else format_record(content)}."

    def _read(self, key: str, options: dict[str, str]) -> GetResult:
        reply = expect_reply(self._request("get", [key], options), GetDone)
        return GetResult(
            key.encode(),
            reply.content,
            cluster_id=self.run.cluster.config.cluster_id,
            coordinator=reply.coordinator,
            replied=reply.replied,
            degraded=reply.degraded,
        )

    def _conflicts(self, args: ParsedArgs) -> EmulatedResult:
        [key] = args.positional
        versions = [_text(value) for value in self._read(key, {}).values]
        return EmulatedResult(text="\t".join((key, *versions)) + "\n" if len(versions) > 1 else "")

    def _resolve(self, args: ParsedArgs) -> EmulatedResult:
        [key] = args.positional
        if "value" not in args.options:
            raise InvalidRequestError("`kvctl resolve` requires --value in the lab")
        current = self._read(key, {})
        return self._put(ParsedArgs([key, args.options["value"]], {"context": current.context}))

    def _request(
        self, verb: str, positional: Sequence[str], options: dict[str, str]
    ) -> ClientReply:
        """Send a request as a step, and advance the run until the reply arrives."""
        self._clients += 1
        options = self._translate_routing(verb, options)
        self._step(verb, *positional, *_step_options(options), "--as", f"c{self._clients}")
        cluster = self.run.cluster
        request_id = cluster.log.requests[-1].request.id
        end_s = cluster.time_s + REPLY_TIMEOUT_S
        while request_id not in cluster.log.replies and cluster.time_s < end_s:
            self._step("settle" if cluster.in_flight.flights else "time")
        if cluster.in_flight.flights:
            self._step("settle")
        if request_id not in cluster.log.replies:
            raise UnavailableError("no node responded")
        return cluster.log.replies[request_id].reply

    def _translate_routing(self, verb: str, options: dict[str, str]) -> dict[str, str]:
        """Translate `--level` to `-r` or `-w`, and `--dc` to `--via` a node in that data center."""
        options = dict(options)
        if "level" in options:
            options["r" if verb == "get" else "w"] = options.pop("level")
        dc = options.pop("dc", "")
        if dc:
            names, running = self._resolve_nodes([f"@{dc}"]), self.run.cluster.running()
            options["via"] = next((name for name in names if name in running), names[0])
        return options

    def _client_with_context(self, key: str, token: str) -> str:
        """Return the client whose latest causal context for `key` is `token`."""
        for (client, seen_key), seen in self.run.cluster.context_tokens.items():
            if seen_key == key.encode() and token_to_text(seen) == token:
                return client
        raise InvalidRequestError("the causal context was not returned by any request in this run")

    def _scan(self, args: ParsedArgs) -> EmulatedResult:
        """List keys. Values are not supported because no demo needs them."""
        if "keys-only" not in args.options:
            raise InvalidRequestError("`kvctl scan` requires --keys-only in the lab")
        self._step("scan", *args.positional)
        keys = [key.decode() for key in self.run.cluster.scanned_keys]
        return EmulatedResult([{"key": key} for key in keys], "".join(f"{key}\n" for key in keys))

    def _bench(self, args: ParsedArgs) -> EmulatedResult:
        self._step("bench", *_step_options(args.options))
        cluster = self.run.cluster
        assert cluster.last_bench is not None, "the step has done it"
        report = aggregate(*cluster.last_bench)
        return EmulatedResult(
            [report.to_json()], code=int(ExitCode.NO if report.errors else ExitCode.DONE)
        )

    def _load(self, stdin: bytes) -> None:
        """Write the records, using one `fill` step if they differ only by a counter."""
        records = [msgspec.json.decode(line) for line in stdin.splitlines()]
        count, last = str(len(records)), records[-1]
        key, value = (last[name].replace(count, "$n") for name in ("key", "value"))
        numbered = [
            {"key": key.replace("$n", str(number)), "value": value.replace("$n", str(number))}
            for number in range(1, len(records) + 1)
        ]
        if numbered == records:
            self._step("fill", count, key, value)
            return
        for record in records:
            self._step("put", record["key"], record["value"])
            self._step("settle")

    def _step(self, *tokens: str) -> None:
        self._take(" ".join(quote_arg(token) for token in tokens))

    # ------------------------------------------------------------ nodes

    def _resolve_nodes(self, selectors: Iterable[str]) -> list[str]:
        """Expand node arguments, including comma-separated lists and `@DC`, to node names."""
        cluster = self.run.cluster
        names = expand_selectors(nodes_by_dc(cluster.config), split_list(selectors))
        return [cluster.require_node(name) for name in names]

    def _kill(self, args: ParsedArgs) -> EmulatedResult:
        for name in self._resolve_nodes(args.positional):
            if name in self.run.cluster.running():
                self._step("crash", name)
        return EmulatedResult()

    def _start(self, args: ParsedArgs) -> EmulatedResult:
        """Start nodes, then wait for readiness unless some nodes remain down."""
        cluster = self.run.cluster
        for name in self._resolve_nodes(args.positional) or cluster.config.names:
            if name not in cluster.running():
                self._step("restart", name)
        if len(cluster.running()) < len(cluster.config.names):
            self._step("settle", "500ms")
            return EmulatedResult()
        return self._wait(ParsedArgs(["ready"], {}))

    def _wipe(self, args: ParsedArgs) -> EmulatedResult:
        [name] = args.positional
        was_running = name in self.run.cluster.running()
        self._kill(args)
        self._step("wipe", name)
        return self._start(args) if was_running else EmulatedResult()

    def _wait(self, args: ParsedArgs) -> EmulatedResult:
        """Deliver messages and advance the clock until the condition holds."""
        cluster, [text] = self.run.cluster, args.positional
        condition, end_s = parse_condition(text, cluster.config.names), cluster.time_s + WAIT_S_MAX
        while missing := condition(LabAdminClient(cluster)):
            if cluster.time_s > end_s:
                raise WaitTimeoutError(f"timed out waiting for {text}: {missing}")
            self._step("settle", "500ms")
        return EmulatedResult()

    # ------------------------------------------------------------ inspection

    def _where(self, args: ParsedArgs) -> EmulatedResult:
        [key] = args.positional
        dcs = self.run.cluster.config.centers
        placement = placement_document(self.run.cluster.ring, key.encode(), dcs)
        return EmulatedResult([placement])

    def _gossip(self, args: ParsedArgs) -> EmulatedResult:
        rows = LabAdminClient(self.run.cluster).broadcast(GOSSIP)
        views = {
            name: {
                member: BeliefDocument.from_liveness(liveness) for member, liveness in row.items()
            }
            for name, row in rows.items()
        }
        return EmulatedResult([GossipDocument(views)])

    def _hints(self, args: ParsedArgs) -> EmulatedResult:
        if args.positional:
            self._step("hints", *args.positional)
        nodes = LabAdminClient(self.run.cluster)
        return EmulatedResult([hints_document(nodes.broadcast(HINTS), nodes.names)])

    def _events(self, args: ParsedArgs) -> EmulatedResult:
        filters = (args.options.get(value) for value in ("kind", "node"))
        kinds, nodes = (split_list([value]) if value else [] for value in filters)
        key = args.options.get("key")
        events = [
            event.to_document()
            for event in self.run.cluster.node_events
            if (not kinds or event.kind in kinds)
            and (not nodes or event.node in nodes)
            and (key is None or key in (event.fields.get("key"), *event.fields.get("keys", ())))
        ]
        return EmulatedResult(events)

    # ------------------------------------------------------------ anti-entropy

    def _merkle(self, args: ParsedArgs) -> EmulatedResult:
        name, peer = args.positional
        self._step("merkle", name, peer)
        return EmulatedResult([self._await_exchange(name, peer)])

    def _repair(self, args: ParsedArgs) -> EmulatedResult:
        [name] = args.positional
        rows = []
        for peer in self.run.cluster.running():
            if peer != name:
                self._step("repair", name, peer)
                rows.append(self._await_exchange(name, peer))
        return EmulatedResult([RepairDocument(tuple(rows))])

    def _await_exchange(self, name: str, peer: str) -> ComparisonRow:
        """Wait for the latest anti-entropy exchange between two nodes and return its status."""
        while True:
            self._step("settle", "1s")
            pairs = (
                LabAdminClient(self.run.cluster)
                .query_one(name, REPAIR_STATUS, SessionsRequest())
                .pairs
            )
            row = next(pair for pair in pairs if pair.b == peer)
            if row.finished:
                return row


_CLI_ONLY_OPTIONS = ("o", "output", "timeout")


def _step_options(options: Mapping[str, str]) -> Iterator[str]:
    """Yield parsed options as step arguments, omitting those that only the CLI accepts."""
    for name, value in options.items():
        if name not in _CLI_ONLY_OPTIONS:
            yield f"-{name}" if len(name) == 1 else f"--{name}"
            yield from filter(None, [value])


def _text(value: bytes | None) -> str:
    return "(deleted)" if value is None else value.decode("utf-8", "replace")
