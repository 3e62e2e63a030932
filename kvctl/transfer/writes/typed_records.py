"""Writing records that hold a counter or a set.

A load sets the value instead of adding to it. It reads the key, then restores the record with the
causal context of that read, which supersedes the subtotals or elements that the key had. If the
read misses an earlier load of the same total, `crdt.total_of` counts that total only once.
"""

from kvctl.transfer.formats.reader_types import LoadedRecord
from kvctl_node.advice import Advice
from kvctl_node.causality.dvvset import ValueType
from kvctl_node.errors import InvalidRequestError


def check_fits_linearizable(record: LoadedRecord) -> None:
    """Raise `InvalidRequestError` unless the record is one plain value or one counter."""
    if ValueType.SET in record.types:
        raise InvalidRequestError(
            "the record holds a set, but a linearizable key cannot hold one",
            hint="use a cluster whose --linearizable prefixes do not cover the sets",
        )
    if len(record.types) > 1 and all(record.types):
        raise InvalidRequestError(
            "the counter's subtotals expire at different times, but a linearizable key has one "
            "expiry",
            hint=Advice("remove `by_expiry` from the record, and import it with {}", ("load",)),
        )
    if len(record.versions) > 1:
        raise InvalidRequestError(
            f"the record has {len(record.versions)} siblings, but a linearizable key holds one "
            "value",
            hint=Advice(
                "run {} in the source cluster, then export the key again", ("resolve", "KEY")
            ),
        )


def unsupported_type(record: LoadedRecord) -> InvalidRequestError:
    """Return the error for a counter or a set whose destination holds only plain values."""
    return InvalidRequestError(
        f"the record holds a {max(record.types).label}, but only plain values can be loaded into "
        "this store",
        hint='to store it as a plain value, rewrite the record as {"key": "...", "value": "..."}',
    )
