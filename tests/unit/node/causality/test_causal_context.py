"""Tests that a causal context behaves as a set of dots."""

from hypothesis import example, given
from hypothesis import strategies as st

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext

ACTORS = ("n1#1", "n2#1", "n3#2")
dots = st.tuples(st.sampled_from(ACTORS), st.integers(1, 6))
dot_sets = st.frozensets(dots, max_size=12)


def stamp_of(dot: tuple[str, int]) -> int:
    """Return a timestamp that depends only on the dot, as timestamps in a real cluster do."""
    return 1000 * ACTORS.index(dot[0]) + dot[1]


def make_context(members: frozenset[tuple[str, int]]) -> CausalContext:
    context = EMPTY_CONTEXT
    for actor, counter in sorted(members, key=lambda dot: hash(dot) % 7):
        context = context.with_dot(actor, counter, stamp_of((actor, counter)))
    return context


def covered_dots(context: CausalContext) -> frozenset[tuple[str, int]]:
    return frozenset(
        (actor, counter)
        for actor in ACTORS
        for counter in range(1, 14)
        if context.covers(actor, counter)
    )


@given(dot_sets)
@example(frozenset({("n1#1", 2)}))  # Counter 2 without counter 1.
def test_context_covers_exactly_its_dots(members):
    context = make_context(members)
    context.check_invariants()
    assert covered_dots(context) == members


@given(dot_sets, dot_sets)
def test_union_matches_set_union(left, right):
    """Equality includes timestamps, so union is commutative, associative and idempotent."""
    union = make_context(left).union(make_context(right))
    assert union == make_context(left | right)


@given(dot_sets, dot_sets)
@example(frozenset({("n1#1", 2)}), frozenset({("n1#1", 1), ("n1#1", 2)}))
def test_inclusion_matches_set_inclusion(left, right):
    assert make_context(left).includes(make_context(right)) == (left >= right)
    assert make_context(left | right).includes(make_context(right))


@given(dot_sets)
def test_representation_is_independent_of_insertion_order(members):
    forwards, backwards = EMPTY_CONTEXT, EMPTY_CONTEXT
    for dot in sorted(members):
        forwards = forwards.with_dot(*dot, stamp_of(dot))
    for dot in sorted(members, reverse=True):
        backwards = backwards.with_dot(*dot, stamp_of(dot))
    assert forwards == backwards


@given(dot_sets, st.sampled_from(ACTORS))
def test_highest_counter_includes_detached_dots(members, actor):
    expected = max((counter for name, counter in members if name == actor), default=0)
    assert make_context(members).highest_counter(actor) == expected


def test_union_keeps_the_newer_timestamp_of_a_detached_dot() -> None:
    older, newer = (CausalContext((), (("a", 3, stamp_ms),)) for stamp_ms in (1, 2))
    assert older.union(newer) == newer.union(older) == newer
