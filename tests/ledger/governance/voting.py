"""A DAO with short periods, on the chain in a dictionary. Its founders have equal influence."""

from dataclasses import replace

from p2p_aios.codec import schema
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.ledger.governance import queries
from p2p_aios.ledger.governance.lifecycle import ProposalState
from p2p_aios.ledger.query import NoParameters
from p2p_aios.types.activation import Edition
from p2p_aios.types.governance import (
    CastVote,
    ExecuteProposal,
    GovernanceParameters,
    SubmitProposal,
    Support,
)
from tests.ledger.contracts.deploying import receipt_of
from tests.ledger.world import BOB, PARAMS, VALIDATORS, World

TERMS = GovernanceParameters(
    delay_blocks=2, voting_blocks=8, extension_blocks=4, timelock_blocks=3, grace_blocks=60
)
DAO = Edition("governance", 1, schema.encode(TERMS))
GAS = 15_000_000


def editions(terms=TERMS):
    return tuple(
        replace(each, parameters=schema.encode(terms)) if each.chapter == "governance" else each
        for each in FIRST_EDITIONS
    )


class DaoWorld(World):
    def __init__(self, terms=TERMS, **changes):
        params = replace(PARAMS, **{"epoch_blocks": 1200, "era_epochs": 20} | changes)
        super().__init__(params, chapters=editions(terms))
        self.fund(*VALIDATORS)

    def read(self, query, asked=None):
        return query.answer(self.state, self.params, asked or NoParameters())

    def view(self, number):
        return self.read(queries.get_proposal, queries.GetProposal(number))

    def power(self, key):
        return self.read(queries.get_power, queries.GetPower(key.address))

    def trial(self, *changes):
        return self.read(queries.try_proposal, queries.TryChanges(changes))

    def parameters(self):
        return {p.name: (p.value, p.coming) for p in self.read(queries.get_dao).parameters}

    def try_propose(self, *changes, sender=VALIDATORS[0]):
        """The code of the receipt. With the gas of a trial, it must be what that has said."""
        trial = self.trial(*changes)
        gas = trial.gas_used if trial.refusal is None else GAS
        action = SubmitProposal("title", "", changes, gas, trial.preloads)
        code = receipt_of(self, action, sender).code
        assert code in ("power_insufficient", "ok" if trial.refusal is None else trial.refusal.code)
        return code

    def propose(self, *changes, sender=VALIDATORS[0]):
        assert self.try_propose(*changes, sender=sender) == "ok"
        return self.read(queries.get_dao).proposals

    def reach(self, number, state):
        for _ in range(100):
            if self.view(number).state is state:
                return
            self.block()
        raise AssertionError(self.view(number))

    def vote(self, number, support, *voters):
        return self.do(*((voter, CastVote(number, support)) for voter in voters))

    def accept(self, *numbers):
        """All vote yes, and the timelocks end."""
        for number in numbers:
            self.reach(number, ProposalState.ACTIVE)
            assert set(self.vote(number, Support.YES, *VALIDATORS)) == {"ok"}
        self.reach(numbers[-1], ProposalState.READY)

    def carry_out(self, number, gas=GAS):
        preloads = self.trial(*self.view(number).proposal.changes).preloads
        return receipt_of(self, ExecuteProposal(number, gas, preloads), BOB).code

    def enact(self, *changes):
        """Returns the effects. The receipt must begin with exactly those that were shown."""
        number = self.propose(*changes)
        self.accept(number)
        assert self.carry_out(number) == "ok"
        effects = self.view(number).proposal.effects
        first = self.events.index(effects[0])
        assert tuple(self.events[first : first + len(effects)]) == effects
        return effects
