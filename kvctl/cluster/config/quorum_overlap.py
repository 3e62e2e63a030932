"""The explanation of quorum overlap, in its own module so that `get --explain` loads quickly."""

from __future__ import annotations

from kvctl.text.plural import pluralize


def describe_overlap(n: int, r: int, w: int, mode: str) -> str:
    """Describe whether a read is guaranteed to see the latest acknowledged write."""
    if r + w <= n:
        return (
            f"R+W <= N ({r}+{w} <= {n}), so read and write quorums do not always overlap: a read "
            "can miss the latest acknowledged write."
        )
    text = (
        f"R+W > N ({r}+{w} > {n}), so read and write quorums share at least "
        f"{pluralize(r + w - n, 'replica')} and a read sees the latest acknowledged write."
    )
    if mode == "sloppy":
        text += (
            " With a sloppy quorum, a read can still miss a write that a fallback node accepted "
            "for an unreachable replica."
        )
    return text
