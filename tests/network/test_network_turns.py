"""The ways to wait that save turns of the event loop."""

import trio
from trio.testing import assert_no_checkpoints, wait_all_tasks_blocked

from p2p_aios.network.turns import EagerLock, send_eagerly, sleep_in_step


async def test_a_free_lock_takes_no_turn_but_stops_a_cancelled_task():
    lock = EagerLock()
    with trio.CancelScope() as scope:
        scope.cancel()
        async with lock:
            raise AssertionError("it was cancelled")
    ran = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(hold, EagerLock(), "other", ran, trio.CancelScope())
        async with lock:
            assert not ran


async def hold(lock, name, seen, scope):
    with scope:
        async with lock:
            seen.append(name)
            await trio.lowlevel.checkpoint()
            seen.append(name)


async def test_tasks_get_the_lock_one_by_one_in_their_order():
    lock, seen = EagerLock(), []
    scopes = {name: trio.CancelScope() for name in "abcd"}
    async with trio.open_nursery() as nursery:
        async with lock:
            for name, scope in scopes.items():
                nursery.start_soon(hold, lock, name, seen, scope)
                await wait_all_tasks_blocked()
            scopes["c"].cancel()
        scopes["a"].cancel()  # It has the lock already, and must pass it on.
        await hold(lock, "e", seen, trio.CancelScope())
    assert "".join(seen) == "abbddee"


async def test_a_sender_waits_only_for_a_full_channel():
    sending, receiving = trio.open_memory_channel(1)
    with assert_no_checkpoints():
        await send_eagerly(sending, 1)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(send_eagerly, sending, 2)
        await wait_all_tasks_blocked()
        assert sending.statistics().tasks_waiting_send == 1
        assert [await receiving.receive() for _ in range(2)] == [1, 2]


async def test_sleepers_wake_in_step_but_never_at_once(autojump_clock):
    for begun_s, woken_s in ((0, 0.5), (1.2, 1.5), (1.99, 2.5)):
        await trio.sleep_until(begun_s)
        await sleep_in_step(0.5)
        assert autojump_clock.current_time() == woken_s
