"""The program of a node: the chapters of its ledger, and its kinds of work.

To add a chapter, start nodes with your own `NodeProgram`. A node has a second process for its RPC,
which needs the same chapters. So the program also contains the module that starts this process.
"""

from dataclasses import dataclass
from typing import Final

from p2p_aios.ledger.chapters import RULEBOOK
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.node.work.audits import AUDIT, REPORT
from p2p_aios.node.work.disputes import REPEAT, RULE
from p2p_aios.node.work.fairness import COUNT, TESTIFY
from p2p_aios.node.work.jobs import RUN_JOB
from p2p_aios.node.work.kinds import Kinds
from p2p_aios.node.work.learning import EXAMINE, MASK, REVEAL, TRAIN
from p2p_aios.node.work.panel import ATTEST, INSPECT, SEAL
from p2p_aios.node.work.part_audits import AUDIT_PART
from p2p_aios.node.work.part_disputes import DISPUTE_PART
from p2p_aios.node.work.reads import CHECK_READS
from p2p_aios.node.work.returning import RETURN
from p2p_aios.node.work.training_audits import AUDIT_TRAINING

WORK: Final[Kinds] = (
    TRAIN,
    REVEAL,
    MASK,
    EXAMINE,
    INSPECT,
    SEAL,
    ATTEST,
    RUN_JOB,
    AUDIT,
    REPORT,
    AUDIT_PART,
    DISPUTE_PART,
    AUDIT_TRAINING,
    COUNT,
    TESTIFY,
    REPEAT,
    RULE,
    CHECK_READS,
    RETURN,
)


@dataclass(frozen=True, slots=True)
class NodeProgram:
    rulebook: Rulebook = RULEBOOK
    work: Kinds = WORK
    """The kinds of duties that the node of a validator does."""
    rpc_module: str = "p2p_aios.node.serving"
    """The node runs this module with `python -m` as its RPC process. The module must call
    `serving.__main__.main` with its rulebook."""


PROGRAM: Final = NodeProgram()
"""The program of AIOS."""
