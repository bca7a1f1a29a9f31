"""Builds, deploys and calls contracts: `aios contract`, for programs.

Only the names in `__all__` are public. Read `client` first. `abi` turns values into the bytes of a
call, `project` is a folder with source, and templates/ has the contracts that come with AIOS.
"""

from p2p_aios.sdk.contracts.client import (
    CallResult,
    Contract,
    ContractEvent,
    deploy_contract,
    name_policies,
    open_contract,
)
from p2p_aios.sdk.contracts.project import build_contract, create_contract, read_contract

__all__ = [
    "CallResult",
    "Contract",
    "ContractEvent",
    "build_contract",
    "create_contract",
    "deploy_contract",
    "name_policies",
    "open_contract",
    "read_contract",
]
