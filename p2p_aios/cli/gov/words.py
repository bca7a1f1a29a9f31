"""The effects of a proposal in plain words, and the values of parameters as people write them."""

from dataclasses import replace
from decimal import Decimal

from p2p_aios.cli.contract.values import show_fields
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.api import (
    GetModel,
    ParameterUnit,
    describe_limits,
    get_model,
    unit_of,
    value_text,
)
from p2p_aios.progress import describe_duration
from p2p_aios.scales import parse_scaled
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.contracts.abi import decode_fields
from p2p_aios.sdk.contracts.client import open_contract
from p2p_aios.types import proposals
from p2p_aios.types.contracts import ContractEmitted
from p2p_aios.types.money import Transferred
from p2p_aios.types.proposals import DAO_ADDRESS, Effect, PromotionGate
from p2p_aios.units import FIXED_ONE, Address, Amount, format_amount, parse_amount


def parse_value(name: str, text: str) -> int:
    """Raises Invalid: `amount_malformed`, `number_malformed`."""
    if unit_of(name) is ParameterUnit.AMOUNT:
        return parse_amount(text)
    one = FIXED_ONE if unit_of(name) is ParameterUnit.FRACTION else 1
    if one > 1 and text.endswith("%"):
        text, one = text.removesuffix("%"), one // 100
    value = parse_scaled(text, one, name)
    if not 0 <= value < 2**63 or Decimal(text) * one != value:
        kind = "a whole number" if one == 1 else "a number with at most 9 decimals"
        raise Invalid("number_malformed", f"{name} must be {kind}, not negative and not huge")
    return value


def coins_text(amount: Amount) -> str:
    return f"{format_amount(amount)} AIOS"


def power_text(power: int) -> str:
    """Rounded down, so that votes never seem to have a quorum that they lack."""
    hundredths = power * 10_000 // FIXED_ONE
    return f"{Decimal(hundredths) / 100:f} %" if hundredths or not power else "under 0.01 %"


def describe_gate(gate: PromotionGate) -> str:
    policies = "".join(f", policy {format_address(address)}" for address in gate.policies)
    return f"standard {gate.standard} with {describe_limits(gate.limits)}{policies}"


async def describe_model(client: Client, number: int | None) -> str:
    if number is None:
        return "no model"
    record = await client.read(get_model, GetModel(number))
    return f"model {number} ({record.name}@{record.version})"


async def describe_effect(client: Client, effect: Effect) -> str:
    """One sentence."""
    match effect:
        case proposals.ParameterChanged(name, before, after):
            values = f"from {value_text(name, before)} to {value_text(name, after)}"
            if "_blocks" in name:
                seconds = after * (await client.params()).block_interval_ms / 1000
                values += f" (about {describe_duration(seconds)})"
            return f"{name} changes {values}, from the next epoch on"
        case proposals.TreasurySpent(recipient, amount):
            to = "the DAO's own account" if recipient == DAO_ADDRESS else _account(recipient)
            return f"the treasury pays {coins_text(amount)} to {to}"
        case proposals.GateChanged(channel, None, gate):
            return f"the channel {channel} opens; its gate is {describe_gate(gate)}"
        case proposals.GateChanged(channel, PromotionGate() as old, gate):
            return (
                f"the gate of {channel} changes from {describe_gate(old)} to {describe_gate(gate)}"
            )
        case proposals.ModelPromoted() | proposals.ModelRolledBack() | proposals.ModelRetired():
            return await _describe_move(client, effect)
        case proposals.TaskStopped(task, submitter):
            return f"task {task.hex()} of {_account(submitter)} is cancelled"
        case Transferred(sender, recipient, amount):
            paid = f"{coins_text(amount)} to {_account(recipient)}"
            return f"in a call, {_account(sender)} pays {paid}"
        case ContractEmitted() | proposals.DaoCalled():
            return await _describe_call(client, effect)
    raise AssertionError(effect)


async def _describe_move(
    client: Client,
    effect: proposals.ModelPromoted | proposals.ModelRolledBack | proposals.ModelRetired,
) -> str:
    after = await describe_model(client, effect.after)
    if isinstance(effect, proposals.ModelRetired):
        retired = await describe_model(client, effect.model)
        return f"{retired} is retired from {effect.channel} for ever; the channel then has {after}"
    before = await describe_model(client, effect.before)
    if isinstance(effect, proposals.ModelPromoted):
        gate = replace(effect.gate, policies=(*effect.gate.policies, *effect.policies))
        passed = f"it passes {describe_gate(gate)}"
        return f"{effect.channel} is promoted from {before} to {after}; {passed}"
    return f"{effect.channel} is rolled back from {before} to {after}"


async def _describe_call(client: Client, effect: ContractEmitted | proposals.DaoCalled) -> str:
    """By the ABI, which is the contract's own word."""

    def values_text(fields: dict[str, str] | None, data: bytes) -> str:
        values = None if fields is None else decode_fields(fields, data)
        if fields is None or values is None:
            return data.hex()
        shown = show_fields(fields, values, is_json=False)
        quoted = {n: repr(v) if "text" in fields[n] else v for n, v in shown.items()}
        return ", ".join(f"{name}={value}".removeprefix("=") for name, value in quoted.items())

    if isinstance(effect, ContractEmitted):
        fields = (await open_contract(client, effect.contract)).abi.events.get(effect.name)
        event = f"{effect.name}({values_text(fields, effect.data)})"
        return f"in a call, {_account(effect.contract)} emits {event}"
    call = effect.call
    method = (await open_contract(client, call.contract)).abi.methods.get(call.method)
    arguments = values_text(method.parameters if method else None, call.arguments)
    output = values_text(method.results if method else None, effect.output)
    result = f", which returns {output}" if output else ""
    called = f"{call.method}({arguments}) of {_account(call.contract)}"
    return f"the DAO calls {called}{result}; this is its call number {effect.earlier + 1} there"


def _account(address: Address) -> str:
    return "the DAO" if address == DAO_ADDRESS else format_address(address)
