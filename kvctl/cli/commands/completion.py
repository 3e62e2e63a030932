"""`kvctl completion`: shell completion for commands, options, clusters and nodes.

The completion scripts invoke `kvctl` with the partial command line in an environment variable.
They contain no command names, so they do not need to be reinstalled after an upgrade.
"""

import os
import subprocess
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Literal

from kvctl.cli.app import COMPLETION_VARIABLE, find_command
from kvctl.cli.context import Invocation
from kvctl.cli.global_options import GlobalOptions
from kvctl.cli.parameters import Parameter, RawValues
from kvctl.cli.parsing import Command, group_parameters
from kvctl.cli.registration import command, load_commands
from kvctl.cli.registry import COMMANDS
from kvctl.errors import ExitCode, OutputError
from kvctl_node.advice import Advice
from kvctl_node.errors import InvalidRequestError

Shell = Literal["bash", "zsh", "fish"]
ShellArgument = Annotated[Shell | None, "SHELL", "Shell name: bash, zsh or fish (default: $SHELL)."]

_BASH = r"""_kvctl_completion() {
    # Split the line only at blanks, because bash also splits --cluster=shop at the equals sign.
    local IFS=$'\n' line=${COMP_LINE:0:COMP_POINT} program=$1 reply
    local word=${line##*[[:space:]]} before='' expansion index
    if expansion=$(alias -- "$1" 2> /dev/null); then
        eval "expansion=${expansion#*=}"  # `alias` quotes the value. bash 3 lacks BASH_ALIASES.
        line=$expansion${line#*"$1"}
        program=${line%%[[:space:]]*}
    fi
    program=$(type -P -- "${program/#\~/$HOME}") || program=kvctl
    if ! reply=$(KVCTL_TYPED="$line" _KVCTL_COMPLETE=complete_bash "$program" 2> /dev/null); then
        compopt +o default 2> /dev/null  # A file name would be wrong here.
    fi
    COMPREPLY=( $reply )
    if [[ ${COMPREPLY[0]-} == *= ]]; then
        compopt -o nospace 2> /dev/null  # The value follows directly.
    fi
    if [[ $word == *=* && $COMP_WORDBREAKS == *=* ]]; then
        before=${word%"${word##*=}"}  # bash replaces only the text after the equals sign.
        for (( index = 0; index < ${#COMPREPLY[@]}; index++ )); do
            COMPREPLY[index]=${COMPREPLY[index]#"$before"}  # bash 3 would join "${array[@]#...}".
        done
    fi
}

complete -o default -F _kvctl_completion kvctl
"""
_ZSH = """#compdef kvctl

_kvctl_completion() {
  local program=${~words[1]}
  whence -p -- $program > /dev/null || program=kvctl
  eval "$(KVCTL_TYPED="${words[1,$CURRENT]}" _KVCTL_COMPLETE=complete_zsh \\
    command $program 2> /dev/null)"
}

if [[ ${funcstack[1]-} == _kvctl ]]; then  # zsh loads this file at the first Tab.
  _kvctl_completion "$@"
else
  compdef _kvctl_completion kvctl
fi
"""
_FISH_QUERY = "env _KVCTL_COMPLETE=complete_fish KVCTL_TYPED=(commandline -cp) kvctl"
_FISH = f'complete --command=kvctl -f -a "({_FISH_QUERY})" -n "{_FISH_QUERY} > /dev/null"\n'
_ZSH_ESCAPES = str.maketrans({'"': '""', "'": "''", "$": "\\$", "`": "\\`", ":": "\\\\:"})
_SCRIPTS = {
    "bash": (_BASH, ".bash_completions/kvctl.sh", ".bashrc", "source ~/.bash_completions/kvctl.sh"),
    "zsh": (_ZSH, ".zfunc/_kvctl", ".zshrc", "fpath+=~/.zfunc; autoload -Uz compinit; compinit"),
    "fish": (_FISH, "fish/completions/kvctl.fish", "", ""),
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
    script. Open a new shell to activate completion. Commands, options, clusters, nodes and settings
    are completed, but keys are not. For a bash alias such as `k`, also run
    `complete -o default -F _kvctl_completion k`.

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
            hint=Advice("run {} to print the script instead", ("completion", "show", shell_name)),
        ) from error
    if shell_name == "fish":
        home = Path(os.environ.get("XDG_CONFIG_HOME") or home / ".config")
    path = home / relative_path
    # zsh refuses to load a script that the group can modify, which some umasks would allow.
    path.parent.mkdir(0o755, parents=True, exist_ok=True)
    path.touch(0o644)
    path.write_text(script)
    if startup:
        startup_directory = _zdotdir(home) if shell_name == "zsh" else home
        _add_line(startup_directory / startup, line)
    run.out.note(f"installed {shell_name} completion in {path}; open a new shell to activate it")


