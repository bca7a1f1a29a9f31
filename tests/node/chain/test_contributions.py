"""The contribution trie of a real chain: candidates above each other, disk, and proofs."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

import pytest

from p2p_aios.errors import Invalid
from p2p_aios.ledger.activation.chapter import ACTIVATION
from p2p_aios.ledger.chapters import CHAPTERS
from p2p_aios.ledger.draw import draw_seed
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.registry.chapter import REGISTRY
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.shares.proof import check_share
from p2p_aios.ledger.shares.records import CONTRIBUTIONS, INFLUENCE_UNITS, Contribution
from p2p_aios.ledger.shares.view import Measure
from p2p_aios.ledger.state import State
from p2p_aios.node.chain.local_chain import Chain, open_chain
from p2p_aios.rpc.chain.history import prove_state
from p2p_aios.sdk.proofs import check_value
from p2p_aios.store.chain import ChainStore
from p2p_aios.store.check import check_chain
from p2p_aios.store.states import HistoricalState
from p2p_aios.store.writer import SerialWriter
from p2p_aios.trie.codec import PASH_CODEC
from p2p_aios.units import ZERO_HASH, Address, Height, Sum
from tests.node.founders import Founders

FOUNDERS: Final = Founders(1)
FOUNDER: Final = FOUNDERS.validators[0].address
NOBODY: Final = Address(b"\xff" * 20)


def person(number: int) -> Address:
    return Address(number.to_bytes(20, "big"))


def contribute(env: Environment) -> None:
    """A newcomer in each block but every fourth one, and a gift to somebody who was drawn."""
    height = env.context.height
    if height % 4 == 0:
        return
    env.state.put(CONTRIBUTIONS, person(height), Contribution(Sum(height), Sum(1)))
    seed = draw_seed("gift", ZERO_HASH, height.to_bytes(8, "big"))
    for winner in env.shares.draw(seed, 1, Measure.PASH):
        found = env.state.require(CONTRIBUTIONS, winner)
        env.state.put(CONTRIBUTIONS, winner, replace(found, influence=Sum(found.influence + 100)))


CONTRIBUTING: Final = replace(
    REGISTRY, end_block=contribute, tables=(*REGISTRY.tables, CONTRIBUTIONS, INFLUENCE_UNITS)
)
BOOK: Final = Rulebook(
    ACTIVATION, [CONTRIBUTING if each is REGISTRY else each for each in CHAPTERS]
)


def store_in(folder: Path) -> ChainStore:
    return ChainStore.open(folder, FOUNDERS.chain_id, sync=False, keep_blocks=5)


async def grow(chain: Chain, blocks: int) -> None:
    """Three blocks above each other at a time, with a loser, are made final together."""
    for _ in range(blocks // 3):
        parent, names = chain.tip.hash, []
        for view in range(1, 4):
            await FOUNDERS.build(chain, parent, view=view + 3)
            candidate = await FOUNDERS.build(chain, parent, view=view)
            parent = candidate.hash
            names.append(parent)
        await chain.finalize(names, FOUNDERS.certify(chain, candidate))


async def test_contributions_are_final_with_their_block(tmp_path: Path) -> None:
    opened = partial(open_chain, FOUNDERS.genesis, writer=SerialWriter(), rulebook=BOOK)
    for _ in range(2):  # the second time, it continues from disk
        with store_in(tmp_path) as store:
            await grow(await opened(store), 12)
    with store_in(tmp_path) as store:
        assert check_chain(store).problems == ()
        with store.snapshot() as snapshot:
            state = State(HistoricalState(snapshot, Height(24)))
            members = (*(person(height) for height in range(1, 25)), FOUNDER)
            people = {each: state.get(CONTRIBUTIONS, each) for each in sorted(members)}
            assert [each for each in people.values() if each] == [
                CONTRIBUTIONS.decode(value)
                for _, value in snapshot.state_items(CONTRIBUTIONS.prefix)
            ]
            influence = sum(each.influence for each in people.values() if each)
            assert influence > 18 + 100 * 17
            for address in (*people, NOBODY):
                proof = prove_state(snapshot, CONTRIBUTIONS.prefix + address, Height(24))
                header = proof.finality.headers[0]
                check_value(header, proof)
                share = check_share(header.pash_root, address, proof.nodes)
                assert share.contribution == people.get(address)
                assert share.influence_total == influence
                with pytest.raises(Invalid, match="proof_"):
                    check_value(replace(header, pash_root=PASH_CODEC.root_hash(None)), proof)
            earlier = State(HistoricalState(snapshot, Height(20)))
            assert earlier.get(CONTRIBUTIONS, person(19)) is not None
            assert earlier.get(CONTRIBUTIONS, person(21)) is None


async def test_a_wrong_pash_root_is_refused(tmp_path: Path) -> None:
    with store_in(tmp_path / "one") as store, store_in(tmp_path / "other") as further:
        chain = await open_chain(FOUNDERS.genesis, store, SerialWriter(), BOOK)
        plain = await open_chain(FOUNDERS.genesis, further, SerialWriter())
        candidate = await FOUNDERS.build(chain, chain.tip.hash)
        assert candidate.block.header.pash_root != PASH_CODEC.root_hash(None)
        with pytest.raises(Invalid, match="pash_root_wrong"):
            await plain.execute(candidate.block, candidate.transactions)
