"""Helpers that format, escape and parse text.

* `escaping`: makes text safe to print on a terminal, and commands safe to paste.
* `width`: measures, truncates and splits text by terminal cells.
* `ascii_symbols`: maps symbols and box-drawing characters to ASCII.
* `wrap`: word-wraps messages and commands for narrow terminals.
* `code_spans`: keeps inline code on one line when a library wraps the text.
* `command_hints`: builds the kvctl commands that hints suggest.
* `install_hints`: builds the commands that install optional packages.
* `shell_script`: splits a command line, or a stream of them, into arguments.
* `typed_commands`: reads the commands at a prompt, and refuses those that would lose text.
* `literal_insertion`: quotes text that is pasted into such a command.
* `ansi_c`: decodes the shell's `$'...'` quoting.
* `dashes`: recognizes an option whose hyphens were replaced with a dash.
* `node_names`: parses, sorts, joins and abbreviates lists of node names.
* `store_url`: parses the URL of an external store, and redacts its password.
* `dots`: formats the name of a version, such as `n1:3`.
* `durations`: parses and formats durations such as `1h30m`, and parses percentages.
* `sizes`: formats a byte count, such as `1.5 MiB`.
* `plural`: formats a count with its noun, such as `2 keys`.
* `stems`: splits text into words, and reduces them to stems for searching.
* `json_stream`: splits a stream into JSON objects, regardless of layout.
* `memory_guard`: detects a lack of memory before the JSON decoder does.
* `problem_summary`: groups the problems in an input file by cause.
* `slow_motion`: says that slow motion is on, and what it costs.
* `write_waits`: says which replicas each kind of write waits for.
"""
