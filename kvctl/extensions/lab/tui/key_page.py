"""The lab's key page, which adds the sequence diagram and the keys that deliver messages.

A wide screen shows the diagram beside the copies and the history. On a narrow one, the diagram and
the history take turns in the same place.
"""

from dataclasses import replace

from textual.app import ComposeResult
from textual.containers import Horizontal

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.pages.base import panel
from kvctl.dashboard.pages.key import KeyPage
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.key_hints import Key
from kvctl.extensions.lab.tui.diagram import SequenceDiagram
from kvctl.extensions.lab.tui.page import SPLIT_HEIGHT, SPLIT_WIDTH, LabPage

_STEP_KEYS = ("d", "a", "x", "t", "p", "r", "left/right", "y", "e")


def _from_any_page(key: Key) -> Key:
    """Bind a key of the lab page to the application, which passes it on to that page."""
    is_page_action = key.action and not key.action.startswith("app.")
    return key._replace(action=f"app.{key.action}") if is_page_action else key


class LabKeyPage(KeyPage):
    """The key page, on which the user can keep taking steps."""

    KEYS = (
        *(_from_any_page(key) for key in LabPage.KEYS if key.name in _STEP_KEYS),
        Key("v", "view", "switch_view", about="Switch between the diagram and the key's history."),
        *(key for key in KeyPage.KEYS if key.name not in _STEP_KEYS),
    )
    STRIP_PAGE_HEIGHT_MIN = 19
    COPIES_SHARE_MAX = 0.5
    DEFAULT_CSS = """
    LabKeyPage #key-story { height: 1fr; }
    LabKeyPage #key-history, LabKeyPage #key-diagram { height: 1fr; width: 1fr; }
    """

    def __init__(self) -> None:
        super().__init__()
        self._prefers_history = False

    @property
    def _lab_page(self) -> LabPage:
        return self.app.query_one(LabPage)

    def compose_history(self) -> ComposeResult:
        with Horizontal(id="key-story"):
            yield from super().compose_history()
            yield panel("sequence diagram", SequenceDiagram(self._lab_page.lab, id="key-diagram"))

    def change_fingerprint(self, view: ClusterView) -> object:
        cluster = self._lab_page.lab.cluster
        return cluster, cluster.steps

    def action_switch_view(self) -> None:
        self._prefers_history = not self._prefers_history

    def on_sequence_diagram_clicked(self, event: SequenceDiagram.Clicked) -> None:
        self._lab_page.on_sequence_diagram_clicked(event)
        self.revision += 1

    def paint(self, context: RenderContext) -> None:
        is_split = self.app.size.width >= SPLIT_WIDTH and self.app.size.height >= SPLIT_HEIGHT
        diagram = self.query_one(SequenceDiagram)
        diagram.display = is_split or not self._prefers_history
        diagram.border_title = "sequence diagram" + (
            "" if is_split else " (press v for the history)"
        )
        self.query_one("#key-history").display = is_split or self._prefers_history
        super().paint(context)
        # The lab page's list of messages decides which one the next key delivers.
        self._lab_page.paint_messages(replace(context, filter=""))
        diagram.side_letters = context.view.side_letters
        diagram.paint(self._lab_page.flight)
