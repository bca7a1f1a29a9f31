"""The configuration of a node, in TOML.

It contains only settings that may differ between the nodes of a chain. Those that must be the same
are in the genesis (`params`).

    [node]
    genesis = "genesis.json"
    data = "data"
    validator_key = "validator.pem"     # leave out for an observer
    peer_key = "peer.pem"

    [network]
    listen = "/ip4/127.0.0.1/tcp/9645"
    peers = ["/ip4/127.0.0.1/tcp/9646/p2p/16Uiu2HAm…"]

    [rpc]
    listen = "127.0.0.1:8645"
    history = true                      # keep an index of the accounts' transactions and payments

    [rpc.limits]                        # all of them: p2p_aios.rpc.config
    calls_per_s = 200

    [compute]
    ray_address = "127.0.0.2:6379"      # leave these three out for a node without a Ray cluster
    ray_token_file = "ray.token"
    node_ip = "127.0.0.2"
    modules = ["nets.small:Net"]        # PyTorch modules that may run here, to score their models
    bases = ["HuggingFaceTB/*"]         # pretrained models on which it scores: names or folders
    base_parameters_max = 200000000     # largest model of a whole owner
    brought_mib = 1024                  # largest model that may come with a job; by default none

    [jobs]                              # to pay for `job.run`; it needs rpc.token
    key = "jobs.pem"
    limit = "100"                       # AIOS, for all jobs together

    [bitcoin]                           # for a validator that reports dormant bitcoin
    blocks = "~/.bitcoin/blocks"        # or: core = "http://127.0.0.1:8332"
    snapshots = "/data/utxo"            # here, the node looks for utxo-HEIGHT.dat

    [provider]                          # to store files for others, and be paid for it
    room_gib = 50
    owner = "aios1…"                    # account that is paid

    [store]
    keep_blocks = 7200                  # keep the states of the last blocks; 0: all (archive node)
    keep_models_days = 365              # after the end of their task; or "forever"
    keep_rounds_days = 30               # the same for all that is needed to verify the rounds

    [log]
    level = "INFO"
    format = "text"                     # or "json": one object on each line

Paths are relative to the file. Unknown keys are errors.
"""

import math
import re
import types
import typing
from dataclasses import MISSING, dataclass, field, fields, replace
from importlib.util import find_spec
from pathlib import Path
from typing import Annotated, Any, Final, NewType

from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.url import check_token, format_url, parse_url
from p2p_aios.crypto.keys import parse_address
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_toml, shown_name
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.rpc.config import URLS_MAX, RpcLimits
from p2p_aios.system.addresses import resolve_host
from p2p_aios.system.paths import expand_home, with_folders
from p2p_aios.types.batch_api import API_KEYS_MAX, KEY_NAME_BYTES_MAX
from p2p_aios.types.brought import BroughtMib
from p2p_aios.types.node_jobs import DISK_MIB, FILE_MIB
from p2p_aios.types.pretrained import OWNER_PARAMETERS, AllowedBases
from p2p_aios.types.rounds import ROUND_QUOTA_BYTES
from p2p_aios.types.storage import PRICED_LEAVES
from p2p_aios.units import Address, Amount, parse_amount

CONFIG_BYTES_MAX: Final = 1 << 20
KEEP_BLOCKS_MIN: Final = 64
"""A block can be executed on a state that is this many blocks old, and needs its trie."""
LOG_LEVELS: Final = ("DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL")
LOG_FORMATS: Final = ("text", "json")
PORT_MAX: Final = 65_535
DAYS_MAX: Final = 36_500

Days = NewType("Days", float)
"""In the file, a positive number or "forever", which is read as infinity."""


@dataclass(frozen=True, slots=True)
class NodeSection:
    genesis: Path
    """Genesis in JSON; its hash is the chain id."""
    data: Path
    """Folder for chain, journal, blobs and history. The node creates it if it does not exist."""
    peer_key: Path
    """Keystore with the node's key for the peer-to-peer network."""
    validator_key: Path | None = None
    """Keystore with the key that signs votes and attestations."""
    passphrase_file: Path | None = None
    """The first line is the passphrase of the keystores. Leave it out if they are not encrypted."""
    checkpoint: Path | None = None
    """File of `aios node checkpoint`. With it, a new node begins with a snapshot of the state."""


