"""Proposes, votes and executes: `aios gov`, for programs.

Only the names in `__all__` are public. The changes are in `p2p_aios.types.proposals`.
"""

from p2p_aios.sdk.governance.client import (
    cast_vote,
    execute_proposal,
    find_obstacle,
    promoted_model,
    read_proposal,
    submit_proposal,
    try_changes,
)

__all__ = [
    "cast_vote",
    "execute_proposal",
    "find_obstacle",
    "promoted_model",
    "read_proposal",
    "submit_proposal",
    "try_changes",
]
