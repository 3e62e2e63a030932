"""The command lines that run another program, for tests that an interface reaches none of them."""

from pathlib import Path


def program_commands(marker: Path) -> list[str]:
    """Return lines whose program creates `marker`. Give `doc` one value, and `k` siblings."""
    program = f"tee {marker}"
    lines = [
        f"exec -- {program}",
        f"update doc -- {program}",
        f"resolve k --merge '{program}'",
        f"load --merge '{program}'",
    ]
    return [*lines, *(f"kvctl {line}" for line in lines)]
