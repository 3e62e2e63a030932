"""Everything that is known about one finished request."""

from collections.abc import Sequence
from typing import Literal, NamedTuple

from kvctl.client import GetResult, PutResult
from kvctl_node.errors import StoreError
from kvctl_node.protocol.otlp import Span
from kvctl_node.protocol.request_facts import Exchange, GroupTally, RequestFacts, Step, Tally

Operation = Literal["read", "write", "delete", "increment"]


class Evidence(NamedTuple):
    """The client's result, and what the nodes reported about the request."""

    operation: Operation
    outcome: GetResult | PutResult | StoreError
    spans: Sequence[Span]
    attempts: Sequence[RequestFacts]
    """The attempts that their coordinators reported, in the order in which they began."""
    redirects: Sequence[str] = ()
    """The reason that each node gave for sending the client to another one."""

    @property
    def facts(self) -> RequestFacts | None:
        """The attempt that produced the outcome, or None if its coordinator did not report it.

        If the client gave up without a response, this is the last attempt that was reported.
        """
        outcome = self.outcome
        if isinstance(outcome, StoreError):
            failed = [
                item for item in self.attempts if item.error and item.error in outcome.message
            ]
            candidates = failed or list(self.attempts)
        else:
            candidates = [
                item
                for item in self.attempts
                if item.coordinator == outcome.coordinator and not item.error
            ]
        return candidates[-1] if candidates else None

    def span_of(self, exchange: Exchange) -> Span | None:
        """Return the span that a node recorded for an exchange, if it reported one."""
        return next((span for span in self.spans if span.id == exchange.span), None)


def all_groups(facts: RequestFacts) -> list[GroupTally]:
    """Return the groups of all the attempt's quorums."""
    return [group for tally in facts.tallies for group in tally.groups]


def replicas_in_move(facts: RequestFacts) -> set[str]:
    """Return the old and the new replicas if the key's range is known to be moving."""
    return {node for replicas in facts.old_and_new or () for node in replicas}


def find_tally(facts: RequestFacts, step: Step) -> Tally | None:
    """Return the attempt's quorum for `step`, or None if it had none."""
    return next((tally for tally in facts.tallies if tally.step == step), None)