@dataclass(frozen=True, slots=True)
class NetworkSection:
    listen: str
    """Multiaddr on which the node accepts connections."""
    peers: tuple[str, ...] = ()
    """Multiaddrs of peers. The node connects to them, and connects again after an interruption."""
    announce: str | None = None
    """Multiaddr under which others reach the node, if this is not `listen`."""
    discover: bool = True
    """Whether the node exchanges addresses. If not, it tells its own to nobody, and connects only
    to `peers` and to the members of its committee."""
    private: bool = False
    """For a new node of a network that became private after its genesis. The node then serves no
    stranger while it replays the blocks from before."""


@dataclass(frozen=True, slots=True)
class RpcSection:
    listen: str = "127.0.0.1:8645"
    """host:port of JSON-RPC and WebSocket. With port 0, the system chooses a free port."""
    token: Annotated[str, Size(16, 256)] | None = field(default=None, repr=False)
    """Bearer token. Methods that change something require it."""
    history: bool = True
    """Whether the node keeps an index of accounts, for `account.history`. What it costs is in
    docs/reference/benchmarks.md. The node makes it from the chain, so this can always change."""
    limits: RpcLimits = field(default_factory=RpcLimits)
    tls_certificate: Path | None = None
    """PEM file with the certificate and its chain. Needed if other machines can connect."""
    tls_key: Path | None = None
    """PEM file with the key of the certificate, unless that file contains it."""
    urls: tuple[str, ...] = ()
    """All URLs under which clients sign in. Needed behind a proxy or a forwarded port."""
    niceness: Annotated[int, Range(0, 19)] = 10
    """Lower priority than the node, because votes are more important. With 10, and all cores busy,
    the node gets ten times as much processor time as its RPC."""
    trusts_loopback: bool = False
    """Whether programs on this machine need the token only to spend the node's wallet. Not for a
    node behind a proxy. A private network ignores it."""

    @property
    def address(self) -> tuple[str, int]:
        """Host and port of `listen`. Raises Invalid(`config_malformed`)."""
        host, _, port = self.listen.rpartition(":")
        if not host or not port.isdecimal() or int(port) > PORT_MAX:
            raise Invalid(
                "config_malformed",
                f"rpc.listen is {self.listen!r}; it must be host:port, as in 127.0.0.1:8645",
            )
        return host.removeprefix("[").removesuffix("]"), int(port)

    @property
    def local_url(self) -> str:
        """Where programs on its own machine reach it. They need no TLS."""
        host, port = self.address
        loopback = {"0.0.0.0": "127.0.0.1", "::": "::1", "localhost": "localhost"}
        return format_url(loopback.get(host) or resolve_host(host), port)


@dataclass(frozen=True, slots=True)
class ComputeSection:
    ray_address: str | None = None
    """host:port of the operator's Ray head. None: a validator judges in a child process."""
    ray_token_file: Path | None = None
    """File with the token of the Ray cluster. Whoever has it can run code on the whole cluster."""
    node_ip: str | None = None
    """Address of this machine in the Ray cluster."""
    modules: tuple[str, ...] = ()
    """Import paths of PyTorch modules. Their code runs on this machine when tasks use them."""
    bases: tuple[str, ...] = ()
    """Pretrained models on which this validator scores rounds: see `AllowedBases`."""
    base_parameters_max: Annotated[int, Range(0, 2**48)] = OWNER_PARAMETERS
    brought_mib: BroughtMib = 0
    """The largest ONNX model or Hugging Face folder of a stranger that it audits. 0: none."""

    @property
    def ray(self) -> tuple[str, ...]:
        """Head, own address and token file. Empty without Ray.

        Raises Invalid(`config_missing_key`) if only some of them are given.
        """
        token = None if self.ray_token_file is None else str(self.ray_token_file.absolute())
        keys = {"ray_address": self.ray_address, "node_ip": self.node_ip, "ray_token_file": token}
        missing = [name for name, value in keys.items() if value is None]
        if 0 < len(missing) < len(keys):
            raise Invalid("config_missing_key", f"compute.{missing[0]} is missing")
        return tuple(value for value in keys.values() if value is not None)


@dataclass(frozen=True, slots=True)
class ApiKeySection:
    """A key for OpenAI's Batch API."""

    name: Annotated[str, Size(1, KEY_NAME_BYTES_MAX)]
    key: Annotated[str, Size(16, 256)] = field(repr=False)
    limit: str
    """AIOS that all batches of this name may ever cost, with their fees."""


