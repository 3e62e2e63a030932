"""Breaking the network of a running cluster: cutting links, making them slow, listing, healing.

A fault is sent to every node at either end of its links. The nodes apply it, keep it, and lift it
when its time is over (`kvctl_node.protocol.link_fault`). kvctl only assigns the ids, so faults do
not depend on a kvctl process.

A node that does not answer (it is down, paused, or hangs) has the fault written into its
`faults.json`, where it finds it when it next starts or goes on. The same with healing. So `heal`
leaves no fault behind, whoever set it, and needs nothing kvctl remembers.

The list of active faults comes from the nodes, or from the file of a node that does not answer. The
run state remembers only which ids were used, and in which words a fault was asked for: `@b` means
servers that join b later, too, and they get the fault before they start.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.cluster.faults.links import LinksMeant
from kvctl.cluster.monitoring.admin_client import Answer, Arguments, NodeCommands
from kvctl.cluster.monitoring.status import locate
from kvctl.cluster.node_selectors import nodes_by_center
from kvctl.cluster.processes.discovery import running_among
from kvctl.cluster.state.lock import Caller
from kvctl.cluster.state.registry import ClusterRun, Registry
from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory, make_private_directory, write_private_file
from kvctl_node.config import ClusterConfig
from kvctl_node.config.node_layout import FAULTS_FILE, NODES_FOLDER
from kvctl_node.errors import InvalidRequestError, StoreError
from kvctl_node.protocol.admin_messages import (
    FAULT_LIFT,
    FAULT_SET,
    FAULTS,
    AdminCommand,
    LiftRequest,
    NoArguments,
)
from kvctl_node.protocol.link_fault import (
    Link,
    LinkFault,
    decode_faults,
    encode_faults,
    number_of,
    united,
)


class FaultOptions(NamedTuple):
    """What a new fault does; see `LinkFault`. `for_s` seconds from now it is over."""

    drop: bool = False
    loss: float = 0.0
    delay_ms: int = 0
    jitter_ms: int = 0
    duplicate: float = 0.0
    messages: str = ""
    first: int = 0
    for_s: float | None = None


class Injected(str):
    """The id of a new fault, which `heal` takes, and what became of it."""

    fault: LinkFault
    told: tuple[str, ...]
    """Nodes at which it is in force."""
    later: tuple[str, ...]
    """Nodes that do not answer; they take it from their directory when they start or go on."""

    def __new__(cls, fault: LinkFault, told: tuple[str, ...], later: tuple[str, ...]) -> Injected:
        made = super().__new__(cls, fault.id)
        made.fault, made.told, made.later = fault, told, later
        return made


class Healed(tuple[LinkFault, ...]):
    """The faults that were lifted, each with the hits of all nodes together."""

    later: tuple[str, ...]
    """Nodes that have a process and do not answer; they find it lifted when they go on."""

    def __new__(cls, faults: Iterable[LinkFault], later: tuple[str, ...]) -> Healed:
        made = super().__new__(cls, faults)
        made.later = later
        return made

    @property
    def faults(self) -> tuple[LinkFault, ...]:
        """The same, as earlier releases named them."""
        return tuple(self)


class Network:
    """The links between the nodes of one cluster. Each method is one command, done on return.

    Those that change something hold the faults' lock. It is not the lock of the cluster: partitions
    are made while nodes join, and `heal` must not wait for a command that waits for nodes to see
    each other. No node has to be up. Every method raises `ClusterNotFoundError` if there is no
    cluster.
    """

    def __init__(self, directory: ClusterDirectory, caller: Caller = Caller()) -> None:  # noqa: B008
        self._directory = directory
        self._caller = caller
        self._registry = Registry(directory.home)

    def partition(self, groups: Sequence[Sequence[str]], *, for_s: float | None = None) -> Injected:
        """Cut all links between groups of nodes. One group alone is cut off from the rest.

        `["n1", "n2,n3"]` are two groups, as on the command line. Nodes in no group keep all their
        links. Raises `InvalidRequestError`.
        """
        meant = LinksMeant.said("partition", groups)
        return self._inject(meant, FaultOptions(drop=True, for_s=for_s))

    def isolate(
        self,
        nodes: Sequence[str],
        *,
        inward: bool = True,
        outward: bool = True,
        for_s: float | None = None,
    ) -> Injected:
        """Cut all links to (`inward`) and from (`outward`) nodes. Raises `InvalidRequestError`."""
        meant = LinksMeant.said("isolate", [nodes], inward=inward, outward=outward)
        return self._inject(meant, FaultOptions(drop=True, for_s=for_s))

    def link(self, links: Sequence[str], options: FaultOptions) -> Injected:
        """Drop, lose, delay or duplicate on links such as `n1>n2`. Raises `InvalidRequestError`."""
        return self._inject(LinksMeant.said("link", [links]), options)

    def cover(self, joining: Sequence[str]) -> None:
        """Put the faults in force at new servers, too, as far as they are meant. They are in the
        configuration, and do not run yet.
        """
        if not self._run.faults:
            return
        with self._held() as config:
            for fault in self._active(config):
                links = {link for link in self._meant_now(config, fault) if {*link} & {*joining}}
                if links:
                    whole = tuple(sorted(links.union(fault.links)))
                    self._tell(config, replace(fault, links=whole, hits=0))

    def _meant_now(self, config: ClusterConfig, fault: LinkFault) -> tuple[Link, ...]:
        """The links that the words of a fault mean by now; none if nobody remembers them."""
        meant = self._run.faults.get(fault.id, LinksMeant(fault.kind))
        since_gone = {name for link in fault.links for name in link}.difference(config.names)
        try:
            return meant.among((*config.names, *since_gone), nodes_by_center(config))
        except InvalidRequestError:
            return ()  # a side of it has nobody left

    def faults(self) -> tuple[LinkFault, ...]:
        """Those in force, oldest first: links of all nodes united, hits of all nodes summed.

        Takes no lock.
        """
        return self._active(self._directory.load())

    def remembered(self) -> tuple[LinkFault, ...]:
        """Those in force, as the nodes' files have them: asks nobody. Their hits may be older."""
        return _in_force(self._in_files(_node_directories(self._directory)))

    def heal(self, fault_id: str = "") -> Healed:
        """Lift one fault, or all; on return they are, wherever somebody answers or nobody runs.

        Raises `InvalidRequestError` if there is no fault of that id, `HomeError`.
        """
        with self._held() as config:
            if fault_id:
                self._check_known(config, fault_id)
            return self._heal(config, str(fault_id))  # only the id of an `Injected` is sent

    @contextmanager
    def _held(self) -> Iterator[ClusterConfig]:
        self._directory.load()  # before the lock, so that a missing cluster leaves no lock behind
        with self._caller.lock(self._directory.faults_lock_path):
            yield self._directory.load()

    @property
    def _run(self) -> ClusterRun:
        return self._registry.read(self._directory.name)

    def _inject(self, meant: LinksMeant, options: FaultOptions) -> Injected:
        """Put a fault in force; on return it is, at every node that answers.

        Raises `InvalidRequestError` if it makes no sense or a node refuses; then it is nowhere.
        """
        with self._held() as config:
            fault = self._new_fault(config, meant, options)
            try:
                return self._tell(config, fault)
            except StoreError:
                self._heal(config, fault.id)
                raise

    def _new_fault(
        self, config: ClusterConfig, meant: LinksMeant, options: FaultOptions
    ) -> LinkFault:
        """A fault with an id of its own, which is remembered."""
        links = meant.among(config.names, nodes_by_center(config))
        effect = options._asdict()
        for_s = effect.pop("for_s")
        expires_ms = None if for_s is None else _now_ms() + round(for_s * 1000)
        numbers = [number_of(one.id) for one in self._active(config)]
        number = 1 + max([self._run.faults_made, *numbers])
        fault = LinkFault(
            id=f"f{number}", kind=meant.kind, links=links, expires_ms=expires_ms, **effect
        )
        fault.validate()
        self._registry.update(
            self._directory.name,
            lambda run: replace(run, faults={**run.faults, fault.id: meant}, faults_made=number),
        )
        return fault

    def _tell(self, config: ClusterConfig, fault: LinkFault) -> Injected:
        """Set it at every node at its links, or in the file of one that does not answer."""
        arguments = {name: fault.at(name) for name in config.names if fault.touches(name)}
        answers = self._ask(config, FAULT_SET, arguments)
        later = tuple(name for name in arguments if name not in answers)
        for name in later:
            path = self._file_of(name)
            kept = _kept(path)
            others = [one for one in kept if one.id != fault.id]
            hits = sum(one.hits for one in kept if one.id == fault.id)
            _rewrite(path, [*others, replace(arguments[name], hits=hits)])
        return Injected(fault, tuple(name for name in arguments if name in answers), later)

    def _active(self, config: ClusterConfig) -> tuple[LinkFault, ...]:
        answers = self._ask(config, FAULTS, dict.fromkeys(config.names, NoArguments()))
        found = [one for answer in answers.values() for one in answer.faults]
        silent = [name for name in _node_directories(self._directory) if name not in answers]
        return _in_force([*found, *self._in_files(silent)])

    def _heal(self, config: ClusterConfig, fault_id: str) -> Healed:
        answers = self._ask(config, FAULT_LIFT, dict.fromkeys(config.names, LiftRequest(fault_id)))
        lifted = [one for answer in answers.values() for one in answer.lifted]
        for name in _node_directories(self._directory):
            if name not in answers:
                lifted.extend(_lift_in_file(self._file_of(name), fault_id))
        self._registry.update(self._directory.name, lambda run: _without(run, fault_id))
        silent = [name for name in config.names if name not in answers]
        return Healed(united(lifted), tuple(locate(self._directory, self._run, silent)))

    def _check_known(self, config: ClusterConfig, fault_id: str) -> None:
        active = [fault.id for fault in self._active(config)]
        if fault_id not in active and fault_id not in self._run.faults:
            raise InvalidRequestError(
                f"unknown fault {fault_id!r}",
                hint=f"use the ID of an active fault: {', '.join(active)}"
                if active
                else "no faults are active",
            )

    def _ask(
        self,
        config: ClusterConfig,
        command: AdminCommand[Arguments, Answer],
        arguments: Mapping[str, Arguments],
    ) -> dict[str, Answer]:
        """Ask those of the nodes that may answer: they have a process that is not paused."""
        running = running_among(locate(self._directory, self._run, arguments))
        if not running:
            return {}
        with NodeCommands(self._directory, config) as nodes:
            return nodes.ask({name: arguments[name] for name in running}, command)

    def _in_files(self, names: Sequence[str]) -> list[LinkFault]:
        return [fault for name in names for fault in _kept(self._file_of(name))]

    def _file_of(self, name: str) -> Path:
        return self._directory.node(name) / FAULTS_FILE


