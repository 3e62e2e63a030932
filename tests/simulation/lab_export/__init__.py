"""From a violation that the simulation finds to a file for `kvctl lab`.

    python -m tests.simulation --seed 42 --lab failure.lab
    kvctl lab failure.lab                     the right arrow takes the step that goes wrong

1. `recorded_run`: the run again, noting what reaches the nodes, and when.
2. `judged_run`: a run of the lab under the eyes of the same oracle.
3. `replay`: takes the same steps in the lab, as far as they have a word there.
4. `opening`: tries that until the same promise is broken, and leaves out whatever is not needed.
"""
