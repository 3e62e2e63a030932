"""Hints for a command line that kvctl rejects, derived from its own commands, help and manual.

A hint is only a suggestion; kvctl never runs it. These modules are imported only after a usage
error, so they add nothing to the startup time.

* `commands`, `options` and `arguments`: the hints for each part of a command line.
* `search`: ranks commands or options by the words of their names and descriptions.
* `synonyms`: the words that users choose for the ones in those names and descriptions.

A fixed hint from `kvctl.cli.equivalents` takes precedence. Add one only if the answer cannot be
derived, for example because it needs an option or an explanation. Otherwise, add a synonym.
"""
