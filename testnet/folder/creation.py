"""Create the folder of a testnet: keys, genesis, node configurations, contributors' data.

A testnet is made in a draft, so nothing is deleted before all that may be refused has succeeded.
Its genesis comes into the folder first, and its plan last. So a folder that has a plan is complete.
"""

import secrets
import shutil
from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import tomlkit

from compute.contributor.offering import BATCH_OWNERS
from p2p_aios.codec import schema
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.crypto.keystore import generate_key, save_keystore
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.ledger.chapters import FIRST_EDITIONS
from p2p_aios.network.identity import address_of, peer_id_of
from p2p_aios.node.api import begin_new
from p2p_aios.node.genesis import (
    DORMANT_SAT,
    WORKING_BALANCE,
    ValidatorKeys,
    make_genesis,
    make_validator_keys,
    params_of,
    wallet_balance,
)
from p2p_aios.params import Params
from p2p_aios.types.brought import BROUGHT_MIB_MAX
from p2p_aios.types.pretrained import OWNERS_MAX, AllowedBases
from p2p_aios.units import Address, Amount
from testnet.bitcoin.years import blocks_of, write_years
from testnet.folder.digits import write_digits
from testnet.folder.governance import QUICK_PRESET, VOTING_S, quicken
from testnet.folder.layout import (
    EXAMINERS,
    HOME,
    MIGRATED,
    WALLETS,
    Layout,
    NodePlan,
    Plan,
    RayPlan,
    WorkerPlan,
    read_plan,
    write_json,
    write_plan,
    write_text,
)
from testnet.folder.ports import choose_ports
from testnet.folder.sites import site_of, write_site

NODES_MAX: Final = 64
"""As many as a committee has seats. One machine can run far fewer."""
WORKERS_MAX: Final = 128
"""Each has its own loopback address, all in the same /24 network."""
HEAD_HOST: Final = 2
"""Last part of the Ray head's loopback address. The workers have the next ones."""
ROOM_GIB: Final = 4
"""What each node offers as a storage provider."""
HISTORY_DAYS: Final = 1
"""For how long each node keeps blocks. So an idle testnet of four nodes stays below 2 GB."""
JOBS_LIMIT: Final = "100000"
"""AIOS that the first node may spend on `job.run`."""
OWN_ENTRIES: Final = (
    "testnet.json", "state.json", "supervisor.lock",
    "keys", "nodes", "workers", "examiners", "digits", "bitcoin", "ray", "logs", "genesis.json",
)  # fmt: skip
"""What a testnet stores in its folder, in the order of removal. AIOS removes nothing else there."""
NETWORK_PREFIX: Final = "testnet-"
GENESIS_BYTES_MAX: Final = 16 << 20


@dataclass(frozen=True, slots=True)
class Wish:
    """What to create: the options of `aios testnet up`."""

    nodes: int = 4
    workers: int = 3
    preset: str = "fast"
    has_ray: bool = True
    """False: no Ray head. The nodes judge in child processes. There are workers only with
    `has_tables`, and they are standalone contributors."""
    dormant_sat: int = DORMANT_SAT
    funds: tuple[tuple[Address, Amount], ...] = ()
    """More accounts, and the balances that genesis gives them."""
    hostile: int = 0
    """Number of workers that try to spoil the model: the last ones."""
    modules: tuple[str, ...] = ()
    """Import paths of PyTorch modules that all nodes and workers may run."""
    bitcoin: str = ""
    """Absolute path of a data folder of Bitcoin Core. Its dormant bitcoin replaces `dormant_sat`,
    and the validators report it."""
    params: Params | None = None
    """They replace those of the preset."""
    has_tables: bool = False
    """As in `Plan`. The caller then writes the configuration of each worker: see `sites`."""
    studies: tuple[str, ...] = ()
    """As in `Plan`."""
    search_path: tuple[str, ...] = ()
    """As in `Plan`."""
    voting_s: float = VOTING_S
    """How long a vote of the DAO takes, with the preset `fast`."""
    bases: tuple[str, ...] = ()
    """As in `Plan`."""
    batches: tuple[str, ...] | None = None
    """As in `Plan`. A testnet for users has `usual_batches`."""


