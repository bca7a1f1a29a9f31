"""`aios contract`: the group, and the commands that use a node."""

from dataclasses import replace
from typing import Annotated, Any

import typer

from p2p_aios.cli.contract import source
from p2p_aios.cli.contract.values import open_named, parse_arguments, show_fields, show_output
from p2p_aios.cli.model.options import BeforeOption
from p2p_aios.cli.shell.arguments import checked, parse_owner
from p2p_aios.cli.shell.display import emit_fields, emit_json, emit_table, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, describe_sent, quote_fee, send, show_amount
from p2p_aios.cli.shell.streams import ends_with_reader
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.ledger.api import NOBODY, ContractRecords, ListContracts, list_contracts
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.contracts.client import (
    CallResult,
    Contract,
    ContractEvent,
    init_method,
    open_contract,
    prepare_deployment,
)
from p2p_aios.sdk.contracts.project import list_methods, read_contract
from p2p_aios.system.terminal import say
from p2p_aios.types.contracts import GAS_MAX, CallContract, contract_address
from p2p_aios.units import Amount, Height, parse_amount

ContractArgument = Annotated[str, typer.Argument(metavar="CONTRACT", help="Its address or number.")]
MethodArgument = Annotated[str, typer.Argument(metavar="METHOD")]
ValuesArgument = Annotated[
    list[str] | None,
    typer.Argument(
        metavar="[ARGUMENTS]", help="As `aios contract show` lists them. A list: a,b,c."
    ),
]
CoinsOption = Annotated[
    int | None,
    typer.Option(
        "--value", parser=checked(parse_amount), metavar="AMOUNT", help="AIOS for the contract."
    ),
]
GasOption = Annotated[
    int | None,
    typer.Option(min=0, max=GAS_MAX, help="Send it with this gas, even if it would fail now."),
]
TrialOption = Annotated[
    bool, typer.Option("--dry-run", help="Show the gas and the fee, and send nothing.")
]

app = new_group("Write, test, deploy and call contracts.")
for command in (source.new, source.build, source.check):
    app.command()(command)
app.command("test")(source.run_tests)


@app.command()
@spread
def deploy(
    code: source.CodeArgument,
    signing: Signing,
    words: ValuesArgument = None,
    value: CoinsOption = None,
    gas: GasOption = None,
    is_dry: TrialOption = False,
) -> None:
    """Put a contract on the chain, and call its method `init`. Its code never changes.

    \b
    aios contract deploy coin 1000 --key alice
    aios contract deploy coin/contract.wasm 1000 --dry-run
    """
    wasm = read_contract(code)
    arguments, sender = parse_arguments(init_method(wasm), words or ()), signing.address
    action = ask(
        lambda client: prepare_deployment(
            client, sender, wasm, *arguments, value=value or 0, gas=gas
        )
    )
    if is_dry:
        emit_fields({"gas": action.gas, "fee": quote_fee(action)})
        return
    id, status = send(signing, action)
    address = contract_address(id)
    told: dict[str, Any] = {"contract": format_address(address)}
    if status is not None:
        told["number"] = ask(lambda client: open_contract(client, address)).record.number
    emit_fields(told | describe_sent(id, status))


@app.command()
@spread
def call(
    which: ContractArgument,
    method: MethodArgument,
    signing: Signing,
    words: ValuesArgument = None,
    value: CoinsOption = None,
    gas: GasOption = None,
    is_dry: TrialOption = False,
) -> None:
    """Call a method in a transaction. Its gas is estimated, and a call that would fail is not sent.

    \b
    aios contract call 1 transfer bob 10 --key alice
    aios contract call aios1... claim --dry-run
    """

    sender, coins = signing.address, value or 0

    async def prepare(client: Client) -> tuple[Contract, CallContract, CallResult | None]:
        contract = await open_named(client, which)
        given = (method, *parse_arguments(contract.abi.method(method), words or ()))
        trial = await contract.simulate(*given, caller=sender, value=coins) if is_dry else None
        return contract, await contract.prepare(sender, *given, value=coins, gas=gas), trial

    contract, action, trial = ask(prepare)
    if trial is not None:
        _tell_result(contract, method, trial, {"gas": action.gas, "fee": quote_fee(action)})
        return
    id, status = send(signing, action)
    if status is None:
        emit_fields(describe_sent(id, status))
    else:
        result = ask(lambda client: replace(contract, client=client).result(status))
        _tell_result(contract, method, result, describe_sent(id, status))


