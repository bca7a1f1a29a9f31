"""The folder of a testnet: the paths of its files, and the plan, which lists its processes.

    .testnet/
      testnet.json          the plan, with all ports; written once
      genesis.json
      state.json            the running processes; the supervisor updates it
      supervisor.lock       locked while the supervisor runs
      keys/NAME.pem         treasury, alice, bob
      nodes/NAME/           config.toml, validator.pem, peer.pem, owner.pem, data/; node-0: jobs.pem
      workers/NAME/         key.pem, site.json; data.npz, or data.parquet with a table
      bitcoin/              snapshots for the oracle, with `--bitcoin`
      examiners/NAME/       key.pem, data.npz, test-rows/
      digits/               test.shard and base.model of the demo's task
      ray/token             cluster token
      logs/NAME.log
      home/                 AIOS_HOME of its processes
      migrated/             after `aios db migrate`: archive/, models/ and report.json

Sockets and Ray's files are in another folder with a short path, under the system's temporary
folder: the path of a Unix socket may have at most 107 bytes.
"""

import json
import os
import shlex
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json, read_toml
from p2p_aios.errors import Corrupt, Invalid, Unavailable
from p2p_aios.store.formats import is_old_genesis
from p2p_aios.types.pretrained import AllowedBases
from p2p_aios.units import Hash

DEFAULT_ROOT: Final = Path(".testnet")
WALLETS: Final = ("treasury", "alice", "bob")
"""Accounts with a balance, for users and the demo."""
PLAN_BYTES_MAX: Final = 1 << 20
SHORT_TEMPORARY: Final = Path("/tmp")
EXAMINERS: Final = ("examiner-0", "examiner-1", "examiner-2")
"""Accounts that own test rows, and never train."""
EXAMINING: Final = "examiners"
"""Name of the service that runs all of them."""
HOME: Final = "home"
"""Folder with the privacy budgets of the workers. They belong to the data, and outlast a chain."""
MIGRATED: Final = "migrated"
"""Folder with what `aios db migrate` has kept of an earlier chain. AIOS never removes it."""
SITE_FILE: Final = "site.json"
"""The configuration of a worker, in its folder."""
RAY_HEAD: Final = "ray-head"
"""Name of the service that runs the Ray head."""


@dataclass(frozen=True, slots=True)
class NodePlan:
    name: str
    p2p_port: int
    rpc_port: int

    @property
    def url(self) -> str:
        """URL of the node's RPC."""
        return f"http://127.0.0.1:{self.rpc_port}"


@dataclass(frozen=True, slots=True)
class WorkerPlan:
    name: str
    ray_ip: str
    """Loopback address of its raylet. Each raylet on a machine needs its own."""
    home: str
    """Name of the node whose gateway the worker uses."""
    is_hostile: bool = False
    """Whether it sends its updates backwards. See `p2p_aios.cli.attack.hostile_worker`."""


@dataclass(frozen=True, slots=True)
class RayPlan:
    ip: str
    port: int

    @property
    def address(self) -> str:
        return f"{self.ip}:{self.port}"


@dataclass(frozen=True, slots=True)
class Plan:
    """What a testnet consists of. It never changes after the folder is created."""

    id: str
    """16 hex digits. Every process of the testnet has them in its environment."""
    preset: str
    nodes: tuple[NodePlan, ...]
    workers: tuple[WorkerPlan, ...]
    ray: RayPlan | None
    bitcoin: str = ""
    """Data folder of Bitcoin Core that its oracle follows. Empty: it has no oracle."""
    modules: tuple[str, ...] = ()
    """Import paths of PyTorch modules that its nodes and workers may run."""
    worker_options: tuple[tuple[str, ...], ...] = ()
    """Only up to 0.13.0: see `testnet.ensemble.old_workers`."""
    search_path: tuple[str, ...] = ()
    """PYTHONPATH of its processes, if `modules` are not installed."""
    has_examiners: bool = True
    """False for a migrated testnet, whose genesis has no accounts for them."""
    submitters: tuple[str, ...] = ()
    """Of a migrated testnet: accounts for which its workers have trained, and go on training."""
    bases: tuple[str, ...] = ()
    """Pretrained models that its nodes and workers accept."""
    batches: tuple[str, ...] | None = None
    """Pretrained models whose batch jobs its workers run and its nodes audit. None: its workers
    run no batches, also not of other models."""
    has_tables: bool = False
    """Whether its workers have data of the user instead of digits."""
    studies: tuple[str, ...] = ()
    """Kinds of study whose code is loaded once for all its workers."""
    brought_mib: int = 0
    """The largest brought model that its workers run and its nodes audit."""

    @property
    def allowed_batches(self) -> AllowedBases:
        """The models of its batch workers."""
        return AllowedBases(self.batches or (), brought_mib=self.brought_mib)

    @property
    def has_digits(self) -> bool:
        """Whether it has the data of the demo's task, and examiners."""
        return self.ray is not None and not self.has_tables and self.has_examiners

    def home_of(self, worker: WorkerPlan) -> NodePlan:
        return next(node for node in self.nodes if node.name == worker.home)

    def service_names(self) -> tuple[str, ...]:
        """Names of all supervised processes, in the order in which they start."""
        others = [RAY_HEAD] if self.ray else []
        if self.has_digits:
            others.append(EXAMINING)
        return (*(n.name for n in self.nodes), *others, *(w.name for w in self.workers))

    def ports(self) -> dict[str, int]:
        """All ports that the testnet listens on, each with its purpose."""
        ports = {f"{node.name} p2p": node.p2p_port for node in self.nodes}
        ports |= {f"{node.name} rpc": node.rpc_port for node in self.nodes}
        return ports | ({"ray head": self.ray.port} if self.ray else {})


