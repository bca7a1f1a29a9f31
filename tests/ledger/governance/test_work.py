"""The gas of a proposal pays for its work, as the weight of other actions does."""

from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.governance.parameters import _TERMS
from p2p_aios.ledger.governance.records import CHANNEL_INDEX, CHANNELS_MAX, ChannelIndex
from p2p_aios.ledger.state import State
from p2p_aios.types.governance import (
    CancelProposal,
    CastVote,
    DelegateVotes,
    ExecuteProposal,
    SubmitProposal,
    Support,
)
from p2p_aios.types.proposals import SetGate, SetParameter
from p2p_aios.units import AIOS
from tests.ledger.fairness.test_standards import FAIR
from tests.ledger.governance.test_changes import GATE, OPEN, audited, promote
from tests.ledger.test_weights import STEPS_PER_BYTE_MAX, count_steps
from tests.ledger.world import BOB, VALIDATORS


def test_no_action_works_much_more_than_it_weighs():
    world = audited(FAIR, FAIR)
    world.enact(OPEN)
    names = tuple(f"{number:064}" for number in range(CHANNELS_MAX - 16))
    rules, too_light = RULEBOOK.rules(State(world.state)), {}

    def weigh(name, action):
        transaction = world.transaction(VALIDATORS[0], action, fee=AIOS)
        assert world.execute([transaction]).receipts[0].code == "ok"
        steps = count_steps(world, [transaction]) - count_steps(world, [])
        if steps > STEPS_PER_BYTE_MAX * rules.weigh(transaction):
            too_light[name] = steps, rules.weigh(transaction)

    for name, changes in {
        "one parameter": [SetParameter("value.data", 1)],
        "parameters": [SetParameter(term, 1) for term in _TERMS],
        "promotions": [promote(1), promote(2)] * 2,
        "gates": [SetGate(f"g{number}", GATE) for number in range(16)],
    }.items():
        gas = world.trial(*changes).gas_used
        number = world.propose(*changes)
        weigh("cancel", CancelProposal(number))
        world.blocks(2)
        weigh("vote", CastVote(number, Support.YES))
        weigh("delegate", DelegateVotes(BOB.address))
        world.accept(number)
        if name == "gates":
            world.state[CHANNEL_INDEX.prefix] = CHANNEL_INDEX.encode(ChannelIndex(names))
        weigh(f"propose {name}", SubmitProposal("title", "", tuple(changes), gas, ()))
        weigh(f"execute {name}", ExecuteProposal(number, gas, ()))
    assert not too_light
