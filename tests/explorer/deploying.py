"""Contracts on a chain in memory, for their pages."""

from p2p_aios.sdk.contracts.abi import read_abi
from p2p_aios.sdk.contracts.project import build_template
from p2p_aios.solo.chain import Solo
from p2p_aios.types.contracts import CallContract, DeployContract, contract_address
from p2p_aios.units import Address, Amount, Hash
from tests.rpc.world import ALICE, BOB

GAS = 18_000_000
"""Enough to compile the code, too."""


def deployment(wasm: bytes, arguments: bytes = b"") -> DeployContract:
    return DeployContract(wasm, arguments, Amount(0), GAS, ())


def call(contract: Address, method: str, arguments: bytes = b"") -> CallContract:
    return CallContract(contract, method, arguments, Amount(0), GAS, ())


async def deploy_token(solo: Solo) -> tuple[Address, Hash, Hash]:
    """Its address, and the transactions in which ALICE deploys it and gives 16 of 4,096 to BOB."""
    wasm = build_template("token")
    methods = read_abi(wasm).methods
    (deployed,) = await solo.act((ALICE, deployment(wasm, methods["init"].encode([4096]))))
    token, arguments = contract_address(deployed), methods["transfer"].encode([BOB, 16])
    (sent,) = await solo.act((ALICE, call(token, "transfer", arguments)))
    return token, deployed, sent
