"""Emulated commands that inject, list and heal network faults."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from msgspec.structs import asdict, replace

from kvctl.cluster.faults.links import LinkSelector
from kvctl.cluster.node_selectors import nodes_by_dc
from kvctl.lab.cli_emulator.result import EmulatedResult
from kvctl.lab.steps.args import ParsedArgs
from kvctl.lab.steps.session import Run
from kvctl.schemas.faults import FaultsDocument, HealedDocument, InjectedDocument
from kvctl_node.errors import InvalidRequestError

Command = tuple[str, Callable[[ParsedArgs], EmulatedResult]]


class FaultCommands:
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

    def _link(self, args: ParsedArgs) -> EmulatedResult:
        if "drop" not in args.options and args.options.get("loss") != "100%":
            raise InvalidRequestError(
                "the lab supports only total message loss on a link",
                hint="use --drop or --loss 100%",
            )
        return self._cut("link", args)

    def _cut(self, kind: str, args: ParsedArgs) -> EmulatedResult:
        config = self._run.cluster.config
        links = LinkSelector.parse(kind, args.positional).resolve(config.names, nodes_by_dc(config))
        options = ("--kind", args.options["kind"]) if "kind" in args.options else ()
        self._step("cut", *(f"{sender}>{receiver}" for sender, receiver in links), *options)
        fault = replace(self._run.cluster.faults[-1], kind=kind)
        return EmulatedResult([InjectedDocument(**asdict(fault), told=config.names, later=())])

    def _list(self, args: ParsedArgs) -> EmulatedResult:
        return EmulatedResult([FaultsDocument(tuple(self._run.cluster.faults))])

    def _heal(self, args: ParsedArgs) -> EmulatedResult:
        healed = [
            fault for fault in self._run.cluster.faults if args.positional in ([], [fault.id])
        ]
        if healed:
            self._step("heal", *args.positional)
        return EmulatedResult([HealedDocument(tuple(healed), ())])
