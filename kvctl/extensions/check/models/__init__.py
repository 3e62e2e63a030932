"""Data models, which define the semantics of a workload's operations.

* `base`: the `Model` interface. It has a sequential specification for linearizability, and an
  element view for the guarantees that need no total order.
* `register`: a single value with read, write, delete and compare-and-set.
* `collection`: a set, a cart, an observed-remove set, a list and a counter.
"""

from kvctl.extensions.check.models.base import Model
from kvctl.extensions.check.models.collection import (
    AppendList,
    Cart,
    Collection,
    Counter,
    ObservedRemoveSet,
)
from kvctl.extensions.check.models.register import Register

MODELS: dict[str, Model] = {
    model.name: model
    for model in (Register(), Collection(), Cart(), ObservedRemoveSet(), Counter(), AppendList())
}
"""The models by workload name."""
