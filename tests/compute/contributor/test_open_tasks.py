"""The tasks of a visit end with one error, which the loop over the nodes can catch."""

import pytest
import trio

from compute.contributor.standalone.errands import open_tasks
from p2p_aios.errors import Unavailable


async def stop_with(fault, scope):
    async with open_tasks() as tasks:
        tasks.start_soon(trio.sleep_forever)
        scope.cancel()
        if fault:
            raise fault


async def test_a_fault_at_the_moment_of_a_stop_is_one_error_and_the_stop_holds():
    with trio.CancelScope() as scope:
        with pytest.raises(Unavailable, match="duty_failed"):
            await stop_with(Unavailable("duty_failed", "the weights are gone"), scope)
        await trio.lowlevel.checkpoint()
    assert scope.cancelled_caught


async def test_a_stop_alone_is_no_error():
    with trio.CancelScope() as scope:
        await stop_with(None, scope)
    assert scope.cancelled_caught


async def test_a_bug_is_not_hidden_by_a_stop():
    with pytest.RaisesGroup(KeyError), trio.CancelScope() as scope:
        await stop_with(KeyError(), scope)
