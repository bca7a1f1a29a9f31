"""Finds the nodes of an old folder, and carries their files over: keys, settings, data, blobs."""

import os
import secrets
import shutil
from collections.abc import Collection, Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import tomlkit

from compute.contributor.owner.api import PIN
from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.node.config import NodeConfig, load_config
from p2p_aios.storage.blob_files import path_of, scan_blobs
from p2p_aios.storage.blobs import BlobStore
from p2p_aios.storage.pins import KEEP
from p2p_aios.system.files import flush_path, sync_folder
from p2p_aios.system.refusal import reason
from p2p_aios.units import Address, Cid, Hash
from testnet.ensemble.state import is_supervised
from testnet.folder.creation import ROOM_GIB
from testnet.folder.layout import Layout, Plan, read_any_plan, write_plan
from testnet.migration.old_chain import OldState, ShowShare

CONFIG_NAMES: Final = ("node.toml", "config.toml")
GENESIS_FILE: Final = "genesis.json"
DATA_FOLDER: Final = "data"
SECRETS: Final = (
    ("node", "peer_key"),
    ("node", "validator_key"),
    ("node", "passphrase_file"),
    ("compute", "ray_token_file"),
)
"""Settings that name a file."""
QUOTA_BYTES: Final = 1 << 62
"""No blob is left behind for lack of room in the configuration."""


@dataclass(frozen=True, slots=True)
class OldNode:
    file: Path
    """Its configuration, relative to the old folder."""
    config: NodeConfig

    def new_blobs(self, new: Path) -> Path:
        return new / self.file.parent / DATA_FOLDER / "blobs"


@dataclass(frozen=True, slots=True)
class OldFolder:
    root: Path
    nodes: tuple[OldNode, ...]
    plan: Plan | None
    """None if it is the folder of one node."""


def find_nodes(old: Path) -> OldFolder:
    """old: a testnet, the folder of a node, or its configuration file.

    Raises Invalid(`migration_source_missing`), Unavailable(`testnet_running`), and as
    `load_config` and `read_any_plan`.
    """
    root, plan = (old.parent if old.is_file() else old).resolve(), None
    layout = Layout(root)
    if old.is_file() and old.name != layout.plan_file.name:
        files = [root / old.name]
    elif layout.plan_file.exists():
        if is_supervised(layout):
            raise Unavailable(
                "testnet_running", f"the testnet still runs; run `aios testnet down --dir {root}`"
            )
        plan = read_any_plan(layout)
        files = [layout.node(node.name) / "config.toml" for node in plan.nodes]
    else:
        files = [root / name for name in CONFIG_NAMES if (root / name).is_file()][:1]
    if not files:
        raise Invalid(
            "migration_source_missing",
            f"{old} has no testnet.json and no node.toml; name the folder of a testnet or of a "
            "node, or the configuration file of a node",
        )
    nodes = tuple(OldNode(file.relative_to(root), load_config(file)) for file in files)
    return OldFolder(root, nodes, plan)


@contextmanager
def open_draft(old: OldFolder, new: Path) -> Iterator[Path]:
    """An empty private folder. If the context ends without an error, it becomes `new`.

    Raises Invalid: `folder_exists`, `migration_target_inside`; Unavailable(`migration_failed`).
    """
    place = new.resolve()
    if place.exists():
        raise Invalid("folder_exists", f"{new} already exists; choose a new folder")
    for own in (old.root, *(node.config.node.data.resolve() for node in old.nodes)):
        if place.is_relative_to(own):
            raise Invalid(
                "migration_target_inside", f"{own} must stay as it is; choose a folder outside it"
            )
    draft = place.with_name(f".migrating.{secrets.token_hex(8)}")
    try:
        draft.mkdir(mode=0o700, parents=True)
        yield draft
        for path in (*draft.rglob("*"), draft):
            path.chmod(path.stat().st_mode & 0o700)
            (sync_folder if path.is_dir() else flush_path)(path)
        draft.rename(place)
        sync_folder(place.parent)
    except OSError as error:
        raise Unavailable(
            "migration_failed", f"cannot make {new}: {error.filename or new}: {reason(error)}"
        ) from None
    finally:
        shutil.rmtree(draft, ignore_errors=True)


