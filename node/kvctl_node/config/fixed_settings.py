"""Hints for the settings that are fixed when a cluster is created."""


def second_cluster_hint(setting: str, value: object = "VALUE") -> str:
    """Return the steps that move the data to a new cluster that has another value of `setting`.

    The backup comes first, because a second cluster can change which one a command selects.
    """
    return (
        f"move to a second cluster: write `{setting} = {value}` in a TOML file, then run "
        "`kvctl backup DIR`, `kvctl -c NAME up --config FILE` and `kvctl -c NAME restore DIR`"
    )


KEY_SIZE_HINT = f"use a shorter key, or {second_cluster_hint('limits.key_bytes_max', 'BYTES')}"
VALUE_SIZE_HINT = (
    f"use a smaller value, or {second_cluster_hint('limits.value_bytes_max', 'BYTES')}"
)
SIBLING_COUNT_HINT = (
    f"write fewer siblings, or {second_cluster_hint('limits.siblings_max', 'COUNT')}"
)
SIBLINGS_SIZE_HINT = (
    "write fewer siblings, which can take a third of a frame, or "
    f"{second_cluster_hint('limits.frame_bytes_max', 'BYTES')}"
)
