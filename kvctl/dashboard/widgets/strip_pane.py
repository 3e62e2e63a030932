"""The pane that shows a range in the table of replicas, and the walk to its fallback nodes."""

from rich.text import Text

from kvctl.analysis.diagrams.range_strip import FALLBACK_MARK, Part, RangeStrip, StripCell
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import BAD, DIM, ELLIPSIS, PARTITIONED
from kvctl.dashboard.widgets.node_rows import full_name, name_color
from kvctl.dashboard.widgets.wrapped_text import TextPane, last_size
from kvctl.text.node_names import sort_names
from kvctl.text.plural import pluralize
from kvctl.text.width import stabilize_width, truncate_middle

NAME_WIDTH_MAX = 20
SHORT_LEGEND = f"{FALLBACK_MARK} fallbacks, found clockwise"
ROWS_MIN = 2
"""The height of the range numbers and one row of replicas."""


class StripPane(TextPane):
    """A `RangeStrip` among its neighbors, with a legend. The pane is as tall as its content."""

    DEFAULT_CSS = "StripPane { height: auto; }"

    def paint(self, context: RenderContext, strip: RangeStrip, *, lines_max: int) -> None:
        """Draw the strip in at most `lines_max` lines."""
        width = last_size(self).width or self.app.size.width
        lines = strip_rows(context, strip, (width, lines_max - 1), with_neighbors=True)
        legend = fallback_legend(context, strip)
        self.show(*lines, legend, layout=len(lines) + 1 != self.size.height)
        if (title := f"table of replicas around range {strip.subject}") != self.border_title:
            self.border_title = title


def strip_rows(
    context: RenderContext,
    strip: RangeStrip,
    size: tuple[int, int],
    *,
    with_neighbors: bool = False,
) -> list[Text]:
    """Draw the strip in the nodes' colors, within `size`, which is (width, height)."""

    def label(name: str) -> str:
        return truncate_middle(stabilize_width(full_name(context.view, name)), NAME_WIDTH_MAX)

    width, room = size[0], max(ROWS_MIN, size[1])
    rows = [
        Text.assemble(*(_styled(context, cell) for cell in row))
        for row in strip.lines(width, label, with_neighbors=with_neighbors)
    ]
    if len(rows) > room:
        omitted = pluralize(len(rows) - room + 1, "more row")
        rows[room - 1 :] = [Text(f"{ELLIPSIS} {omitted}", DIM)]
    return rows


def _styled(context: RenderContext, cell: StripCell) -> Text:
    color = BAD if cell.node in context.offline else name_color(context, cell.node)
    styles = {
        Part.SUBJECT: f"bold reverse {color}",
        Part.FALLBACK: f"bold {color}",
        Part.INCOMING: PARTITIONED,
    }
    return Text.assemble((cell.text[:-1], styles.get(cell.part, DIM).strip()), " ")  # with a gap


def fallback_legend(
    context: RenderContext, strip: RangeStrip, *, is_linearizable: bool = False
) -> Text:
    """List the fallback nodes, including those that the walk meets beyond the pane's edge."""
    view = context.view
    others = set(view.ring.members if view.ring else ()) - set(strip.owners[strip.subject])
    if not strip.fallbacks:
        reason = "the other nodes are joining or leaving" if others else "every node is a replica"
        return Text(f"There are no fallback nodes, because {reason}.", DIM)
    caveat = ""
    if is_linearizable:
        caveat = "unused for a linearizable key"
    elif view.quorum.mode == "strict":
        caveat = "unused in strict mode"
    elif len(view.data_centers) > 1:
        caveat = "each for its own data center"
    title = f"{SHORT_LEGEND} ({caveat})" if caveat else SHORT_LEGEND
    names = Text(" ").join(Text(name, name_color(context, name)) for name in strip.fallbacks)
    legend = Text.assemble((f"{title}: ", DIM), names)
    if skipped := sort_names(others.difference(strip.fallbacks)):
        legend.append(f"; not {' '.join(skipped)} (joining or leaving)", DIM)
    return legend
