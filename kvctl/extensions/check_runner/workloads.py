"""The workloads, which generate and execute the operations of clients.

A workload chooses the next step at random and executes it on a `Store`. It writes each value only
once, so that a value identifies its write.
"""

import random
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from kvctl.extensions.targets.base import BLIND, ChangedError, DataTypeStore, ReadResult, Store
from kvctl.extensions.targets.target import Target
from kvctl_node.errors import InvalidRequestError

_PLAIN_KEYS_HINT = "run it on a kvctl cluster, with keys that are not linearizable"


class WorkloadStep(NamedTuple):
    """The next operation of a client."""

    f: str
    value: Any = None
    over: ReadResult | None = None
    """The earlier read whose result this write supersedes; see `kvctl.extensions.targets.base`."""

    @property
    def saw(self) -> tuple[str | None, ...] | None:
        """The values that this step supersedes, or None if it replaces the current value."""
        if self.over is None:
            return None
        return () if self.over is BLIND else _decode_values(self.over) or (None,)


class ClientSession:
    """The state of one client process, which ends at its first indeterminate operation."""

    def __init__(self, process: int) -> None:
        self.process = process
        self.memory: dict[str, Any] = {}
        """Workload-specific state for each key."""
        self.next_key = ""
        """The key that the next operation must use, or "" for a random one."""
        self._written = 0

    def new_value(self) -> str:
        """Return a unique value, such as `3.17` for the 17th value of process 3."""
        self._written += 1
        return f"{self.process}.{self._written}"


class Workload(ABC):
    """A mix of operations on one data type. It is stateless because all clients share it."""

    name: str
    model: str
    """The name of the model in `kvctl.extensions.check.models.MODELS` that checks the history."""
    description: str
    """A short description for help text."""
    mix: Mapping[str, float]
    """The relative frequency of each operation."""

    def check_target(self, target: Target) -> None:
        """Raise `InvalidRequestError` if the workload cannot run on `target`."""
        return

    def _require(self, is_met: bool, requirement: str, hint: str = "") -> None:
        if not is_met:
            raise InvalidRequestError(f"the {self.name} workload requires {requirement}", hint=hint)

    def choose(self, rng: random.Random, session: ClientSession, key: str) -> WorkloadStep:
        """Choose the next operation on a key."""
        [f] = rng.choices([*self.mix], [*self.mix.values()])
        return WorkloadStep(f, None if f in ("read", "delete") else session.new_value())

    def write_step(self, session: ClientSession) -> WorkloadStep:
        """Return an unconditional operation that stores a new value."""
        [f] = self.mix.keys() & {"write", "add", "append"}
        return WorkloadStep(f, session.new_value())

    @abstractmethod
    def execute(
        self,
        store: Store,
        session: ClientSession,
        key: str,
        step: WorkloadStep,
        *,
        node: str | None = None,
    ) -> dict[str, Any]:
        """Execute `step`, and return the `HistoryLine` fields to add to its completion.

        A read with `node` goes only to that node. Raise `StoreError` if the operation fails.
        """


# ------------------------------------------------------------------ collections
#
# Each change is a read-modify-write that supersedes exactly the version that was read. Two
# concurrent changes create siblings, which the next client merges. A store without siblings rejects
# the second write, and the client retries.


ATTEMPTS_MAX = 20
"""The maximum number of attempts at a change that keeps losing races with other clients."""


class ListWorkload(Workload):
    """A workload that appends to lists.

    Siblings are merged by starting with the longest one and appending the elements that it lacks.
    """

    name = "append"
    model = "append"
    description = "append elements to lists"
    mix: Mapping[str, float] = {"read": 0.5, "append": 0.5}

    def execute(
        self,
        store: Store,
        session: ClientSession,
        key: str,
        step: WorkloadStep,
        *,
        node: str | None = None,
    ) -> dict[str, Any]:
        if step.f == "read":
            return {"value": self.read_value(self._decode(store.read(key, node=node)))}
        for remaining in reversed(range(ATTEMPTS_MAX)):
            reading = store.read(key)
            updated = self.apply(self._decode(reading), session, key, step)
            try:
                store.write(key, msgspec.json.encode(updated), over=reading)
                break
            except ChangedError:
                if not remaining:
                    raise
        return {}

    def _decode(self, reading: ReadResult) -> Any:
        return self.merge(
            [msgspec.json.decode(value) for value in reading.values if value is not None]
        )

    def merge(self, siblings: Sequence[Any]) -> Any:
        """Merge the decoded siblings. Return an empty collection if there are none."""
        ordered = sorted(siblings, key=lambda sibling: (-len(sibling), sibling))
        return list(dict.fromkeys(element for sibling in ordered for element in sibling))

    def apply(self, content: Any, session: ClientSession, key: str, step: WorkloadStep) -> Any:
        """Return `content` with the change in `step` applied."""
        return [*content, step.value]

    def read_value(self, content: Any) -> Any:
        """Return the value that the history records for a read of `content`."""
        return content


