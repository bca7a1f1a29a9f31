"""`aios agent`: the registry of agents, and the deposits for their calls."""

from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

import typer

from p2p_aios.cli.agent import asking, receipts, serving
from p2p_aios.cli.agent.options import HUB_DEFAULT, AgentArgument, look_up, note_registration
from p2p_aios.cli.model.options import BeforeOption
from p2p_aios.cli.model.owners import own_keys
from p2p_aios.cli.shell.arguments import checked, is_confirmed
from p2p_aios.cli.shell.display import emit_fields, emit_json, print_table, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, describe_sent, send, show_amount
from p2p_aios.codec.url import parse_url
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.system.terminal import say
from p2p_aios.types import agents
from p2p_aios.units import Amount, Hash, format_amount, parse_amount

if TYPE_CHECKING:
    from p2p_aios.ledger.api import AgentView
    from p2p_aios.sdk import Client

app = new_group("Serve models as agents, and get a receipt with each answer.")
app.command()(spread(serving.serve))
app.command("ask")(asking.ask_agent)
app.command("receipt")(asking.fetch_receipt)
_LISTED = ("number", "name", "kind", "status", "model", "price", "bond", "endpoint")


def _amount(help: str) -> Any:
    return typer.Option(parser=checked(parse_amount), metavar="AMOUNT", help=help)


@app.command()
@spread
def register(
    model: Annotated[
        str,
        typer.Argument(
            metavar="MODEL",
            help="A model of the chain, or its folder; or an ONNX file, or its folder. "
            "dao/CHANNEL follows what the DAO promotes.",
        ),
    ],
    signing: Signing,
    name: Annotated[str | None, typer.Option(help="Default: that of the model or folder.")] = None,
    price: Annotated[int | None, _amount("AIOS for one call. Default: it is free.")] = None,
    bond: Annotated[int | None, _amount("AIOS that one false answer loses. Default: none.")] = None,
    endpoint: Annotated[
        str,
        typer.Option(
            parser=checked(parse_url), metavar="URL", help="Of its hub, until a hub renews it."
        ),
    ] = HUB_DEFAULT,
    yes: Annotated[
        bool, typer.Option("--yes", help="Publish an ONNX model without asking.")
    ] = False,
) -> None:
    """Put an agent on the chain. Its model, price and bond never change.

    A bond makes an ONNX model public, because the validators must have it. The bond counts when
    they have loaded it. Without a bond, the chain gets only its hashes and its size.

    \b
    aios agent register intents --price 0.01 --bond 100
    aios agent register model.onnx --bond 100
    aios agent register dao/income --bond 100
    """
    from compute.sdk.agents import draft_agent

    key, terms = signing.unlock(), {"price": Amount(price or 0), "bond": Amount(bond or 0)}

    owner = own_keys(key.address)
    action = ask(
        lambda client: draft_agent(
            client, key, model, endpoint, name=name, owner=owner, on_warning=warn, **terms
        )
    )
    if has_trial := bool(action.brought and action.bond):
        _publish(model, action, is_agreed=yes)

    async def run(client: "Client") -> dict[str, Any]:
        note = partial(note_registration, key.address, action.name, True)
        note()
        path = model if action.brought else ""
        if signing.no_wait:
            id = await client.send(key, action, fee=signing.amount)
            note(path)
            return describe_sent(id, None)
        wait = {"fee": signing.amount, "timeout_s": signing.timeout_s}
        status = await client.send_and_wait(key, action, **wait)  # type: ignore[arg-type]
        note(path)
        if has_trial:
            await _await_trial(client, status.id)
        view = await look_up(client, action.name, key.address)
        warn(f"it is alive for as long as `aios agent serve {action.name}` runs")
        return _fields(view) | describe_sent(status.id, status)

    emit_fields(ask(run))


def _publish(model: str, action: agents.RegisterAgent, *, is_agreed: bool) -> None:
    from compute.sdk.agents import publish_model
    from p2p_aios.ledger.api import trial_price

    price = format_amount(trial_price(ask(lambda client: client.params()), action))
    warn(
        f"A bond makes {model} public, for good: all who can read the chain can get its weights.",
        f"The validators load it once, for {price} AIOS and a fee. A dispute costs the same.",
    )
    if not is_agreed and not is_confirmed():
        raise Invalid("bond_unconfirmed", "nothing was sent; --yes agrees to this")
    ask(lambda client: publish_model(client, model))


async def _await_trial(client: "Client", id: Hash) -> None:
    from compute.sdk.agents import wait_for_dispute
    from p2p_aios.types.answers import DisputeStatus

    warn("the validators fetch and load the model; this goes on if you stop waiting")
    if (await wait_for_dispute(client, id)).status is not DisputeStatus.DISMISSED:
        why = "too few validators have loaded the model; the agent has ended, and its bond is back"
        raise Invalid("bond_impossible", why)


