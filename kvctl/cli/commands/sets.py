"""`kvctl set add` and `set rm`: change the elements of a set."""

from typing import Annotated

from kvctl.cli.context import Invocation
from kvctl.cli.options import DcOptions, InitialTtl, Key, RequestMode, Trace, Via, WriteQuorum
from kvctl.cli.registration import command
from kvctl.cli.render.siblings import maybe_trace, show_put
from kvctl.cli.stdin_arguments import reject_dash
from kvctl.engine.capabilities import Capability
from kvctl.text.plural import pluralize

Elements = Annotated[list[bytes], "ELEMENT", "One or more elements."]


@command("add", needs=Capability.DATA_TYPES, ignore_broken_pipe=True)
def add(
    run: Invocation,
    key: Key,
    elements: Elements,
    *,
    ttl_s: InitialTtl = None,
    w: WriteQuorum = None,
    mode: RequestMode = None,
    via: Via = None,
    at: DcOptions,
    trace: Trace = None,
) -> None:
    """Add elements to a set, creating it if it does not exist.

    Concurrent updates of a set are merged, and an add wins over a concurrent remove of the same
    element. `kvctl get` prints the elements. If an element starts with a dash, precede the elements
    with `--`.

    Examples:
      kvctl set add cart:7 milk eggs
      kvctl set add seen:today alice --ttl 24h
    """
    reject_dash(run, "set add", "elements", "elements")
    with run.connect(at, w=w) as client, maybe_trace(run, client, trace):
        result = client.set_add(
            key, *elements, w=w, mode=mode, level=at.level, via=via, ttl_s=ttl_s
        )
    show_put(run, result, f"added {pluralize(result.changed, 'new element')} to")


@command("rm", needs=Capability.DATA_TYPES, ignore_broken_pipe=True)
def remove(
    run: Invocation,
    key: Key,
    elements: Elements,
    *,
    w: WriteQuorum = None,
    mode: RequestMode = None,
    via: Via = None,
    at: DcOptions,
    trace: Trace = None,
) -> None:
    """Remove elements from a set.

    An element that is not in the set is ignored. Removing the last element deletes the key.

    Examples:
      kvctl set rm cart:7 milk
    """
    reject_dash(run, "set rm", "elements", "elements")
    with run.connect(at, w=w) as client, maybe_trace(run, client, trace):
        result = client.set_remove(key, *elements, w=w, mode=mode, level=at.level, via=via)
    show_put(run, result, f"removed {pluralize(result.changed, 'element')} from")
