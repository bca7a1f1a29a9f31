"""Invites a worker to a testnet. The ticket is an account, which the treasury fills."""

from dataclasses import replace
from pathlib import Path
from typing import Final

from p2p_aios.crypto.keystore import generate_key, load_keystore
from p2p_aios.errors import Unavailable
from p2p_aios.sdk import Client
from p2p_aios.sdk.invitation import (
    WORKER_ROLE,
    Invitation,
    KnownNode,
    WorkerTicket,
    read_public_pem,
    write_invitation,
)
from p2p_aios.types.membership import MemberRole
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Amount
from testnet.ensemble.state import is_supervised
from testnet.folder.layout import Layout, read_plan, read_token
from testnet.folder.opening import find_open_rpc

INVITATION_COINS: Final = Amount(50 * AIOS)
"""The bond for 16 cores, the bonds of a contributor, and fees. More would buy most seats of
trainings, which are drawn by bond, or the bond of a validator."""


async def invite_worker(layout: Layout, out: Path) -> Invitation:
    """Write the file, and return when it can be used.

    Raises Unavailable(`testnet_not_running`); and as `read_plan`, `write_invitation` and
    `Client.send_and_wait`.
    """
    plan = read_plan(layout)
    if not is_supervised(layout):
        why = f"the testnet in {layout.root} is down; `aios testnet up --detach` starts it"
        raise Unavailable("testnet_not_running", why)
    node = KnownNode(plan.nodes[0].url)
    if opened := find_open_rpc(layout, plan):
        node = KnownNode(opened.url, read_public_pem(opened.certificate))
    ticket, treasury = generate_key(), load_keystore(layout.wallet("treasury"), None)
    async with Client(plan.nodes[0].url, read_token(layout, plan)) as client:
        _, genesis = await client.chain()
        invitation = Invitation(
            network=genesis.network,
            checkpoint=replace(await client.checkpoint(), is_lasting=True),
            nodes=(node,),
            name=WORKER_ROLE,
            roles=(MemberRole.SITE,),
            secret=ticket.secret,
            worker=WorkerTicket.COINS,
        )
        write_invitation(out, invitation)
        try:
            await client.send_and_wait(treasury, Transfer(ticket.address, INVITATION_COINS))
        except BaseException:
            out.unlink()
            raise
    return invitation