@app.command()
def view(
    which: ContractArgument,
    method: MethodArgument,
    words: ValuesArgument = None,
    caller: Annotated[
        str | None, typer.Option(metavar="ADDRESS|KEY", help="Whom the contract sees as caller.")
    ] = None,
    height: Annotated[
        int | None, typer.Option(min=0, max=2**63, help="Use the state after this block.")
    ] = None,
) -> None:
    """Print the result of a method, without a transaction, key or fee. Nothing is changed.

    With --checkpoint, your machine runs the method itself, on records that the node must prove.

    \b
    aios contract view 1 balance_of bob
    """

    seen = NOBODY if caller is None else parse_owner(caller)
    at = None if height is None else Height(height)

    async def run(client: Client) -> Any:
        contract = await open_named(client, which)
        described = contract.abi.method(method)
        arguments = parse_arguments(described, words or ())
        output = await contract.view(method, *arguments, caller=seen, height=at)
        return show_output(described, output, current().is_json)

    output = ask(run)
    if current().is_json:
        emit_json({"output": output})
    elif isinstance(output, dict):
        emit_fields(output)
    else:
        say("ok" if output is None else output)


@app.command()
def events(
    which: ContractArgument,
    name: Annotated[str | None, typer.Option(help="Only events with this name.")] = None,
    count: Annotated[
        int | None,
        typer.Option("--count", "-n", min=1, help="So many. Default: 100, or all with --follow."),
    ] = None,
    is_followed: Annotated[
        bool, typer.Option("--follow", "-f", help="Print new events. Stop with Ctrl-C.")
    ] = False,
) -> None:
    """Print the latest events of a contract, the oldest first.

    \b
    aios contract events 1
    aios contract events 1 --name Transfer --follow
    """

    trusted = current().read_trusted()

    async def run(client: Client) -> None:
        contract, seen = await open_named(client, which), 0
        if name and contract.abi.events and name not in contract.abi.events:
            warn(f"warning: its ABI has only these events: {', '.join(contract.abi.events)}")
        if not is_followed:
            first = trusted.committee.epoch * trusted.epoch_blocks + 1 if trusted else 0
            if first > contract.record.height:
                warn(f"the checkpoint proves only events from height {first} on")
            for event in (found := await contract.events(name, count or 100, first)):
                _print_event(contract, event)
            if not found:
                warn("no events")
            return
        async with contract.follow(name) as coming:
            async for event in coming:
                _print_event(contract, event)
                if (seen := seen + 1) == count:
                    return

    with ends_with_reader():
        ask(run)


@app.command()
def show(which: ContractArgument) -> None:
    """Show a contract: who has deployed it, the hash of its code, its coins and its methods.

    \b
    aios contract show 1
    """

    async def run(client: Client) -> tuple[Contract, Amount]:
        contract = await open_named(client, which)
        return contract, (await client.account(contract.address)).balance

    contract, balance = ask(run)
    abi = str(contract.abi).splitlines()
    told = schema.to_json(contract.record) | {"balance": show_amount(balance)}
    emit_fields(told | {"abi": abi} if current().is_json else told)
    if not current().is_json:
        say("", *(abi or [f"it has no ABI; its methods: {', '.join(list_methods(contract.wasm))}"]))


@app.command("list")
def list_all(before: BeforeOption = None) -> None:
    """List the contracts of the chain, the newest first, at most 100 at a time.

    \b
    aios contract list
    """
    found = ask(lambda client: client.read(list_contracts, ListContracts(before)))
    emit_table(found, ContractRecords, ("number", "address", "deployer", "height"))


def _tell_result(contract: Contract, method: str, result: CallResult, more: dict[str, Any]) -> None:

    is_json = current().is_json
    output = show_output(contract.abi.method(method), result.output, is_json)
    told = {"output": output, "gas_used": result.gas_used} | more
    if is_json:
        emit_json(told | {"events": [_describe_event(event) for event in result.events]})
        return
    emit_fields(told | {"output": _pairs(output) if isinstance(output, dict) else output})
    for event in result.events:
        say(f"event {_event_text(contract, event)}")


def _print_event(contract: Contract, event: ContractEvent) -> None:
    if current().is_json:
        emit_json(_describe_event(event))
    else:
        say(f"height {event.height}  {_event_text(contract, event)}")


def _describe_event(event: ContractEvent) -> dict[str, Any]:

    values = event.values
    if values is not None:
        values = show_fields(event.types, values, current().is_json)
    return {
        "contract": format_address(event.contract),
        "name": event.name,
        "values": values,
        "data": event.data.hex(),
        "height": event.height,
        "transaction": event.transaction and event.transaction.hex(),
    }


def _event_text(contract: Contract, event: ContractEvent) -> str:
    told = _describe_event(event)
    origin = "" if event.contract == contract.address else f" of {told['contract']}"
    content = told["data"] if told["values"] is None else _pairs(told["values"])
    return f"{event.name}{origin}  {content}".rstrip()


def _pairs(values: dict[str, Any]) -> str:
    return "  ".join(f"{name}={value}" for name, value in values.items())
