"""The oracle of dormant bitcoin (paper §7.1, eq. 10).

A chain follows this chapter if its genesis names it, or if its validators adopt it. The parameters
say when it asks. Bitcoin is the same for all validators, so honest reports are equal, and nobody
has to trust a single source.
"""

from typing import Final

from p2p_aios.ledger.chapter import Chapter, Rule, Situation
from p2p_aios.ledger.oracle.queries import QUERIES
from p2p_aios.ledger.oracle.records import NAME, ORACLE, OracleParameters
from p2p_aios.ledger.oracle.reports import (
    check_report,
    check_seal,
    report_dormant,
    seal_dormant,
)
from p2p_aios.ledger.oracle.window import advance_oracle, first_records
from p2p_aios.types.oracle import (
    DormantAgreed,
    DormantRefused,
    OracleClosed,
    OracleOpened,
    OracleUnsealed,
    ReportDormant,
    SealDormant,
    SupplyFollowed,
)
from p2p_aios.units import Address


def _check_seal(here: Situation, sender: Address, action: SealDormant) -> None:
    check_seal(here.state, sender, action)


def _check_report(here: Situation, sender: Address, action: ReportDormant) -> None:
    check_report(here.state, here.chain_id, sender, action)


def _seals_for_free(here: Situation, sender: Address, action: SealDormant) -> bool:
    _check_seal(here, sender, action)
    return True


def _reports_for_free(here: Situation, sender: Address, action: ReportDormant) -> bool:
    _check_report(here, sender, action)
    return True


ORACLE_CHAPTER: Final = Chapter(
    NAME,
    version=1,
    rules=(
        Rule(SealDormant, seal_dormant, check=_check_seal, is_free=_seals_for_free),
        Rule(ReportDormant, report_dormant, check=_check_report, is_free=_reports_for_free),
    ),
    events=(
        OracleOpened,
        OracleUnsealed,
        OracleClosed,
        DormantAgreed,
        DormantRefused,
        SupplyFollowed,
    ),
    tables=(ORACLE,),
    parameters=OracleParameters,
    first_records=first_records,
    begin_block=advance_oracle,
    queries=QUERIES,
)