@dataclass(frozen=True, slots=True)
class JobsSection:
    """The wallet with which the node pays for `job.run`."""

    key: Path
    """Keystore of the wallet. Only the job service opens it."""
    limit: str
    """AIOS that all jobs together may ever cost, with their fees."""
    models: tuple[str, ...] | None = None
    """What callers may name besides the models of the chain. By default `compute.bases`."""
    api_keys: tuple[ApiKeySection, ...] = ()
    """Without any, the Batch API is off."""
    file_mib: Annotated[int, Range(1, 1 << 20)] = FILE_MIB
    """The largest input of a job, also when it is unpacked."""
    disk_mib: Annotated[int, Range(1, 1 << 30)] = DISK_MIB
    """What uploads, jobs and their results may keep on the disk together."""
    confidential: bool = True
    """Whether a batch or a training is confidential if its call does not say."""


@dataclass(frozen=True, slots=True)
class BitcoinSection:
    """Where a validator finds bitcoin, to report how much of it is dormant."""

    snapshots: Path
    """Folder with the snapshots of Bitcoin Core: `utxo-HEIGHT.dat`."""
    blocks: Path | None = None
    """Folder `blocks` of Bitcoin Core."""
    core: str | None = None
    """URL of a running Bitcoin Core. It is needed if `blocks` is not given."""
    cookie: Path | None = None
    """File `.cookie` of this Bitcoin Core. With it, the node lets Core write missing snapshots."""
    network: str | None = None
    """Such as `main` or `regtest`. With it, the node reports nothing from other bitcoin data."""


@dataclass(frozen=True, slots=True)
class ProviderSection:
    """What the node offers as a storage provider. The key of the validator pays the bond."""

    room_gib: Annotated[int, Range(1, 1 << 20)]
    owner: str
    """Address of the account that is paid, and that gets the bond back."""
    price: str = "0.00002"
    """Lowest price in AIOS for one GiB in one epoch."""
    node: Annotated[str, Size(0, 160)] = ""
    """Multiaddress, with /p2p/, under which everybody can reach the node. By default, it follows
    from `network.listen`, if this names an address."""

    @property
    def offer(self) -> tuple[Address, int, Amount]:
        """Owner, leaves and price. Raises Invalid: `address_malformed`, `amount_malformed`."""
        return parse_address(self.owner), self.room_gib * PRICED_LEAVES, parse_amount(self.price)


@dataclass(frozen=True, slots=True)
class StoreSection:
    keep_blocks: int = 7200
    """Number of recent blocks whose states are kept, at least KEEP_BLOCKS_MIN. 0: all (archive)."""
    keep_history_days: Days | None = None
    """For how long blocks and their receipts are kept. By default, for ever."""
    blob_quota_bytes: int = 8 << 30
    """Largest total size of the stored blobs."""
    keep_models_days: Days | None = None
    """For how long the models of a task are kept after its end. The default depends on the network:
    see `node.archivist`."""
    keep_rounds_days: Days | None = None
    """The same for the blobs with which its rounds can be calculated again."""
    round_quota_bytes: int = ROUND_QUOTA_BYTES
    """Largest total size of what the sites of studies upload for their rounds."""


@dataclass(frozen=True, slots=True)
class LogSection:
    level: str = "INFO"
    """One of LOG_LEVELS."""
    format: str = "text"
    """One of LOG_FORMATS. `json` writes one object on each line."""


@dataclass(frozen=True, slots=True)
class NodeConfig:
    node: NodeSection
    network: NetworkSection
    rpc: RpcSection = field(default_factory=RpcSection)
    compute: ComputeSection | None = None
    bitcoin: BitcoinSection | None = None
    provider: ProviderSection | None = None
    store: StoreSection = field(default_factory=StoreSection)
    log: LogSection = field(default_factory=LogSection)
    jobs: JobsSection | None = None

    @property
    def allowed_modules(self) -> tuple[str, ...]:
        """`compute.modules`, if there is such a section."""
        return self.compute.modules if self.compute else ()

    @property
    def allowed_bases(self) -> AllowedBases:
        compute = self.compute or ComputeSection()
        return AllowedBases(compute.bases, compute.base_parameters_max, compute.brought_mib)

    @property
    def job_models(self) -> AllowedBases:
        if self.jobs is None or self.jobs.models is None:
            return self.allowed_bases
        return replace(self.allowed_bases, names=self.jobs.models)

    def missing_packages(self) -> list[str]:
        """The packages that the allowed modules need, and this Python lacks. It imports none."""
        needed = [re.split("[.:]", path)[0] for path in self.allowed_modules]
        names = dict.fromkeys(["torch", *needed] if needed else [])
        return [name for name in names if not name.isidentifier() or find_spec(name) is None]


