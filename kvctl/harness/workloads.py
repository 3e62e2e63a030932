"""What clients do, operation by operation.

A workload chooses the next step at random, and carries it out on a `Store`. It writes each value
once, so that a value identifies its write.
"""

from __future__ import annotations

import random
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from kvctl.stores.base import UNSEEN, ChangedError, Reading, Store
from kvctl_node.errors import InvalidRequestError


class Step(NamedTuple):
    """The next operation of a client."""

    f: str
    value: Any = None
    over: Reading | None = None
    """What a write supersedes; see `Store`."""

    @property
    def saw(self) -> tuple[str | None, ...] | None:
        """The values that it supersedes, as its client had read them; None: whatever is there."""
        if self.over is None:
            return None
        return () if self.over is UNSEEN else _texts(self.over) or (None,)


class Session:
    """The state of one process. It ends with the first operation with an unknown outcome."""

    def __init__(self, process: int) -> None:
        self.process = process
        self.memory: dict[str, Any] = {}
        """Data of the workload, by key."""
        self._written = 0

    def new_value(self) -> str:
        """A new value: `3.17`, the 17th of process 3."""
        self._written += 1
        return f"{self.process}.{self._written}"


class Workload(ABC):
    """One kind of work. It has no state, because all clients share it."""

    name: str
    model: str
    """The name in `kvctl.check.models.MODELS` by which its history is judged."""
    needs_siblings = False
    """Whether it needs a store that keeps concurrent writes."""
    about: str
    """A clause for help texts."""
    mix: Mapping[str, float]
    """The share of each operation."""

    def choose(self, rng: random.Random, session: Session, key: str) -> Step:
        """Choose the next operation on a key."""
        [f] = rng.choices([*self.mix], [*self.mix.values()])
        return Step(f, None if f in ("read", "delete") else session.new_value())

    @abstractmethod
    def carry_out(
        self, store: Store, session: Session, key: str, step: Step, *, node: str | None = None
    ) -> dict[str, Any]:
        """Do it; the fields of `HistoryLine` that its end adds. Raises `StoreError`.

        `node`: for a read, from that server alone.
        """


# ------------------------------------------------------------------ values with many elements
# A change reads the whole value, changes it, and writes it back in place of exactly what was read.
# Two clients that do this at the same time create two siblings, and the next client merges them. A
# store without siblings refuses the second write, and its client starts again.


TRIES_MAX = 20
"""Maximum attempts at a change, if other clients are faster each time."""


class ListWorkload(Workload):
    """Elements are appended. Siblings are merged by appending what the first one lacks."""

    name = "append"
    model = "append"
    about = "append elements to lists"
    mix: Mapping[str, float] = {"read": 0.5, "append": 0.5}

    def carry_out(
        self, store: Store, session: Session, key: str, step: Step, *, node: str | None = None
    ) -> dict[str, Any]:
        if step.f == "read":
            return {"value": self.shown(self._content(store.read(key, node=node)))}
        for left in reversed(range(TRIES_MAX)):
            reading = store.read(key)
            changed = self.changed(self._content(reading), session, key, step)
            try:
                store.write(key, msgspec.json.encode(changed), over=reading)
                break
            except ChangedError:
                if not left:
                    raise
        return {}

    def _content(self, reading: Reading) -> Any:
        return self.merge([msgspec.json.decode(one) for one in reading.values if one is not None])

    def merge(self, siblings: Sequence[Any]) -> Any:
        """Merge the contents of all siblings; without siblings, an empty content."""
        ordered = sorted(siblings, key=lambda one: (-len(one), one))
        return list(dict.fromkeys(element for one in ordered for element in one))

    def changed(self, content: Any, session: Session, key: str, step: Step) -> Any:
        """The content after a step."""
        return [*content, step.value]

    def shown(self, content: Any) -> Any:
        """The content as a read returns it."""
        return content


class SetWorkload(ListWorkload):
    """Elements are added. Siblings are merged as a union."""

    name = "set"
    model = "set"
    about = "add elements to sets"
    mix: Mapping[str, float] = {"read": 0.5, "add": 0.5}


