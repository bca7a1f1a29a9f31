"""Writes the folder of a new node: everything that `aios node run` needs."""

import json
import secrets
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import tomlkit

from p2p_aios.codec.url import is_loopback
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.crypto.publichalf import write_public_half
from p2p_aios.documents import decode_text
from p2p_aios.errors import Invalid
from p2p_aios.network.identity import parse_address
from p2p_aios.node.certificate import write_certificate
from p2p_aios.node.config import RpcSection, load_config
from p2p_aios.node.founding import (
    encode_document,
    read_network,
)
from p2p_aios.node.identity import load_checkpoint
from p2p_aios.node.voting.restoring import begin_new
from p2p_aios.rpc.http.tls import read_certificate
from p2p_aios.sdk.checkpoint import encode_checkpoint
from p2p_aios.sdk.invitation import read_public_pem
from p2p_aios.system.files import replace_file
from p2p_aios.system.refusal import attempting
from p2p_aios.types.genesis import chain_id

CONFIG_FILE: Final = "node.toml"
GENESIS_FILE: Final = "genesis.json"
CHECKPOINT_FILE: Final = "checkpoint.json"
CERTIFICATE_FILE: Final = "rpc.crt"
CERTIFICATE_KEY_FILE: Final = "rpc.key"
_EXAMPLES: Final = {
    "validator_key": "validator.pem",
    "passphrase_file": "passphrase",
    "checkpoint": CHECKPOINT_FILE,
    "announce": "/dns4/node.example.org/tcp/9645",
    "token": "a long random text",
    "tls_certificate": "fullchain.pem",
    "tls_key": "privkey.pem",
    "keep_history_days": 7,
    "private": False,
    "urls": [],
    "bases": [],
}
"""What the comments show for the settings that a node does without."""
_CONFIG: Final = """\
# Configuration of an AIOS node. Paths are relative to this file. Unknown keys are errors.

[node]
genesis = "genesis.json"    # parameters and first accounts of the chain
data = "data"               # folder for chain, journal and blobs
peer_key = "peer.pem"       # key of this node on the peer-to-peer network
{validator_key}    # key with which a validator votes
{passphrase_file}    # file whose first line is the passphrase of the keys
{checkpoint}    # a new node then begins with a snapshot of the state

[network]
listen = {listen}
peers = {peers}             # multiaddresses of other nodes
{announce}    # where others reach this node
{private}    # whether only members get answers, also before it has caught up
# discover = true                   # whether the node exchanges addresses with its peers

[rpc]
listen = {rpc_listen}
{token}      # needed if other machines can connect
{tls_certificate}    # the same: they must speak TLS
{tls_key}    # key of the certificate
{urls}    # under which clients sign in, if a proxy stands in front
# history = true                    # whether the node keeps the histories of accounts
# niceness = 10                     # how far the RPC gives way to the node, from 0 to 19
# trusts_loopback = false           # whether this machine needs the token only for job.run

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
# sign_in = true                    # whether accounts may sign in with their key
# account_bytes_per_hour = 268435456        # uploads of an account that has signed in
# worker_bytes_per_hour = 1073741824        # the same for a worker or examiner with a bond
# account_fetched_bytes_per_s = 8388608     # fetched from peers for all such accounts
# worker_fetched_bytes_per_s = 33554432     # the same for all workers and examiners

{compute:<36}# a validator also judges rounds without this section
# ray_address = "127.0.0.2:6379"    # these three: its own Ray cluster, for contributors
# ray_token_file = "ray.token"
# node_ip = "127.0.0.2"
# modules = []                      # PyTorch modules that may run here, e.g. "nets.small:Net"
{bases:<32}    # pretrained models: "OWNER/NAME", "OWNER/*", a folder or a GGUF file
# base_parameters_max = 200000000   # largest model of a whole owner
# brought_mib = 0                   # largest model that may come with a job, up to 1024

# [jobs]                            # to pay for job.run; it needs rpc.token
# key = "jobs.pem"                  # the wallet
# limit = "100"                     # AIOS that all jobs together may cost
# confidential = true               # false makes a job public if its call does not say
# models = ["sentence-transformers/*"]      # by default compute.bases
# api_keys = []                     # for OpenAI's Batch API: tables with name, key and limit
# file_mib = 4096                   # the largest input of a job
# disk_mib = 65536                  # for all uploads, jobs and results together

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

{store}
# keep_blocks = 7200                # past blocks whose state is kept; 0 keeps all
{keep_history_days}    # for how long blocks and their receipts are kept
# blob_quota_bytes = 8589934592
# round_quota_bytes = 34359738368   # for what the sites of studies upload during a round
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
    announce: str | None = None
    checkpoint: Path | None = None
    """It is copied."""
    tls_certificate: Path | None = None
    """It stays where it is, like its key, because other programs renew them."""
    tls_key: Path | None = None
    keep_history_days: float | None = None
    passphrase: str | None = field(default=None, repr=False)
    """Of the keys. None: they are not encrypted."""
    passphrase_file: Path | None = None
    """Where the node finds the passphrase."""
    self_signed: tuple[str, ...] = ()
    """Host names and IP addresses for which a new certificate is made."""
    is_private: bool = False
    rpc_url: str = ""
    """Where clients on other machines reach it."""
    is_proxied: bool = False
    """Whether the node cannot tell `rpc_url` by itself."""
    rpc_certificate: Path | None = None
    """What clients trust at `rpc_url`."""
    bases: tuple[str, ...] = ()
    """Pretrained models with which it audits batches and scores rounds."""


def write_node_folder(wanted: NodeFolder) -> dict[str, str | None]:
    """Write the folder, which must not exist yet. Returns the values to show to the user.

    Raises Invalid: `address_malformed`; and as `new_node_folder`,
    `read_network` and `load_checkpoint`.
    """
    for peer in wanted.peers:
        parse_address(peer)
    genesis, founders = read_network(wanted.genesis)
    if founders:
        wanted = replace(wanted, peers=tuple(dict.fromkeys((*wanted.peers, *founders))))
    trusted = None if wanted.checkpoint is None else load_checkpoint(wanted.checkpoint, genesis)
    with new_node_folder(wanted) as told:
        replace_file(wanted.folder / GENESIS_FILE, encode_document(genesis), 0o644)
        if trusted is not None:
            replace_file(wanted.folder / CHECKPOINT_FILE, encode_checkpoint(trusted), 0o644)
        save_key(wanted, "peer", generate_key())
        made = {**told, "chain_id": chain_id(genesis).hex()}
        if not wanted.is_validator:
            return {**made, "validator": None}
        validator = generate_key()
        save_key(wanted, "validator", validator)
    return {
        **made,
        "validator": format_address(validator.address),
        "validator_public_key": validator.public_key.hex(),
    }


@contextmanager
def new_node_folder(wanted: NodeFolder) -> Iterator[dict[str, str]]:
    """Create the folder with its configuration, and give the values to show to the user.

    The caller adds the other files. After an error, the folder is gone, so that the user can repeat
    the command. Raises Invalid: `certificate_unusable`, `folder_exists`;
    Unavailable(`folder_unwritable`); and as `load_config`.
    """
    host, _ = RpcSection(wanted.rpc_listen).address
    token = (
        None
        if is_loopback(host) and not (wanted.is_private or wanted.is_proxied)
        else secrets.token_urlsafe(32)
    )
    config = wanted.folder / CONFIG_FILE
    told = {"config": str(config)} | ({"rpc_token": f"see {config}"} if token else {})
    if wanted.self_signed:
        told["tls_certificate"] = str(wanted.folder / CERTIFICATE_FILE)
    with attempting("folder_unwritable", f"write {wanted.folder}"):
        try:
            wanted.folder.mkdir(parents=True, mode=0o700)
        except FileExistsError:
            raise Invalid(
                "folder_exists", f"{wanted.folder} already exists; choose a new folder"
            ) from None
        try:
            replace_file(config, render_config(wanted, token).encode(errors="surrogateescape"))
            load_config(config)
            _prepare_certificate(wanted)
            yield told
        except BaseException:
            shutil.rmtree(wanted.folder, ignore_errors=True)
            raise


def save_key(wanted: NodeFolder, name: str, key: KeyPair) -> None:
    """Write NAME.pem. If it is encrypted, NAME.pub tells its address without the passphrase.

    A validator's key must be a new one, because it gets a journal which says that it has never
    signed. Raises as `begin_new`.
    """
    path = wanted.folder / f"{name}.pem"
    save_keystore(path, key, wanted.passphrase)
    if wanted.passphrase:
        write_public_half(path, key)
    if name == "validator":
        begin_new(load_config(wanted.folder / CONFIG_FILE).node.data, key.address)


def set_peers(config: Path, peers: Sequence[str]) -> None:
    """Replace the peers. Comments and all other settings stay."""
    document = tomlkit.parse(decode_text(config.read_bytes()))
    listed = tomlkit.array().multiline(True)
    listed.extend(peers)
    document["network"]["peers"] = listed
    replace_file(config, tomlkit.dumps(document).encode(), config.stat().st_mode & 0o777)


def render_config(wanted: NodeFolder, token: str | None = None) -> str:
    """The configuration file, with comments."""
    chosen = {
        "validator_key": "validator.pem" if wanted.is_validator else None,
        "passphrase_file": wanted.passphrase_file,
        "checkpoint": None if wanted.checkpoint is None else CHECKPOINT_FILE,
        "announce": wanted.announce,
        "token": token,
        "tls_certificate": wanted.tls_certificate,
        "tls_key": wanted.tls_key,
        "keep_history_days": wanted.keep_history_days,
        "bases": wanted.bases or None,
        "private": wanted.is_private or None,
        "urls": [wanted.rpc_url, RpcSection(wanted.rpc_listen).local_url]
        if wanted.is_proxied
        else None,
    }
    if wanted.self_signed:
        chosen |= {"tls_certificate": CERTIFICATE_FILE, "tls_key": CERTIFICATE_KEY_FILE}
    lines = {
        name: f"# {name} = {_toml(_EXAMPLES[name])}"
        if value is None
        else f"{name} = {_toml(value)}"
        for name, value in chosen.items()
    }
    return _CONFIG.format(
        **lines,
        compute="[compute]" if wanted.bases else "# [compute]",
        store="# [store]" if wanted.keep_history_days is None else "[store]",
        listen=_toml(wanted.listen),
        peers=_toml(wanted.peers),
        rpc_listen=_toml(wanted.rpc_listen),
    )


def public_certificate(wanted: NodeFolder) -> str:
    """What members must trust to reach the new node. Raises as `read_public_pem`."""
    made = wanted.folder / CERTIFICATE_FILE if wanted.self_signed else None
    return read_public_pem(wanted.rpc_certificate or made) if wanted.rpc_url else ""


def _toml(value: object) -> str:
    """JSON's strings, lists and finite numbers are also valid TOML."""
    if isinstance(value, float):
        return repr(value)
    plain = str(value.absolute()) if isinstance(value, Path) else value
    return json.dumps(plain, ensure_ascii=False)


def _prepare_certificate(wanted: NodeFolder) -> None:
    """Check the certificate that the user has, or make one. Raises as `read_certificate`."""
    if wanted.self_signed:
        files = wanted.folder / CERTIFICATE_FILE, wanted.folder / CERTIFICATE_KEY_FILE
        write_certificate(wanted.self_signed, *files)
    elif wanted.tls_certificate is not None:
        read_certificate(wanted.tls_certificate, wanted.tls_key)
    elif wanted.tls_key is not None:
        raise Invalid("certificate_unusable", "--tls-key needs --tls-certificate")
