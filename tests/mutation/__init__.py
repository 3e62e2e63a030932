"""Mutation testing: change one expression at a time, and check that a test fails.

    python -m tests.mutation --diff main        mutate the lines that differ from a commit
    python -m tests.mutation PATH...            mutate these modules or directories
    python -m tests.mutation --sample 100       sample the code that deletes data or counts votes

`functions.py` finds the code to mutate, `scopes.py` names some sets of it, and `mutants.py` applies
mutmut's operators to it. `suite.py` collects the tests, `probes.py` records which statements a test
executes, and `traces.py` keeps these records up to date, starting with the test files that
`related_tests.py` finds. `runner.py` runs each mutant against the tests that execute it, in a
process that `forking.py` starts in a scratch directory. `offline.py` keeps that process from other
servers, and `confinement.py` keeps it from other files and processes.

mutmut's own runner is not used because it selects tests by function. Nearly every scenario enters
the node's main functions, but few reach a given line of them.
"""
