"""The three steps from a key to its replicas: the token, the range, and the table of replicas.

The key page shows the steps next to the table. A page that only marks a key has them on one line.
"""

from itertools import zip_longest

from rich.text import Text

from kvctl.dashboard.model.key_facts import KeyPlace, place_key
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import ARROW, BAD, DIM
from kvctl.dashboard.widgets.node_rows import name_color
from kvctl.dashboard.widgets.strip_pane import ROWS_MIN, fallback_legend, strip_rows
from kvctl.dashboard.widgets.wrapped_text import TextPane, last_size
from kvctl.text.width import clip

GAP = 3
"""The space between the steps and the table."""
TABLE_WIDTH_MIN = 24
"""The least width for which the table goes beside the steps, and not below them."""
WRAP_SCREEN_HEIGHT_MIN = 20
"""The screen height below which a marked key gets only one line."""


class PlacementPane(TextPane):
    """The steps, the part of the table that they lead to, and the fallback nodes."""

    DEFAULT_CSS = "PlacementPane { height: auto; }"

    def paint(
        self,
        context: RenderContext,
        place: KeyPlace | str,
        *,
        lines_max: int,
        is_linearizable: bool,
    ) -> None:
        """Explain `place`, or say why it is unknown. Only the table shrinks to fit `lines_max`."""
        if isinstance(place, str):
            lines = [Text(place, DIM)]
        elif context.view.is_last_write_wins:  # Cassandra has no table and no fallback nodes.
            lines = _steps(context, place)
        else:
            legend = fallback_legend(context, place.strip, is_linearizable=is_linearizable)
            width = last_size(self).width or self.app.size.width
            lines = [*_steps_and_table(context, place, width, lines_max - 1), legend]
        self.show(*lines, layout=len(lines) != self.size.height)


def _steps_and_table(
    context: RenderContext, place: KeyPlace, width: int, height: int
) -> list[Text]:
    steps = _steps(context, place)
    indent = max(step.cell_len for step in steps) + GAP
    if width - indent < TABLE_WIDTH_MIN:
        room = height - len(steps)
        return steps + (strip_rows(context, place.strip, (width, room)) if room > ROWS_MIN else [])
    table = strip_rows(context, place.strip, (width - indent, max(height, len(steps))))
    return [
        Text.assemble(step, " " * (indent - step.cell_len), row)
        for step, row in zip_longest(steps, table, fillvalue=Text())
    ]


def _steps(context: RenderContext, place: KeyPlace) -> list[Text]:
    strip = place.strip
    return [
        Text.assemble("1. The key hashes to token ", (place.token, "bold"), "."),
        Text.assemble(
            "2. The token falls in range ",
            (str(strip.subject), "bold"),
            f" of {len(strip.owners):,}.",
        ),
        Text.assemble(
            "3. The keyspace's replication strategy picks its replicas: "
            if context.view.is_last_write_wins
            else "3. A table gives its replicas: ",
            _replica_names(context, place),
        ),
    ]


def _replica_names(context: RenderContext, place: KeyPlace) -> Text:
    return Text(" ").join(
        Text(name, f"bold {BAD if name in context.offline else name_color(context, name)}".strip())
        for name in place.replicas
    )


class MarkedKeyPane(TextPane):
    """The steps of the key that a page marks. The pane is hidden while no key is marked."""

    DEFAULT_CSS = "MarkedKeyPane { height: auto; display: none; }"
    line_count = 0
    """The height that the latest `paint` has given the pane."""

    def paint(self, context: RenderContext, key: str) -> None:
        """Explain where `key` belongs. Pass "" if no key is marked."""
        width, height = self.app.size
        lines = []
        if key:
            place = place_key(context.view, key)
            lines = list(_one_line_steps(context, key, place).wrap(self.app.console, max(1, width)))
        if height < WRAP_SCREEN_HEIGHT_MIN:
            del lines[1:]
        self.display = bool(lines)
        self.show(*lines, layout=len(lines) != self.line_count)
        self.line_count = len(lines)


def _one_line_steps(context: RenderContext, key: str, place: KeyPlace | str) -> Text:
    name = (clip(key, 14), "bold")
    if isinstance(place, str):
        return Text.assemble(name, (f": {place}", DIM))
    source = "replicas" if context.view.is_last_write_wins else "the table gives"
    return Text.assemble(
        name,
        f" hashes to token {place.token} {ARROW} range {place.strip.subject} {ARROW} {source} ",
        _replica_names(context, place),
    )
