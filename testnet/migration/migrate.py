"""All steps of a migration, and its report."""

import json
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.crypto.keys import format_address
from p2p_aios.errors import Invalid
from p2p_aios.node.identity import load_identity
from p2p_aios.store.lmdb import DATA_FILE
from p2p_aios.types.genesis import Genesis, chain_id
from p2p_aios.units import Address, Amount, Hash, format_amount
from testnet.folder.layout import MIGRATED, write_json
from testnet.migration import folders
from testnet.migration.folders import OldFolder, OldNode
from testnet.migration.genesis import NewStart, derive_genesis
from testnet.migration.models import write_models
from testnet.migration.old_chain import OldChain, OldState, ShowShare, open_old_chain
from testnet.migration.records import OldRecord

ARCHIVE: Final = Path(MIGRATED, "archive")
MODELS: Final = Path(MIGRATED, "models")
OWED_FILE: Final = Path(MIGRATED, "owed.csv")
REPORT_FILE: Final = Path(MIGRATED, "report.json")
ReportedName = Annotated[str, Size(1, 4096)]
ReportedNames = Annotated[tuple[ReportedName, ...], Size(0, 2**32)]


OpenProgress = Callable[[str], AbstractContextManager[Callable[[float], None]]]
"""For the name of a step: a function that is told which share of it is done."""


@dataclass(frozen=True, slots=True)
class MigrationReport:
    old_chain_id: Hash
    chain_id: Hash
    height: int
    """Of the old block whose state is in the new genesis."""
    blocks: int
    """In the archive."""
    later_transactions: int
    """In blocks after `height`. They do not count on the new chain."""
    validators: int
    accounts: int
    balances: Amount
    """Of all accounts together, with `refunded`."""
    refunded: Amount
    """Budgets, payments and bonds that went back to their owners."""
    to_reserve: Amount
    """The treasury, and the rewards and fees of the last epoch, which nobody owned yet."""
    owed_accounts: int
    """Number of accounts in OWED_FILE."""
    open_tasks: int
    open_jobs: int
    blobs: int
    damaged_blobs: ReportedNames
    models: ReportedNames
    """Ids of their tasks, which are also the names of their folders."""
    missing_models: ReportedNames
    """Ids of tasks whose last weights no node of the folder had any more."""
    outside_files: ReportedNames
    """Keys and other secrets that the new configuration names outside the new folder."""
    config: ReportedName | None
    """Of a single node, relative to the new folder. None for a testnet."""


def migrate_folder(
    source: Path,
    new: Path,
    height: int | None = None,
    payer: Address | None = None,
    open_progress: OpenProgress = lambda _: nullcontext(lambda _: None),
) -> MigrationReport:
    """Make the folder `new` from the node or testnet in `source`.

    height: of the state to keep; by default the last one. payer: see `genesis.fit_accounts`.
    Raises Invalid(`chain_missing`), and as the steps that it calls.
    """
    old = folders.find_nodes(source)
    with ExitStack() as stack:
        chain = _open_longest(old, stack)
        draft = stack.enter_context(folders.open_draft(old, new))
        with open_progress("state") as show:
            state = chain.state_at(chain.height if height is None else height, show)
        start = derive_genesis(state, payer)
        later = _write_archive(draft, chain, state, start, open_progress)
        outside = sorted({str(path) for path in _write_nodes(old, draft, state, start.genesis)})
        with open_progress("blobs") as show:
            blobs, damaged = folders.copy_blobs(old.nodes, draft, show)
        with open_progress("models") as show:
            models, missing = write_models(
                draft / MODELS,
                state,
                lambda cid: blobs[cid].read_bytes() if cid in blobs else None,
                show,
            )
        (supply,), tasks, jobs = (state.tables[name] for name in ("supply", "tasks", "jobs"))
        report = MigrationReport(
            old_chain_id=chain.chain_id,
            chain_id=chain_id(start.genesis),
            height=state.height,
            blocks=chain.height,
            later_transactions=later,
            validators=len(start.genesis.validators),
            accounts=len(start.genesis.accounts),
            balances=Amount(sum(account.balance for account in start.genesis.accounts)),
            refunded=Amount(sum(int(refund["amount"]) for refund in start.refunds)),
            to_reserve=Amount(sum(int(supply[p]) for p in ("treasury", "accrued", "fees"))),
            owed_accounts=len(start.owed),
            open_tasks=sum(task["status"] != "finished" for task in tasks),
            open_jobs=sum(job["status"] in ("waiting", "assigned") for job in jobs),
            blobs=len(blobs),
            damaged_blobs=tuple(damaged),
            models=tuple(models),
            missing_models=tuple(missing),
            outside_files=tuple(outside),
            config=None if old.plan else str(old.nodes[0].file),
        )
        write_json(draft / REPORT_FILE, schema.to_json(report))
    return report


def _open_longest(old: OldFolder, stack: ExitStack) -> OldChain:
    """Lock the chains of all nodes. Each has only final blocks, so the longest one has them all."""
    places = [node.config.node.data / "chain" for node in old.nodes]
    stored = [place for place in places if (place / DATA_FILE).is_file()]
    if not stored:
        raise Invalid(
            "chain_missing",
            f"{places[0]} contains no chain; if the node has never run, run it once with the "
            "program that made it",
        )
    chains = [stack.enter_context(open_old_chain(place)) for place in stored]
    return max(chains, key=lambda chain: chain.height)


def _write_archive(
    draft: Path, chain: OldChain, state: OldState, start: NewStart, open_progress: OpenProgress
) -> int:
    """Returns the number of transactions after the state."""
    (draft / ARCHIVE).mkdir(parents=True)
    archive_state(draft / ARCHIVE, state, start.refunds)
    if start.owed:
        rows = (f"{format_address(a.address)},{format_amount(a.balance)}\n" for a in start.owed)
        (draft / OWED_FILE).write_text("to,amount\n" + "".join(rows))
    with open_progress("blocks") as show:
        return archive_blocks(draft / ARCHIVE, chain, state.height, show)


def _write_nodes(old: OldFolder, draft: Path, state: OldState, genesis: Genesis) -> Iterator[Path]:
    """Yields the files that the nodes need outside the new folder."""
    folders.copy_files(old, draft, state, chain_id(genesis))
    write_json(draft / folders.GENESIS_FILE, schema.to_json(genesis))
    for node in old.nodes:
        owner = _owner_of(node, genesis) if old.plan else None
        yield from folders.write_config(old, node, draft, owner)


def _owner_of(node: OldNode, genesis: Genesis) -> Address | None:
    """Only for a testnet, whose keys have no passphrase."""
    key = load_identity(node.config).validator
    owners = {founder.public_key: founder.owner for founder in genesis.validators}
    return owners.get(key.public_key) if key else None


def archive_blocks(folder: Path, chain: OldChain, height: int, show: ShowShare) -> int:
    """Write all blocks, also those after `height`. Returns the number of transactions in these."""
    later = 0
    with (folder / "blocks.jsonl").open("x") as file:
        for number, block in enumerate(chain.blocks(), start=1):
            file.write(_line(block))
            later += len(block["transactions"]) if number > height else 0
            show(number / chain.height)
    return later


def archive_state(folder: Path, state: OldState, refunds: Iterable[OldRecord]) -> None:
    """Write the last state as JSON Lines, one file for each table."""
    tables = {"genesis": [state.genesis], "refunds": list(refunds), **state.tables}
    for name, records in tables.items():
        with (folder / f"{name}.jsonl").open("x") as file:
            file.writelines(map(_line, records))


def _line(record: OldRecord) -> str:
    return json.dumps(record, separators=(",", ":")) + "\n"
