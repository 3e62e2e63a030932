"""Emulated commands that inspect and change cluster membership."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from kvctl.cluster.membership.change_request import (
    MembershipChange,
    bootstrap_request,
    decommission_request,
    replacement_request,
)
from kvctl.cluster.membership.data_loss import count_lost_ranges
from kvctl.cluster.membership.progress import changes_document
from kvctl.cluster.monitoring.models import DEAD, JOINING, LEAVING, PAUSED, UP
from kvctl.cluster.monitoring.ownership import ring_document
from kvctl.errors import ExitCode, WaitTimeoutError
from kvctl.lab.cli_emulator.result import EmulatedResult
from kvctl.lab.steps.admin_client import LabAdminClient
from kvctl.lab.steps.args import ParsedArgs
from kvctl.lab.steps.session import Run
from kvctl.schemas.cluster import ChangesDocument, NodeDocument, PlanDocument, StatusDocument
from kvctl.sim.hosts import Host
from kvctl.text.node_names import split_list
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import CHANGES, NoArguments
from kvctl_node.protocol.status import NodeSnapshot

Command = tuple[str, Callable[[ParsedArgs], EmulatedResult]]
REBALANCE_TIMEOUT_S = 600.0
"""The limit on the simulated duration of a membership change."""
_CHANGE = "[--count N] [--dc DC] [--lost] [--plan] [--no-wait]"


class MembershipCommands:
    """The `node`, `ring` and `status` commands."""

    def __init__(self, run: Run, step: Callable[..., None]) -> None:
        """Bind the commands to a run. `step` takes a step's tokens and executes it."""
        self._run, self._step = run, step

    def commands(self) -> Mapping[str, Command]:
        """Map each command name to its usage string and handler."""
        return {
            "node": (f"node WHAT [NODE]... {_CHANGE}", self._node),
            "ring": ("ring", self._ring),
            "status": ("status", self._status),
        }

    @property
    def _config(self) -> ClusterConfig:
        return self._run.cluster.config

    # ------------------------------------------------------------ membership changes

    def _node(self, args: ParsedArgs) -> EmulatedResult:
        action, *node_args = args.positional
        names, force = split_list(node_args), "lost" in args.options
        match action, names:
            case "changes", []:
                changes = self._changes()
                code = ExitCode.DONE if changes.is_at_rest else ExitCode.NO
                return EmulatedResult([changes], code=int(code))
            case "add", _:
                count, dc = args.number("count") or 1, args.options.get("dc", "")
                change = bootstrap_request(self._config, names, count=count, dc=dc)
                step = ["add", *(spec.name for spec in change.joining)]
                step += ["--dc", dc] if dc else []
            case "rm", [_, *_]:
                change, step = (
                    decommission_request(self._config, names, gives_up=force),
                    ["remove", *names],
                )
            case "replace", [name]:
                change, step = (
                    replacement_request(self._config, name, gives_up=force),
                    ["replace", name],
                )
            case _:
                raise InvalidRequestError(
                    f"`kvctl node {' '.join(args.positional)}` is not supported in the lab",
                    hint="use `node add`, `node rm NODE`, `node replace NODE` or `node changes`",
                )
        return self._change(change, [*step, *(["--lost"] if force else [])], args)

    def _change(
        self, change: MembershipChange, step: list[str], args: ParsedArgs
    ) -> EmulatedResult:
        """Plan or start a membership change. Wait for it unless `--plan` or `--no-wait` is set."""
        cluster = self._run.cluster
        before, force_removed = cluster.quorum, change.leaving if change.gives_up else ()
        lost = count_lost_ranges(cluster.ring, force_removed)
        self._step(*step, *(["--plan"] if "plan" in args.options else []))
        if not {"plan", "no-wait"} & args.options.keys():
            self._await_rebalance(change)
        plan = cluster.last_plan
        assert plan is not None, "the step has made it"
        plan = replace(plan, version=change.plan_version(plan.version))
        return EmulatedResult([PlanDocument.from_plan(plan, before, lost, None if lost else 0)])

    def _await_rebalance(self, change: MembershipChange) -> None:
        """Advance the run until streaming has finished and the leaving nodes are gone."""
        cluster = self._run.cluster
        end_s = cluster.time_s + REBALANCE_TIMEOUT_S
        while not self._changes().is_at_rest or set(change.leaving) & set(self._config.names):
            if cluster.time_s > end_s:
                raise WaitTimeoutError(
                    f"the rebalance did not finish within {REBALANCE_TIMEOUT_S:g}s"
                )
            self._step("settle", "500ms")

    def _changes(self) -> ChangesDocument:
        nodes = LabAdminClient(self._run.cluster)
        return changes_document(nodes.query_all(CHANGES, NoArguments()), nodes.names)

    # ------------------------------------------------------------ inspection

    def _ring(self, args: ParsedArgs) -> EmulatedResult:
        return EmulatedResult([ring_document(self._config, self._run.cluster.ring)])

    def _status(self, args: ParsedArgs) -> EmulatedResult:
        cluster, specs = self._run.cluster, self._config.nodes
        snapshots = LabAdminClient(cluster).connections.query_status(
            self._config.names, timeout_s=0
        )
        nodes = tuple(
            _node_document(spec, snapshots.get(spec.name), cluster.hosts[spec.name])
            for spec in specs
        )
        document = StatusDocument(
            cluster="lab", quorum=cluster.quorum, epoch=cluster.ring.epoch, nodes=nodes
        )
        return EmulatedResult([document])


def _node_document(spec: NodeSpec, snapshot: NodeSnapshot | None, host: Host) -> NodeDocument:
    """Build a node's status from its snapshot, or from its host's state if it did not respond."""
    state = DEAD if host.node is None else PAUSED
    if snapshot is not None:
        state = snapshot.state if snapshot.state in (JOINING, LEAVING) else UP
    return NodeDocument(
        id=spec.name,
        node=spec.name,
        state=state,
        pid=None,
        endpoint="",
        zone=spec.zone,
        dc=spec.dc,
        capacity=spec.capacity,
        share=snapshot.share if snapshot else 0.0,
        keys=snapshot.keys if snapshot else None,
        hints=snapshot.hints if snapshot else None,
        conflicts=snapshot.conflicts if snapshot else None,
    )
