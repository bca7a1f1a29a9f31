"""A real node that gets more transactions than its chain finalizes, and its clients."""

import pytest
import trio

from p2p_aios.errors import Trait, Unavailable
from p2p_aios.mempool import backlog
from p2p_aios.sdk import Client
from p2p_aios.types.money import Transfer
from tests.live.node_cluster import open_cluster
from tests.node.founders import ALICE, BOB, FUNDS

PAY = Transfer(BOB.address, 7)


async def test_the_rest_is_refused_and_a_patient_client_loses_nothing(tmp_path, monkeypatch):
    monkeypatch.setattr(backlog, "COUNT_MIN", 3)
    async with open_cluster(tmp_path, count=2) as cluster:
        # One of two founders: nothing becomes final.
        node = await cluster.start_validator(0)
        chain, sign = node.parts.chain, cluster.founders.transaction
        pays = [sign(chain, ALICE, PAY, nonce=nonce) for nonce in range(6)]
        raws = [each.raw for each in pays]
        async with Client(node.serving.url, tries=1) as hasty, Client(node.serving.url) as patient:
            assert await hasty.submit_all(raws[:3]) == [each.id for each in pays[:3]]
            assert [each.code for each in await hasty.submit_all(raws[3:])] == ["overloaded"] * 3
            with pytest.raises(Unavailable, match="try again later") as refusal:
                await hasty.submit(raws[3])
            assert refusal.value.traits == {Trait.AGAIN}
            gift = Transfer(ALICE.address, 1)
            dear = sign(chain, BOB, gift, fee=refusal.value.details["least"])
            assert await hasty.submit(dear.raw) == dear.id
            assert len(node.parts.transactions.mempool) == 4

            cheap = sign(chain, BOB, gift, nonce=1)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(patient.submit, cheap.raw)
                nursery.start_soon(patient.submit_all, raws[3:])
                await trio.sleep(1)
                await cluster.start_validator(1)
            await patient.wait(pays[-1].id)
            await patient.wait(cheap.id)
            fees = dear.body.fee + cheap.body.fee
            assert (await patient.account(BOB.address)).balance == FUNDS + 6 * 7 - 2 - fees
