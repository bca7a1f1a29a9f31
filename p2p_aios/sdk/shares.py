"""Reads the share of an account in all contributions, with its proof.

    share, header = await read_share(client, address)
    print(share.pash, "of", share.pash_total)

If the client was opened with `checked`, the header is proven, and so is the share.
`ledger.shares.proof` checks the proof. It needs no connection, so everybody to whom you show the
trie nodes can repeat the check.
"""

from p2p_aios.errors import Trait, marking
from p2p_aios.ledger.shares.proof import ProvenShare, check_share, cursor_of
from p2p_aios.ledger.shares.records import CONTRIBUTIONS, Contribution
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.ranges import read_range
from p2p_aios.trie.ranges import FIRST_PATH
from p2p_aios.types.block import Header
from p2p_aios.units import Address, Height


async def read_share(
    client: Client, address: Address, height: Height | None = None
) -> tuple[ProvenShare, Header]:
    """The share after the block at `height`, or after the last one, and the header that proves it.

    Raises Invalid as `check_share`, if the node sent a wrong proof, and as `Client.block`.
    """
    header = (await client.block(height)).header

    async def nodes_for(account: Address) -> tuple[bytes, ...]:
        proof = await client.prove_state(CONTRIBUTIONS.prefix + account, header.height)
        return proof.nodes

    nodes = await nodes_for(address)
    with marking(Trait.UNPROVEN):
        cursor = cursor_of(nodes)
    at_cursor = () if cursor is None else await nodes_for(cursor)
    with marking(Trait.UNPROVEN):
        return check_share(header.pash_root, address, nodes, at_cursor), header


async def read_contributions(client: Client) -> dict[Address, Contribution]:
    """The contributions of all accounts, with proofs that none is left out."""
    header = (await client.block()).header
    people: dict[Address, Contribution] = {}
    following: bytes | None = FIRST_PATH
    while following is not None:
        records, following = await read_range(client, header, following, contributions=True)
        for key, value in records:
            people[Address(key[1:])] = CONTRIBUTIONS.decode(value)
    return people
