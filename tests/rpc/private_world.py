"""A private chain in memory, served on a free loopback port. ALICE is a member."""

import time
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager
from dataclasses import replace

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import generate_key
from p2p_aios.explorer.files import explorer_routes
from p2p_aios.rpc.config import RpcConfig
from p2p_aios.sdk.credentials import ClientAccess
from p2p_aios.sdk.transport import Transport
from p2p_aios.solo.chain import Solo, open_solo
from p2p_aios.types.membership import (
    AcceptInvitation,
    DecideMembership,
    InviteMember,
    MemberRole,
    MembershipParameters,
    acceptance_digest,
)
from p2p_aios.types.money import Transfer
from p2p_aios.units import AIOS, Amount, Millis
from tests.ledger.membership.closed import closed_editions
from tests.rpc.serving import DEFAULT, Served, serving
from tests.rpc.world import ALICE, GENESIS, VALIDATOR


@asynccontextmanager
async def serving_members(
    config: RpcConfig = DEFAULT, *, is_private: bool = True
) -> AsyncIterator[Served]:
    genesis = replace(
        GENESIS,
        timestamp_ms=Millis(time.time_ns() // 1_000_000),
        chapters=closed_editions(MembershipParameters(is_private)),
    )
    async with open_solo(genesis, VALIDATOR) as solo:
        await solo.finalize()
        if not is_private:
            await solo.act((ALICE, Transfer(VALIDATOR.address, Amount(100 * AIOS))))
        ticket = await invite(solo, "East Clinic")
        proof = ticket.sign_digest(acceptance_digest(solo.chain_id, ALICE.address))
        await solo.act((ALICE, AcceptInvitation(ticket.public_key, proof)))
        async with serving(config, solo, explorer_routes()) as served:
            yield served


async def invite(solo: Solo, name: str) -> KeyPair:
    ticket, end = generate_key(), Millis(solo.chain.tip.timestamp_ms + 86_400_000)
    roles = (MemberRole.SITE, MemberRole.RESEARCHER)
    await solo.act((VALIDATOR, InviteMember(ticket.public_key, name, roles, end)))
    return ticket


async def remove(solo: Solo, key: KeyPair) -> None:
    await solo.act((VALIDATOR, DecideMembership((key.address,), False)))


async def token_of(url: str, key: KeyPair) -> str | None:
    async with aclosing(Transport(url, access=ClientAccess(key))) as node:
        return await node.socket_token()
