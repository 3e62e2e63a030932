"""Emulated commands that inject, list and heal network faults."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from msgspec.structs import asdict, replace

from kvctl.cluster.faults.links import LinksMeant
from kvctl.cluster.node_selectors import nodes_by_center
from kvctl.lab.cli_emulator.result import Outcome
from kvctl.lab.steps.args import Words
from kvctl.lab.steps.session import Run
from kvctl.schemas.faults import FaultsDocument, HealedDocument, InjectedDocument
from kvctl_node.errors import InvalidRequestError

Command = tuple[str, Callable[[Words], Outcome]]


class LabFaults:
    """The `partition`, `isolate`, `link`, `faults` and `heal` commands."""

    def __init__(self, run: Run, step: Callable[..., None]) -> None:
        """Bind the commands to a run. `step` takes a step's tokens and executes it."""
        self._run, self._step = run, step

    def commands(self) -> Mapping[str, Command]:
        """Map each command name to its usage string and handler."""
        return {
            "partition": ("partition NODE,...", partial(self._cut, "partition")),
            "isolate": ("isolate NODE,...", partial(self._cut, "isolate")),
            "link": ("link LINK... [--drop] [--loss P%] [--kind KIND]", self._link),
            "faults": ("faults", self._list),
            "heal": ("heal [ID]", self._heal),
        }

    def _link(self, words: Words) -> Outcome:
        if "drop" not in words.options and words.options.get("loss") != "100%":
            raise InvalidRequestError(
                "the lab supports only total message loss on a link",
                hint="use --drop or --loss 100%",
            )
        return self._cut("link", words)

    def _cut(self, kind: str, words: Words) -> Outcome:
        config = self._run.cluster.config
        links = LinksMeant.said(kind, words.said).among(config.names, nodes_by_center(config))
        options = ("--kind", words.options["kind"]) if "kind" in words.options else ()
        self._step("cut", *(f"{sender}>{receiver}" for sender, receiver in links), *options)
        fault = replace(self._run.cluster.faults[-1], kind=kind)
        return Outcome([InjectedDocument(**asdict(fault), told=config.names, later=())])

    def _list(self, words: Words) -> Outcome:
        return Outcome([FaultsDocument(tuple(self._run.cluster.faults))])

    def _heal(self, words: Words) -> Outcome:
        healed = [fault for fault in self._run.cluster.faults if words.said in ([], [fault.id])]
        if healed:
            self._step("heal", *words.said)
        return Outcome([HealedDocument(tuple(healed), ())])
