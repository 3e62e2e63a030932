"""Dialogs.

* `dialogs`: confirmation, help, and the menu that Enter opens. `help_text`: what the help says.
* `partition_dialog`: plans a partition.
* `edit_dialog`: edit a value without changing what was not edited.
"""
