"""What the operations of a workload mean, each in two views.

* `model`: the two views: a sequential specification (`step`), for linearizability; and what each
  change adds and ends (`Change`), for guarantees that need no single order of all operations.
* `register`: one value, written, read, deleted, compared and swapped.
* `collection`: a set, a cart, a list and a counter.
"""

from __future__ import annotations

from kvctl.check.models.base import Model
from kvctl.check.models.collection import AppendList, Cart, Collection, Counter
from kvctl.check.models.register import Register

MODELS: dict[str, Model] = {
    model.name: model for model in (Register(), Collection(), Cart(), Counter(), AppendList())
}
"""By the name of the workload."""
