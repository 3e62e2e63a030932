"""Mutation testing: change one expression at a time, and check that a test fails.

    python -m tests.mutation --sample 100       sample the code that deletes data or counts votes
    python -m tests.mutation --scope client     mutate the CLI, client, gateways and checkers
    python -m tests.mutation PATH...            mutate these modules or directories
    python -m tests.mutation --diff main        mutate the lines that differ from a commit

`scopes.py` lists the default modules and tests, `functions.py` finds the code to mutate,
`mutants.py` applies mutmut's operators to it, `traces.py` records which lines each test executes,
and `runner.py` tests each mutant in a process that `forking.py` starts in a scratch directory.
`offline.py` keeps the mutants of some scopes from contacting other servers.

mutmut's own runner is not used because it selects tests by function. Nearly every scenario enters
the node's main functions, but few reach a given line of them.
"""
