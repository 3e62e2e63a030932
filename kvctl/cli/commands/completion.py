"""Completion of commands, options, and the names of clusters and nodes in the shell.

The scripts ask `kvctl` itself, with the line so far in the environment. Those of earlier versions
ask in the same way, so they need not be installed again.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Literal

from kvctl.cli.app import COMPLETION_VARIABLE, find
from kvctl.cli.context import Command, GlobalOptions, Invocation, command, commands_in, fields_of
from kvctl.cli.parameters import Given, Parameter
from kvctl.cli.registry import COMMANDS
from kvctl.errors import ExitCode
from kvctl_node.errors import InvalidRequestError

Shell = Literal["bash", "zsh", "fish"]
WhichShell = Annotated[Shell | None, "SHELL", "Shell name: bash, zsh or fish (default: $SHELL)."]

_BASH = r"""_kvctl_completion() {
    # What was typed, cut at blanks only: bash cuts --cluster=shop and timing.x= at the equals sign.
    local IFS=$'\n' line=${COMP_LINE:0:COMP_POINT}
    local word=${line##*[[:space:]]} before=''
    COMPREPLY=( $( env KVCTL_TYPED="$line" _KVCTL_COMPLETE=complete_bash "$1" ) )
    if [[ ${COMPREPLY[0]-} == *= ]] && type compopt > /dev/null 2>&1; then
        compopt -o nospace  # the value follows at once
    fi
    if [[ $word == *=* && $COMP_WORDBREAKS == *=* ]]; then
        before=${word%"${word##*=}"}  # bash has this already, and wants what comes after it
        COMPREPLY=( "${COMPREPLY[@]#"$before"}" )
    fi
}

complete -o default -F _kvctl_completion kvctl
"""
_ZSH = """#compdef kvctl

_kvctl_completion() {
  eval $(env KVCTL_TYPED="${words[1,$CURRENT]}" _KVCTL_COMPLETE=complete_zsh kvctl)
}

compdef _kvctl_completion kvctl
"""
_ASK = "env _KVCTL_COMPLETE=complete_fish KVCTL_TYPED=(commandline -cp) kvctl"
_FISH = f'complete --command=kvctl -f -a "({_ASK})" -n "{_ASK} > /dev/null"\n'
_IN_ZSH = str.maketrans({'"': '""', "'": "''", "$": "\\$", "`": "\\`", ":": "\\\\:"})
_SCRIPTS = {
    "bash": (_BASH, ".bash_completions/kvctl.sh", ".bashrc", "source ~/.bash_completions/kvctl.sh"),
    "zsh": (_ZSH, ".zfunc/_kvctl", ".zshrc", "fpath+=~/.zfunc; autoload -Uz compinit; compinit"),
    "fish": (_FISH, ".config/fish/completions/kvctl.fish", "", ""),
}
"""Shell → its script, where that is installed, the file that loads it, and the line that does."""


@command("show")
def show(run: Invocation, shell: WhichShell = None) -> None:
    """Print the completion script for a shell.

    Examples:
      eval "$(kvctl completion show bash)"
      kvctl completion show fish | source
    """
    run.out.content(_SCRIPTS[_chosen(shell)][0].encode())


@command("install")
def install(run: Invocation, shell: WhichShell = None) -> None:
    """Install shell completion for the current user.

    Writes the completion script and, for bash and zsh, adds a line that loads it to the shell's
    startup file. Open a new shell to activate it.

    Examples:
      kvctl completion install
      kvctl completion install zsh
    """
    chosen = _chosen(shell)
    script, place, startup, line = _SCRIPTS[chosen]
    try:
        home = Path.home()
    except RuntimeError as error:
        raise InvalidRequestError(
            "cannot install shell completion: the current user has no home directory",
            hint=f"run `kvctl completion show {chosen}` to print the script instead",
        ) from error
    path = home / place
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(script)
    if startup:
        with (home / startup).open("a+") as file:
            file.seek(0)
            if line not in file.read():
                file.write(f"\n{line}\n")
    run.out.note(f"installed {chosen} completion in {path}; open a new shell to activate it")


def _chosen(shell: str | None) -> str:
    name = shell or Path(os.environ.get("SHELL", "")).name
    if name not in _SCRIPTS:
        raise InvalidRequestError(
            "cannot detect a supported shell from $SHELL",
            hint="specify the shell: bash, zsh or fish",
        )
    return name


@command("offer")
def offer(run: Invocation) -> ExitCode:
    """Answer the question of a completion script.

    An error message would land in the middle of the line being typed, so a failure completes to
    nothing. The command itself says what is wrong when it runs.
    """
    shell = os.environ.get(COMPLETION_VARIABLE, "").removeprefix("complete_")
    try:
        *words, begun = _typed()
        found = {one: told for one, told in offered(words[1:], begun) if one.startswith(begun)}
    except Exception:  # noqa: BLE001 - the command itself reports it when it runs
        return ExitCode.NO
    if shell == "zsh":
        pairs = ([f'"{text.translate(_IN_ZSH)}"' for text in pair] for pair in found.items())
        told = "\n".join(map(":".join, pairs))
        run.out.line(f"_arguments '*: :(({told}))'" if found else "_files")
    elif os.environ.get("_TYPER_COMPLETE_FISH_ACTION") != "is-args":
        about = "\t{}" if shell == "fish" else ""
        run.out.content("".join(f"{one}{about.format(found[one])}\n" for one in found).encode())
    return ExitCode.NO if shell == "fish" and not found else ExitCode.DONE


def _typed() -> list[str]:
    """The words up to the cursor; the last one is begun, and may be empty."""
    line = os.environ.get("KVCTL_TYPED", os.environ.get("_TYPER_COMPLETE_ARGS"))
    if line is None:  # the script for bash of an earlier version
        words = os.environ["COMP_WORDS"].split()[: int(os.environ["COMP_CWORD"]) + 1]
        return words if len(words) > int(os.environ["COMP_CWORD"]) else [*words, ""]
    return [*line.split(), ""] if line[-1:].isspace() else line.split()


def offered(words: list[str], begun: str) -> Iterable[tuple[str, str]]:
    """What may stand after these words, and what it means."""
    given: Given = {}
    waiting = words[-1:] if words and words[-1].startswith("-") else []
    try:
        found, rest = find(words, given)
        rest = found.take(rest, given) if isinstance(found, Command) else rest
        waiting = []
    except InvalidRequestError:  # the last option needs a value
        found, rest = find(words[:-1], given)
    parameters = found.parameters if isinstance(found, Command) else fields_of(GlobalOptions)
    cluster = given.get("cluster", [None])[-1]
    option, is_set, _ = begun.partition("=")
    for one in parameters:
        if waiting and waiting[0] in one.flags:
            return _values(one, cluster, begun)
        if is_set and option in one.flags:
            return ((f"{option}={each}", "") for each, _ in _values(one, cluster, ""))
    if begun.startswith("-"):
        return ((flag, one.about) for one in parameters for flag in one.flags)
    if found == "":
        return ((name, entry.summary) for name, entry in COMMANDS.items())
    name = found if isinstance(found, str) else found.path.partition(" ")[0]
    if COMMANDS[name].is_group and name in (found, words[-1]):  # none of its commands is named
        inner = commands_in(COMMANDS[name].module)
        return ((name, one.summary) for name, one in inner.items())
    arguments = [one for one in parameters if not one.flags]
    place = min(len(rest), len(arguments) - 1)
    if place < 0 or (place < len(rest) and not arguments[place].takes_many):
        return ()
    return _values(arguments[place], cluster, begun)


def _values(one: Parameter, cluster: str | None, begun: str) -> Iterable[tuple[str, str]]:
    """The words that fit; after a comma, the next one of the list."""
    before = begun[: begun.rfind(",") + 1]
    known = one.known(cluster) if one.known else one.choices
    return ((f"{before}{word}", "") for word in known)