@dataclass(frozen=True, slots=True)
class Layout:
    """Paths of the files of one testnet."""

    root: Path

    @property
    def plan_file(self) -> Path:
        return self.root / "testnet.json"

    @property
    def genesis_file(self) -> Path:
        return self.root / "genesis.json"

    @property
    def state_file(self) -> Path:
        return self.root / "state.json"

    @property
    def lock_file(self) -> Path:
        return self.root / "supervisor.lock"

    @property
    def owner_file(self) -> Path:
        """Only in a temporary folder: the process that has made it, and that will remove it."""
        return self.root / ".owner"

    @property
    def home(self) -> Path:
        return self.root / HOME

    @property
    def digits(self) -> Path:
        return self.root / "digits"

    @property
    def test_shard(self) -> Path:
        """Public test rows, on which every validator scores a model."""
        return self.digits / "test.shard"

    @property
    def base_model(self) -> Path:
        """The model's parameters before the first round."""
        return self.digits / "base.model"

    @property
    def bitcoin(self) -> Path:
        """Snapshots of the bitcoin chain that the oracle follows."""
        return self.root / "bitcoin"

    @property
    def ray_token(self) -> Path:
        return self.root / "ray" / "token"

    @property
    def logs(self) -> Path:
        return self.root / "logs"

    def wallet(self, name: str) -> Path:
        return self.root / "keys" / f"{name}.pem"

    def node(self, name: str) -> Path:
        return self.root / "nodes" / name

    def worker(self, name: str) -> Path:
        return self.root / "workers" / name

    def worker_table(self, name: str) -> Path:
        """Its table, or else the rows that were made for it."""
        table = self.worker(name) / "data.parquet"
        return table if table.exists() else table.with_suffix(".npz")

    def examiner(self, name: str) -> Path:
        return self.root / "examiners" / name

    def log(self, name: str) -> Path:
        return self.logs / f"{name}.log"

    def hold(self, name: str) -> Path:
        """While this file exists, a service that has ended is not started again."""
        return self.logs / f"{name}.hold"


def layout_at(root: Path) -> Layout:
    return Layout(root.resolve())


def runtime_folder(plan: Plan) -> Path:
    """Folder for temporary files with short paths. It is removed when the testnet stops."""
    return SHORT_TEMPORARY / f"aios-{plan.id}"


def invite(plan: Plan) -> str:
    """Where people can look at the network."""
    return f"open {page_of(plan)} in a browser to see the network"


def page_of(plan: Plan) -> str:
    """Address of the explorer that the first node serves."""
    return f"{plan.nodes[0].url}/"


def variables(layout: Layout, plan: Plan) -> dict[str, str]:
    """Environment variables for `aios`: this testnet's first node with its token and certificate,
    alice's wallet, and the options that `aios worker join` needs."""
    found = {"AIOS_RPC": plan.nodes[0].url, "AIOS_KEY": str(layout.wallet("alice"))}
    if (token := read_token(layout, plan)) is not None:
        found["AIOS_TOKEN"] = token
    if (certificate := _read_rpc_setting(layout, plan, "tls_certificate")) is not None:
        found["AIOS_CA_FILE"] = str(layout.node(plan.nodes[0].name) / certificate)
    if plan.ray is not None:
        found["AIOS_RAY_ADDRESS"] = plan.ray.address
        found["AIOS_RAY_TOKEN_FILE"] = str(layout.ray_token)
    return found