def load_config(path: Path) -> NodeConfig:
    """Read and check a configuration file.

    Raises Invalid: `config_missing`, `config_malformed`, `unknown_config_key`,
    `config_missing_key`, `config_out_of_range`, `token_malformed`, `address_malformed`,
    `amount_malformed`, `bases_malformed`; Unavailable(`config_unreadable`).
    """
    try:
        document = read_toml(path, CONFIG_BYTES_MAX)
    except FileMissing as fault:
        raise Invalid("config_missing", f"{fault}; `aios node init` writes one") from None
    except FileUnreadable as fault:
        raise Unavailable("config_unreadable", str(fault)) from None
    except FileMalformed as fault:
        raise Invalid("config_malformed", f"{path}: {fault}") from None
    if isinstance(rpc := document.get("rpc"), dict):
        rpc.pop("default_schema", None)  # Stored files up to 0.15.0 may have it. It has no effect.
    config = _section(NodeConfig, document, path.parent.resolve(), "")
    _check_values(config)
    if config.jobs is not None and config.jobs.models:
        models = with_folders(config.jobs.models, path.parent.resolve())
        config = replace(config, jobs=replace(config.jobs, models=models))
    if config.compute is None:
        return config
    bases = with_folders(config.compute.bases, path.parent.resolve())
    return replace(config, compute=replace(config.compute, bases=bases))


def _check_values(config: NodeConfig) -> None:
    """Raises Invalid: `config_malformed`, `config_out_of_range`, `token_malformed`,
    `address_malformed`, `amount_malformed`."""
    place = "rpc.token"
    _ = config.rpc.address
    if len(config.rpc.urls) > URLS_MAX or any(len(parse_url(u)) > 1000 for u in config.rpc.urls):
        raise Invalid("config_out_of_range", f"rpc.urls has at most {URLS_MAX} short URLs")
    if config.rpc.token is not None and check_token(config.rpc.token, place) != config.rpc.token:
        raise Invalid("token_malformed", f"{place} must not begin or end with white space")
    if config.bitcoin is not None and not (config.bitcoin.blocks or config.bitcoin.core):
        raise Invalid("config_missing_key", "bitcoin.blocks or bitcoin.core is missing")
    if config.compute is not None:
        _ = config.compute.ray
        config.allowed_bases.check()
    if config.provider is not None:
        _ = config.provider.offer
    if config.jobs is not None:
        _check_jobs(config, config.jobs)
    keep = config.store.keep_blocks
    if keep == 0 and config.store.keep_history_days not in (None, float("inf")):
        raise Invalid(
            "config_out_of_range",
            "store.keep_blocks = 0 keeps all states with their blocks; remove it, or remove "
            "store.keep_history_days",
        )
    if keep != 0 and keep < KEEP_BLOCKS_MIN:
        raise Invalid(
            "config_out_of_range",
            f"store.keep_blocks is {keep}; it must be 0 (all) or at least {KEEP_BLOCKS_MIN}",
        )
    for name in ("blob_quota_bytes", "round_quota_bytes"):
        if (quota := getattr(config.store, name)) <= 0:
            raise Invalid("config_out_of_range", f"store.{name} is {quota}; it must be positive")
    if config.log.level not in LOG_LEVELS:
        raise Invalid(
            "config_out_of_range",
            f"log.level is {config.log.level!r}; it must be one of {', '.join(LOG_LEVELS)}",
        )
    if config.log.format not in LOG_FORMATS:
        raise Invalid(
            "config_out_of_range",
            f"log.format is {config.log.format!r}; it must be one of {', '.join(LOG_FORMATS)}",
        )


