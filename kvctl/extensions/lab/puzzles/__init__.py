"""Lab puzzles (`kvctl lab puzzles`), in which the user must make an assertion hold.

* `puzzle`: the file format, and the built-in puzzles in `library/`.
* `labels`: the labels in the header, and the detection of mistakes in them.
* `rules`: the steps and options that a puzzle forbids.
* `files`: reads puzzles and solutions from files that cannot be trusted.
* `attempt`: the user's run toward the goal.
* `progress`: solutions and hint counts, stored in the kvctl home directory.
"""