def _zdotdir(home: Path) -> Path:
    """Return the directory that contains `.zshrc`.

    This asks zsh for `ZDOTDIR`, because `.zshenv` can set that variable without exporting it. NUL
    bytes separate the value from anything else that `.zshenv` prints.
    """
    command = ["zsh", "-c", r'printf "\0%s\0" "${ZDOTDIR-}"']
    directory = os.environ.get("ZDOTDIR")
    with suppress(OSError, subprocess.TimeoutExpired, IndexError):
        result = subprocess.run(command, input=b"", capture_output=True, timeout=5, check=False)
        directory = os.fsdecode(result.stdout.split(b"\0")[-2])
    return Path(directory or home)


def _add_line(path: Path, line: str) -> None:
    """Append a line to a startup file, unless the file already has it outside a comment.

    The file is handled as bytes, because its encoding is unknown.
    """
    try:
        content = path.read_bytes() if path.exists() else b""
        active_lines = [existing for existing in content.splitlines() if not _is_comment(existing)]
        if not any(line.encode() in existing for existing in active_lines):
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("ab") as file:
                file.write(f"\n{line}\n".encode())
    except OSError as error:
        raise OutputError(
            f"cannot edit {path}: {error.strerror}",
            hint=f"add `{line}` to your shell's configuration",
        ) from error


def _is_comment(line: bytes) -> bool:
    return line.lstrip().startswith(b"#")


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

    Without candidates, the shell offers file names, except in place of a key or a value. A failure
    is not reported, because the message would appear in the middle of the line being typed.
    """
    shell = os.environ.get(COMPLETION_VARIABLE, "").removeprefix("complete_")
    matches: dict[str, str] = {}
    offers_files = True
    with suppress(Exception):  # The command itself reports the problem when it runs.
        *words, partial = _typed_words()
        is_redirection = words[-1].endswith(("<", ">")) or "<" in partial or ">" in partial
        if not is_redirection:
            candidates = completion_candidates(words[1:], partial)
            matches = {word: text for word, text in candidates or () if word.startswith(partial)}
            offers_files = candidates is not None
    if shell == "zsh":
        pairs = ([f'"{text.translate(_ZSH_ESCAPES)}"' for text in pair] for pair in matches.items())
        description = "\n".join(map(":".join, pairs))
        fallback = "_files" if offers_files else "false"
        run.out.line(f"_arguments '*: :(({description}))'" if matches else fallback)
        return ExitCode.DONE
    suffix = "\t{}" if shell == "fish" else ""
    run.out.content("".join(f"{word}{suffix.format(matches[word])}\n" for word in matches).encode())
    if shell == "fish":  # The script's condition must fail for fish to offer files.
        return ExitCode.NO if offers_files and not matches else ExitCode.DONE
    return ExitCode.DONE if offers_files else ExitCode.NO


def _typed_words() -> list[str]:
    """Return the words before the cursor. The last word is incomplete and may be empty."""
    line = os.environ["KVCTL_TYPED"]
    return [*line.split(), ""] if line[-1:].isspace() else line.split()


def completion_candidates(words: list[str], partial: str) -> Iterable[tuple[str, str]] | None:
    """Return (candidate, description) pairs for the word that follows `words`.

    Return None if that word is data, such as a key, for which even a file name would be wrong.
    """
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
            values = _value_candidates(param, cluster, "")
            if values is None:
                return None
            return ((f"{option}={value}", "") for value, _ in values)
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
) -> Iterable[tuple[str, str]] | None:
    """Return a parameter's completions. In a comma-separated list, complete the last item."""
    if param.kind in (bytes, list[bytes]) and not param.completer:
        return None
    prefix = partial[: partial.rfind(",") + 1]
    candidates = param.completer(cluster) if param.completer else param.choices
    return ((f"{prefix}{word}", "") for word in candidates)
