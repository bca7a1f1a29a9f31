"""`aios network members`, `admit` and `remove`."""

from collections.abc import Sequence
from typing import Annotated, Any

import typer

from p2p_aios.cli.shell.arguments import checked, parse_owner
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, print_table
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, describe_sent, send
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.membership.queries import MembersView, list_members
from p2p_aios.ledger.query import NoParameters
from p2p_aios.system.terminal import say
from p2p_aios.types.membership import ACCOUNTS_PER_VOTE_MAX, DecideMembership
from p2p_aios.units import Address, Height

AccountsArgument = Annotated[
    list[bytes],
    typer.Argument(
        parser=checked(parse_owner),
        metavar="ADDRESS|KEY...",
        help=f"Up to {ACCOUNTS_PER_VOTE_MAX} accounts.",
    ),
]


def members() -> None:
    """Show who may validate and contribute, and the open votes on accounts.

    \b
    aios network members
    """
    view = _read_members()
    if current().is_json:
        emit(view)
    elif view.is_closed:
        voted = [motion.account for motion in view.motions]
        _print_accounts(view, list(dict.fromkeys((*view.members, *voted))))
    else:
        say("This network is open: everybody may validate and contribute.")


@spread
def admit(accounts: AccountsArgument, signing: Signing) -> None:
    """Vote to admit accounts to a closed network, with the key of a validator.

    An account is admitted when validators with more than 2/3 of the weight have voted for it. Name
    the key that will register: that of a validator, a contributor or an examiner. For a member,
    this takes back your vote to remove it.

    \b
    aios network admit aios1… --key mynode/validator.pem
    """
    _vote(signing, accounts, is_admitted=True)


@spread
def remove(accounts: AccountsArgument, signing: Signing) -> None:
    """Vote to remove members from a closed network, with the key of a validator.

    It takes more than 2/3 of the weight. A removed account loses its places as if it had retired,
    and keeps its coins. For an account that is no member, this takes back your vote to admit it.

    \b
    aios network remove aios1… --key mynode/validator.pem
    """
    _vote(signing, accounts, is_admitted=False)


def _vote(signing: Signing, given: Sequence[bytes], *, is_admitted: bool) -> None:
    accounts = tuple(map(Address, dict.fromkeys(given)))
    if len(accounts) > ACCOUNTS_PER_VOTE_MAX:
        raise typer.BadParameter(f"name at most {ACCOUNTS_PER_VOTE_MAX} accounts at a time")
    if not _read_members().is_closed:
        raise Invalid(
            "network_open", "this network has no members: everybody may validate and contribute"
        )
    id, status = send(signing, DecideMembership(accounts, is_admitted))
    sent = describe_sent(id, status)
    if status is None:
        emit_fields(sent)
    elif current().is_json:
        view = _read_members(status.height)
        emit_json({**sent, "accounts": [_standing(view, account) for account in accounts]})
    else:
        emit_fields(sent)
        say()
        _print_accounts(_read_members(status.height), accounts)


def _read_members(height: Height | None = None) -> MembersView:
    return ask(lambda client: client.read(list_members, NoParameters(), height))


def _standing(view: MembersView, account: Address) -> dict[str, Any]:
    motion = next((motion for motion in view.motions if motion.account == account), None)
    return {
        "account": format_address(account),
        "is_member": account in view.members,
        "votes": len(motion.voters) if motion else 0,
        "weight_percent": 100 * motion.weight // view.committee_weight if motion else 0,
    }


def _print_accounts(view: MembersView, accounts: Sequence[Address]) -> None:
    rows = []
    for standing in (_standing(view, account) for account in accounts):
        state, aim = ("yes", "remove") if standing["is_member"] else ("no", "admit")
        votes = f"{standing['votes']} to {aim}: {standing['weight_percent']} % of the weight"
        rows.append([standing["account"], state, votes if standing["votes"] else "-"])
    print_table(("account", "member", "open votes"), rows)
