"""Lab puzzles (`kvctl lab puzzles`), in which the user must make an assertion hold.

* `puzzle`: loads the files in `library/`. Each file is a script that solves its own puzzle.
* `attempt`: the user's run toward the goal.
* `progress`: solutions and hint counts, stored in the kvctl home directory.
"""
