"""The reasons why a node rebuilds its data from the other replicas."""

from enum import StrEnum


class RebuildReason(StrEnum):
    """A cause of a rebuild. The values are stored on disk and shown in status output."""

    NEW_DISK = "its disk is new"
    WIPED = "its disk was wiped"
    OLD_COPY = "its disk is an old copy"
    ROLLED_BACK = "its peers remember a later disk"
    LOG_TRUNCATED = "the end of its commit log is missing"
    MARKER_MISSING = "its disk.mark is missing or damaged"
    DECLARED_LOST = "it was declared lost"
    LOST_COMMITS = "its machine went down, and its last commits may be missing"
    INTERRUPTED_REBUILD = "its machine went down during a rebuild"
    TABLE_DISCARDED = "a damaged table was given up"
    TOO_MANY_CORRUPT = "too many of its records were damaged"
    SOME_CORRUPT = "some of its records were damaged"
    UNKNOWN = "it lost data"
    """A stored reason that this release does not know."""

    @classmethod
    def decode(cls, stored: bytes | None) -> RebuildReason | None:
        """Return the reason in a metadata value, or None if the value is missing or empty."""
        if not stored:
            return None
        return next((reason for reason in cls if reason.encode() == stored), cls.UNKNOWN)

    @property
    def is_suspicion(self) -> bool:
        """Whether the disk is intact, or at worst holds a consistent earlier state.

        After any other reason, records are known to be missing from that state.
        """
        return self in _SUSPICIONS


_SUSPICIONS = frozenset(
    {
        RebuildReason.OLD_COPY,
        RebuildReason.ROLLED_BACK,
        RebuildReason.LOG_TRUNCATED,
        RebuildReason.MARKER_MISSING,
        RebuildReason.DECLARED_LOST,
        RebuildReason.LOST_COMMITS,
        RebuildReason.INTERRUPTED_REBUILD,
    }
)