class CartWorkload(SetWorkload):
    """The Dynamo paper's cart: elements are added and removed."""

    name = "cart"
    model = "cart"
    about = "add items to shopping carts and remove them"
    mix: Mapping[str, float] = {"read": 0.4, "add": 0.45, "remove": 0.15}

    def choose(self, rng: random.Random, session: Session, key: str) -> Step:
        step = super().choose(rng, session, key)
        mine = session.memory.setdefault(key, [])
        if step.f == "remove":
            return Step("remove", mine.pop(rng.randrange(len(mine)))) if mine else Step("read")
        if step.f == "add":
            mine.append(step.value)
        return step

    def changed(self, content: Any, session: Session, key: str, step: Step) -> Any:
        if step.f == "add":
            return [*content, step.value]
        return [element for element in content if element != step.value]


class CounterWorkload(SetWorkload):
    """Numbers are added up. Each process keeps its own sum, and a merge takes the larger of each.

    A grow-only counter: Shapiro et al., "A comprehensive study of Convergent and Commutative
    Replicated Data Types", 2011, section 3.1.1.
    """

    name = "counter"
    model = "counter"
    about = "increment counters"

    def choose(self, rng: random.Random, session: Session, key: str) -> Step:
        step = super().choose(rng, session, key)
        return step._replace(value=rng.randint(1, 5)) if step.f == "add" else step

    def carry_out(
        self, store: Store, session: Session, key: str, step: Step, *, node: str | None = None
    ) -> dict[str, Any]:
        done = super().carry_out(store, session, key, step, node=node)
        if step.f == "add":
            session.memory[key] = session.memory.get(key, 0) + step.value
        return done

    def merge(self, siblings: Sequence[Any]) -> Any:
        merged: dict[str, int] = {}
        for one in siblings:
            for process, total in one.items():
                merged[process] = max(total, merged.get(process, 0))
        return merged

    def changed(self, content: Any, session: Session, key: str, step: Step) -> Any:
        return {**content, str(session.process): session.memory.get(key, 0) + step.value}

    def shown(self, content: Any) -> Any:
        return sum(content.values())


# ------------------------------------------------------------------ single values


class RegisterWorkload(Workload):
    """Reads, and overwriting writes."""

    name = "register"
    model = "register"
    about = "read and overwrite single values"
    mix: Mapping[str, float] = {"read": 0.5, "write": 0.5}

    def carry_out(
        self, store: Store, session: Session, key: str, step: Step, *, node: str | None = None
    ) -> dict[str, Any]:
        if step.f == "read":
            session.memory[key] = reading = store.read(key, node=node)
            values = _texts(reading)
            if len(values) > 1:
                return {"value": None, "siblings": values}
            return {"value": values[0] if values else None}
        store.write(key, step.value and step.value.encode(), over=step.over)
        return {}


class RecreateWorkload(RegisterWorkload):
    """Keys are deleted and created again and again: a deleted value must not come back."""

    name = "recreate"
    about = "delete keys and re-create them"
    mix: Mapping[str, float] = {"read": 0.4, "write": 0.3, "delete": 0.3}


class SiblingsWorkload(RegisterWorkload):
    """Writes that supersede only what their client has read, or nothing."""

    name = "siblings"
    needs_siblings = True
    about = "write with the causal context of an earlier read, or blindly"
    mix: Mapping[str, float] = {"read": 0.5, "write": 0.45, "delete": 0.05}

    def choose(self, rng: random.Random, session: Session, key: str) -> Step:
        step = super().choose(rng, session, key)
        if step.f == "write" and rng.random() < 0.2:
            return step._replace(over=UNSEEN)
        seen = session.memory.get(key)
        return Step("read") if step.f == "read" or seen is None else step._replace(over=seen)


def _texts(reading: Reading) -> tuple[str | None, ...]:
    return tuple(
        None if value is None else value.decode("utf-8", "replace") for value in reading.values
    )


WORKLOADS: dict[str, Workload] = {
    workload.name: workload
    for workload in (
        RegisterWorkload(),
        RecreateWorkload(),
        SiblingsWorkload(),
        SetWorkload(),
        CartWorkload(),
        CounterWorkload(),
        ListWorkload(),
    )
}


def workload_named(name: str) -> Workload:
    """Raises `InvalidRequestError` if there is none."""
    if name not in WORKLOADS:
        raise InvalidRequestError(
            f"unknown workload {name!r}", hint=f"choose one of: {', '.join(WORKLOADS)}"
        )
    return WORKLOADS[name]
