"""Detection of shell operators in a step, where they are only text because no shell runs it."""

import re

from kvctl.text.shell_script import read_command_line

SHELL_HINT = "use `exec -- sh -c 'SCRIPT'` for shell syntax"
_OPERATOR = re.compile(r"&& | \|\|? | (?:^[0-9&])?[<>]{1,3} | [;&]$", re.VERBOSE)
_LINK = re.compile(r"(?![0-9]>)[^<>|&;]+(?:<>|>)[^<>|&;/]+")


def find_shell_operator(line: str) -> str | None:
    """Return the first unquoted redirection, pipe or command separator in a command line."""
    takes_links = False
    previous = ""
    for word in read_command_line(line).unquoted:
        takes_links = takes_links or (previous, word) == ("kvctl", "link")
        previous = word
        if takes_links and _LINK.fullmatch(word):
            continue
        if operator := _OPERATOR.search(word):
            return operator[0]
    return None