def usual_batches(bases: tuple[str, ...] = ()) -> tuple[str, ...]:
    """The models of the manual's examples, if a validator can accept them beside these bases."""
    names = tuple(dict.fromkeys((*bases, *BATCH_OWNERS)))
    return names if len(AllowedBases(names).owners) <= OWNERS_MAX else bases


def create(layout: Layout, wish: Wish, *, may_replace: bool = False) -> Plan:
    """Create a testnet in an empty folder. Returns its plan.

    may_replace: it takes the place of a testnet that is there, which must not run.

    Raises Invalid: `testnet_size`, `unknown_preset`, `testnet_exists`, `testnet_folder_foreign`,
    `bases_malformed`, and as `write_years`; Unavailable(`ports_exhausted`).
    """
    params = wish.params or params_of(wish.preset)
    _check_size(wish)
    AllowedBases((*wish.bases, *(wish.batches or ()))).check()
    if not layout.plan_file.exists():
        _check_unused(layout)
    elif not may_replace:
        raise Invalid("testnet_exists", f"{layout.root} already holds a testnet")
    layout.root.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(prefix=".draft-", dir=layout.root) as folder:
        draft = Layout(Path(folder))
        plan = _write_testnet(draft, wish, params)
        names = sorted((entry.name for entry in draft.root.iterdir()), key=OWN_ENTRIES.index)
        remove(layout)
        for name in reversed(names):
            (draft.root / name).rename(layout.root / name)
    return plan


def _write_testnet(layout: Layout, wish: Wish, params: Params) -> Plan:
    dormant_sat, chapters = wish.dormant_sat, FIRST_EDITIONS
    if wish.bitcoin:
        years = write_years(Path(wish.bitcoin), layout.bitcoin)
        dormant_sat, chapters = years.dormant_sat, years.chapters
    if wish.preset == QUICK_PRESET:
        chapters = tuple(quicken(edition, params, wish.voting_s) for edition in chapters)
    has_batches = any(it.chapter == "compute" and it.version >= 3 for it in chapters)
    plan = replace(_make_plan(wish), batches=wish.batches if has_batches else None)
    if plan.batches is not None:
        plan = replace(plan, brought_mib=BROUGHT_MIB_MAX)
    validators = {node.name: make_validator_keys() for node in plan.nodes}
    wallets = {name: generate_key() for name in WALLETS}
    workers = {layout.worker(worker.name): generate_key() for worker in plan.workers}
    if plan.has_digits:
        workers |= {layout.examiner(name): generate_key() for name in EXAMINERS}
    balances = {key.address: wallet_balance(name, dormant_sat) for name, key in wallets.items()} | {
        key.address: WORKING_BALANCE for key in workers.values()
    }
    payer = None if wish.batches is None else generate_key()
    if payer is not None:
        balances[payer.address] = wallet_balance("jobs", dormant_sat)
    balances |= dict(wish.funds)
    founders = tuple(validators.values())
    network = NETWORK_PREFIX + plan.id[:8]
    genesis = make_genesis(network, params, founders, balances, dormant_sat, chapters)
    write_json(layout.genesis_file, schema.to_json(genesis))
    for name, key in wallets.items():
        save_keystore(layout.wallet(name), key, None)
    for folder, key in workers.items():
        save_keystore(folder / "key.pem", key, None)
    for node in plan.nodes:
        _write_node(layout, plan, node, validators)
    if payer is not None:
        _offer_jobs(layout, plan, payer)
    if plan.ray is not None:
        write_text(layout.ray_token, secrets.token_hex(32), mode=0o600)
    if plan.has_digits:
        write_digits(layout, plan)
        for worker in plan.workers:
            write_site(layout, site_of(layout, plan, worker))
    write_plan(layout, plan)
    return plan


def remove(layout: Layout) -> None:
    """Delete a testnet that is not running, with its chain and its keys."""
    for name in OWN_ENTRIES:
        path = layout.root / name
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink(missing_ok=True)


