"""`kvctl version`: print the versions of kvctl, its data format and its protocol."""

from kvctl.cli.context import Invocation
from kvctl.cli.registration import command
from kvctl_node import VERSION
from kvctl_node.protocol.codec import PROTOCOL_VERSION
from kvctl_node.storage.migrations import FORMAT_VERSION


@command("version")
def version(run: Invocation) -> None:
    """Print the kvctl, data format and protocol versions."""
    run.out.item(
        {"version": VERSION, "data_format": FORMAT_VERSION, "protocol": PROTOCOL_VERSION},
        f"kvctl {VERSION}, data format {FORMAT_VERSION}, protocol {PROTOCOL_VERSION}",
    )
