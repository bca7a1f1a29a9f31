"""Writes the folder of a new node: everything that `aios node run` needs."""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from p2p_aios.codec import schema
from p2p_aios.crypto.keys import format_address
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.system.refusal import reason
from p2p_aios.types.genesis import chain_id

_CONFIG: Final = """\
# Configuration of an AIOS node. Paths are relative to this file. Unknown keys are errors.

[node]
genesis = "genesis.json"    # parameters and first accounts of the chain
data = "data"               # folder for chain, journal and blobs; it is created
peer_key = "peer.pem"       # key of this node on the peer-to-peer network
{validator}
# passphrase_file = "passphrase"    # file whose first line is the passphrase of the keys

[network]
listen = {listen}
peers = {peers}             # multiaddresses of other nodes

[rpc]
listen = {rpc_listen}
# token = "a long random text"      # needed if other machines can connect
# history = true                    # whether the node keeps the histories of accounts
# default_schema = 1                # 0 adds the fields of release a59466b to its answers

# [rpc.limits]                      # limits for clients; these are the defaults
# calls_per_s = 200                 # from one address without the token
# calls_burst = 1000                # calls at once from one address
# limits_loopback = false           # whether this also applies to this machine
# fetched_bytes_per_s = 0           # fetched from peers for clients without the token
# connections_max = 256             # open connections
# client_connections_max = 64       # open connections from one address
# batch_max = 100                   # calls in one message
# body_bytes_max = 1048576          # size of one message
# blob_bytes_max = 67108864         # size of one uploaded blob

# [compute]                         # a validator also judges rounds without this section
# ray_address = "127.0.0.2:6379"    # these three: its own Ray cluster, for contributors
# ray_token_file = "ray.token"
# node_ip = "127.0.0.2"
# modules = []                      # PyTorch modules that may run here, e.g. "nets.small:Net"
# bases = []                        # pretrained models: "OWNER/NAME", "OWNER/*", or a folder
# base_parameters_max = 200000000   # largest model of a whole owner

# [bitcoin]                         # for a validator that reports dormant bitcoin
# blocks = "~/.bitcoin/blocks"      # files of Bitcoin Core
# core = "http://127.0.0.1:8332"    # a running one; needed without `blocks`
# snapshots = "utxo"                # folder with snapshots of Bitcoin Core: utxo-HEIGHT.dat
# cookie = "~/.bitcoin/.cookie"     # with it, the node lets Core write missing snapshots
# network = "main"                  # report nothing from data of another bitcoin network

# [provider]                        # to store files for others, and be paid for it
# room_gib = 50                     # needs a bond of 0.1 AIOS for each GiB, and at least 10 AIOS
# owner = "aios1…"                  # account that is paid
# price = "0.00002"                 # lowest price for one GiB in one epoch
# node = ""                         # where readers reach this node, if not under network.listen

# [store]
# keep_blocks = 7200                # past blocks whose state is kept; 0 keeps all
# blob_quota_bytes = 8589934592
# keep_models_days = 365            # after the end of their task; or "forever"
# keep_rounds_days = 30             # the same for all that is needed to verify the rounds

# [log]
# level = "INFO"
# format = "text"                   # or "json": one object per line
"""


@dataclass(frozen=True, slots=True)
class NodeFolder:
    folder: Path
    genesis: Path
    listen: str
    rpc_listen: str
    peers: tuple[str, ...]
    is_validator: bool


def write_node_folder(wanted: NodeFolder) -> dict[str, str | None]:
    """Write the folder, which must not exist yet. Returns the values to show to the user.

    Raises Invalid: `address_malformed`, `folder_exists`; Unavailable(`folder_unwritable`); and as
    `load_genesis`.
    """
    # Imported here: it brings libp2p along.
    from p2p_aios.network.identity import parse_address
    from p2p_aios.node.identity import load_genesis

    for peer in wanted.peers:
        parse_address(peer)
    genesis = load_genesis(wanted.genesis)
    text = json.dumps(schema.to_json(genesis), indent=1) + "\n"
    try:
        wanted.folder.mkdir(parents=True, mode=0o700)
        (wanted.folder / "genesis.json").write_text(text)
        (wanted.folder / "node.toml").write_text(render_config(wanted))
    except FileExistsError:
        raise Invalid(
            "folder_exists", f"{wanted.folder} already exists; choose a new folder"
        ) from None
    except OSError as error:
        raise Unavailable(
            "folder_unwritable", f"cannot write {wanted.folder}: {reason(error)}"
        ) from None
    save_keystore(wanted.folder / "peer.pem", generate_key(), None)
    made = {"config": str(wanted.folder / "node.toml"), "chain_id": chain_id(genesis).hex()}
    if not wanted.is_validator:
        return {**made, "validator": None}
    validator = generate_key()
    save_keystore(wanted.folder / "validator.pem", validator, None)
    return {
        **made,
        "validator": format_address(validator.address),
        "validator_public_key": validator.public_key.hex(),
    }


def render_config(wanted: NodeFolder) -> str:
    """The configuration file, with comments."""
    line = 'validator_key = "validator.pem"    # key with which a validator votes'
    # JSON strings and lists of strings are also valid TOML.
    return _CONFIG.format(
        validator=line if wanted.is_validator else f"# {line}",
        listen=json.dumps(wanted.listen),
        peers=json.dumps(wanted.peers),
        rpc_listen=json.dumps(wanted.rpc_listen),
    )