def copy_files(old: OldFolder, draft: Path, state: OldState, new_chain: Hash) -> None:
    """Copy all that does not belong to the old chain. Contributors are bound to the new one."""
    layout = Layout(old.root)
    skipped = [old.root / GENESIS_FILE]
    skipped += [path for n in old.nodes for path in (n.config.node.genesis, n.config.node.data)]
    if old.plan is not None:
        skipped += [layout.state_file, layout.lock_file, layout.logs]
    for path in _files_below(old.root, {path.resolve() for path in (*skipped, draft)}):
        if path.suffix == ".committed":  # an update for a round of the old chain
            continue
        copy = draft / path.relative_to(old.root)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, copy)
        copy.chmod(path.stat().st_mode | 0o600)
        if path.name == PIN and path.read_bytes().strip() == state.chain_id.hex().encode():
            copy.write_text(f"{new_chain.hex()}\n")
    if old.plan is not None:
        orders = (*state.tables["tasks"], *state.tables["jobs"])
        submitters = tuple(dict.fromkeys(order["submitter"] for order in orders))
        plan = replace(old.plan, has_examiners=False, submitters=submitters)
        # Processes are found by the id, and those of the old testnet are not ours.
        write_plan(Layout(draft), replace(plan, id=secrets.token_hex(8)))


def _files_below(folder: Path, skipped: Collection[Path]) -> Iterator[Path]:
    """Links are followed: through a copied link, the new node could write into the old folder."""
    for path in sorted(folder.iterdir()):
        if path.is_dir() and path.resolve() not in skipped:
            yield from _files_below(path, {*skipped, folder.resolve()})
        elif path.is_file() and path.resolve() not in skipped:
            yield path


def write_config(old: OldFolder, node: OldNode, draft: Path, owner: Address | None) -> list[Path]:
    """Let the copied configuration name the new folder. Returns the files that it needs elsewhere.

    owner: the account that is paid if the node offers storage, as the nodes of a testnet do.
    """
    before = (old.root / node.file).parent
    document: Any = tomlkit.parse((old.root / node.file).read_text("utf-8-sig"))
    document["node"]["genesis"] = os.path.relpath(old.root / GENESIS_FILE, before)
    document["node"]["data"] = DATA_FOLDER
    outside = []
    for section, key in SECRETS:
        if key in document.get(section, {}):
            path = Path(os.path.abspath(getattr(getattr(node.config, section), key)))
            is_copied = path.is_relative_to(old.root)
            is_copied = is_copied and (draft / path.relative_to(old.root)).exists()
            document[section][key] = os.path.relpath(path, before) if is_copied else str(path)
            outside += [] if is_copied else [path]
    if owner is not None:
        document["provider"] = {"room_gib": ROOM_GIB, "owner": format_address(owner)}
    (draft / node.file).write_text(tomlkit.dumps(document), "utf-8")
    return outside


def copy_blobs(
    nodes: Sequence[OldNode], draft: Path, show: ShowShare
) -> tuple[dict[Cid, Path], list[str]]:
    """Give each node its blobs for ever. Returns a new file for each, and the CIDs of lost ones."""
    copied: dict[Cid, Path] = {}
    damaged = set()
    for number, node in enumerate(nodes):
        source, target = node.config.node.data / "blobs", node.new_blobs(draft)
        cids = [cid for cid, _ in scan_blobs(source / "blobs")] if source.is_dir() else []
        with closing(BlobStore(target, QUOTA_BYTES)) as store:
            store.pin_all(cids, KEEP)
            for done, cid in enumerate(cids):
                show((number + done / len(cids)) / len(nodes))
                blob = path_of(source, cid).read_bytes()
                if matches(cid, blob):
                    copied[store.put(blob, expected=cid, is_copy=True)] = path_of(target, cid)
                else:
                    damaged.add(cid)
    return copied, sorted(map(format_cid, damaged - set(copied)))
