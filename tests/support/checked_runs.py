"""A shorthand for the tests that need only the result of `kvctl check`."""

from kvctl.extensions.check_runner.runner import checked_run


def run_check(plan, **options):
    """Return the result of `checked_run` after its cleanup."""
    with checked_run(plan, **options) as checked:
        return checked
