"""The entry point of `kvctl` and `python -m kvctl`."""

import gc
import os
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


def reserve_closed_streams() -> None:
    """Reserve the file descriptors of any standard streams that the parent process closed.

    Otherwise the next file or socket would reuse the descriptor and receive output meant for
    stdout. /dev/null is opened in the wrong direction, so reading stdin or writing stdout fails. A
    closed stream is therefore not mistaken for empty input or for delivered output.
    """
    for descriptor, name, flags in (
        (0, "stdin", os.O_WRONLY),
        (1, "stdout", os.O_RDONLY),
        (2, "stderr", os.O_WRONLY),
    ):
        if getattr(sys, name) is None:
            opened = os.open(os.devnull, flags)
            if opened != descriptor:
                os.dup2(opened, descriptor)
                os.close(opened)
            mode = "r" if name == "stdin" else "w"
            # Python creates no stream object for a closed descriptor, so create one here.
            stream = os.fdopen(descriptor, mode, encoding="utf-8", errors="surrogateescape")
            setattr(sys, name, stream)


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
    reserve_closed_streams()
    # If the parent ignored SIGCHLD, every child process would appear to exit with code 0.
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    sys.unraisablehook = reraise_interrupt
    gc.disable()
    try:
        from kvctl.cli.app import main as run  # noqa: PLC0415 - may be interrupted
        from kvctl.terminal.display import use_locale_encoding  # noqa: PLC0415

        use_locale_encoding()
        # Imported objects are never freed, so exclude them from garbage collection.
        gc.freeze()
        gc.enable()
        code = run()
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
