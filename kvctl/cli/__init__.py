"""The command line: reads arguments, calls `kvctl.client` or `kvctl.cluster`, prints a result.

The way of `kvctl get user:1`:

1. `app` finds the command in `command_table`, and imports only the module it lives in.
2. `invocation` has the command's function and its signature. Typer finds the options in the line
   (`typed_line`), and `parameters` reads the words as the signature says, so that the function gets
   values. Global options stand before or after the command.
3. The function (`commands/data/get`) calls the client. It holds no logic of its own.
4. `kvctl.terminal` prints the result as a table, plain lines or JSON. The JSON itself comes
   from the result (`kvctl.client.results`), and its types are in `kvctl.schemas`.
5. `failures` turns an exception into one sentence, a hint and an exit code.

`commands` has one folder for each purpose: data, manage, observe, experiment. A `get` in a shell
loop pays for every import, so a command's module is imported when the command runs. That is the one
way to load late: imports stand at the top of files, and a file holds one command, or a few that
need the same. The few exceptions name their reason, which the lint rule PLC0415 asks for.
`commands/data/scan` shows what a new one looks like.

`options` has those that several commands share, with the words that a shell completes for them.
`help_text` is what `--help` prints, made from the same signatures. `habits` knows what people type
who know other tools, and hints at the command meant.

`manual` has the pages of `kvctl help`, and `demos` plays scenarios that are written in commands.
"""
