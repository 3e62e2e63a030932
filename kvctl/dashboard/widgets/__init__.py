"""Widgets and formatting helpers for the dashboard's pages.

Building blocks:

* `fixed_table`: a table that draws only its visible rows. `sorted_table` adds sorting and following
  of new rows.
* `wrapped_text`: text that is safe to draw. `advice_text` keeps its commands on one line.
* `value_area`: a text area that holds any text, including what cannot be drawn.
* `whole_numbers`: where to truncate text without cutting a number.
* `glyphs`: symbols and colors. `terminal_compat` adapts them to limited terminals.
* `key_hints`: key bindings and clickable key hints.

Page content:

* `ring_pane`: the nodes' shares. `ring_picture` chooses its content, and `ring_legend` explains it.
* `range_grid`: the token ranges in token order. `strip_pane` shows the replicas of a few.
* `placement_panes`: the steps from a key to its replicas.
* `copy_rows`: each node's copy of one key. `history_pane` shows the key's history.
* `summary_panes`: the overview's conflicts, hint queues and repairs.
* `convergence_text`: whether the replicas agree, and what repairs them.
* `request_rows`: rows for the recent requests.
* `hinted_key_table`: the keys in one hint queue.
* `activity_pane`: the latest events about one topic.
* `node_rows`: rows for the node table and the gossip matrix.
* `survey_rows`: rows for the tables of an engine that is polled through surveys.
* `fault_pane`: the active faults and outages.
* `node_detail`: the details of one node.
* `pair_rows`: the sync state of each pair of nodes. `merkle_tree` compares the trees of one pair,
  and `tree_browser` navigates them.
* `repair_bar`: the progress of a rebuild, join or repair.
* `load_chart`: requests and latency over time, between a `load_headline` and a `time_axis`.
* `autoscale_pane`: the autoscaler.
* `sibling_panes`: a key's siblings side by side. `conflict_guide` previews their resolution.
* `divergent_text`: the concurrent versions that have not met, and the nodes that hold them.

Above and below the page:

* `header`: the cluster summary.
* `footer`: the page list and key hints.
* `status_bar`: the latest message.
* `replay_control`: the playback position of a replay.
* `prompt`: the input line for commands, filters and keys.
* `narration_pane`: the narration of a demo or puzzle.
"""
