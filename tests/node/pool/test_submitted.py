"""What a node answers to a client that sent it several transactions."""

from p2p_aios.errors import AiosError
from p2p_aios.node.pool import transactions
from p2p_aios.rpc.chain.running import Submission
from p2p_aios.types.money import Transfer
from tests.node.founders import ALICE, BOB, Founders

FOUNDERS = Founders()


async def test_each_of_a_batch_gets_its_own_answer_in_order(tmp_path, monkeypatch):
    monkeypatch.setattr(transactions, "ADMISSIONS_MAX", 2)
    async with FOUNDERS.open_chain(tmp_path / "chain") as chain:
        pool = transactions.TransactionPool(chain, gossip=None)
        first, rival, second = (
            FOUNDERS.transaction(chain, ALICE, Transfer(BOB.address, amount), nonce=nonce)
            for amount, nonce in ((7, 0), (8, 0), (9, 1))
        )
        raws = [first.raw, b"\x00", rival.raw, first.raw, second.raw]
        results = await pool.submit_all([Submission(raw) for raw in raws])
    answers = [each.code if isinstance(each, AiosError) else each for each in results]
    assert answers == [first.id, "schema_mismatch", "nonce_taken", first.id, second.id]
    assert len(pool.mempool) == 2
