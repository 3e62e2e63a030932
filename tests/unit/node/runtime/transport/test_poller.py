"""Tests for socket readiness on top of ZeroMQ's edge-triggered file descriptors."""

import os
from collections.abc import Iterator

import pytest
import zmq

from kvctl_node.runtime.transport.poller import POLL_IN_OUT, SocketPoll
from tests.unit.node.runtime.runtime_fixtures import turn_until


class Pair:
    """A polled ROUTER socket and a DEALER socket connected to it."""

    def __init__(self) -> None:
        self.context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self.router = self.context.socket(zmq.ROUTER)
        self.dealer = self.context.socket(zmq.DEALER)
        for socket in (self.router, self.dealer):
            socket.linger = 0
        # With inproc, a message arrives as soon as it is sent, so nothing is in flight.
        self.router.bind("inproc://router")
        self.dealer.connect("inproc://router")
        self.socket_poll = SocketPoll()
        self.descriptor = self.socket_poll.add_socket(self.router)
        self.dealer.send(b"hello")
        turn_until(lambda: self.descriptor in self.socket_poll.wait(100))
        self.identity, _ = self.router.recv_multipart()
        self.drain_notifications()

    def drain_notifications(self) -> None:
        """Process the socket's pending notifications until its descriptor is not readable."""
        turn_until(lambda: not self.router.get(zmq.EVENTS) & zmq.POLLIN)
        turn_until(lambda: not self.socket_poll.wait(0), lambda: self.router.get(zmq.EVENTS))

    def send(self, count: int) -> None:
        """Send `count` messages to the router and wait until its descriptor signals."""
        for number in range(count):
            self.dealer.send(b"%d" % number)
        turn_until(lambda: bool(self.socket_poll.wait(100)))


@pytest.fixture
def pair() -> Iterator[Pair]:
    sockets = Pair()
    yield sockets
    sockets.context.destroy(linger=0)


def test_socket_is_ready_until_all_messages_are_read(pair: Pair) -> None:
    pair.send(1)
    assert pair.socket_poll.wait(1000) == {pair.descriptor}
    assert pair.router.recv_multipart() == [pair.identity, b"0"]
    pair.drain_notifications()
    assert pair.socket_poll.wait(0) == set()


def test_unread_messages_are_reported_only_after_recheck(pair: Pair) -> None:
    pair.send(3)
    turn_until(lambda: pair.router.get(zmq.EVENTS) & zmq.POLLIN)
    assert pair.router.recv_multipart() == [pair.identity, b"0"]
    pair.router.get(zmq.EVENTS)
    assert pair.socket_poll.wait(20) == set(), (
        "a reader that leaves messages must request a recheck"
    )
    pair.socket_poll.recheck(pair.descriptor)
    assert pair.socket_poll.wait(10_000) == {pair.descriptor}
    assert pair.socket_poll.wait(20) == set(), "a recheck applies only once"


def test_recheck_of_empty_socket_does_not_report_it_ready(pair: Pair) -> None:
    reader, writer = os.pipe()
    pair.socket_poll.add(reader)
    pair.socket_poll.recheck(pair.descriptor)
    assert pair.socket_poll.wait(0) == set()
    os.write(writer, b"x")
    pair.socket_poll.recheck(pair.descriptor)
    assert pair.socket_poll.wait(10_000) == {reader}
    os.close(reader)
    os.close(writer)


def test_messages_queued_before_add_are_reported(pair: Pair) -> None:
    pair.send(1)
    turn_until(lambda: pair.router.get(zmq.EVENTS) & zmq.POLLIN)
    later = SocketPoll()
    descriptor = later.add_socket(pair.router)
    assert later.wait(10_000) == {descriptor}


def test_removed_socket_is_not_reported(pair: Pair) -> None:
    pair.socket_poll.recheck(pair.descriptor)
    pair.socket_poll.remove(pair.descriptor)
    pair.dealer.send(b"x")
    turn_until(lambda: pair.router.get(zmq.EVENTS) & zmq.POLLIN)
    pair.socket_poll.recheck(pair.descriptor)
    assert pair.socket_poll.wait(20) == set()


def test_writability_is_reported_only_when_requested(pair: Pair) -> None:
    descriptor = pair.socket_poll.add_socket(pair.dealer, POLL_IN_OUT)
    assert descriptor in pair.socket_poll.wait(10_000)
    pair.socket_poll.set_events(descriptor)
    turn_until(lambda: not pair.socket_poll.wait(0), lambda: pair.dealer.get(zmq.EVENTS))
    pair.socket_poll.set_events(descriptor, POLL_IN_OUT)
    assert pair.socket_poll.wait(0) == {descriptor}