class SetWorkload(ListWorkload):
    """Additions to sets. Siblings are merged by union."""

    name = "set"
    model = "set"
    description = "add elements to sets"
    mix: Mapping[str, float] = {"read": 0.5, "add": 0.5}


class CartWorkload(SetWorkload):
    """Additions to and removals from shopping carts, as in the Dynamo paper."""

    name = "cart"
    model = "cart"
    description = "add items to shopping carts and remove them"
    mix: Mapping[str, float] = {"read": 0.4, "add": 0.45, "remove": 0.15}

    def choose(self, rng: random.Random, session: ClientSession, key: str) -> WorkloadStep:
        step = super().choose(rng, session, key)
        own_items = session.memory.setdefault(key, [])
        if step.f == "remove":
            return (
                WorkloadStep("remove", own_items.pop(rng.randrange(len(own_items))))
                if own_items
                else WorkloadStep("read")
            )
        if step.f == "add":
            own_items.append(step.value)
        return step

    def apply(self, content: Any, session: ClientSession, key: str, step: WorkloadStep) -> Any:
        if step.f == "add":
            return [*content, step.value]
        return [element for element in content if element != step.value]


class CounterWorkload(SetWorkload):
    """Increments of counters. Each process has its own total, and a merge takes the maximum.

    This is the grow-only counter of Shapiro et al., "A comprehensive study of Convergent and
    Commutative Replicated Data Types", 2011, section 3.1.1.
    """

    name = "counter"
    model = "counter"
    description = "increment counters"

    def choose(self, rng: random.Random, session: ClientSession, key: str) -> WorkloadStep:
        step = super().choose(rng, session, key)
        return step._replace(value=rng.randint(1, 5)) if step.f == "add" else step

    def write_step(self, session: ClientSession) -> WorkloadStep:
        return WorkloadStep("add", 1)

    def execute(
        self,
        store: Store,
        session: ClientSession,
        key: str,
        step: WorkloadStep,
        *,
        node: str | None = None,
    ) -> dict[str, Any]:
        fields = super().execute(store, session, key, step, node=node)
        if step.f == "add":
            session.memory[key] = session.memory.get(key, 0) + step.value
        return fields

    def merge(self, siblings: Sequence[Any]) -> Any:
        merged: dict[str, int] = {}
        for sibling in siblings:
            for process, total in sibling.items():
                merged[process] = max(total, merged.get(process, 0))
        return merged

    def apply(self, content: Any, session: ClientSession, key: str, step: WorkloadStep) -> Any:
        return {**content, str(session.process): session.memory.get(key, 0) + step.value}

    def read_value(self, content: Any) -> Any:
        return sum(content.values())


# ------------------------------------------------------------------ convergent data types
#
# The store merges concurrent updates itself, so clients neither read first nor see siblings.


class CrdtCounterWorkload(CounterWorkload):
    """Increments of the store's own counters."""

    name = "crdt-counter"
    description = "increment the store's own counters, as `kvctl incr` does"

    def check_target(self, target: Target) -> None:
        self._require(target.has_counters, "the built-in engine", "use the `counter` workload")

    def execute(
        self,
        store: Store,
        session: ClientSession,
        key: str,
        step: WorkloadStep,
        *,
        node: str | None = None,
    ) -> dict[str, Any]:
        assert isinstance(store, DataTypeStore)
        if step.f == "read":
            return {"value": store.read_total(key, node=node)}
        store.increment(key, step.value)
        return {}


class CrdtSetWorkload(CartWorkload):
    """The operations of a cart on the store's own sets, where a removed element must not return.

    A removal that does not find its element has no effect, so it is recorded as failed. That is
    legitimate if a sloppy quorum has not seen the addition yet.
    """

    name = "crdt-set"
    model = "crdt-set"
    description = "add and remove elements of the store's own sets, as `kvctl set` does"

    def check_target(self, target: Target) -> None:
        self._require(target.has_sets, "a store with convergent sets", _PLAIN_KEYS_HINT)

    def execute(
        self,
        store: Store,
        session: ClientSession,
        key: str,
        step: WorkloadStep,
        *,
        node: str | None = None,
    ) -> dict[str, Any]:
        assert isinstance(store, DataTypeStore)
        if step.f == "read":
            elements = store.read_elements(key, node=node)
            return {"value": [element.decode("utf-8", "replace") for element in elements]}
        update = store.set_add if step.f == "add" else store.set_remove
        update(key, step.value.encode())
        return {}


