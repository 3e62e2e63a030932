"""Grading of solutions to a puzzle (`kvctl lab grade` and `kvctl lab check`).

A solution is untrusted input. It is only ever parsed as lab steps, and no step can reach anything
outside the simulated cluster, so what remains is to enforce the puzzle's rules and bound the work.

* `directories`: finds the solutions in a class's directory.
* `grader`: the verdict on one solution, and the limits that are the same on every machine.
* `workers`: a process for each solution, with limits on its CPU time, memory and wall time.
* `report`: prints the verdicts.
"""
