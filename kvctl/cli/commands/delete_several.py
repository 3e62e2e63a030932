"""`kvctl del KEY KEY...`: pipeline the deletes, and account for every key if some of them fail."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kvctl.cli.backpressure import backpressure_for
from kvctl.cli.context import Invocation
from kvctl.cli.render.siblings import abbreviate_key
from kvctl.engine.node_selectors import check_names
from kvctl.schemas.data import DeleteKeysDocument
from kvctl.terminal.output import escape_line
from kvctl.terminal.streams import print_error
from kvctl.text.plural import pluralize
from kvctl.transfer.writes.bulk_delete import BATCH_KEYS, delete_keys
from kvctl_node.advice import Advice, command_arguments
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError

if TYPE_CHECKING:
    from kvctl.client import KeyValueClient
    from kvctl.client.operations import WriteOptions

_SINGLE_KEY_OPTIONS = ("context", "if_revision", "if_value", "explain", "trace")
_OTHER_COMMANDS = {
    **dict.fromkeys(("node", "nodes"), Advice("use {} to remove a node", ("node", "rm"))),
    "cluster": Advice("run {} to delete a cluster", ("-c", "NAME", "down", "--purge")),
}
"""The hint for each first argument that shows that the user is not deleting keys."""
_OPTION_NAMES = {
    "prefix": "use --prefix to match keys by prefix",
    "dry-run": "use --prefix with --dry-run to preview a delete",
}
"""The hint for each argument that is probably an option without its dashes."""


def check_arguments(run: Invocation) -> None:
    """Reject options that describe one key, and words before `--` that are not meant as keys."""
    for name in _SINGLE_KEY_OPTIONS:
        if run.raw_values(name):
            raise InvalidRequestError(
                f"--{name.replace('_', '-')} cannot be used with several keys",
                hint=Advice("use a separate `del` for each key, for example in {}", ("batch",)),
            )
    words = run.words_before_separator("key", "other_keys")
    for position, word in enumerate(words):
        hints = _OPTION_NAMES if position else _OPTION_NAMES | _OTHER_COMMANDS
        if hint := hints.get(word.lower()):
            raise InvalidRequestError(
                f"ambiguous argument {word!r}",
                hint=Advice.join(hint, "put `--` before the keys", separator=", or "),
            )


def delete_several(
    run: Invocation, client: KeyValueClient, keys: Sequence[bytes], options: WriteOptions
) -> None:
    """Validate all keys, and then delete them.

    A failure raises `IndeterminateError`, unless it is certain that no key was deleted.
    """
    keys = list(dict.fromkeys(keys))  # Concurrent deletes of one key would conflict.
    _check_keys(client, keys)
    nodes = run.engine.config.names
    if options["via"] is not None:
        check_names(nodes, [options["via"]])
    errors = _delete_in_chunks(run, client, keys, options)
    _report(run, keys, errors)
    words = run.words_before_separator("key", "other_keys")
    if words and all(word in nodes for word in words):
        remove = command_arguments("node rm", words)
        run.out.note(Advice("hint: run {} to remove the nodes of those names", remove))


def _check_keys(client: KeyValueClient, keys: Sequence[bytes]) -> None:
    with client.batch() as batch:
        for key in keys:
            try:
                batch.check(key, None)
            except InvalidRequestError as error:
                error.message = f"cannot delete key '{abbreviate_key(key)}': {error.message}"
                raise


def _delete_in_chunks(
    run: Invocation, client: KeyValueClient, keys: Sequence[bytes], options: WriteOptions
) -> dict[bytes, StoreError | None]:
    """Return the error of each key that was not deleted, in order, or None if it was not tried.

    The first chunk with a failure is the last, because every further chunk could time out.
    """
    backpressure = backpressure_for(run, client, options["w"])
    for start in range(0, len(keys), BATCH_KEYS):
        end = start + BATCH_KEYS
        chunk = dict.fromkeys(keys[start:end])
        try:
            errors = delete_keys(client, chunk, options, backpressure)
        except KeyboardInterrupt:
            run.out.warn(
                f"interrupted: deleted {pluralize(start, 'key')}; "
                f"the outcome is unknown for the next {len(chunk):,}"
            )
            raise
        if errors:
            return {key: errors[key] for key in chunk if key in errors} | dict.fromkeys(keys[end:])
    return {}


def _report(run: Invocation, keys: Sequence[bytes], errors: dict[bytes, StoreError | None]) -> None:
    """Print the outcome, and raise an error unless every key was deleted."""
    unknown = [key for key, error in errors.items() if isinstance(error, IndeterminateError)]
    failed = [key for key, error in errors.items() if not isinstance(error, IndeterminateError)]
    deleted = len(keys) - len(errors)
    document = DeleteKeysDocument(
        deleted, [key.decode() for key in failed], [key.decode() for key in unknown]
    )
    run.out.record(lambda: document)
    if run.out.is_json:
        run.out.json_line(document)
    elif deleted or unknown:
        for label, listed in (("not deleted", failed), ("outcome unknown", unknown)):
            for key in listed:
                print_error(f"{label}: {escape_line(key)}")
    error = next(iter(errors.values()), None)
    if error is None:
        run.out.note_if_table(f"deleted {pluralize(deleted, 'key')}")
        return
    if not (deleted or unknown):
        raise error
    summary = f"deleted {deleted:,} of {pluralize(len(keys), 'key')}"
    if unknown:
        summary += f"; the outcome is unknown for {len(unknown):,}"
    raise IndeterminateError(
        f"{summary} (first error: {error.message})",
        hint=Advice(
            "run {} to check the nodes, and repeat the command for the listed keys", ("status",)
        ),
    ) from error
