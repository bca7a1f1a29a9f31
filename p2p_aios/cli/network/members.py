"""`aios network members`, `invitations`, `name`, `admit` and `remove`."""

from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Annotated, Any

import typer

from p2p_aios.cli.shell.arguments import checked, parse_account
from p2p_aios.cli.shell.display import emit, emit_fields, emit_json, print_table
from p2p_aios.cli.shell.names import named
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.session import ask, current
from p2p_aios.cli.shell.signing import Signing, describe_sent, send, submit
from p2p_aios.crypto.keys import address_of, format_address
from p2p_aios.errors import Invalid
from p2p_aios.ledger.api import (
    InvitationRecord,
    Invitations,
    MembersView,
    NamedMember,
    NoParameters,
    check_name,
    list_invitations,
    list_members,
)
from p2p_aios.system.terminal import say
from p2p_aios.types.membership import (
    ACCOUNTS_PER_VOTE_MAX,
    DecideMembership,
    InviteMember,
    MemberRoles,
    NameMember,
    RevokeInvitation,
)
from p2p_aios.units import Address, Height

AccountsArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="ADDRESS|KEY...",
        help=f"Up to {ACCOUNTS_PER_VOTE_MAX} accounts, or names of members or of guests.",
    ),
]


def members() -> None:
    """Show the members with their names and roles, and the open votes on accounts.

    \b
    aios network members
    """
    view = _read_members()
    if current().is_json:
        emit(view)
    elif view.is_closed:
        voted = [motion.account for motion in view.motions]
        known = [it.account for it in sorted(view.named, key=lambda it: (it.is_removed, it.name))]
        _print_accounts(view, list(dict.fromkeys((*known, *view.members, *voted))))
    else:
        say("This network is open: everybody may validate and contribute.")


def invitations() -> None:
    """Show the latest invitations: who has invited, and which key has used each one.

    \b
    aios network invitations
    """
    if current().is_json:
        emit(_read_invitations(), Invitations)
    else:
        _print_invitations(_read_invitations())


@spread
def name(name: Annotated[str, typer.Argument(metavar="NAME")], signing: Signing) -> None:
    """Take a name, as a member that was admitted by its address. It cannot be changed.

    \b
    aios network name "East Clinic"
    """
    checked(check_name)(name)
    submit(signing, NameMember(name))


@spread
def admit(accounts: AccountsArgument, signing: Signing) -> None:
    """Vote to admit accounts to a closed network, with the key of a validator.

    An account is admitted when validators with more than 2/3 of the weight have voted for it. Name
    the key that will register: that of a validator, a contributor or an examiner. For a member,
    this takes back your vote to remove it. The name of a guest supports its invitation.

    \b
    aios network admit "East Clinic"
    aios network admit aios1… --key mynode/validator.pem
    """
    _vote(signing, accounts, is_admitted=True)


@spread
def remove(accounts: AccountsArgument, signing: Signing) -> None:
    """Vote to remove members from a closed network, with the key of a validator.

    It takes more than 2/3 of the weight. A removed account loses its places as if it had retired,
    and keeps its coins. For an account that is no member, this takes back your vote to admit it.
    The name of a guest revokes its open invitation at once.

    \b
    aios network remove "East Clinic"
    aios network remove aios1… --key mynode/validator.pem
    """
    _vote(signing, accounts, is_admitted=False)


def _vote(signing: Signing, given: Sequence[str], *, is_admitted: bool) -> None:
    parsed = dict.fromkeys(map(checked(_account_or_name), given))
    if len(parsed) > ACCOUNTS_PER_VOTE_MAX:
        raise typer.BadParameter(f"name at most {ACCOUNTS_PER_VOTE_MAX} accounts at a time")
    signing.unlock()  # a private network answers only after this key has signed in
    view = read_closed()
    targets = dict.fromkeys(
        _find(view, it, is_admitted) if isinstance(it, str) else it for it in parsed
    )
    accounts = tuple(it for it in targets if not isinstance(it, InviteMember))
    guests = [it for it in targets if isinstance(it, InviteMember)]
    for terms in guests:
        id, status = send(signing, terms if is_admitted else RevokeInvitation(terms.ticket))
    if accounts:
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
        if guests:
            _print_invitations([it for it in _read_invitations() if it.terms in guests])
        if accounts:
            _print_accounts(_read_members(status.height), accounts)


def _account_or_name(text: str) -> Address | str:
    try:
        return parse_account(text)
    except Invalid:
        if text.lower().startswith("aios1") or text.endswith(".pem"):
            raise
    return text


def _find(view: MembersView, text: str, is_admitted: bool) -> Address | InviteMember:
    """The member or the open invitation with this name. Raises as `find_member`."""
    from p2p_aios.sdk.names import find_member

    guests = {
        NamedMember(address_of(it.terms.ticket), it.terms.name, it.terms.roles): it.terms
        for it in _read_invitations()
        if it.is_open
    }
    if not guests and not view.named:
        return checked(parse_account)(text)
    if is_admitted:
        with suppress(Invalid):
            return guests[find_member(list(guests), text)]
    member = find_member((*view.named, *guests), text)
    return guests.get(member, member.account)


def read_closed() -> MembersView:
    if not (view := _read_members()).is_closed:
        raise Invalid(
            "network_open", "this network has no members: everybody may validate and contribute"
        )
    return view


def _read_invitations() -> Invitations:
    from p2p_aios.sdk.chapters import follows_chapter

    if not ask(lambda client: follows_chapter(client, "membership", 2)):
        return ()
    return ask(lambda client: client.read(list_invitations, NoParameters()))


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
    names = {format_address(it.account): (it.name, _roles(it.roles)) for it in view.named}
    rows = []
    for standing in (_standing(view, account) for account in accounts):
        state, aim = ("yes", "remove") if standing["is_member"] else ("no", "admit")
        votes = f"{standing['votes']} to {aim}: {standing['weight_percent']} % of the weight"
        who = names.get(standing["account"], ("-", "-")) if names else ()
        rows.append([*who, standing["account"], state, votes if standing["votes"] else "-"])
    columns = ("name", "roles") if names else ()
    print_table((*columns, "account", "member", "open votes"), rows, shows_names=False)


def _print_invitations(listed: Sequence[InvitationRecord]) -> None:
    rows = []
    for invitation in listed:
        terms = invitation.terms
        state = "revoked" if invitation.is_revoked else "expired"
        if invitation.used_by:
            state = f"used by {format_address(invitation.used_by)} in block {invitation.used}"
        elif invitation.is_open:
            until = f"until {datetime.fromtimestamp(terms.expires_ms // 1000, UTC):%Y-%m-%d %H:%M}"
            state = f"{'open' if invitation.is_granted else 'needs votes'} {until} UTC"
        inviters = named(", ".join(map(format_address, invitation.inviters)))
        rows.append([terms.name, _roles(terms.roles), inviters, state])
    print_table(("name", "roles", "invited by", "state"), rows, shows_names=False)


def _roles(roles: MemberRoles) -> str:
    return ", ".join(role.name.lower() for role in roles)