# ------------------------------------------------------------------ single values


class RegisterWorkload(Workload):
    """Reads and overwrites of single values."""

    name = "register"
    model = "register"
    description = "read and overwrite single values"
    mix: Mapping[str, float] = {"read": 0.5, "write": 0.5}

    def execute(
        self,
        store: Store,
        session: ClientSession,
        key: str,
        step: WorkloadStep,
        *,
        node: str | None = None,
    ) -> dict[str, Any]:
        if step.f == "read":
            session.memory[key] = reading = store.read(key, node=node)
            values = _decode_values(reading)
            if len(values) > 1:
                return {"value": None, "siblings": values}
            return {"value": values[0] if values else None}
        store.write(key, step.value and step.value.encode(), over=step.over)
        return {}


class RecreateWorkload(RegisterWorkload):
    """Repeated deletion and re-creation of keys, to detect deleted values that reappear."""

    name = "recreate"
    description = "delete keys and re-create them"
    mix: Mapping[str, float] = {"read": 0.4, "write": 0.3, "delete": 0.3}


class SiblingsWorkload(RegisterWorkload):
    """Writes that use the causal context of the client's last read, mixed with blind writes."""

    name = "siblings"
    description = "write with the causal context of an earlier read, or blindly"
    mix: Mapping[str, float] = {"read": 0.5, "write": 0.45, "delete": 0.05}

    def check_target(self, target: Target) -> None:
        self._require(target.keeps_siblings, "a store that keeps siblings", _PLAIN_KEYS_HINT)

    def choose(self, rng: random.Random, session: ClientSession, key: str) -> WorkloadStep:
        step = super().choose(rng, session, key)
        if step.f == "write" and rng.random() < 0.2:
            return step._replace(over=BLIND)
        seen = session.memory.get(key)
        return (
            WorkloadStep("read") if step.f == "read" or seen is None else step._replace(over=seen)
        )


class CasWorkload(RegisterWorkload):
    """Compare-and-set on single values, mixed with reads, overwrites and deletes.

    A compare-and-set expects what its client last read. Most follow that read immediately, and
    succeed unless they lose a race. The rest use an old read, and usually fail.
    """

    name = "cas"
    description = "compare and set single values, and read, overwrite and delete them"
    mix: Mapping[str, float] = {"read": 0.7, "cas": 0.1, "write": 0.15, "delete": 0.05}
    FOLLOW_UP_SHARE = 0.7
    """The share of reads that a compare-and-set of the same key follows."""

    def check_target(self, target: Target) -> None:
        self._require(
            target.has_compare_and_set,
            "a store with compare-and-set",
            "run it on kvctl with `--linearizable`, or on etcd or Redis with `--target`",
        )

    def choose(self, rng: random.Random, session: ClientSession, key: str) -> WorkloadStep:
        if session.next_key:
            step, session.next_key = WorkloadStep("cas", session.new_value()), ""
        else:
            step = super().choose(rng, session, key)
            if step.f == "read" and rng.random() < self.FOLLOW_UP_SHARE:
                session.next_key = key
        if step.f != "cas":
            return step
        seen = session.memory.get(key)
        if seen is None:
            return WorkloadStep("read")
        return WorkloadStep("cas", (only_value(seen), step.value), seen)

    def execute(
        self,
        store: Store,
        session: ClientSession,
        key: str,
        step: WorkloadStep,
        *,
        node: str | None = None,
    ) -> dict[str, Any]:
        if step.f == "cas":
            step = step._replace(value=step.value[1])
        return super().execute(store, session, key, step, node=node)


def only_value(reading: ReadResult) -> str | None:
    """Return the value that a store without siblings returned, or None for a missing key."""
    return next(iter(_decode_values(reading)), None)


def _decode_values(reading: ReadResult) -> tuple[str | None, ...]:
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
        CasWorkload(),
        CrdtCounterWorkload(),
        CrdtSetWorkload(),
    )
}


def get_workload(name: str) -> Workload:
    """Return the workload called `name`. Raise `InvalidRequestError` if the name is unknown."""
    if name not in WORKLOADS:
        raise InvalidRequestError(
            f"unknown workload {name!r}", hint=f"choose one of: {', '.join(WORKLOADS)}"
        )
    return WORKLOADS[name]
