"""`aios gov`: the commands of the DAO."""

from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any

import typer

from p2p_aios.cli.gov import showing
from p2p_aios.cli.gov.options import ChangeOptions, GateOptions
from p2p_aios.cli.model.options import BeforeOption
from p2p_aios.cli.shell.arguments import (
    KEY_DEFAULT,
    OwnerArgument,
    OwnerOption,
    choose_owner,
    parse_owner,
)
from p2p_aios.cli.shell.display import emit_fields, emit_json, warn
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.plugins import new_group
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, describe_sent, quote_fee, send
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, decode_text, read_file
from p2p_aios.errors import Invalid
from p2p_aios.ledger.api import (
    GOVERNANCE_CHAPTER,
    GetPower,
    ListProposals,
    NoParameters,
    get_dao,
    get_power,
    list_proposals,
)
from p2p_aios.sdk.chapters import require_chapter
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.governance.client import (
    draft_proposal,
    number_in,
    prepare_execution,
    prepare_vote,
    read_proposal,
    read_votes,
    try_changes,
)
from p2p_aios.types.action import Action
from p2p_aios.types.governance import (
    DESCRIPTION_BYTES_MAX,
    CancelProposal,
    DelegateVotes,
    SubmitProposal,
    Support,
)
from p2p_aios.types.proposals import Effects

ProposalArgument = Annotated[int, typer.Argument(metavar="PROPOSAL", min=1, max=2**64 - 1)]

app = new_group("Propose changes, and vote on them: the DAO.")


class VoteChoice(StrEnum):
    YES = "yes"
    NO = "no"
    ABSTAIN = "abstain"


@app.command()
@spread
def propose(
    title: Annotated[str, typer.Argument(metavar="TITLE")],
    gate: GateOptions,
    options: ChangeOptions,
    signing: Signing,
    description: Annotated[str, typer.Option(metavar="TEXT", help="Your reasons.")] = "",
    description_file: Annotated[
        Path | None, typer.Option(metavar="FILE", help="The same, from a text file.")
    ] = None,
    is_dry: Annotated[
        bool, typer.Option("--dry-run", help="Show what it would do, and send nothing.")
    ] = False,
) -> None:
    """Ask the DAO for up to 16 changes. They take effect together, in the order of these options.

    A proposal that would fail now is not sent. Options for changes can be repeated, except --gate.

    \b
    aios gov propose "Cheaper rounds" --set work_price=0.00005 --dry-run
    aios gov propose "A gate for income" --gate income --standard 1 --parity-gap 0.1
    aios gov propose "A fairer model" --promote income=fair
    aios gov propose "A grant" --spend aios1...=100 --call '1 transfer aios1... 10'
    """
    if description_file is not None:
        if description:
            raise typer.BadParameter("give either --description or --description-file")
        description = _read_description(description_file)

    async def draft(client: Client) -> tuple[SubmitProposal, Effects, list[str]]:
        await _require_dao(client)
        changes = [*await gate.changes(client), *await options.changes(client)]
        if not changes:
            raise typer.BadParameter("name a change, such as --set, --spend, --gate or --promote")
        trial = await try_changes(client, changes)
        action = draft_proposal(title, description, changes, trial)
        return action, trial.effects, await showing.describe_effects(client, trial.effects)

    action, effects, words = ask(draft)
    if not is_dry:
        id, status = send(signing, action)
        _tell(None if status is None else number_in(status), describe_sent(id, status))
    elif current().is_json:
        listed = schema.to_json(effects, Effects)
        emit_json({"effects": listed, "words": words, "fee": quote_fee(action)})
    else:
        emit_fields({"title": title, "fee": quote_fee(action)})
        showing.tell_description(description)
        showing.tell_words("It would do this:", words)


@app.command("list")
def list_all(before: BeforeOption = None) -> None:
    """List the proposals, the newest first, at most 100 at a time.

    \b
    aios gov list
    """
    asked = ListProposals(before)
    showing.tell_proposals(ask(lambda client: client.read(list_proposals, asked)))


@app.command()
def show(
    number: ProposalArgument,
    has_votes: Annotated[bool, typer.Option("--votes", help="List its votes instead.")] = False,
) -> None:
    """Show a proposal: its votes, and in plain words what it does, from a dry run.

    With --checkpoint, your machine makes the dry run itself, on records that the node must prove.

    \b
    aios gov show 1
    aios gov show 1 --votes
    """
    if has_votes:
        showing.tell_votes(ask(lambda client: read_votes(client, number)))
    else:
        _tell(number, {})


