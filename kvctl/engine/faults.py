"""The options and results of injecting and healing faults."""

import time
from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

from msgspec import UNSET

from kvctl.engine.capabilities import UnsupportedError
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.link_fault import CLIENT, Link, LinkFault

HOST_EFFECTS = ("skew_ms", "disk_delay_ms", "disk_full")
"""The fields of `FaultOptions` that apply to nodes instead of links."""
UNKNOWN_FAULT = "unknown fault"
"""The start of the error for an inactive ID. A scenario finds it in the output of `heal`."""


class FaultOptions(NamedTuple):
    """The effect of a new fault (see `LinkFault`), which expires after `for_s` seconds if set."""

    drop: bool = False
    loss: float = 0.0
    delay_ms: int = 0
    jitter_ms: int = 0
    duplicate: float = 0.0
    messages: str = ""
    first: int = 0
    for_s: float | None = None
    reset: bool = False
    skew_ms: int = 0
    disk_delay_ms: int = 0
    disk_full: bool = False
    hidden: bool = False

    def normalized(self) -> FaultOptions:
        """Return the options with their implied effect filled in.

        A fault that selects messages but specifies no loss, delay or duplication drops those
        messages.
        """
        is_partial = any((self.delay_ms, self.jitter_ms, self.loss, self.duplicate, self.reset))
        if (self.messages or self.first) and not is_partial:
            # Use 100% loss for the selected messages, because a cut would drop all messages.
            return self._replace(drop=False, loss=1.0)
        return self


def require_supported(
    options: FaultOptions, supported: Collection[str], engine: str, hint: str
) -> None:
    """Raise `UnsupportedError` if `options` sets any field other than the `supported` ones.

    An engine lists what it implements, so that a new option is never silently ignored.
    """
    for name, value in options._asdict().items():
        if name not in supported and value != options._field_defaults[name]:
            raise UnsupportedError(f"{engine} does not support `{name}` in this fault", hint=hint)


def disk_effect(
    *, full: bool, delay_ms: int, for_s: float | None = None, hidden: bool = False
) -> FaultOptions:
    """Return the effect of a disk fault. Raises `InvalidRequestError` unless it has exactly one."""
    if full == bool(delay_ms):
        raise InvalidRequestError(
            "--full and --delay cannot be used together"
            if full
            else "no effect specified for the disk",
            hint="use either --full or --delay DURATION",
        )
    return FaultOptions(disk_full=full, disk_delay_ms=delay_ms, for_s=for_s, hidden=hidden)


def unknown_fault_error(fault_id: str, active: Iterable[str]) -> InvalidRequestError:
    """Return the error for an ID that is not one of the `active` IDs."""
    ids = ", ".join(active)
    hint = f"use the ID of an active fault: {ids}" if ids else "no faults are active"
    return InvalidRequestError(f"{UNKNOWN_FAULT} {str(fault_id)!r}", hint)


def new_fault(
    options: FaultOptions,
    fault_id: str,
    kind: str,
    links: tuple[Link, ...],
    nodes: tuple[str, ...] = (),
) -> LinkFault:
    """Return a fault with the given effect that starts now. Raises `InvalidRequestError`."""
    if options.first and options.loss == 1 and any(CLIENT in link for link in links):
        options = options._replace(drop=True, loss=0.0)  # A stream has no random loss.
    effect: dict[str, Any] = options._asdict() | {"nodes": nodes}
    effect |= {name: effect[name] or UNSET for name in ("reset", "hidden", "nodes", *HOST_EFFECTS)}
    for_s = effect.pop("for_s")
    now_ms = time.time_ns() // 1_000_000
    expires_ms = None if for_s is None else now_ms + round(for_s * 1000)
    if options.hidden:
        effect["injected_ms"] = now_ms
    fault = LinkFault(id=fault_id, kind=kind, links=links, expires_ms=expires_ms, **effect)
    fault.validate()
    return fault


class Injected(str):
    """The ID of a fault that has taken effect, as a `str` that `Cluster.heal` accepts.

    As a context manager, it heals only this fault on exit, even after an exception. It is not an
    error if the fault has expired or has been healed by then.
    """

    fault: LinkFault
    """The fault's links or nodes, and its effect."""
    told: tuple[str, ...]
    """The nodes on which the fault is already active."""
    later: tuple[str, ...]
    """The nodes that did not respond. They load the fault from disk when they start or resume."""

    _heal: Callable[[str], object] | None

    def __new__(
        cls,
        fault: LinkFault,
        told: tuple[str, ...],
        later: tuple[str, ...],
        heal: Callable[[str], object] | None = None,
    ) -> Injected:
        instance = super().__new__(cls, fault.id)
        instance.fault, instance.told, instance.later = fault, told, later
        instance._heal = heal
        return instance

    def __enter__(self) -> Injected:
        if self._heal is None:
            raise InvalidRequestError(
                f"fault {self.fault.id} cannot be used as a context manager",
                hint="call `heal` with its ID instead",
            )
        return self

    def __exit__(self, *exception: object) -> None:
        assert self._heal is not None
        self._heal(self.fault.id)

    def __reduce__(self) -> tuple[object, ...]:
        """Copy and pickle without the reference to the cluster."""
        return Injected, (self.fault, self.told, self.later)


class Healed(tuple[LinkFault, ...]):
    """A tuple of the faults that were healed, each with its `hits` summed over all nodes."""

    later: tuple[str, ...]
    """The nodes that have a process but did not respond. They drop the faults when they resume."""

    def __new__(cls, faults: Iterable[LinkFault], later: tuple[str, ...]) -> Healed:
        instance = super().__new__(cls, faults)
        instance.later = later
        return instance

    def __reduce__(self) -> tuple[object, ...]:
        return Healed, (self.faults, self.later)

    @property
    def faults(self) -> tuple[LinkFault, ...]:
        """The faults as a plain tuple."""
        return tuple(self)