def _check_jobs(config: NodeConfig, jobs: JobsSection) -> None:
    if config.rpc.token is None:
        raise Invalid("config_missing_key", "rpc.token is missing; it guards the wallet of [jobs]")
    if jobs.key in (config.node.validator_key, config.node.peer_key):
        raise Invalid("config_malformed", "jobs.key must be a key of its own: see `aios key new`")
    parse_amount(jobs.limit)
    config.job_models.check()
    _check_api_keys(jobs.api_keys, config.rpc.token)


def _check_api_keys(keys: tuple[ApiKeySection, ...], token: str) -> None:
    if len(keys) > API_KEYS_MAX:
        raise Invalid("config_out_of_range", f"jobs.api_keys has at most {API_KEYS_MAX} keys")
    names, secrets = {entry.name for entry in keys}, {entry.key for entry in keys} - {token}
    if min(len(names), len(secrets)) < len(keys):
        why = "each of jobs.api_keys needs its own name, and its own key, which is not rpc.token"
        raise Invalid("config_malformed", why)
    for entry in keys:
        if not re.fullmatch("[!-~]+", entry.key):
            raise Invalid("token_malformed", "a key of jobs.api_keys must be ASCII without blanks")
        parse_amount(entry.limit)


def _section[S](kind: type[S], table: Any, folder: Path, place: str) -> S:
    if not isinstance(table, dict):
        raise Invalid("config_malformed", f"{place.rstrip('.')} must be a table")
    hints = typing.get_type_hints(kind, include_extras=True)
    unknown = sorted(set(table) - set(hints))
    if unknown:
        raise Invalid(
            "unknown_config_key",
            f"unknown {place}{shown_name(unknown[0])}; known here: {', '.join(sorted(hints))}",
        )
    required = {f.name for f in fields(kind) if _is_required(f)}  # type: ignore[arg-type]
    missing = sorted(required - set(table))
    if missing:
        raise Invalid("config_missing_key", f"{place}{missing[0]} is missing")
    values = {
        name: _value(hints[name], value, folder, f"{place}{name}") for name, value in table.items()
    }
    return kind(**values)


def _is_required(entry: Any) -> bool:
    return entry.default is MISSING and entry.default_factory is MISSING


def _value(hint: Any, value: Any, folder: Path, place: str) -> Any:
    if typing.get_origin(hint) in (typing.Union, types.UnionType):
        hint = typing.get_args(hint)[0]  # an optional value
    kind, *bounds = typing.get_args(hint) if typing.get_origin(hint) is Annotated else (hint,)
    if kind == tuple[str, ...]:
        if not isinstance(value, list) or not all(isinstance(item, str) for item in value):
            raise Invalid("config_malformed", f"{place} must be a list of strings")
        return tuple(value)
    if kind == tuple[ApiKeySection, ...]:
        if not isinstance(value, list):
            raise Invalid("config_malformed", f"{place} must be a list of tables: [[{place}]]")
        return tuple(_section(ApiKeySection, table, folder, f"{place}.") for table in value)
    if kind is Days:
        return _days(value, place)
    if kind is Path and isinstance(value, str):
        return folder / Path(*expand_home([value]))
    if isinstance(kind, type) and hasattr(kind, "__dataclass_fields__"):
        return _section(kind, value, folder, f"{place}.")
    if type(value) is not kind:
        name = "str" if kind is Path else kind.__name__
        raise Invalid("config_malformed", f"{place} must be of type {name}")
    for bound in bounds:
        _check_bound(bound, value, place)
    return value


def _days(value: Any, place: str) -> float:
    if isinstance(value, str) and value.lower() in ("forever", "for ever"):
        return math.inf
    if type(value) not in (int, float):
        raise Invalid("config_malformed", f'{place} must be a number of days, or "forever"')
    if not 0 < value <= DAYS_MAX:
        raise Invalid(
            "config_out_of_range",
            f'{place} is {value}; it must be above 0 and at most {DAYS_MAX}, or "forever"',
        )
    return float(value)


def _check_bound(bound: Range | Size, value: Any, place: str) -> None:
    is_size = isinstance(bound, Size)
    number = len(value.encode()) if is_size else value
    if not bound.least <= number <= bound.most:
        # A string may be a secret, so show only its size.
        found = f"has {number} bytes" if is_size else f"is {number}"
        raise Invalid(
            "config_out_of_range", f"{place} {found}; allowed are {bound.least} to {bound.most}"
        )
