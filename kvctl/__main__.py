"""`kvctl` and `python -m kvctl`."""

from __future__ import annotations

import gc
import os
import signal
import sys

INTERRUPTED = 130
"""The exit code; `kvctl.errors` has it too, but may not be imported yet when it is needed."""
_AGAIN_AFTER_S = 0.01


def occupy_standard_streams() -> None:
    """Give a standard stream that the caller closed a descriptor that refuses.

    Otherwise the next file or socket would get its number, and output for stdout would be written
    there. /dev/null is opened the wrong way round: to read it as stdin, or to write it as stdout,
    fails. So a closed stream is not mistaken for empty input, or for output that was delivered.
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
            # As Python would have made it; a closed one it does not make at all.
            stream = os.fdopen(descriptor, mode, encoding="utf-8", errors="surrogateescape")
            setattr(sys, name, stream)


def interrupt_again(lost: sys.UnraisableHookArgs) -> None:
    """Raise a ctrl-c a moment later if it came in a finalizer, where Python would only print it.

    Every import ends with a finalizer. Raised at once, it would be lost in this function instead.
    """
    if lost.exc_type is KeyboardInterrupt:
        signal.signal(signal.SIGALRM, signal.default_int_handler)
        signal.setitimer(signal.ITIMER_REAL, _AGAIN_AFTER_S)
    else:
        sys.__unraisablehook__(lost)


def main() -> None:
    """Entry point of the console script: run the command line and exit with its code."""
    occupy_standard_streams()
    sys.unraisablehook = interrupt_again
    gc.disable()
    try:
        from kvctl.cli.app import main as run  # noqa: PLC0415 - ctrl-c may come meanwhile

        # What was imported stays: nobody needs to look for garbage among it, now or later.
        gc.freeze()
        gc.enable()
        code = run()
        gc.freeze()  # or Python would go through everything once more as it ends
    except KeyboardInterrupt:  # pressed while modules were still being imported
        code = INTERRUPTED
    signal.signal(signal.SIGALRM, signal.SIG_IGN)  # nothing is left to interrupt
    sys.unraisablehook = sys.__unraisablehook__
    if code == INTERRUPTED:
        # CPython remembers that ctrl-c came while a string was evaluated (an annotation, say), even
        # if it was caught, and `python -m` would then die of the signal. The next one clears that.
        eval("0")
    sys.exit(code)


if __name__ == "__main__":
    main()
