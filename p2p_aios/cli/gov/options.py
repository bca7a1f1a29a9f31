"""The options of `aios gov propose`, and the changes that they stand for."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from difflib import get_close_matches
from functools import partial
from typing import Annotated, Any

import typer

from p2p_aios.cli.contract.values import open_named, parse_arguments
from p2p_aios.cli.fairness.options import find_number, parse_limit
from p2p_aios.cli.gov.words import parse_value
from p2p_aios.cli.shell.arguments import parse_owner, parse_short_id
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.api import (
    GetChannel,
    GetStandard,
    NoParameters,
    get_channel,
    get_dao,
    get_standard,
)
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.contracts.project import list_methods
from p2p_aios.types import proposals
from p2p_aios.types.contracts import ALLOW_MODEL, POLICIES_MAX
from p2p_aios.types.model_records import check_name
from p2p_aios.types.proposals import PromotionGate, ProposedChange
from p2p_aios.units import Address, Amount, parse_amount


def _option(flag: str, metavar: str, text: str, **settings: Any) -> Any:
    return typer.Option(flag, metavar=metavar, help=text, **settings)


_gate = partial(_option, rich_help_panel="The gate of a channel")
_change = partial(_option, rich_help_panel="Other changes")


@dataclass(frozen=True, slots=True)
class GateOptions:
    channel: Annotated[
        str | None, _gate("--gate", "CHANNEL", "Open this channel, or change its gate.")
    ] = None
    standard: Annotated[
        int | None,
        _gate("--standard", "NUMBER", "Of the gate. It brings its limits.", min=1, max=2**64 - 1),
    ] = None
    parity: Annotated[str | None, _gate("--parity-gap", "X", "Limit of the gate, or none.")] = None
    odds: Annotated[str | None, _gate("--odds-gap", "X", "Likewise.")] = None
    errors: Annotated[str | None, _gate("--error-gap", "X", "Likewise.")] = None
    deviation: Annotated[str | None, _gate("--f-per-row", "X", "Likewise.")] = None
    gate_policies: Annotated[
        list[str] | None,
        _gate("--gate-policy", "CONTRACT", "Must agree to each promotion. Several, or none."),
    ] = None

    async def changes(self, client: Client) -> list[ProposedChange]:
        """What is not named stays as it is."""
        if self.channel is None:
            if self != GateOptions():
                raise typer.BadParameter("--standard, the limits and --gate-policy need --gate")
            return []
        gate = await self._start(client, _channel(self.channel))
        limits = (
            ("parity_difference", "--parity-gap", self.parity),
            ("equalized_odds_difference", "--odds-gap", self.odds),
            ("error_difference", "--error-gap", self.errors),
            ("f_normalised", "--f-per-row", self.deviation),
        )
        given = {name: parse_limit(text, flag) for name, flag, text in limits if text is not None}
        gate = replace(gate, limits=replace(gate.limits, **given))
        if self.gate_policies:
            named = () if self.gate_policies == ["none"] else self.gate_policies
            gate = replace(gate, policies=await _policies(client, named))
        return [proposals.SetGate(self.channel, gate)]

    async def _start(self, client: Client, channel: str) -> PromotionGate:
        try:
            gate = (await client.read(get_channel, GetChannel(channel))).gate
        except Invalid as fault:
            if not fault.has(Trait.ABSENT):
                raise
            gate = None
        if self.standard is None:
            if gate is None:
                raise typer.BadParameter("the gate of a new channel needs --standard")
            return gate
        limits = (await client.read(get_standard, GetStandard(self.standard))).spec.limits
        return PromotionGate(self.standard, limits, gate.policies if gate else ())


@dataclass(frozen=True, slots=True)
class ChangeOptions:
    settings: Annotated[
        list[str] | None, _change("--set", "NAME=VALUE", "A parameter of `aios gov status`.")
    ] = None
    retired: Annotated[
        list[str] | None, _change("--retire", "CHANNEL=MODEL", "Take it out, for ever.")
    ] = None
    rolled_back: Annotated[
        list[str] | None, _change("--roll-back", "CHANNEL", "Go back to its previous model.")
    ] = None
    promoted: Annotated[
        list[str] | None, _change("--promote", "CHANNEL=MODEL", "It must pass the gate.")
    ] = None
    policies: Annotated[
        list[str] | None, _change("--policy", "CONTRACT", "Must also agree to this promotion.")
    ] = None
    stopped: Annotated[
        list[str] | None, _change("--cancel-task", "ID", "End a task, as its submitter could.")
    ] = None
    payments: Annotated[
        list[str] | None, _change("--spend", "ADDRESS=AMOUNT", "Pay AIOS from the treasury.")
    ] = None
    calls: Annotated[
        list[str] | None, _change("--call", "'CONTRACT METHOD ...'", "Call it as the DAO.")
    ] = None
    value: Annotated[
        str | None, _change("--value", "AMOUNT", "AIOS from the treasury for a single --call.")
    ] = None

    async def changes(self, client: Client) -> list[ProposedChange]:
        """In the order of the fields."""
        if self.policies and not self.promoted:
            raise typer.BadParameter("--policy needs --promote; for a gate, use --gate-policy")
        if self.value is not None and len(self.calls or ()) != 1:
            raise typer.BadParameter("--value needs exactly one --call")
        changes: list[ProposedChange] = [*await self._parameters(client)]
        for channel, model in _pairs(self.retired, "--retire CHANNEL=MODEL"):
            number = await find_number(client, model)
            changes.append(proposals.RetireModel(_channel(channel), number))
        changes += (proposals.RollBackModel(_channel(name)) for name in self.rolled_back or ())
        for channel, model in _pairs(self.promoted, "--promote CHANNEL=MODEL"):
            number = await find_number(client, model)
            policies = await _policies(client, self.policies or ())
            changes.append(proposals.PromoteModel(_channel(channel), number, policies))
        changes += (proposals.StopTask(parse_short_id(id)) for id in self.stopped or ())
        for recipient, amount in _pairs(self.payments, "--spend ADDRESS=AMOUNT"):
            changes.append(proposals.SpendTreasury(parse_owner(recipient), parse_amount(amount)))
        value = parse_amount(self.value or "0")
        return changes + [await _call(client, text, value) for text in self.calls or ()]

    async def _parameters(self, client: Client) -> list[proposals.SetParameter]:
        settings = _pairs(self.settings, "--set NAME=VALUE")
        if len(dict(settings)) < len(settings):
            raise typer.BadParameter("--set names a parameter twice")
        dao = await client.read(get_dao, NoParameters())
        known = [parameter.name for parameter in dao.parameters]
        for name in (name for name, _ in settings if name not in known):
            close = "".join(f"did you mean {near}? " for near in get_close_matches(name, known, 1))
            why = f"the DAO has no such parameter; {close}`aios gov status` lists them"
            raise Invalid("unknown_parameter", why)
        return [proposals.SetParameter(name, parse_value(name, text)) for name, text in settings]


def _pairs(texts: Sequence[str] | None, form: str) -> list[tuple[str, str]]:
    parts = [text.rpartition("=") for text in texts or ()]
    if not all(name.strip() and value.strip() for name, _, value in parts):
        raise typer.BadParameter(f"write it as {form}")
    return [(name.strip(), value.strip()) for name, _, value in parts]


def _channel(name: str) -> str:
    check_name(name)
    return name


async def _policies(client: Client, names: Sequence[str]) -> tuple[Address, ...]:
    if len(names) > POLICIES_MAX:
        raise typer.BadParameter(f"name at most {POLICIES_MAX} policies")
    contracts = [await open_named(client, name) for name in names]
    for contract in contracts:
        if ALLOW_MODEL not in list_methods(contract.wasm):
            why = (
                f"contract {contract.record.number} is no policy for models: it lacks {ALLOW_MODEL}"
            )
            raise Invalid("method_missing", why)
    return tuple(dict.fromkeys(contract.address for contract in contracts))


async def _call(client: Client, text: str, value: Amount) -> proposals.CallAsDao:
    try:
        which, name, *words = shlex.split(text)
    except ValueError:
        raise typer.BadParameter("write it as --call 'CONTRACT METHOD ARGUMENTS'") from None
    contract = await open_named(client, which)
    method = contract.abi.method(name)
    arguments = method.encode(parse_arguments(method, words))
    return proposals.CallAsDao(contract.address, name, arguments, value)