@app.command("list")
def list_(
    count: Annotated[int, typer.Option("--limit", min=1, help="Most agents to show.")] = 50,
    before: BeforeOption = None,
) -> None:
    """List the agents of the chain, the newest first.

    \b
    aios agent list
    """
    from compute.sdk.agents import list_agents

    below = None if before is None else min(before, 2**53 - 1)
    rows = [_fields(view) for view in ask(lambda client: list_agents(client, count, below))]
    if current().is_json:
        emit_json(rows)
    else:
        rows = [row | {"model": row["model"] or row.get("format")} for row in rows]
        print_table(_LISTED, [[str(row[name] or "none") for name in _LISTED] for row in rows])


@app.command()
def show(agent: AgentArgument) -> None:
    """Show an agent, and what it can be asked. With --json, it has the JSON Schemas.

    \b
    aios agent show intents
    """
    from compute.answers.api import schemas_of, skills_of
    from compute.sdk.brought_agents import find_brought
    from compute.sdk.models import fetch_model

    view = ask(lambda client: look_up(client, agent))
    number = view.model
    skills = {} if number is None else skills_of(ask(lambda client: fetch_model(client, number)))
    if view.record.spec.brought and view.record.bond:
        skills = skills_of(ask(lambda client: find_brought(client, view.record)))
    if current().is_json:
        emit_json(_fields(view) | {"skills": schemas_of(skills)})
        return
    emit_fields(_fields(view))
    for skill, own in skills.items():
        takes = ", ".join(own.input_schema["properties"])
        say("", f"{skill.name.lower()}: {own.description}", f"  it takes {takes}")


@app.command()
@spread
def retire(agent: AgentArgument, signing: Signing) -> None:
    """End your agent. Run it again after the time for disputes, to get the bond back.

    \b
    aios agent retire intents
    """
    record = ask(lambda client: look_up(client, agent, signing.address)).record
    is_waiting = record.free is not None and record.locked > 0
    action = (agents.WithdrawAgentBond if is_waiting else agents.RetireAgent)(record.number)
    sent = describe_sent(*send(signing, action))
    if not is_waiting:
        note_registration(record.owner, record.spec.name, is_registered=False)
    view = ask(lambda client: look_up(client, str(record.number)))
    emit_fields(_fields(view) | sent)
    if view.record.free is not None and view.record.bond and not is_waiting:
        warn(f"after block {view.record.free}, the same command gives the bond back")


@app.command()
@spread
def deposit(
    agent: AgentArgument,
    signing: Signing,
    amount: Annotated[
        int | None,
        typer.Argument(parser=checked(parse_amount), metavar="[AMOUNT]", help="AIOS to add."),
    ] = None,
    withdraw: Annotated[
        bool,
        typer.Option(
            "--withdraw", help="Close the deposit. After the time for disputes: take it back."
        ),
    ] = False,
) -> None:
    """Lock coins for the calls of an agent. Without an amount, show the deposit.

    `aios agent ask` then pays from it with vouchers, which need no transaction.

    \b
    aios agent deposit intents 5
    aios agent deposit intents --withdraw
    """
    from p2p_aios.ledger.api import GetDeposit, get_deposit

    if withdraw and amount is not None:
        raise typer.BadParameter("--withdraw takes all that is left; leave out the amount")
    record = ask(lambda client: look_up(client, agent, signing.address)).record
    asked, sent = GetDeposit(record.number, signing.address), {}
    if amount is not None:
        sent = describe_sent(*send(signing, agents.FundDeposit(record.number, Amount(amount))))
    elif withdraw:
        is_open = (before := ask(lambda client: client.read(get_deposit, asked))).free is None
        action = (agents.CloseDeposit if is_open else agents.WithdrawDeposit)(record.number)
        sent = describe_sent(*send(signing, action))
        sent |= {} if is_open or signing.no_wait else {"returned": show_amount(before.balance)}
    if sent and signing.no_wait:
        emit_fields(sent)
        return
    own = ask(lambda client: client.read(get_deposit, asked))
    amounts = {"price": record.spec.price, "balance": own.balance, "collected": own.collected}
    shown = {name: show_amount(units) for name, units in amounts.items()}
    emit_fields({"agent": record.number, **shown, "locked_until": own.free, **sent})
    if own.free is not None and own.balance:
        warn(f"it is closing: after block {own.free}, --withdraw gives back what is left")


app.command()(spread(receipts.dispute))


def _fields(view: "AgentView") -> dict[str, Any]:
    record, spec = view.record, view.record.spec
    own = {}
    if spec.brought is not None:
        own = {"format": spec.brought.spec.engine.format, "model_id": spec.brought.id.hex()}
    return {
        "number": record.number,
        "name": spec.name,
        "kind": spec.listing.kind.name.lower(),
        "status": view.status.name.lower(),
        "owner": format_address(record.owner),
        "model": view.model,
        **own,
        "follows": spec.channel and f"dao/{spec.channel}",
        "price": show_amount(spec.price),
        "bond": show_amount(record.bond),
        **({"bond_after_trial": show_amount(spec.bond)} if record.trial else {}),
        "endpoint": spec.listing.endpoint,
        "schema": spec.listing.schema.hex(),
        "alive_until": None if record.has_ended else record.alive_until,
        "open_disputes": record.disputes,
    }
