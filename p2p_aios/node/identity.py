"""Loads the keys and the genesis of a node."""

from dataclasses import dataclass
from pathlib import Path

from p2p_aios.crypto.keys import KeyPair
from p2p_aios.crypto.keystore import load_keystore
from p2p_aios.crypto.passphrase import read_passphrase_file
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.node.config import NodeConfig
from p2p_aios.store.formats import GENESIS_BYTES_MAX, is_old_genesis, migration_due
from p2p_aios.types.genesis import Genesis, genesis_from_json


@dataclass(frozen=True, slots=True)
class NodeKeys:
    """The secret keys of a node."""

    peer: KeyPair
    """Key for the peer-to-peer network."""
    validator: KeyPair | None
    """Key that signs votes. None for an observer."""


def load_genesis(path: Path) -> Genesis:
    """Raises Invalid: `genesis_missing`, `genesis_malformed`, `schema_mismatch`, `migration_due`;
    Unavailable(`genesis_unreadable`)."""
    if is_old_genesis(path):
        raise migration_due(path)
    try:
        return genesis_from_json(read_json(path, GENESIS_BYTES_MAX))
    except FileMissing as fault:
        raise Invalid(
            "genesis_missing", f"{fault}; `aios node genesis` fetches it from a node"
        ) from None
    except FileUnreadable as fault:
        raise Unavailable("genesis_unreadable", str(fault)) from None
    except FileMalformed as fault:
        raise Invalid("genesis_malformed", f"{path} is not a genesis: {fault}") from None


def load_identity(config: NodeConfig) -> NodeKeys:
    """Open the keystores.

    Raises as `load_keystore`; Invalid: `passphrase_missing`; Unavailable(`passphrase_unreadable`).
    """
    section = config.node
    passphrase = None
    if section.passphrase_file is not None:
        passphrase = _read_passphrase(section.passphrase_file)
    peer = load_keystore(section.peer_key, passphrase)
    if section.validator_key is None:
        return NodeKeys(peer, None)
    return NodeKeys(peer, load_keystore(section.validator_key, passphrase))


def _read_passphrase(path: Path) -> str:
    try:
        passphrase = read_passphrase_file(path)
    except (FileMissing, FileUnreadable) as fault:
        raise Unavailable("passphrase_unreadable", f"node.passphrase_file: {fault}") from None
    except FileMalformed as fault:
        raise Invalid("passphrase_missing", f"{path}: {fault}") from None
    if not passphrase:
        raise Invalid("passphrase_missing", f"the first line of {path} is empty")
    return passphrase
