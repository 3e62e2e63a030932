"""The options that every command accepts.

Global options may come before or after the command name (`kvctl -o json get k` or
`kvctl get k -o json`). If `-o` or `--timeout` is repeated, the last value wins.
"""

from collections.abc import Sequence
from typing import Annotated

from msgspec import Struct

from kvctl.cli.options import complete_clusters
from kvctl.cli.parameters import Parameter, Seconds, Unlisted
from kvctl.terminal.output import DIAGRAM_FORMATS, OutputFormat


class GlobalOptions(Struct, frozen=True):
    """Options that every command accepts."""

    cluster: Annotated[
        str | None,
        *("-c", "--cluster", "NAME"),
        "Cluster to use (default: $KVCTL_CLUSTER, else `default`, else the only cluster).",
        complete_clusters,
    ] = None
    output: Annotated[
        OutputFormat | None,
        *("-o", "--output"),
        "Output format: `table` for aligned columns (the default on a terminal), `plain` for "
        "tab-separated rows (the default in a pipe), `json` for a JSON document, or `jsonl` for "
        "one JSON document per item.",
        Unlisted(DIAGRAM_FORMATS),
    ] = None
    json: Annotated[bool, "Same as `-o json`, except after `load`, where it is ambiguous."] = False
    """Always False, because the parser records this flag as a value of `output`."""
    timeout: Annotated[
        Seconds | None,
        "Timeout, such as 500ms or 1m (default: 5s for a request, 30s when waiting for nodes).",
    ] = None
    quiet: Annotated[
        bool, "-q", "--quiet", "Suppress status messages, but not errors or warnings."
    ] = False
    no_color: Annotated[bool, "Disable colored output (same as NO_COLOR=1)."] = False
    debug: Annotated[bool, "Print a traceback if the command fails."] = False
    version: Annotated[bool, "Print the version and exit."] = False
    help: Annotated[bool, "-h", "--help", "Show this message and exit."] = False


_DIAGRAM_HELP = {
    OutputFormat.SHIVIZ: "`shiviz`: a log for the ShiViz visualizer.",
    OutputFormat.MERMAID: "`mermaid`: a Mermaid sequence diagram.",
}


def output_option(diagrams: Sequence[OutputFormat]) -> Parameter:
    """Return the -o option of a command that can also print these diagram formats."""
    description = " ".join(
        ["Output format, including diagrams.", *(_DIAGRAM_HELP[name] for name in diagrams)]
    )
    unlisted = Unlisted([name for name in DIAGRAM_FORMATS if name not in diagrams])
    return Parameter(
        "output", Annotated[OutputFormat, "-o", "--output", description, unlisted], None
    )
