"""Members of a masked round do not follow a false state, although validators have certified it."""

import shutil
from contextlib import contextmanager, suppress
from dataclasses import replace

import pytest
import trio

from compute.contributor.signatures import check_keys_signed
from compute.privacy.masks import GroupMember
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.learning.mask_groups import SHARES, change_mask
from p2p_aios.ledger.learning.records import ROUNDS, TASKS
from p2p_aios.node.work.worker_duties import MaskDuty, TrainDuty
from p2p_aios.sdk import Client
from p2p_aios.types.learning import Verdict
from p2p_aios.types.masking import MaskStep
from p2p_aios.types.views import BlockView
from p2p_aios.units import ZERO_HASH
from tests.compute.contributor.test_masked_rounds import FIRST, LAST, MEMBERS, hospitals
from tests.rpc.world import keeping_histories

OTHERS = list(MEMBERS)[1:]
FORGED = GroupMember(b"", LAST, bytes(32)).keys


@contextmanager
def certified(world, table, change):
    """As if the changed records of this table had true proofs."""
    real = world.orders._record

    async def read(asked, *where):
        record = await real(asked, *where)
        return change(record) if asked is table else record

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(world.orders, "_record", read)
        patch.setattr(world.orders, "read_once", read)
        yield


def seats(workers, change=replace, **changes):
    return lambda round_: replace(
        round_,
        seats=tuple(change(s, **changes) if s.worker in workers else s for s in round_.seats),
    )


async def take(world, step):
    return await world.ask(world.request(MaskDuty(world.task, 0, FIRST, step)))


async def refuses(world, step, why, change, table=ROUNDS):
    with certified(world, table, change), pytest.raises(Invalid, match=why):
        await take(world, step)


async def test_each_step_refuses_a_group_that_would_not_hide_the_update(tmp_path):
    async with hospitals(tmp_path) as world:
        await world.submit()
        await world.step()
        step = MaskStep.SHARES
        await refuses(world, step, "order_unsigned", seats([LAST], change_mask, keys=FORGED))
        await refuses(world, step, "fewer than 3", seats(OTHERS[1:], change_mask, keys=None))
        await refuses(world, step, "does not name", seats([LAST], worker=bytes(20)))
        await refuses(world, step, "one twice", seats([LAST], worker=OTHERS[0]))
        await refuses(world, step, "weight", seats(OTHERS, weight=1))
        await world.step()
        step = MaskStep.INPUT
        await refuses(world, step, "fewer than 3", seats(OTHERS, commitment=None))
        await refuses(world, step, "step SHARES", seats([LAST], change_mask, keys=FORGED))
        await world.step()
        await world.inspect()
        step, gone = MaskStep.UNMASK, {"verdict": Verdict.UNAVAILABLE}
        await refuses(world, step, "fewer than 3", seats(OTHERS[1:], **gone))
        await refuses(world, step, "step INPUT", seats([LAST], commitment=None))
        answered = await take(world, step)
        with certified(world, ROUNDS, seats([LAST], **gone)):
            assert await take(world, step) == answered
        # Also not when later rounds have displaced the stored answer.
        shutil.rmtree(tmp_path / FIRST.hex() / "masks/unmasked")
        await refuses(world, step, "step UNMASK", seats([LAST], **gone))


async def test_a_lower_threshold_and_forged_shares_get_nothing(tmp_path):
    async with hospitals(tmp_path) as world:
        await world.submit(has_guarantee=True, threshold=4)
        weak = replace(world.spec, masking=replace(world.spec.masking, threshold=3))
        training = replace(world.request(TrainDuty(world.task, 0, FIRST)), specification=weak)

        def weaken(task):
            return replace(task, spec=weak)

        def forge(posted):
            return replace(posted, by_member=tuple(sealed[::-1] for sealed in posted.by_member))

        with certified(world, TASKS, weaken), pytest.raises(Invalid, match="order_unsigned"):
            await world.ask(training)
        await world.step()
        await refuses(world, MaskStep.SHARES, "order_unsigned", weaken, TASKS)
        await world.step()
        with certified(world, SHARES, forge):
            await world.step()
        assert len(world.record.revealed) == 4, "nobody loses its bond"
        assert world.spent(FIRST)[0] == 0, "only random numbers have left"
        await world.inspect()
        await refuses(world, MaskStep.UNMASK, "true shares", forge, SHARES)


async def test_only_a_true_signature_for_this_chain_task_and_round_counts(tmp_path):
    async with hospitals(tmp_path) as world, Client(world.url) as client:
        await world.submit()
        await world.step()
        chain, here = world.solo.chain.chain_id, (world.task, 0)
        keys = {seat.worker: seat.mask.keys for seat in world.record.seats}
        await check_keys_signed(client, chain, here, keys, 1)
        async with keeping_histories(world.solo, tmp_path / "histories"):
            indexed = 0
            while indexed < world.solo.chain.tip.height:
                await trio.sleep(0.01)
                with suppress(Unavailable):
                    indexed = (await client.history(FIRST)).last
            # The index alone will do, without any block.
            await check_keys_signed(client, chain, here, keys, indexed + 1)
        world.solo.histories = None
        for elsewhere in ((ZERO_HASH, here), (chain, (ZERO_HASH, 0)), (chain, (world.task, 1))):
            with pytest.raises(Invalid, match="order_unsigned"):
                await check_keys_signed(client, *elsewhere, keys, 1)
        real = client.request_all

        async def forging(questions):
            return [
                replace(b, transactions=[replace(t, signature=bytes(64)) for t in b.transactions])
                for b in await real([asked for asked in questions if asked[0] is BlockView])
            ]

        client.request_all = forging
        with pytest.raises(Invalid, match="order_unsigned"):
            await check_keys_signed(client, chain, here, keys, 1)
