"""Issues invitations, and uses them: a guest becomes a member by `POST /join`, or takes coins."""

from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

import trio

from p2p_aios.codec import schema
from p2p_aios.codec.url import parse_url
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import AiosError, Invalid, Trait, Unavailable
from p2p_aios.ledger.learning.bases import list_bases
from p2p_aios.ledger.membership.queries import list_invitations
from p2p_aios.ledger.money.queries import AccountView
from p2p_aios.ledger.query import NoParameters
from p2p_aios.ledger.signing import choose_terms, sign_action
from p2p_aios.network.identity import peer_id_of
from p2p_aios.params import Params
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.credentials import ClientAccess
from p2p_aios.sdk.failover import Nodes
from p2p_aios.sdk.invitation import Invitation, KnownNode, WorkerTicket, write_invitation
from p2p_aios.sdk.profiles import write_certificates
from p2p_aios.sdk.transport import Transport, not_ready
from p2p_aios.system.terminal import warn
from p2p_aios.types.committee import is_quorum
from p2p_aios.types.membership import AcceptInvitation, ClaimNode, InviteMember, acceptance_digest
from p2p_aios.types.money import Transfer
from p2p_aios.types.registry import peer_claim
from p2p_aios.types.sign_in import JoinProgress
from p2p_aios.types.transaction import TransactionBody, sign_transaction
from p2p_aios.units import Amount, Hash

JOIN_S_MAX: Final = 60
POLL_S: Final = 0.25
VOTES_PAUSE_S: Final = 5.0


async def issue_invitation(
    client: Client,
    key: KeyPair,
    terms: InviteMember,
    ticket: KeyPair,
    known: tuple[KnownNode, ...],
    out: Path,
    is_worker: bool,
) -> bool:
    """Write the file, so that no ticket is lost, then vote. Returns whether that is enough."""
    if not known:
        why = "your profile lists no node for guests; use `aios network nodes --add URL`"
        raise Invalid("nodes_malformed", why)
    _, genesis = await client.chain()
    trusted = replace(await client.checkpoint(), is_lasting=True)
    invitation = Invitation(genesis.network, trusted, known, terms.name, terms.roles, ticket.secret)
    worker = WorkerTicket.MEMBERSHIP if is_worker else None
    write_invitation(out, replace(invitation, worker=worker))
    try:
        await client.send_and_wait(key, terms)
    except Invalid:
        out.unlink()
        raise
    except Unavailable:
        warn(f"{out} may still become valid: see `aios network invitations`")
        raise
    listed = await client.read(list_invitations, NoParameters())
    return any(record.terms == terms and record.is_granted for record in listed)


async def audits_models(client: Client) -> bool:
    """Whether enough validators accept a pretrained model, so that workers can get batches."""
    seats = await client.read(list_bases, NoParameters())
    willing = sum(seat.weight for seat in seats if seat.bases.ids or seat.bases.owners)
    return is_quorum(willing, sum(seat.weight for seat in seats))


async def redeem_anywhere(
    invitation: Invitation, guest: KeyPair, named: Sequence[str] = ()
) -> None:
    """Try the `named` URLs, or else the invitation's. A node that refuses may be behind."""
    chain, told = invitation.checkpoint.chain_id, False
    use = take_coins if invitation.worker is WorkerTicket.COINS else redeem
    with TemporaryDirectory(prefix="aios-") as folder:
        ca_file = write_certificates(Path(folder), invitation.nodes)
        while True:
            faults: list[AiosError] = []
            for url in named or [node.url for node in invitation.nodes]:
                try:
                    return await use(url, chain, invitation.ticket, guest, ca_file)
                except (Invalid, Unavailable) as fault:
                    faults.append(fault)
            refusals = [fault for fault in faults if isinstance(fault, Invalid)]
            if any(fault.has(Trait.LATER) for fault in refusals):
                if not told:
                    warn(f"waiting until enough validators have admitted {invitation.name}")
                told = True
            elif refusals or not told:
                raise (refusals or faults)[0]
            await trio.sleep(VOTES_PAUSE_S)


async def redeem(
    url: str, chain_id: Hash, ticket: KeyPair, guest: KeyPair, ca_file: Path | str | None = None
) -> None:
    """Return once `guest` has become a member with this ticket, now or earlier.

    Raises Unavailable if another node may help, and Invalid if the invitation is of no use.
    """
    signature = ticket.sign_digest(acceptance_digest(chain_id, guest.address))
    action, told = AcceptInvitation(ticket.public_key, signature), JoinProgress()

    async def ask(node: Transport) -> JoinProgress:
        body = TransactionBody(
            chain_id, guest.public_key, told.nonce, Amount(0), told.expires, action
        )
        return schema.from_json(JoinProgress, await node.join(sign_transaction(guest, body).raw))

    nodes = Nodes([parse_url(url)], None, access=ClientAccess(ca_file=ca_file))
    async with aclosing(nodes):
        with trio.move_on_after(JOIN_S_MAX):
            while not (told := await nodes.ask(ask)).is_member:
                await trio.sleep(POLL_S)
            return
    raise not_ready(url)


async def take_coins(
    url: str, chain_id: Hash, ticket: KeyPair, guest: KeyPair, ca_file: Path | str | None = None
) -> None:
    """Return once the balance of the ticket's account has gone to `guest`, now or earlier.

    Every guest signs this transfer with nonce 0, so only one of them gets the coins. Raises
    Invalid: `chain_differs`, `invitation_used`; and as `Client.submit`.
    """
    # The reader does not sign in: a node ends the sign-in of an account that has become empty.
    reader, sender = Client(url, ca_file=ca_file), Client(url, signer=ticket, ca_file=ca_file)
    async with reader, sender:
        if (await reader.chain())[0] != chain_id:
            raise Invalid("chain_differs", f"{url} now has another chain; ask for a new invitation")
        with trio.move_on_after(JOIN_S_MAX) as waiting:
            while (account := await reader.account(ticket.address)).nonce == 0:
                if account.balance and account.next_nonce == 0:
                    raw = _sign_all_over(ticket, account, guest, chain_id, await reader.params())
                    try:
                        await sender.submit(raw)
                    except Invalid:
                        if (await reader.account(ticket.address)).next_nonce == 0:
                            raise  # It is not that another guest was faster.
                await trio.sleep(POLL_S)
        if waiting.cancelled_caught:
            raise not_ready(url)
        if not (await reader.account(guest.address)).balance:
            raise Invalid("invitation_used", "the invitation has been used; ask for a new one")


async def claim_node(client: Client, member: KeyPair, peer: KeyPair) -> None:
    """Let the node with the key `peer` read a private network in the member's name."""
    chain, _ = await client.chain()
    proof = peer.sign_digest(peer_claim(chain, member.address))
    await client.send_and_wait(member, ClaimNode(peer_id_of(peer.secret), proof))


def _sign_all_over(
    ticket: KeyPair, account: AccountView, guest: KeyPair, chain_id: Hash, params: Params
) -> bytes:
    whole = Transfer(guest.address, account.balance)
    terms = choose_terms(chain_id, params, account.height, 0, whole)
    rest = Transfer(guest.address, Amount(max(0, account.balance - terms.fee)))
    return sign_action(
        ticket, chain_id, params, rest, nonce=0, expires=terms.expires, fee=terms.fee
    ).raw
