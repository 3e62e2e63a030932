"""`kvctl completion`: shell completion for commands, options, clusters and nodes.

The completion scripts invoke `kvctl` with the partial command line in an environment variable.
Scripts installed by earlier releases use the same protocol, so they do not need to be reinstalled.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Literal

from kvctl.cli.app import COMPLETION_VARIABLE, find_command
from kvctl.cli.context import (
    Command,
    GlobalOptions,
    Invocation,
    command,
    group_parameters,
    load_commands,
)
from kvctl.cli.parameters import Parameter, RawValues
from kvctl.cli.registry import COMMANDS
from kvctl.errors import ExitCode
from kvctl_node.errors import InvalidRequestError

Shell = Literal["bash", "zsh", "fish"]
ShellArgument = Annotated[Shell | None, "SHELL", "Shell name: bash, zsh or fish (default: $SHELL)."]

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
_FISH_QUERY = "env _KVCTL_COMPLETE=complete_fish KVCTL_TYPED=(commandline -cp) kvctl"
_FISH = f'complete --command=kvctl -f -a "({_FISH_QUERY})" -n "{_FISH_QUERY} > /dev/null"\n'
_ZSH_ESCAPES = str.maketrans({'"': '""', "'": "''", "$": "\\$", "`": "\\`", ":": "\\\\:"})
_SCRIPTS = {
    "bash": (_BASH, ".bash_completions/kvctl.sh", ".bashrc", "source ~/.bash_completions/kvctl.sh"),
    "zsh": (_ZSH, ".zfunc/_kvctl", ".zshrc", "fpath+=~/.zfunc; autoload -Uz compinit; compinit"),
    "fish": (_FISH, ".config/fish/completions/kvctl.fish", "", ""),
}
"""For each shell: its script, install path, startup file, and the line that loads the script."""


@command("show")
def show(run: Invocation, shell: ShellArgument = None) -> None:
    """Print the completion script for a shell.

    Examples:
      eval "$(kvctl completion show bash)"
      kvctl completion show fish | source
    """
    run.out.content(_SCRIPTS[_detect_shell(shell)][0].encode())


@command("install")
def install(run: Invocation, shell: ShellArgument = None) -> None:
    """Install shell completion for the current user.

    Writes the completion script and, for bash and zsh, edits the shell's startup file to load the
    script. Open a new shell to activate completion.

    Examples:
      kvctl completion install
      kvctl completion install zsh
    """
    shell_name = _detect_shell(shell)
    script, relative_path, startup, line = _SCRIPTS[shell_name]
    try:
        home = Path.home()
    except RuntimeError as error:
        raise InvalidRequestError(
            "cannot install shell completion: the current user has no home directory",
            hint=f"run `kvctl completion show {shell_name}` to print the script instead",
        ) from error
    path = home / relative_path
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(script)
    if startup:
        with (home / startup).open("a+") as file:
            file.seek(0)
            if line not in file.read():
                file.write(f"\n{line}\n")
    run.out.note(f"installed {shell_name} completion in {path}; open a new shell to activate it")


def _detect_shell(shell: str | None) -> str:
    name = shell or Path(os.environ.get("SHELL", "")).name
    if name not in _SCRIPTS:
        raise InvalidRequestError(
            "cannot detect a supported shell from $SHELL",
            hint="specify the shell: bash, zsh or fish",
        )
    return name


@command("offer")
def offer(run: Invocation) -> ExitCode:
    """Print completion candidates for the shell's completion script.

    A failure produces no candidates, because an error message would appear in the middle of the
    line being typed. The error is reported when you run the command.
    """
    shell = os.environ.get(COMPLETION_VARIABLE, "").removeprefix("complete_")
    try:
        *words, partial = _typed_words()
        matches = {
            word: description
            for word, description in completion_candidates(words[1:], partial)
            if word.startswith(partial)
        }
    except Exception:  # noqa: BLE001 - the command itself reports it when it runs
        return ExitCode.NO
    if shell == "zsh":
        pairs = ([f'"{text.translate(_ZSH_ESCAPES)}"' for text in pair] for pair in matches.items())
        description = "\n".join(map(":".join, pairs))
        run.out.line(f"_arguments '*: :(({description}))'" if matches else "_files")
    elif os.environ.get("_TYPER_COMPLETE_FISH_ACTION") != "is-args":
        suffix = "\t{}" if shell == "fish" else ""
        run.out.content(
            "".join(f"{word}{suffix.format(matches[word])}\n" for word in matches).encode()
        )
    return ExitCode.NO if shell == "fish" and not matches else ExitCode.DONE


def _typed_words() -> list[str]:
    """Return the words before the cursor. The last word is incomplete and may be empty."""
    line = os.environ.get("KVCTL_TYPED", os.environ.get("_TYPER_COMPLETE_ARGS"))
    if line is None:  # The bash script of an earlier release sets only COMP_WORDS.
        words = os.environ["COMP_WORDS"].split()[: int(os.environ["COMP_CWORD"]) + 1]
        return words if len(words) > int(os.environ["COMP_CWORD"]) else [*words, ""]
    return [*line.split(), ""] if line[-1:].isspace() else line.split()


def completion_candidates(words: list[str], partial: str) -> Iterable[tuple[str, str]]:
    """Return (candidate, description) pairs for the word that follows `words`."""
    given: RawValues = {}
    pending_option = words[-1:] if words and words[-1].startswith("-") else []
    try:
        found, rest = find_command(words, given)
        rest = found.parse_options(rest, given) if isinstance(found, Command) else rest
        pending_option = []
    except InvalidRequestError:  # The last option is still missing its value.
        found, rest = find_command(words[:-1], given)
    parameters = found.parameters if isinstance(found, Command) else group_parameters(GlobalOptions)
    cluster = given.get("cluster", [None])[-1]
    option, has_value, _ = partial.partition("=")
    for param in parameters:
        if pending_option and pending_option[0] in param.flags:
            return _value_candidates(param, cluster, partial)
        if has_value and option in param.flags:
            return ((f"{option}={value}", "") for value, _ in _value_candidates(param, cluster, ""))
    if partial.startswith("-"):
        return ((flag, param.help) for param in parameters for flag in param.flags)
    if found == "":
        return ((name, entry.summary) for name, entry in COMMANDS.items())
    name = found if isinstance(found, str) else found.path.partition(" ")[0]
    if COMMANDS[name].is_group and name in (found, words[-1]):  # No subcommand yet.
        subcommands = load_commands(COMMANDS[name].module)
        return ((name, param.summary) for name, param in subcommands.items())
    arguments = [param for param in parameters if not param.flags]
    index = min(len(rest), len(arguments) - 1)
    if index < 0 or (index < len(rest) and not arguments[index].is_variadic):
        return ()
    return _value_candidates(arguments[index], cluster, partial)


def _value_candidates(
    param: Parameter, cluster: str | None, partial: str
) -> Iterable[tuple[str, str]]:
    """Return a parameter's completions. In a comma-separated list, complete the last item."""
    prefix = partial[: partial.rfind(",") + 1]
    candidates = param.completer(cluster) if param.completer else param.choices
    return ((f"{prefix}{word}", "") for word in candidates)