@app.command()
@spread
def vote(
    number: ProposalArgument,
    choice: Annotated[VoteChoice, typer.Argument(metavar="yes|no|abstain", case_sensitive=False)],
    signing: Signing,
    reason: Annotated[str, typer.Option(metavar="TEXT", help="It becomes public.")] = "",
) -> None:
    """Vote with the power that you had when the proposal was made. A vote is final.

    If the vote begins within --timeout, the command waits for that.

    \b
    aios gov vote 1 yes --key alice
    aios gov vote 1 no --reason "too few audit rows"
    """
    given = (number, Support[choice.name], reason, signing.timeout_s)
    with open_steps() as show_step:
        action = ask(lambda client: prepare_vote(client, *given, show_step))
    _send_and_tell(signing, action, number)


@app.command()
@spread
def execute(number: ProposalArgument, signing: Signing) -> None:
    """Carry out a proposal that has succeeded. Anybody can, after its timelock.

    It does what `aios gov show` says, or nothing. If the timelock ends within --timeout, the
    command waits for that.

    \b
    aios gov execute 1
    aios gov execute 1 --timeout 120
    """
    with open_steps() as show_step:
        action = ask(lambda client: prepare_execution(client, number, signing.timeout_s, show_step))
    _send_and_tell(signing, action, number)


@app.command()
@spread
def cancel(number: ProposalArgument, signing: Signing) -> None:
    """Take back your own proposal, before its vote begins.

    \b
    aios gov cancel 1
    """
    _send_and_tell(signing, CancelProposal(number), number)


@app.command()
@spread
def delegate(
    to: Annotated[str, typer.Argument(metavar="ADDRESS|KEY", help="Or none, to vote yourself.")],
    signing: Signing,
) -> None:
    """Let another account vote with your own influence, on all later proposals.

    \b
    aios gov delegate alice --key validator.pem
    aios gov delegate none --key validator.pem
    """
    chosen = None if to == "none" else parse_owner(to)
    ask(_require_dao)
    if not ask(lambda client: client.read(get_power, GetPower(signing.address))).own:
        warn("warning: this key has no influence now. What it earns later will count")
    sent = describe_sent(*send(signing, DelegateVotes(chosen)))
    emit_fields({"delegate": chosen and format_address(chosen)} | sent)


@app.command()
def power(owner: OwnerArgument = KEY_DEFAULT, key: OwnerOption = None) -> None:
    """Show the voting power of an account, as a share of all influence, and its delegate.

    \b
    aios gov power
    aios gov power aios1...
    """
    asked = GetPower(choose_owner(owner, key))
    ask(_require_dao)
    showing.tell_power(ask(lambda client: client.read(get_power, asked)))


@app.command()
def status() -> None:
    """Show what the DAO governs: the treasury, the promoted models and the parameters.

    \b
    aios gov status
    """

    async def run(client: Client) -> None:
        await _require_dao(client)
        await showing.tell_dao(client, await client.read(get_dao, NoParameters()))

    ask(run)


async def _require_dao(client: Client) -> None:
    await require_chapter(client, GOVERNANCE_CHAPTER, 1, "the DAO")


def _send_and_tell(signing: Signing, action: Action, number: int) -> None:
    id, status = send(signing, action)
    _tell(None if status is None else number, describe_sent(id, status))


def _tell(number: int | None, sent: dict[str, Any]) -> None:
    """number: None if the transaction is not final yet."""

    async def run(client: Client, number: int) -> None:
        more = {name: value for name, value in sent.items() if name != "height"}
        await showing.tell_proposal(client, await read_proposal(client, number), more)

    if number is None:
        emit_fields(sent)
    else:
        ask(lambda client: run(client, number))


def _read_description(file: Path) -> str:
    try:
        text = decode_text(read_file(file, 4 * DESCRIPTION_BYTES_MAX))
    except (FileMissing, FileUnreadable, FileMalformed) as fault:
        raise Invalid("proposal_malformed", f"cannot read the description: {fault}") from None
    return "\n".join(text.splitlines()).strip()
