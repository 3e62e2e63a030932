"""Terminal input and output for commands.

* `output`: prints results in the format selected with `-o`.
* `blocking_streams`: opens the standard streams, which wait even for a non-blocking pipe.
* `streams`: accesses the standard streams and handles closed pipes.
* `stderr_relay`: prints the messages of a program that kvctl runs.
* `controlling_terminal`: restores the terminal's modes after such a program is interrupted.
* `display`: finds the terminal's width and encoding.
* `pager`: shows long text in the user's pager.
* `progress`: shows a progress indicator on stderr.
* `rich_render`: renders tables and progress bars with Rich. It is imported lazily.
* `markdown`: renders the manual with Rich, without wrapping its code. It is imported lazily.
* `tty`: checks that a full-screen application has a terminal.
"""