def _make_plan(wish: Wish) -> Plan:
    ports = iter(choose_ports(2 * wish.nodes + 1))
    nodes = tuple(
        NodePlan(f"node-{number}", next(ports), next(ports)) for number in range(wish.nodes)
    )
    testnet_id = secrets.token_hex(8)
    plan = Plan(
        testnet_id, wish.preset, nodes, (), None, wish.bitcoin, wish.modules, bases=wish.bases
    )
    if not wish.has_ray and not wish.has_tables:
        return plan
    head = RayPlan(f"{_loopback_network()}.{HEAD_HOST}", next(ports))
    honest = wish.workers - wish.hostile
    workers = tuple(
        place_worker(nodes, head, f"worker-{number}", number, is_hostile=number >= honest)
        for number in range(wish.workers)
    )
    plan = replace(plan, search_path=wish.search_path)
    plan = replace(plan, has_tables=wish.has_tables, studies=wish.studies)
    return replace(plan, workers=workers, ray=head if wish.has_ray else None)


def place_worker(
    nodes: Sequence[NodePlan], head: RayPlan, name: str, number: int, *, is_hostile: bool
) -> WorkerPlan:
    """Give a worker its own loopback address, and a home. number: from 0, each only once."""
    network, _, host = head.ip.rpartition(".")
    address = f"{network}.{int(host) + 1 + number}"
    return WorkerPlan(name, address, nodes[number % len(nodes)].name, is_hostile)


def _loopback_network() -> str:
    """A random /24 network of 127.0.0.0/8. So testnets on one machine rarely share addresses."""
    return f"127.{1 + secrets.randbelow(254)}.{1 + secrets.randbelow(254)}"


def _check_size(wish: Wish) -> None:
    if not 1 <= wish.nodes <= NODES_MAX or not 0 <= wish.workers <= WORKERS_MAX:
        raise Invalid(
            "testnet_size", f"a testnet has 1..{NODES_MAX} nodes and 0..{WORKERS_MAX} workers"
        )
    if not 0 <= wish.hostile <= wish.workers:
        raise Invalid(
            "testnet_size", f"of {wish.workers} workers, {wish.hostile} cannot be hostile"
        )


def _check_unused(layout: Layout) -> None:
    """Refuse a folder with other files than an interrupted creation or removal leaves."""
    if not layout.root.exists():
        return
    # Without the genesis of a testnet, a folder such as `keys` is the user's.
    known = (HOME, MIGRATED, layout.lock_file.name, *(OWN_ENTRIES if _has_genesis(layout) else ()))
    names = (entry.name for entry in layout.root.iterdir())
    foreign = sorted(name for name in names if name not in known and not name.startswith("."))
    if foreign:
        raise Invalid(
            "testnet_folder_foreign",
            f"{layout.root} contains other files ({foreign[0]}); choose an empty folder with --dir",
        )


def _has_genesis(layout: Layout) -> bool:
    try:
        genesis = read_json(layout.genesis_file, GENESIS_BYTES_MAX)
    except FileMissing, FileUnreadable, FileMalformed:
        return False
    return isinstance(genesis, dict) and str(genesis.get("network")).startswith(NETWORK_PREFIX)


def _write_node(
    layout: Layout, plan: Plan, node: NodePlan, validators: dict[str, ValidatorKeys]
) -> None:
    folder = layout.node(node.name)
    keys = validators[node.name]
    save_keystore(folder / "owner.pem", keys.owner, None)
    save_keystore(folder / "validator.pem", keys.validator, None)
    save_keystore(folder / "peer.pem", keys.peer, None)
    begin_new(folder / "data", keys.validator.address)
    peers = [
        address_of(_listen(other), peer_id_of(validators[other.name].peer.secret))
        for other in plan.nodes
        if other != node
    ]
    config = _config(plan, node, peers)
    config["provider"] = {"room_gib": ROOM_GIB, "owner": format_address(keys.owner.address)}
    write_text(folder / "config.toml", tomlkit.dumps(config))