def read_token(layout: Layout, plan: Plan) -> str | None:
    """`rpc.token` of the first node. None if it has none, or if this user cannot read it."""
    return _read_rpc_setting(layout, plan, "token")


def _read_rpc_setting(layout: Layout, plan: Plan, key: str) -> str | None:
    try:
        config = read_toml(layout.node(plan.nodes[0].name) / "config.toml", PLAN_BYTES_MAX)
    except FileMissing, FileUnreadable, FileMalformed:
        return None
    match config:
        case {"rpc": dict(section)} if isinstance(section.get(key), str):
            return str(section[key])
    return None


def write_plan(layout: Layout, plan: Plan) -> None:
    write_json(layout.plan_file, asdict(plan))


def read_plan(layout: Layout) -> Plan:
    """Raises Invalid(`migration_due`), and as `read_any_plan`."""
    plan = read_any_plan(layout)
    if is_old_genesis(layout.genesis_file):
        root = shlex.quote(str(layout.root))
        raise Invalid(
            "migration_due",
            f"this testnet is from an earlier version of AIOS; stop it if it runs, and carry it "
            f"over with `mv -T {root} {root}-old && aios db migrate {root}-old {root}`",
        )
    return plan


def read_any_plan(layout: Layout) -> Plan:
    """Also that of a testnet which this program cannot run.

    Raises Invalid(`testnet_missing`), Corrupt(`testnet_plan_corrupt`).
    """
    try:
        value = read_json(layout.plan_file, PLAN_BYTES_MAX)
    except FileMissing:
        raise Invalid(
            "testnet_missing",
            f"{layout.root} has no testnet; create one with `aios testnet up`, or use --dir",
        ) from None
    except (FileUnreadable, FileMalformed) as error:
        raise _corrupt(layout, error) from None
    try:
        return _plan_of(value)
    except (KeyError, TypeError, AttributeError) as error:
        raise _corrupt(layout, error) from None


def _plan_of(value: dict[str, Any]) -> Plan:
    return Plan(
        id=str(value["id"]),
        preset=str(value["preset"]),
        nodes=tuple(NodePlan(**node) for node in value["nodes"]),
        workers=tuple(WorkerPlan(**worker) for worker in value["workers"]),
        ray=RayPlan(**value["ray"]) if value["ray"] else None,
        bitcoin=str(value.get("bitcoin", "")),
        modules=tuple(map(str, value.get("modules", ()))),
        worker_options=tuple(map(tuple, value.get("worker_options", ()))),
        search_path=tuple(map(str, value.get("search_path", ()))),
        has_examiners=bool(value.get("has_examiners", True)),
        submitters=tuple(map(str, value.get("submitters", ()))),
        bases=tuple(map(str, value.get("bases", ()))),
        batches=None if value.get("batches") is None else tuple(map(str, value["batches"])),
        has_tables=bool(value.get("has_tables") or value.get("worker_options")),
        studies=tuple(map(str, value.get("studies", ()))),
        brought_mib=int(value.get("brought_mib", 0)),
    )


def _corrupt(layout: Layout, error: Exception) -> Corrupt:
    return Corrupt(
        "testnet_plan_corrupt",
        f"{layout.plan_file} is damaged ({error}); restore it from a copy, or create another "
        "testnet with --dir",
    )


def write_json(path: Path, value: Any) -> None:
    """Write `value` to `path` atomically: a reader sees the old or the new text, never a part."""
    write_text(path, json.dumps(value, indent=1) + "\n")


def write_text(path: Path, text: str, mode: int = 0o644) -> None:
    """Write `text` to `path` atomically."""
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_name(f".{path.name}.{os.getpid()}")
    with open(os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "w") as file:
        file.write(text)
    os.replace(partial, path)


def chain_id_of(layout: Layout) -> Hash:
    """Raises Corrupt(`testnet_genesis_corrupt`)."""
    from p2p_aios.node.identity import load_genesis
    from p2p_aios.types.genesis import chain_id

    try:
        return chain_id(load_genesis(layout.genesis_file))
    except (Invalid, Unavailable) as error:
        raise Corrupt(
            "testnet_genesis_corrupt",
            f"{error.message}; restore it from a copy, or create another testnet with --dir",
        ) from None
