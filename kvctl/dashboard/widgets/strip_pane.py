"""The pane that shows a range among its neighbors on the ring, and the walk to its fallbacks."""

from __future__ import annotations

from rich.text import Text

from kvctl.analysis.range_strip import FALLBACK_LEGEND, Part, RangeStrip, StripCell
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import ARROW, BAD, DIM, ELLIPSIS, PARTITIONED
from kvctl.dashboard.widgets.node_rows import full_name, name_color
from kvctl.dashboard.widgets.wrapped_text import TextPane, last_size
from kvctl.text.plural import pluralize
from kvctl.text.width import stabilize_width, truncate_middle

NAME_WIDTH_MAX = 20
LINES_MIN = 3
"""The height of the range numbers, one row of replicas and the legend."""
_CLOCKWISE = f"clockwise {ARROW}"


class StripPane(TextPane):
    """A `RangeStrip` with a legend. The pane is as tall as its content."""

    DEFAULT_CSS = "StripPane { height: auto; }"

    def paint(
        self,
        context: RenderContext,
        strip: RangeStrip,
        title: str,
        *,
        lines_max: int,
        is_linearizable: bool = False,
    ) -> None:
        """Draw the strip in at most `lines_max` lines."""

        def label(name: str) -> str:
            return truncate_middle(stabilize_width(full_name(context.view, name)), NAME_WIDTH_MAX)

        width = last_size(self).width or self.app.size.width
        lines = [
            Text.assemble(*(_styled(context, cell) for cell in row))
            for row in strip.lines(width, label)
        ]
        legend = _legend(context, strip, is_linearizable=is_linearizable)
        room = max(LINES_MIN, lines_max) - bool(legend)
        if len(lines) > room:
            omitted = pluralize(len(lines) - room + 1, "more row")
            lines[room - 1 :] = [Text(f"{ELLIPSIS} {omitted}", DIM)]
        if legend:
            lines.append(legend)
        self.show(*lines, layout=len(lines) != self.size.height)
        if (title := f"{title}; {_CLOCKWISE}") != self.border_title:
            self.border_title = title

    def show_problem(self, reason: str) -> None:
        """Say why there is no strip."""
        self.show(Text(reason, DIM), layout=True)
        self.border_title = "ring"


def _styled(context: RenderContext, cell: StripCell) -> Text:
    color = BAD if cell.node in context.offline else name_color(context, cell.node)
    styles = {
        Part.SUBJECT: f"bold reverse {color}",
        Part.FALLBACK: f"bold {color}",
        Part.INCOMING: PARTITIONED,
    }
    return Text.assemble((cell.text[:-1], styles.get(cell.part, DIM).strip()), " ")  # with a gap


def _legend(context: RenderContext, strip: RangeStrip, *, is_linearizable: bool) -> Text:
    """List the fallback nodes, including those that the walk meets beyond the pane's edge."""
    view = context.view
    if view.is_last_write_wins:  # Cassandra has no fallback nodes.
        return Text()
    others = set(view.ring.members if view.ring else ()) - set(strip.owners[strip.subject])
    if not strip.fallbacks:
        reason = "the other nodes are joining or leaving" if others else "every node is a replica"
        return Text(f"no fallback nodes, because {reason}", DIM)
    caveat = ""
    if is_linearizable:
        caveat = " (unused for a linearizable key)"
    elif view.quorum.mode == "strict":
        caveat = " (unused in strict mode)"
    elif len(view.data_centers) > 1:
        caveat = " (each for its own data center)"
    names = Text(" ").join(Text(name, name_color(context, name)) for name in strip.fallbacks)
    legend = Text.assemble((f"{FALLBACK_LEGEND}{caveat}: ", DIM), names)
    if skipped := sorted(others.difference(strip.fallbacks)):
        legend.append(f"; not {' '.join(skipped)} (joining or leaving)", DIM)
    return legend