def _in_force(found: Iterable[LinkFault]) -> tuple[LinkFault, ...]:
    """What several nodes know of the faults, without those whose time is over."""
    now_ms = _now_ms()
    return united(one for one in found if one.expires_ms is None or one.expires_ms > now_ms)


def _without(run: ClusterRun, fault_id: str) -> ClusterRun:
    """The run state without one fault, or without any."""
    left = {one: fault for one, fault in run.faults.items() if fault_id and one != fault_id}
    return replace(run, faults=left)


# ------------------------------------------------------------------ nodes that cannot be asked


def _node_directories(directory: ClusterDirectory) -> list[str]:
    """Every node that has a directory, also one that the configuration does not name any more."""
    folder = directory.path / NODES_FOLDER
    try:
        return sorted(path.name for path in folder.iterdir() if path.is_dir())
    except FileNotFoundError:
        return []
    except OSError as error:
        raise HomeError(f"cannot read {folder}: {error.strerror}") from error


def _kept(path: Path) -> tuple[LinkFault, ...]:
    """The faults in a node's file; none if it is missing or damaged, as the node sees it."""
    try:
        return decode_faults(path.read_bytes())
    except (FileNotFoundError, InvalidRequestError):
        return ()
    except OSError as error:
        raise HomeError(f"cannot read {path}: {error.strerror}") from error


def _lift_in_file(path: Path, fault_id: str) -> list[LinkFault]:
    """Take one fault, or all, out of a node's file; those taken out."""
    kept = _kept(path)
    lifted = [fault for fault in kept if fault_id in ("", fault.id)]
    if lifted:
        _rewrite(path, [fault for fault in kept if fault not in lifted])
    return lifted


def _rewrite(path: Path, faults: list[LinkFault]) -> None:
    if faults:
        make_private_directory(path.parent)
        write_private_file(path, encode_faults(faults))
        return
    try:
        path.unlink(missing_ok=True)
    except OSError as error:
        raise HomeError(f"cannot remove {path}: {error.strerror}") from error


def _now_ms() -> int:
    return time.time_ns() // 1_000_000