def _offer_jobs(layout: Layout, plan: Plan, payer: KeyPair) -> None:
    """Give the first node a wallet for `job.run`, and a token. Loopback needs it only for that."""
    file = layout.node(plan.nodes[0].name) / "config.toml"
    config = tomlkit.parse(file.read_text(encoding="utf-8")).unwrap()
    config["rpc"] |= {"token": secrets.token_hex(16), "trusts_loopback": True}
    config["jobs"] = {"key": "jobs.pem", "limit": JOBS_LIMIT}
    save_keystore(file.with_name("jobs.pem"), payer, None)
    write_text(file, tomlkit.dumps(config), mode=0o600)


def _config(plan: Plan, node: NodePlan, peers: list[str]) -> dict[str, Any]:
    config: dict[str, Any] = {
        "node": {
            "genesis": "../../genesis.json",
            "data": "data",
            "validator_key": "validator.pem",
            "peer_key": "peer.pem",
        },
        "network": {"listen": _listen(node), "peers": peers},
        "rpc": {"listen": f"127.0.0.1:{node.rpc_port}"},
        "store": {"keep_history_days": HISTORY_DAYS},
    }
    if plan.has_tables:
        # On a busy machine, the quick blocks of a training would leave its RPC no time.
        config["rpc"]["niceness"] = 0
    if plan.bitcoin:
        blocks = str(blocks_of(Path(plan.bitcoin)))
        config["bitcoin"] = {"blocks": blocks, "snapshots": "../../bitcoin"}
    if plan.ray is not None:
        config["compute"] = {
            "ray_address": plan.ray.address,
            "ray_token_file": "../../ray/token",
            "node_ip": plan.ray.ip,
        }
    if plan.modules:
        config.setdefault("compute", {})["modules"] = list(plan.modules)
    if bases := dict.fromkeys((*plan.bases, *(plan.batches or ()))):
        config.setdefault("compute", {})["bases"] = list(bases)
    if plan.brought_mib:
        config.setdefault("compute", {})["brought_mib"] = plan.brought_mib
    return config


def _listen(node: NodePlan) -> str:
    return f"/ip4/127.0.0.1/tcp/{node.p2p_port}"


@dataclass(frozen=True, slots=True)
class Asked:
    """The options that the user gave. None means: as the folder has it, or the default."""

    nodes: int | None = None
    workers: int | None = None
    preset: str | None = None
    has_ray: bool | None = None
    hostile: int | None = None
    bitcoin: str | None = None
    modules: tuple[str, ...] | None = None
    bases: tuple[str, ...] | None = None
    batches: tuple[str, ...] | None = None


def prepare(layout: Layout, asked: Asked, *, is_fresh: bool = False) -> Plan:
    """The plan of the folder's testnet. Creates the testnet if there is none, or if `is_fresh`.

    Raises the errors of `create`, and Invalid(`testnet_differs`) if the folder has a testnet of
    another size: the size is part of the chain's genesis.
    """
    named = {field.name: getattr(asked, field.name) for field in fields(asked)}
    named = {name: value for name, value in named.items() if value is not None}
    if is_fresh or not layout.plan_file.exists():
        named.setdefault("batches", usual_batches(asked.bases or ()))
        return create(layout, Wish(**named), may_replace=is_fresh)
    plan = read_plan(layout)
    found = {
        "nodes": len(plan.nodes),
        "workers": len(plan.workers),
        "preset": plan.preset,
        "has_ray": plan.ray is not None,
        "hostile": sum(worker.is_hostile for worker in plan.workers),
        "bitcoin": plan.bitcoin,
        "modules": plan.modules,
        "bases": plan.bases,
        "batches": plan.batches,
    }
    if {**found, **named} != found:
        batches = f"batches of {' and '.join(plan.batches or ['tables'])}"
        told = [] if asked.batches is None else ["no batches" if plan.batches is None else batches]
        modules = ", ".join((*plan.modules, *plan.bases, *told))
        raise Invalid(
            "testnet_differs",
            f"{layout.root} holds a testnet of {found['nodes']} nodes and {found['workers']} "
            f"workers ({found['hostile']} hostile), preset {plan.preset}"
            f"{'' if plan.ray else ', without Ray'}"
            f"{f', with the bitcoin of {plan.bitcoin}' if plan.bitcoin else ''}"
            f"{f', with {modules}' if modules else ''}; leave the "
            "options out to start it, replace it with --fresh (its chain is lost), or use --dir",
        )
    return plan
