"""The dashboard's modal dialogs.

* `common`: confirmation, help and context menu dialogs.
* `help_text`: the contents of the help dialog.
* `partition`: the network partition planner.
* `edit`: the value editor, which preserves unedited text exactly.
"""
