"""Simulated tests beside the features of pytest and unittest."""

import logging
import os
import sys
import unittest
from unittest import mock

import pytest

import kvctl
from tests.support.simulated import write


def test_class_is_rejected() -> None:
    with pytest.raises(kvctl.InvalidRequestError, match="decorate each test method"):
        kvctl.simulate(runs=1)(unittest.TestCase)


@kvctl.simulate(runs=1, faults=[])
@mock.patch("os.getlogin")
def test_each_run_gets_a_fresh_mock(sim, getlogin, tmp_path) -> None:
    sim.run(lambda: os.getlogin() and tmp_path.is_dir())
    getlogin.assert_called_once_with()


class TestMethod(unittest.TestCase):
    @kvctl.simulate(runs=1, faults=[])
    @mock.patch("os.getlogin")
    @mock.patch("os.getloadavg")
    def test_mocks_can_precede_sim(self, getloadavg, getlogin, sim) -> None:
        sim.run(os.getlogin)
        assert (getloadavg.call_count, getlogin.call_count) == (0, 1)


def test_failed_subtest_has_a_timeline() -> None:
    class Case(unittest.TestCase):
        @kvctl.simulate(runs=1)
        def runTest(self, sim):
            sim.run(write)
            with self.subTest():
                self.skipTest("only this subtest")
            with self.subTest(key="k"):
                self.assertFalse(sim.client().get("k").found)

    ((_, report),) = Case().run().failures
    assert "In subtest (key='k')" in report
    assert "put('k', 'v') -> ok" in report


def test_output_ends_with_the_reported_run(capsys, caplog) -> None:
    @kvctl.simulate(faults=["app-crash"])
    def test(sim):
        (outcome,) = sim.run(write)
        print(outcome.ok)
        print(outcome.ok, file=sys.stderr)
        logging.getLogger("shop").warning(outcome.ok)
        assert outcome.ok

    with pytest.raises(AssertionError):
        test()
    for *_, heading, last in *map(str.splitlines, capsys.readouterr()), caplog.messages:
        assert "output of the reported run" in heading
        assert last == "False"


@pytest.mark.parametrize("argument", [3, lambda: None], ids=["positional option", "no parameter"])
def test_what_is_not_a_simulated_test_is_rejected(argument) -> None:
    with pytest.raises(kvctl.InvalidRequestError):
        kvctl.simulate(argument)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("test", "message"),
    [
        (lambda sim: sim.run(lambda: sim.run(write)), "one of its functions"),
        (lambda sim: kvctl.simulate(lambda inner: inner.run(write))(), "another one"),
    ],
    ids=["run", "test"],
)
def test_simulations_cannot_be_nested(test, message) -> None:
    with pytest.raises(kvctl.SimulationError, match=message):
        kvctl.simulate(runs=1)(test)()


@pytest.mark.ci
@pytest.mark.parametrize("end", [pytest.skip, pytest.xfail])
def test_skipping_ends_the_search_at_once(end) -> None:
    @kvctl.simulate
    def test(sim):
        runs.append(sim.run(write))
        end("not today")

    runs = []
    with pytest.raises(end.Exception):
        test()
    assert len(runs) == 1
