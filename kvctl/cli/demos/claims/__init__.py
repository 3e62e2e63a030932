"""What a scenario claims about the output of a command.

* `selection`: `sum(faults[*].hits)` picks values out of a command's JSON.
* `check`: compares them; a claim holds, is refuted, or cannot be decided.
* `variables`: `$owner` is a value that is taken from one output and used later.
"""
