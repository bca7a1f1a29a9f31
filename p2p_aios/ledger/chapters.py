"""The chapters of AIOS. Their order is part of the protocol: each block runs them in this order."""

from typing import Final

from p2p_aios.ledger.activation.chapter import ACTIVATION
from p2p_aios.ledger.agents.chapter import (
    AGENT_CHAPTER,
    AGENT_CHAPTER_2,
    AGENT_CHAPTER_3,
    AGENT_CHAPTER_4,
    AGENT_CHAPTER_5,
)
from p2p_aios.ledger.compute.chapter import COMPUTE, COMPUTE_2, COMPUTE_3, COMPUTE_4, COMPUTE_5
from p2p_aios.ledger.contracts.chapter import CONTRACT_CHAPTER, CONTRACT_CHAPTER_2
from p2p_aios.ledger.datasets.chapter import PROVENANCE
from p2p_aios.ledger.fairness.chapter import FAIRNESS
from p2p_aios.ledger.governance.chapter import GOVERNANCE
from p2p_aios.ledger.learning.chapter import LEARNING
from p2p_aios.ledger.learning.chapter_2 import LEARNING_2
from p2p_aios.ledger.learning.chapter_3 import LEARNING_3, LEARNING_4, LEARNING_5, LEARNING_6
from p2p_aios.ledger.membership.chapter import MEMBERSHIP
from p2p_aios.ledger.membership.chapter_2 import MEMBERSHIP_2
from p2p_aios.ledger.money.chapter import MONEY
from p2p_aios.ledger.oracle.chapter import ORACLE_CHAPTER
from p2p_aios.ledger.registry.chapter import REGISTRY, REGISTRY_2
from p2p_aios.ledger.rulebook import Rulebook
from p2p_aios.ledger.scores.chapter import SCORES
from p2p_aios.ledger.storage.chapter import STORAGE
from p2p_aios.ledger.studies.chapter import STUDY_CHAPTER, STUDY_CHAPTER_2

CHAPTERS: Final = (
    REGISTRY,
    REGISTRY_2,
    ORACLE_CHAPTER,
    MONEY,
    COMPUTE,
    COMPUTE_2,
    COMPUTE_3,
    COMPUTE_4,
    COMPUTE_5,
    PROVENANCE,
    LEARNING,
    LEARNING_2,
    LEARNING_3,
    LEARNING_4,
    LEARNING_5,
    LEARNING_6,
    FAIRNESS,
    CONTRACT_CHAPTER,
    CONTRACT_CHAPTER_2,
    STORAGE,
    SCORES,
    GOVERNANCE,
    AGENT_CHAPTER,
    AGENT_CHAPTER_2,
    AGENT_CHAPTER_3,
    AGENT_CHAPTER_4,
    AGENT_CHAPTER_5,
    STUDY_CHAPTER,
    STUDY_CHAPTER_2,
    MEMBERSHIP,
    MEMBERSHIP_2,
)
RULEBOOK: Final = Rulebook(ACTIVATION, CHAPTERS)
FIRST_EDITIONS: Final = tuple(
    edition
    for edition in RULEBOOK.newest
    if edition.chapter not in (ORACLE_CHAPTER.name, MEMBERSHIP.name)
    and RULEBOOK.chapter(edition) is not ACTIVATION
)
"""What a new chain follows: the newest rules. The oracle is left out, because it needs a schedule,
and membership, because it closes the network."""
CLOSED_EDITIONS: Final = tuple(
    edition
    for edition in RULEBOOK.newest
    if edition in FIRST_EDITIONS or edition.chapter == MEMBERSHIP.name
)
"""What a new chain follows if only admitted accounts may validate and contribute."""
