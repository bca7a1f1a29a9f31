"""The declaration of the chapter `agents`."""

from dataclasses import replace
from typing import Final

from p2p_aios.ledger import weights
from p2p_aios.ledger.agents import deposits, disputes, records, registry
from p2p_aios.ledger.agents.queries import QUERIES
from p2p_aios.ledger.blobs import Keeper
from p2p_aios.ledger.chapter import (
    Chapter,
    Rule,
    Situation,
    free_if,
    in_next_block,
    keep_state,
    on_chain,
    on_state,
)
from p2p_aios.types import agents, answers
from p2p_aios.units import Address, Amount

DISPUTE_BYTES: Final = 8192
"""Most bytes that a dispute adds to the state with the largest committee, besides its input."""
BROUGHT_BYTES: Final = 3072 + DISPUTE_BYTES
"""The same for the settings and CIDs of a brought model, with its trial."""


def _price(here: Situation, _: Address, action: answers.DisputeAnswer) -> Amount:
    model = disputes.check_dispute(here, action, here.next_height)[1]
    return disputes.dispute_price(here.params, model, action)


AGENT_CHAPTER: Final = Chapter(
    records.NAME,
    version=1,
    schema=2,
    rules=(
        Rule(
            agents.RegisterAgent,
            registry.register_agent,
            check=on_state(registry.check_registration),
            spends=lambda here, _, spec: spec.bond + disputes.trial_price(here.params, spec),
            stores=lambda _, spec: weights.RECORD + (BROUGHT_BYTES if spec.brought else 0),
            weight=weights.always(weights.INDEX),
        ),
        Rule(
            agents.RenewAgent,
            registry.renew_agent,
            check=on_state(registry.check_renewal),
            priority=2,
        ),
        Rule(agents.RetireAgent, registry.retire_agent, check=on_state(registry.check_retirement)),
        Rule(
            agents.WithdrawAgentBond,
            registry.withdraw_bond,
            check=in_next_block(registry.check_withdrawal),
        ),
        Rule(
            agents.FundDeposit,
            deposits.fund_deposit,
            check=on_state(deposits.check_funding),
            spends=lambda _, __, action: action.amount,
            stores=lambda _, __: 128,
        ),
        Rule(agents.CloseDeposit, deposits.close_deposit, check=on_state(deposits.check_closing)),
        Rule(
            agents.WithdrawDeposit,
            deposits.withdraw_deposit,
            check=in_next_block(deposits.check_withdrawal),
        ),
        Rule(
            agents.CollectVoucher,
            deposits.collect_voucher,
            check=on_chain(deposits.check_collection),
            priority=2,
            weight=weights.always(weights.RECORD),
        ),
        Rule(
            answers.DisputeAnswer,
            disputes.dispute_answer,
            check=_price,
            spends=_price,
            priority=2,
            stores=lambda _, action: DISPUTE_BYTES + len(action.input + action.rest),
            weight=weights.always(weights.INDEX + weights.LARGE_RECORD),
        ),
        Rule(
            answers.SealDispute,
            disputes.seal_dispute,
            check=on_state(disputes.check_seal),
            is_free=free_if(on_state(disputes.check_seal)),
            weight=weights.always(weights.RECORD),
        ),
        Rule(
            answers.ReportDispute,
            disputes.report_dispute,
            check=on_chain(disputes.check_report),
            is_free=free_if(on_chain(disputes.check_report)),
            weight=weights.always(weights.INDEX + weights.LARGE_RECORD),
        ),
    ),
    events=(
        agents.AgentRegistered,
        agents.AgentRetired,
        agents.AgentBondWithdrawn,
        agents.DepositFunded,
        agents.DepositWithdrawn,
        agents.VoucherCollected,
        answers.DisputeOpened,
        answers.DisputeEnded,
    ),
    tables=(
        records.AGENTS,
        records.AGENT_NAMES,
        records.DEPOSITS,
        records.DISPUTES,
        records.DISPUTED_QUESTIONS,
        records.AGENT_INDEX,
        records.TENURES,
    ),
    parameters=agents.AgentParameters,
    has_defaults=True,
    begin_block=disputes.end_overdue,
    follow_block=registry.follow_channels,
    queries=QUERIES,
    keepers=(Keeper(records.AGENTS, registry.agent_blobs),),
)
AGENT_CHAPTER_2: Final = replace(AGENT_CHAPTER, version=2, schema=3, upgrade=keep_state)
"""Answers of version 2 can be disputed."""
AGENT_CHAPTER_3: Final = replace(AGENT_CHAPTER_2, version=3, schema=4)
"""Those of version 3, too: with a schema, with tools, or after steps."""
AGENT_CHAPTER_4: Final = replace(AGENT_CHAPTER_3, version=4, schema=5)
"""Those of version 4, too, which has wider grammars and follows more settings of tokenizers.
An agent can bring its own model."""
AGENT_CHAPTER_5: Final = replace(AGENT_CHAPTER_4, version=5, schema=6)
"""Those of version 5, too, which has thoughts and more samplers."""
