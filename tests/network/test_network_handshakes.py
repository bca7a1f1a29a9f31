"""Who makes room among connections whose other end is not known yet."""

import trio

from p2p_aios.network.swarm import ARRIVALS_PER_S_MAX, Handshakes


async def test_the_most_crowded_address_makes_room() -> None:
    handshakes = Handshakes(3)
    ended: list[str] = []

    async def shake(name: str, place: str) -> None:
        with handshakes.take_part(place):
            await trio.sleep_forever()
        ended.append(name)

    async with trio.open_nursery() as nursery:
        for name, place in (("a", "1"), ("b", "2"), ("c", "2"), ("d", "3"), ("e", "3")):
            nursery.start_soon(shake, name, place)
            await trio.testing.wait_all_tasks_blocked()
        assert (ended, len(handshakes)) == (["b", "d"], 3)
        nursery.cancel_scope.cancel()
    assert len(handshakes) == 0


async def test_who_has_finished_makes_room_for_nobody() -> None:
    handshakes = Handshakes(1)
    async with trio.open_nursery() as nursery:
        with handshakes.take_part("1") as first:
            handshakes.finish()

            async def come() -> None:
                with handshakes.take_part("2"):
                    await trio.sleep(0)

            nursery.start_soon(come)
            nursery.start_soon(come)
            await trio.testing.wait_all_tasks_blocked()
            assert not first.cancel_called


def test_an_address_may_not_come_without_end() -> None:
    handshakes = Handshakes()
    taken = sum(handshakes.is_welcome("1", 7.5) for _ in range(1000))
    assert taken == ARRIVALS_PER_S_MAX
    assert handshakes.is_welcome("2", 7.9), "others come as before"
    assert handshakes.is_welcome("1", 8.0)
