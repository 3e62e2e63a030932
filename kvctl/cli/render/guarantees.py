"""The text of `kvctl config explain`, for people and for scripts."""

from collections.abc import Iterator, Sequence

from kvctl.cluster.config.quorum_overlap import describe_allow_stale
from kvctl.schemas.settings import ExplainDocument, GuaranteeDocument, LevelDocument
from kvctl.text.write_waits import describe_waits
from kvctl_node.config import ClusterConfig

_SHOWN = (
    "reads_survive_a_failure",
    "writes_survive_a_failure",
    "one_side_writes",
    "acknowledged_writes_survive_a_lost_disk",
    "acknowledged_writes_survive_power_loss",
    "monotonic_reads",
)
"""The guarantees that follow the first sentence. The others are the same for all settings."""


def describe_guarantees(
    config: ClusterConfig, document: ExplainDocument, levels: Sequence[LevelDocument]
) -> Iterator[str]:
    """Say whether a read with the default options can be stale, and then what else holds."""
    by_name = {guarantee.name: guarantee for guarantee in document.guarantees}
    if "" in config.linearizable:  # R, W and the mode apply to no key.
        yield by_name["linearizable_keys"].text
        yield _bullet(by_name["acknowledged_writes_survive_power_loss"])
        return
    per_dc = [level for level in levels if level.level != "quorum"]
    for level in per_dc:
        if level.is_default:
            yield from _describe_level(level)
    settings = f"N={document.n} R={document.r} W={document.w} {document.mode}"
    where = " at --level quorum" if levels else ""
    freshness = by_name["read_your_writes"].text
    yield f"With {settings}{where}, {freshness[0].lower()}{freshness[1:]}"
    yield from (_bullet(by_name[name]) for name in _SHOWN)
    yield describe_waits(config.quorum)
    yield from (level.dark for level in levels if level.level == "quorum")
    if config.allow_stale and not document.allow_stale:
        yield f"{describe_allow_stale(config)}."
    if config.linearizable:
        yield by_name["linearizable_keys"].text
    for level in per_dc:
        if not level.is_default:
            yield from _describe_level(level)


def _bullet(guarantee: GuaranteeDocument) -> str:
    return f"  {'+' if guarantee.holds else '-'} {guarantee.text}"


def _describe_level(level: LevelDocument) -> Iterator[str]:
    yield f"At --level {level.level}{' (the default)' if level.is_default else ''}:"
    yield from (f"  {text}" for text in (level.sees, level.waits_for, level.dark))


def guarantee_rows(document: ExplainDocument, levels: Sequence[LevelDocument]) -> Iterator[str]:
    """Yield the lines of the plain format: the settings, every guarantee and every level."""
    where = "; at --level quorum:" if levels else ""
    sizes = f"N={document.n} R={document.r} W={document.w}"
    yield f"{sizes}, {document.mode}, durability {document.durability}{where}"
    for guarantee in document.guarantees:
        word = "conditional" if guarantee.condition else "yes" if guarantee.holds else "no"
        yield f"{guarantee.name}\t{word}\t{guarantee.text}"
    for level in levels:
        yield f"--level {level.level}{' (the default)' if level.is_default else ''}"
        yield from (f"    {text}" for text in (level.waits_for, level.sees, level.dark))
