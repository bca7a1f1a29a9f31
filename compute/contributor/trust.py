"""The committee from which a contributor checks proofs.

It is that of the genesis, that of a checkpoint from the owner, or the last one that the contributor
has checked. It stores the last one in its folder.
"""

import logging
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from p2p_aios.codec.url import is_loopback
from p2p_aios.errors import Invalid
from p2p_aios.sdk.checkpoint import encode_checkpoint, read_checkpoint
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.credentials import Signer
from p2p_aios.sdk.proofs import Trusted, trust_genesis
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import reason
from p2p_aios.types.genesis import TESTNET_PREFIX
from p2p_aios.units import Hash

FOLLOWED: Final = "followed.json"
"""File with the checkpoint from which the stored committee was proven."""
TRUSTED: Final = "trusted.json"
"""File in a worker's folder with the newest committee that it has checked."""

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ChainSource:
    """The node through which a contributor reads the chain, and the committee to start from."""

    url: str
    token: str | None = field(repr=False)
    chain_id: Hash
    folder: Path
    checkpoint: Trusted | None = None
    """Committee that the owner trusts. If it is set, the stored one is not used."""
    others: tuple[str, ...] = ()
    """URLs of further nodes, for a standalone contributor. They do not get the token."""
    trusts_first: bool = False
    """Whether a standalone contributor may take its first committee from a node without proof, if
    the chain is too old to be checked from its genesis."""
    ca_file: Path | None = None
    signer: Signer | None = field(default=None, repr=False)
    """Both as for `Client`."""

    @property
    def is_on_this_machine(self) -> bool:
        return all(is_loopback(urlsplit(url).hostname or "") for url in (self.url, *self.others))


async def open_checked(source: ChainSource) -> Client:
    """Open a client that checks proofs.

    Raises Invalid: `chain_differs`, `checkpoint_malformed`; and as `Client.chain`.
    """
    reach = partial(Client, source.url, source.token, signer=source.signer, ca_file=source.ca_file)
    async with reach() as plain:
        trusted = choose_start(source) or trust_genesis((await plain.chain())[1])
        if (found := trusted.chain_id) != source.chain_id:
            why = f"{source.url} or the checkpoint has chain {found.hex()}"
            raise Invalid("chain_differs", why)
        return reach(checked=await prolong_on_testnet(trusted, source, plain))


async def prolong_on_testnet(trusted: Trusted, source: ChainSource, plain: Client) -> Trusted:
    """Trust a testnet on this machine without a limit, since its validators have one owner.

    It may be off for weeks, and its nodes know the committees of less than a day.
    Raises as `Client.chain`.
    """
    if not trusted.is_lasting and source.is_on_this_machine and await is_testnet(source, plain):
        return replace(trusted, is_lasting=True)
    return trusted


async def is_testnet(source: ChainSource, client: Client) -> bool:
    found, genesis = await client.chain()
    return found == source.chain_id and genesis.network.startswith(TESTNET_PREFIX)


def choose_start(source: ChainSource) -> Trusted | None:
    """The stored committee, unless the owner has named another checkpoint since it was proven.

    An old checkpoint is no start, because nodes do not keep the proofs that lead on from it.
    Raises Invalid(`checkpoint_malformed`).
    """
    path = source.folder / FOLLOWED
    if source.checkpoint is None or (path.exists() and read_checkpoint(path) == source.checkpoint):
        return read_trusted(source.folder) or source.checkpoint
    return source.checkpoint


def read_trusted(folder: Path) -> Trusted | None:
    """The stored committee, or None. Raises Invalid(`checkpoint_malformed`)."""
    path = folder / TRUSTED
    return read_checkpoint(path) if path.exists() else None


def store_trusted(source: ChainSource, trusted: Trusted) -> None:
    """Store the committee for the next start, because nodes do not keep old committees."""
    try:
        replace_file(source.folder / TRUSTED, encode_checkpoint(trusted))
        if source.checkpoint is not None:
            replace_file(source.folder / FOLLOWED, encode_checkpoint(source.checkpoint))
    except OSError as error:
        # With a full disk, it must still reveal and decline.
        log.warning("cannot store the latest committee in %s: %s", source.folder, reason(error))
