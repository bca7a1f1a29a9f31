"""Finds the settings of a contributor when it joins: its folder, its chain and its address."""

import json
import logging
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from ipaddress import IPv4Address, ip_address
from pathlib import Path
from typing import Final

from compute.cluster.environment import address_here
from compute.contributor.trust import ChainSource, read_trusted
from p2p_aios.crypto.keys import format_address
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, decode_text, read_file
from p2p_aios.errors import AiosError, Invalid, Unavailable
from p2p_aios.sdk.client import Client
from p2p_aios.sdk.credentials import Signer
from p2p_aios.sdk.light import require_recent
from p2p_aios.sdk.proofs import Trusted, trust_genesis
from p2p_aios.system.files import replace_file, try_lock
from p2p_aios.system.refusal import attempting
from p2p_aios.units import Address, Hash

PIN: Final = "chain-id"
"""File in a worker's folder with the id of its chain. The agent signs only for this chain."""
PIN_BYTES_MAX: Final = 1024
LOCK: Final = "lock"
LINK: Final = "page.link"
"""File in a worker's folder. It is locked while its link is served."""
CLUSTER_FILE: Final = "cluster.json"
"""File in a worker's folder that names its Ray cluster, while it runs with one."""
LOOPBACK_FIRST: Final = 160
"""Workers choose loopback addresses whose last number is from here to 254."""

log = logging.getLogger(__name__)


def default_folder(home: Path, contributor: Address) -> Path:
    """The folder of a contributor. Each key needs its own folder for its committed updates."""
    return home / "workers" / format_address(contributor)


