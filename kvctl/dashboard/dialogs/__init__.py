"""The dashboard's modal dialogs.

* `common`: confirmation, help and context menu dialogs.
* `help_text`: the contents of the help dialog. `symbols` explains what each page draws.
* `partition`: the network partition planner. `plan_pane` is its editor of sides and links.
* `link`: adds latency, loss or duplication to network links.
* `active_faults`: the list of active faults in those two dialogs.
* `edit`: the value editor, which preserves unedited text exactly.
"""
