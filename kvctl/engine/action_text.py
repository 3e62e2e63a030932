"""The wording of an action on a node."""

PAST_TENSE = {
    "start": "started",
    "stop": "stopped",
    "restart": "restarted",
    "kill": "killed",
    "pause": "paused",
    "resume": "resumed",
    "wipe": "wiped",
    "remove": "removed",
}
"""The word for each finished action. It also names the JSON field of the command's result."""
