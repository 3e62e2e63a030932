"""The entry point of `kvctl` and `python -m kvctl`."""

import gc
import signal
import sys

INTERRUPTED = 130
"""The exit code after Ctrl-C, duplicated here because `kvctl.errors` may not be imported yet."""
_USAGE = 2
_RERAISE_DELAY_S = 0.01
_WINDOWS_ERROR = (
    "error: kvctl does not run on native Windows\n"
    "hint: run `wsl --install` to set up WSL 2, and install kvctl there\n"
)


def reraise_interrupt(unraisable: sys.UnraisableHookArgs) -> None:
    """Re-raise a Ctrl-C or SIGTERM that arrived in a finalizer, where Python would only print it.

    Every import ends with a finalizer. The interrupt is raised from a timer, because an exception
    raised in this hook would be discarded too.
    """
    if isinstance(unraisable.exc_value, KeyboardInterrupt):
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        signal.setitimer(signal.ITIMER_REAL, _RERAISE_DELAY_S)
    else:
        sys.__unraisablehook__(unraisable)


def main() -> None:
    """Run the command line and exit with its exit code, or die of SIGINT after Ctrl-C."""
    if sys.platform == "win32":
        sys.stderr.write(_WINDOWS_ERROR)
        sys.exit(_USAGE)
    # If the parent ignored SIGCHLD, every child process would appear to exit with code 0.
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    sys.unraisablehook = reraise_interrupt
    gc.disable()
    try:
        from kvctl.terminal.blocking_streams import open_standard_streams  # noqa: PLC0415

        open_standard_streams()
        from kvctl.cli.app import main as run  # noqa: PLC0415 - may be interrupted
        from kvctl.terminal.display import use_locale_encoding  # noqa: PLC0415

        use_locale_encoding()
        # Imported objects are never freed, so exclude them from garbage collection.
        gc.freeze()
        gc.enable()
        code = run(owns_process=True)
        gc.freeze()  # skip the full collection at interpreter exit
    except KeyboardInterrupt:  # Ctrl-C during the imports
        code = INTERRUPTED
    signal.signal(signal.SIGALRM, signal.SIG_IGN)  # ignore a pending re-raise
    sys.unraisablehook = sys.__unraisablehook__
    if code == INTERRUPTED:
        # A shell stops its script only if the command dies of SIGINT. CPython does that after an
        # uncaught interrupt, once it has run its exit handlers and flushed its streams.
        sys.excepthook = lambda *_: None
        raise KeyboardInterrupt
    sys.exit(code)


if __name__ == "__main__":
    main()
