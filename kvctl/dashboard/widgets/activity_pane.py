"""A pane that lists the latest events about one topic, such as hints."""

from collections.abc import Collection

from rich.text import Text

from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.analysis.event_format import describe_events, group_events
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.dashboard.widgets.wrapped_text import TextPane


class ActivityPane(TextPane):
    """The most recent events of some kinds, newest first, with repetitions grouped."""

    DEFAULT_CSS = "ActivityPane { height: 1fr; }"

    def __init__(self, kinds: Collection[str], *, id: str) -> None:
        super().__init__(id=id)
        self._kinds = kinds

    def paint(self, context: RenderContext) -> None:
        """Show as many events as fit."""
        events = (event for event in context.view.events if event.kind in self._kinds)
        groups = sorted(group_events(events), key=lambda group: -group[0].at_ms)
        lines = [
            Text.assemble((format_local_time(group[0].at_ms)[:8], DIM), " ", describe_events(group))
            for group in groups[: self.size.height]
        ]
        self.show(*lines or [Text("no events yet", DIM)])
