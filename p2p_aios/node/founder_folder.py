"""The folder of a founder: a node's folder with an owner's key and an entry, but no genesis yet."""

import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.publichalf import read_public_half
from p2p_aios.errors import Invalid, require
from p2p_aios.node.config import NodeConfig, load_config
from p2p_aios.node.folder import (
    CONFIG_FILE,
    NodeFolder,
    new_node_folder,
    public_certificate,
    save_key,
    set_peers,
)
from p2p_aios.node.founding import (
    assemble,
    check_clock,
    encode_document,
    known_node,
    make_entry,
    peer_address,
    read_document,
    read_founding,
)
from p2p_aios.node.genesis import make_validator_keys
from p2p_aios.node.identity import ENTRY_FILE, load_genesis
from p2p_aios.node.voting.restoring import JOURNAL, allow_resuming, has_had_journal, has_run
from p2p_aios.sdk.failover import NODES_MAX
from p2p_aios.sdk.profiles import save_member
from p2p_aios.system.files import replace_file, write_file
from p2p_aios.system.refusal import attempting
from p2p_aios.system.settings import Profile
from p2p_aios.types.founding import ROLES, Charter, FounderEntry, Founding
from p2p_aios.types.genesis import chain_id
from p2p_aios.units import Hash, Height

FOUNDING_FILE: Final = "founding.json"


def write_founder_folder(
    wanted: NodeFolder, charter: Charter, name: str, copy: Path | None
) -> dict[str, str]:
    """Write the folder, which must not exist yet. Returns the values to show to the user.

    copy: a second place for the entry. Raises as `new_node_folder`, `assemble` and `write_file`.
    """
    with new_node_folder(wanted) as told:
        keys = make_validator_keys()
        address = require(wanted.announce, "a founder has an address")
        entry = make_entry(keys, charter, name, address, wanted.rpc_url, public_certificate(wanted))
        assemble([entry])  # before the others wait for rules that make no chain
        for role in ROLES:
            save_key(wanted, role, getattr(keys, role))
        replace_file(wanted.folder / ENTRY_FILE, encode_document(entry), 0o644)
        if copy is not None:
            write_file(copy, encode_document(entry))
    return {
        "address": peer_address(entry.claim),
        "validator": format_address(keys.validator.address),
        "owner": format_address(keys.owner.address),
        "owner_key": str(wanted.folder / "owner.pem"),
        **told,
        **({"rpc": wanted.rpc_url} if wanted.rpc_url else {}),
        "entry": str(copy or wanted.folder / ENTRY_FILE),
    }


def join_founders(folder: Path, files: Sequence[Path], expected: Hash | None) -> Founding:
    """Write the genesis of these entries and the folder's own, and make the others its peers.

    It needs no passphrase. Raises Invalid: `entry_missing`, `chain_differs`, `network_begun`;
    Unavailable(`folder_unwritable`); and as `load_config`, `read_founding` and `check_clock`.
    """
    if not os.path.lexists(folder / ENTRY_FILE):
        raise Invalid(
            "entry_missing",
            f"{folder} is not a folder from `aios network found`. Who is no founder runs "
            "`aios node init`",
        )
    config = load_config(folder / CONFIG_FILE)
    own = _own_entry(folder / ENTRY_FILE, config)
    founding = read_founding(files, own)
    check_clock(founding, time.time_ns() // 10**6)
    chain = chain_id(founding.genesis)
    if expected not in (None, chain):
        raise Invalid(
            "chain_differs",
            f"these {len(founding.entries)} entries make the chain {chain.hex()}; compare them "
            "with those of the other founders",
        )
    before = chain_id(load_genesis(config.node.genesis)) if config.node.genesis.exists() else None
    others = [peer_address(entry.claim) for entry in founding.entries if entry.claim != own.claim]
    former = _former_founders(folder)
    kept = [peer for peer in config.network.peers if peer not in former]
    with attempting("folder_unwritable", f"write {folder}"):
        if before not in (None, chain):
            _leave_genesis(config.node.data, chain)
        replace_file(folder / FOUNDING_FILE, encode_document(founding), 0o644)
        set_peers(folder / CONFIG_FILE, list(dict.fromkeys((*others, *kept))))
        replace_file(config.node.genesis, encode_document(founding.genesis), 0o644)
    return founding


def save_founder(home: Path, folder: Path, founding: Founding) -> str:
    """Write a profile with the founder's node and validator key. Returns its name."""
    config = load_config(folder.absolute() / CONFIG_FILE)
    own = _own_entry(folder / ENTRY_FILE, config).claim
    profile = Profile(
        config.rpc.local_url,
        str(config.node.validator_key),
        config.rpc.token,
        chain=chain_id(founding.genesis).hex(),
        member=own.name,
        roles="validator",
    )
    claims = dict.fromkeys((own, *(entry.claim for entry in founding.entries)))
    nodes = [known_node(claim) for claim in claims if claim.rpc_url]
    return save_member(home, profile, nodes[:NODES_MAX])


def _leave_genesis(data: Path, chain: Hash) -> None:
    """Prepare the node's data for another chain. Raises Invalid(`network_begun`), OSError."""
    if has_run(data):
        raise Invalid(
            "network_begun",
            f"the node has already run with another genesis. If that chain has no blocks, stop "
            f"the node, move {data} away, and repeat this",
        )
    if has_had_journal(data) and not data.exists():
        # The journal went with the data. The founder's word that no block exists replaces it.
        allow_resuming(data / JOURNAL, chain, Height(0))


def _former_founders(folder: Path) -> list[str]:
    """The peers that an earlier `join` has entered. All others are the operator's own."""
    try:
        return [
            peer_address(each.claim) for each in read_founding([folder / FOUNDING_FILE]).entries
        ]
    except Invalid:
        return []


def _own_entry(file: Path, config: NodeConfig) -> FounderEntry:
    entry, key = read_document(file), config.node.validator_key
    if not isinstance(entry, FounderEntry) or (
        key is not None and entry.claim.validator_key != read_public_half(key)
    ):
        raise Invalid(
            "entry_missing",
            f"{file} is not the entry of the keys beside it; put back the one that you have sent",
        )
    return entry