@contextmanager
def holding_folder(folder: Path) -> Iterator[None]:
    """Two contributors would answer for the same seats. The lock ends with its process.

    Raises Unavailable: `worker_running`, `locks_missing`; and OSError.
    """
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    lock = os.open(folder / LOCK, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        if not try_lock(lock, folder):
            raise Unavailable(
                "worker_running",
                f"another contributor uses {folder}; stop it first, and give one contributor all "
                "tables: --data NAME=FILE",
            )
        (folder / CLUSTER_FILE).unlink(missing_ok=True)  # a killed contributor leaves it
        yield
    finally:
        os.close(lock)


@contextmanager
def naming_cluster(folder: Path, address: str, token_file: Path | None) -> Iterator[None]:
    """Tell `aios worker status` of the cluster. token_file: as for `check_admission`."""
    name_cluster(folder, address, token_file)
    try:
        yield
    finally:
        (folder / CLUSTER_FILE).unlink(missing_ok=True)


def name_cluster(
    folder: Path, address: str, token_file: Path | None, outage: Unavailable | None = None
) -> None:
    """Write the file of `naming_cluster`. outage: why the cluster is down. Raises OSError."""
    named = {"address": address, "token_file": str(token_file.absolute()) if token_file else None}
    if outage is not None:
        named |= {"code": outage.code, "message": outage.message}
    replace_file(folder / CLUSTER_FILE, json.dumps(named).encode())


def find_link(folder: Path) -> str:
    """The link of the site's page while it is served: later, another user may have its port.

    Raises Invalid(`site_page_off`).
    """
    if (folder / LINK).exists():
        with (folder / LINK).open(encoding="ascii") as file:
            if not try_lock(file.fileno(), folder, is_shared=True):
                return file.read()
    raise Invalid("site_page_off", "no page is served; start `aios worker join` with --page")


def parse_chain_id(text: str) -> Hash:
    """Raises Invalid(`chain_id_malformed`)."""
    try:
        value = bytes.fromhex(text)
    except ValueError:
        value = b""
    if len(value) != 32:
        raise Invalid(
            "chain_id_malformed", f"{text!r} is not 64 hex digits; see `aios node status`"
        )
    return Hash(value)


async def settle_chain(
    folder: Path,
    named: Hash | None,
    rpc: str | None,
    token: str | None,
    ca_file: Path | None = None,
    signer: Signer | None = None,
) -> Hash:
    """Find the id of the chain: from `named`, or else from `folder`, or else from the node.

    The id is stored in `folder`, so that a dishonest node cannot give another chain later. If the
    id is already known, the node need not answer.

    Raises Invalid(`chain_differs`); Unavailable: `node_unreachable`, `unknown_chain`,
    `folder_unwritable`.
    """
    pinned = _read_pin(folder)
    known = named or pinned
    told = await _ask_chain(rpc, token, ca_file, signer, is_needed=known is None)
    for other, owner in ((pinned, f"{folder} belongs to"), (told, f"the node at {rpc} follows")):
        if known is not None and other is not None and other != known:
            raise Invalid(
                "chain_differs",
                f"{owner} chain {other.hex()}, not {known.hex()}; use another --folder or --rpc",
            )
    chain_id = known or told
    if chain_id is None:
        raise Unavailable("unknown_chain", "set --chain-id, or a node with --rpc")
    if pinned is None:
        _write_pin(folder, chain_id)
    return chain_id


async def settle_source(
    folder: Path,
    urls: Sequence[str],
    token: str | None,
    named: Hash | None,
    checkpoint: Trusted | None,
    ca_file: Path | None,
    signer: Signer | None = None,
) -> ChainSource:
    """The nodes and the chain of a standalone contributor. token: of the first node.

    Only if neither `named`, `checkpoint` nor `folder` knows the chain, the first node that answers
    is believed. Raises as `settle_chain`, and Invalid(`nodes_malformed`).
    """
    if not urls:
        raise Invalid("nodes_malformed", "name at least one node")
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    known = named or (checkpoint.chain_id if checkpoint else None)
    if known is None and _read_pin(folder) is None:
        for url in urls:
            own = token if url == urls[0] else None
            known = await _ask_chain(url, own, ca_file, signer, is_needed=url == urls[-1])
            if known is not None:
                log.warning(
                    "first contact: %s says that the chain is %s. This is trusted and remembered "
                    "from now on. Compare it with the id that the founders have published, or use "
                    "--chain-id, --genesis or --checkpoint",
                    url,
                    known.hex(),
                )
                break
    chain_id = await settle_chain(folder, known, None, None)
    first, others = urls[0], tuple(urls[1:])
    return ChainSource(first, token, chain_id, folder, checkpoint, others, named is None, ca_file)


async def choose_oldest_trust(client: Client, folder: Path, checkpoint: Trusted | None) -> Trusted:
    """The oldest committee that is still trusted, because it proves the most blocks."""
    founders = trust_genesis((await client.chain())[1])
    await settle_chain(folder, founders.chain_id, None, None)
    for trusted in filter(None, (founders, checkpoint, read_trusted(folder))):
        with suppress(Invalid):
            require_recent(trusted)
            return trusted
    return founders


def address_towards(head: str, contributor: Address) -> str:
    """Address of this machine in the cluster with the head at host:port.

    If the head has a loopback address, each raylet needs its own address in the same network. It is
    then calculated from the contributor's address. Raises Unavailable(`head_unreachable`).
    """
    found = address_here(head)
    if not ip_address(found).is_loopback:
        return found
    network = int(ip_address(found)) & ~0xFF
    offset = int.from_bytes(contributor[-4:], "big") % (255 - LOOPBACK_FIRST)
    return str(IPv4Address(network + LOOPBACK_FIRST + offset))


async def _ask_chain(
    rpc: str | None,
    token: str | None,
    ca_file: Path | None,
    signer: Signer | None,
    *,
    is_needed: bool,
) -> Hash | None:
    if rpc is None:
        return None
    try:
        async with Client(rpc, token, signer=signer, ca_file=ca_file) as client:
            return (await client.status()).chain_id
    except AiosError:
        if is_needed:
            raise
        return None


def _read_pin(folder: Path) -> Hash | None:
    """The stored chain id, or None. Raises Invalid(`chain_id_malformed`) if it is damaged."""
    try:
        text = decode_text(read_file(folder / PIN, PIN_BYTES_MAX))
    except FileMissing:
        return None
    except (FileUnreadable, FileMalformed) as fault:
        raise Invalid(
            "chain_id_malformed", f"{folder / PIN} is damaged ({fault}); use another --folder"
        ) from None
    return parse_chain_id(text.strip())


def _write_pin(folder: Path, chain_id: Hash) -> None:
    with attempting("folder_unwritable", f"write {folder}"):
        (folder / PIN).write_text(f"{chain_id.hex()}\n")
