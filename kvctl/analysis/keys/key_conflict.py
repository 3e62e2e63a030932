"""The versions of a read result with their own clocks, as `KeyConflict` for the dashboard."""

from collections.abc import Sequence

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.analysis.keys.key_history import Write, find_clock
from kvctl.client.results import GetResult
from kvctl_node.causality.causal_context import highest_by_actor
from kvctl_node.causality.context_token import decode_token, token_from_text

VALUE_CHARACTERS_MAX = 4096
"""The length at which values are truncated."""


def to_key_conflict(result: GetResult, writes: Sequence[Write], cluster_id: str) -> KeyConflict:
    """Convert a read result to a `KeyConflict`, truncating long values.

    The siblings' own clocks come from `writes`, which are the key's logged writes.
    """
    context = decode_token(token_from_text(result.context), cluster_id=cluster_id, key=result.key)
    actors = highest_by_actor(context)
    key = result.key.decode("utf-8", "backslashreplace")
    versions, written_ms = [], result.written_ms
    for version in result.siblings:
        document = version.to_json()
        if version.elements is not None:
            value = "{" + ", ".join(document["elements"]) + "}"
            size = sum(map(len, version.elements))
        else:
            value = document["value"]
            size = 0 if version.value is None else len(version.value)
        is_truncated = value is not None and len(value) > VALUE_CHARACTERS_MAX
        text = value[:VALUE_CHARACTERS_MAX] if is_truncated else value
        at_ms = written_ms.get(version.dot, 0)
        seen = find_clock(version.dot, writes, actors) if version.type == "value" else None
        versions.append(
            SiblingVersion(
                version.dot, text, document["enc"], is_truncated, size, at_ms, seen, version.type
            )
        )
    clock = result.siblings[0].version if result.siblings else []
    return KeyConflict(key, tuple(clock), tuple(versions))
