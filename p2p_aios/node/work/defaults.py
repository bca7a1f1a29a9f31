"""The kinds of duty that a node does unless it is given others."""

from typing import Final

from p2p_aios.node.work.audits import AUDIT, REPORT
from p2p_aios.node.work.jobs import RUN_JOB
from p2p_aios.node.work.kinds import Kinds
from p2p_aios.node.work.learning import EXAMINE, REVEAL, TRAIN
from p2p_aios.node.work.panel import ATTEST, INSPECT, SEAL
from p2p_aios.node.work.reads import CHECK_READS
from p2p_aios.node.work.returning import RETURN

WORK: Final[Kinds] = (
    TRAIN,
    REVEAL,
    EXAMINE,
    INSPECT,
    SEAL,
    ATTEST,
    RUN_JOB,
    AUDIT,
    REPORT,
    CHECK_READS,
    RETURN,
)
