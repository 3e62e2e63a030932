"""Widgets for several pages.

* `tables`: tables.
* `wrapped_text`: text.
* `ring_pane`: the ring. `glyphs`: signs and colours. `old_terminals`: what they get.
* `lines`: the lines around a page.
* `key_names`: names of keys that can be clicked.
* `story_pane`: a story about the cluster.

Parts of pages.

* `node_rows`: nodes, and what they believe of each other, as rows of tables.
* `node_detail`: the details of one node. `load_chart`: the load over time.
* `sibling_panes`: the versions of a key, side by side.

The lines around a page.

* `header_line`: above it. `notice_line`: the last message. `replay_control`: where a replay is.
* `prompt`: asks for a line of text.

Tables that draw only the rows in sight.

* `fixed_table`: the base. `sorted_table`: sorts rows by a column, or follows new ones at one end.
"""
