"""The command-line interface: argument parsing, help, the commands and their output.

`kvctl get user:1` runs as follows:

1. `app` looks up the command in `registry` and imports only the module that defines it, where the
   `@command` decorator from `registration` marks its function.
2. `parsing` derives the command's parameters from the function's signature, and adds the
   `global_options`. Typer extracts the options (`typer_adapter`), and `parameters` converts the
   strings to the annotated types.
3. `execution` checks that the cluster's engine has the capability that the command needs, and calls
   the function (in `commands.get`). It gets a client from its `context`, and calls it.
4. `kvctl.terminal` prints the result as a table, plain rows or JSON. The result object produces its
   own JSON (`kvctl.client.results`), whose types are defined in `kvctl.schemas`.
5. `error_handler` turns any exception into a message, a hint and an exit code. If the cluster was
   unreachable, `diagnosis` first checks whether it is running. If a request fails, `slow_disks`
   names any disk that has just stalled its node.

Startup time matters when `get` runs in a shell loop, so a command's module is imported only when
the command runs. Put each command in its own module, or with commands that have the same
dependencies. Code that only some runs need, such as that for one option, an error or an extension,
is imported inside a function, with a PLC0415 lint suppression. So is the client, which `--help`
does not need. Use `commands.scan` as a template for a new command.

Other modules:

* `options`: options that several commands share, and their shell completions.
* `precheck`: applies a command's rules for its arguments without running it.
* `confirm`: the guards of commands that erase data.
* `dry_run`: the predictions that the fault commands print with `--dry-run`.
* `backpressure`: the notes of bulk commands that wait for the nodes to flush.
* `stdin_arguments`: reads or rejects the argument `-`.
* `merge_command`: runs the user's command for `--merge`.
* `help_text`: `--help` output, generated from the same signatures.
* `target_client`: connects to the external store of `--target`, or else to the cluster.
* `forgotten_target`: the hint for a store URL that lacks its `--target`.
* `guesses`: derives the hints for unknown commands, options and arguments.
* `suggestions` and `equivalents`: the fixed hints for other tools' commands and common mistakes.
* `log_reader`: the merged log files behind `logs` and `events`.
* `watch`: the stream of changes behind `kvctl watch`.
* `settings`: the parts of `kvctl config`.
* `render`: human-readable output that several commands share.
* `request_explanation`: the `--explain` output of reads and writes.
"""
