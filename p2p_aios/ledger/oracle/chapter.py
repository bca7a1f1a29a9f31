"""The oracle of dormant bitcoin (paper §7.1, eq. 10).

A chain follows this chapter if its genesis names it, or if its validators adopt it. The parameters
say when it asks. Bitcoin is the same for all validators, so honest reports are equal, and nobody
has to trust a single source.
"""

from typing import Final

from p2p_aios.ledger.chapter import Chapter, Rule, free_if, on_chain, on_state
from p2p_aios.ledger.oracle.queries import QUERIES
from p2p_aios.ledger.oracle.records import NAME, ORACLE, OracleParameters
from p2p_aios.ledger.oracle.reports import check_report, check_seal, report_dormant, seal_dormant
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

ORACLE_CHAPTER: Final = Chapter(
    NAME,
    version=1,
    rules=(
        Rule(
            SealDormant,
            seal_dormant,
            check=on_state(check_seal),
            is_free=free_if(on_state(check_seal)),
        ),
        Rule(
            ReportDormant,
            report_dormant,
            check=on_chain(check_report),
            is_free=free_if(on_chain(check_report)),
        ),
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
