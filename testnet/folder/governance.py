"""The periods of the DAO and of agents on a testnet: seconds in place of days."""

from dataclasses import replace
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.ledger.agents.records import NAME as AGENTS
from p2p_aios.ledger.governance.records import NAME
from p2p_aios.params import Params
from p2p_aios.types.activation import Edition
from p2p_aios.types.agents import PERIOD_BLOCKS_MIN, AgentParameters
from p2p_aios.types.governance import GovernanceParameters

QUICK_PRESET: Final = "fast"
VOTING_S: Final = 60
"""Time to type a few commands."""
GRACE_S: Final = 86_400


def quicken(edition: Edition, params: Params, voting_s: float = VOTING_S) -> Edition:
    """The edition with short periods. Those of other chapters stay as they are."""
    if edition.chapter not in (NAME, AGENTS) or edition.parameters:
        return edition

    def blocks(seconds: float) -> int:
        return max(1, round(seconds * 1000 / max(1, params.block_interval_ms)))

    if edition.chapter == AGENTS:
        period = max(PERIOD_BLOCKS_MIN, blocks(voting_s))
        return replace(edition, parameters=schema.encode(AgentParameters(period, period)))
    wait = blocks(voting_s / 6)
    terms = GovernanceParameters(wait, blocks(voting_s), wait, wait, blocks(GRACE_S))
    return replace(edition, parameters=schema.encode(terms))
