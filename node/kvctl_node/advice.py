"""`Advice`, which recommends `kvctl` commands in a hint, a note or a finding."""

from collections.abc import Callable, Mapping, Sequence
from typing import NoReturn

from kvctl_node.shell_quoting import shell_join

Words = tuple[str, ...] | list[str]
"""The arguments that follow `kvctl`. Unlike `Sequence[str]`, this type excludes a single string."""


def command_arguments(
    name: str, arguments: Sequence[str] = (), options: Sequence[str] = ()
) -> tuple[str, ...]:
    """Return the arguments that follow `kvctl`, using `--` if an operand starts with a dash."""
    if any(argument.startswith("-") for argument in arguments):
        return (*name.split(), *options, "--", *arguments)
    return (*name.split(), *arguments, *options)


def command_line(words: Sequence[str], cluster: str = "") -> str:
    """Return a shell-quoted kvctl command, with `-c CLUSTER` if `cluster` is given.

    Return "" if `words` is empty or contains a NUL character, which a shell cannot pass.
    """
    if not words or any("\0" in word for word in words):
        return ""
    return shell_join("kvctl", *cluster_arguments(cluster), *words)


def cluster_arguments(cluster: str) -> tuple[str, ...]:
    """Return the arguments `-c CLUSTER`, or an empty tuple if `cluster` is empty."""
    return ("-c", cluster) if cluster else ()


class Advice:
    """Immutable advice to run commands, each of which stays a list of words until it is displayed.

    `wording` has a `{}` for each command, as in `Advice("run {} to start it", ("start", "n1"))`,
    and a named field for each of the `facts`, which are displayed as they are. Advice from `join`
    has only `clauses`, and its wording separates them.
    """

    wording: str
    commands: tuple[tuple[str, ...], ...]
    facts: Mapping[str, object]
    clauses: tuple[Hint, ...] = ()

    def __init__(self, wording: str, /, *commands: Words, **facts: object) -> None:
        vars(self).update(wording=wording, commands=tuple(map(tuple, commands)), facts=facts)

    @classmethod
    def join(cls, *hints: Hint, separator: str = "; ") -> Hint:
        """Return hints as one line, without any that is empty, repeated or cannot be followed."""
        clauses: list[Hint] = []
        for hint in filter(None, hints):
            if isinstance(hint, Advice) and hint.wording == separator:
                clauses += hint.clauses
            else:
                clauses.append(hint)
        joined = cls(separator)
        vars(joined)["clauses"] = tuple(dict.fromkeys(clauses))
        return joined if joined.clauses else ""

    def format(self, line: Callable[[Words], str], text: Callable[[str], str]) -> str:
        """Return the advice, with each command as `line` writes it.

        A clause is omitted if `line` returns "" for any of its commands. `text` adapts the clauses
        that are plain text.
        """
        if self.clauses:
            clauses = (
                text(clause) if isinstance(clause, str) else clause.format(line, text)
                for clause in self.clauses
            )
            return self.wording.join(filter(None, clauses))
        lines = [line(words) for words in self.commands]
        if not all(lines):
            return ""
        return self.wording.format(*(f"`{command}`" for command in lines), **self.facts)

    def __str__(self) -> str:
        return self.format(command_line, str)

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and vars(other) == vars(self)

    def __hash__(self) -> int:
        return hash((self.wording, self.commands, self.clauses))  # A fact may be unhashable.

    def __setattr__(self, name: str, value: object) -> NoReturn:
        raise AttributeError("advice is immutable")


class Referral(Advice):
    """Advice that only refers the user to `status`, so a display may put its findings there."""


Hint = str | Advice
