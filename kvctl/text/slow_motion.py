"""What the CLI and the dashboard say about slow motion."""

SLOW_MOTION_NOTE = (
    "slow motion is on: a recovery takes up to 15s, during which data has fewer copies and a "
    "rebuilding node counts toward no read quorum"
)
HOW_TO_END = "press Z in a dashboard to end it"
TIMEOUT_CLAUSE = f"; slow motion is on and delays recovery ({HOW_TO_END})"
"""The end of the message of a wait for a recovery that times out during slow motion."""
