"""Observing whether a seeded run still reaches the situation for which its seed was pinned."""

OUTDATED_SEED = "the seed no longer reaches its situation; search for one that does"


def probe(patch, owner, name, condition):
    """Return a list that collects the arguments of each call that satisfies `condition`.

    The condition receives the arguments of `owner.name`, and runs just before that function.
    """
    original, calls = getattr(owner, name), []

    def observed(*arguments, **options):
        if condition(*arguments, **options):
            calls.append(arguments)
        return original(*arguments, **options)

    patch.setattr(owner, name, observed)
    return calls
