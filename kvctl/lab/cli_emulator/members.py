"""Emulated commands that inspect and change cluster membership."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from kvctl.cluster.membership.change_request import WantedChange, joining, leaving, replacing
from kvctl.cluster.membership.data_loss import partitions_without
from kvctl.cluster.membership.progress import changes_document
from kvctl.cluster.monitoring.models import DEAD, JOINING, LEAVING, PAUSED, UP
from kvctl.cluster.monitoring.ownership import ring_document
from kvctl.errors import ExitCode, WaitTimeoutError
from kvctl.lab.cli_emulator.result import Outcome
from kvctl.lab.steps.admin_client import LabNodes
from kvctl.lab.steps.args import Words
from kvctl.lab.steps.session import Run
from kvctl.schemas.cluster import ChangesDocument, NodeDocument, PlanDocument, StatusDocument
from kvctl.sim.hosts import Host
from kvctl.text.node_names import split_list
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.admin_messages import CHANGES, NoArguments
from kvctl_node.protocol.status import NodeSnapshot

Command = tuple[str, Callable[[Words], Outcome]]
MOVE_S_MAX = 600.0
"""The limit on the simulated duration of a membership change."""
_CHANGE = "[--count N] [--dc DC] [--lost] [--plan] [--no-wait]"


class LabMembers:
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

    def _node(self, words: Words) -> Outcome:
        action, *node_args = words.said
        names, force = split_list(node_args), "lost" in words.options
        match action, names:
            case "changes", []:
                changes = self._changes()
                code = ExitCode.DONE if changes.is_at_rest else ExitCode.NO
                return Outcome([changes], code=int(code))
            case "add", _:
                count, dc = words.number("count") or 1, words.options.get("dc", "")
                change = joining(self._config, names, count=count, dc=dc)
                step = ["add", *(spec.name for spec in change.joining)]
                step += ["--dc", dc] if dc else []
            case "rm", [_, *_]:
                change, step = leaving(self._config, names, gives_up=force), ["remove", *names]
            case "replace", [name]:
                change, step = replacing(self._config, name, gives_up=force), ["replace", name]
            case _:
                raise InvalidRequestError(
                    f"`kvctl node {' '.join(words.said)}` is not supported in the lab",
                    hint="use `node add`, `node rm NODE`, `node replace NODE` or `node changes`",
                )
        return self._change(change, [*step, *(["--lost"] if force else [])], words)

    def _change(self, wanted: WantedChange, step: list[str], words: Words) -> Outcome:
        """Plan or start a membership change. Wait for it unless `--plan` or `--no-wait` is set."""
        cluster = self._run.cluster
        before, force_removed = cluster.quorum, wanted.leaving if wanted.gives_up else ()
        lost = partitions_without(cluster.ring, force_removed)
        self._step(*step, *(["--plan"] if "plan" in words.options else []))
        if not {"plan", "no-wait"} & words.options.keys():
            self._see_through(wanted)
        plan = cluster.planned
        assert plan is not None, "the step has made it"
        plan = replace(plan, version=wanted.plan_version(plan.version))
        return Outcome([PlanDocument.of(plan, before, lost, None if lost else 0)])

    def _see_through(self, wanted: WantedChange) -> None:
        """Advance the run until streaming has finished and the leaving nodes are gone."""
        cluster = self._run.cluster
        end_s = cluster.time_s + MOVE_S_MAX
        while not self._changes().is_at_rest or set(wanted.leaving) & set(self._config.names):
            if cluster.time_s > end_s:
                raise WaitTimeoutError(f"the rebalance did not finish within {MOVE_S_MAX:g}s")
            self._step("settle", "500ms")

    def _changes(self) -> ChangesDocument:
        nodes = LabNodes(self._run.cluster)
        return changes_document(nodes.ask_all(CHANGES, NoArguments()), nodes.names)

    # ------------------------------------------------------------ inspection

    def _ring(self, words: Words) -> Outcome:
        return Outcome([ring_document(self._config, self._run.cluster.ring)])

    def _status(self, words: Words) -> Outcome:
        cluster, specs = self._run.cluster, self._config.nodes
        snapshots = LabNodes(cluster).connections.ask_status(self._config.names, timeout_s=0)
        nodes = tuple(
            _status_of(spec, snapshots.get(spec.name), cluster.hosts[spec.name]) for spec in specs
        )
        document = StatusDocument(
            cluster="lab", quorum=cluster.quorum, epoch=cluster.ring.epoch, nodes=nodes
        )
        return Outcome([document])


def _status_of(spec: NodeSpec, snapshot: NodeSnapshot | None, host: Host) -> NodeDocument:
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
