"""Secret test rows: `aios worker offer-rows`, `aios worker examine`, `aios worker withdraw-rows`.

Numpy is imported where it is used, because `aios worker --help` loads this file.
"""

import os
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Annotated

import trio
import typer

from p2p_aios.cli.shell.arguments import IdArgument, KeyOption, PassphraseOption, checked, unlock
from p2p_aios.cli.shell.display import emit_fields
from p2p_aios.cli.shell.optiongroup import spread
from p2p_aios.cli.shell.progress import open_steps
from p2p_aios.cli.shell.session import current
from p2p_aios.cli.shell.signing import Signing, submit
from p2p_aios.cli.shell.table_options import TableReading
from p2p_aios.cli.worker.options import ChainOptions, DataOptions, FeeMaxOption
from p2p_aios.crypto.keys import format_address
from p2p_aios.system.process import ONE_THREAD
from p2p_aios.system.terminal import log_to_stderr
from p2p_aios.types.rows import SLICES_MAX, WithdrawRows
from p2p_aios.types.sites import DEFAULT_TABLE
from p2p_aios.units import Hash, parse_amount

RowsFolder = Annotated[
    Path | None,
    typer.Option(
        help="Folder with the offered rows. Do not delete it. Default: $AIOS_HOME/workers/ADDRESS."
    ),
]


@spread
def offer_rows(
    data: Annotated[
        Path,
        typer.Argument(
            metavar="DATA",
            help="A table, a dataset, or an .npz file with x (rows × columns) and y (class "
            "numbers).",
        ),
    ],
    signing: Signing,
    use: DataOptions,
    reading: TableReading,
    rows: Annotated[int, typer.Option(min=1, help="Rows of a slice. Each round needs one.")] = 60,
    slices: Annotated[
        int | None,
        typer.Option(min=1, max=SLICES_MAX, help="Number of slices. Default: all rows."),
    ] = None,
    price: Annotated[
        str, typer.Option(metavar="AIOS", help="Payment for each slice that is used.")
    ] = "1",
    bond: Annotated[
        str,
        typer.Option(
            metavar="AIOS",
            help="Coins to lock. You lose a part for each slice that is not revealed in time. "
            "`aios worker withdraw-rows` returns the rest.",
        ),
    ] = "10",
    folder: RowsFolder = None,
    features: Annotated[
        Path | None,
        typer.Option(
            metavar="FILE",
            help="Make the rows with this features document. Only tasks with the same one can use "
            "them.",
        ),
    ] = None,
) -> None:
    """Offer secret test rows, with which validators score the models of learning tasks.

    The rows are divided into slices, which stay on this machine. When a task uses your offer, `aios
    worker examine` reveals one slice in each round, after the contributors have committed to their
    updates. Then these rows are public, so never offer them again. The id of the transaction is the
    id of the offer.

    \b
    aios worker offer-rows secret.npz --rows 60 --price 1 --key carol
    aios worker offer-rows secret.csv --features features.json --key carol
    """
    from compute.contributor.api import default_folder, find_origins, read_test_rows

    paid, locked = checked(parse_amount)(price), checked(parse_amount)(bond)
    key = signing.unlock()
    (origin,) = find_origins(replace(use.settings(reading), tables={DEFAULT_TABLE: data}))
    origin = replace(origin, node=current().rpc, token=current().token, ca_file=current().ca_file)
    with open_steps() as show:
        offered = read_test_rows(origin, key, features, rows, show)
    kept = folder or default_folder(current().home, key.address)
    submit(signing, offered.store(kept, key.address, slices, paid, locked), key=key)


@spread
def examine(
    chain: ChainOptions,
    key: KeyOption = "default",
    folder: RowsFolder = None,
    fee_max: FeeMaxOption = "0.1",
    passphrase_file: PassphraseOption = None,
) -> None:
    """Reveal your offered test rows when they are due, until you press Ctrl-C.

    This needs only a node, and no token. `aios worker join` does the same while it runs. A
    slice is revealed only if the chain proves that the contributors have committed to their
    updates.

    \b
    aios worker examine --key carol
    aios worker examine --key carol --rpc https://a.example.org --rpc https://b.example.org
    """
    # This must happen before the next line imports numpy.
    os.environ.update(ONE_THREAD)
    from compute.cluster.api import run_until_signalled
    from compute.contributor.api import default_folder, run_examiner, settle_source

    limit, urls = checked(parse_amount)(fee_max), chain.open_nodes()
    keys = unlock(key, passphrase_file)
    kept = folder or default_folder(current().home, keys.address)
    log_to_stderr()
    trust = chain.named(), current().read_trusted(), current().ca_file
    source = trio.run(settle_source, kept, urls, current().token, *trust, keys)
    name = format_address(keys.address)
    emit_fields({"examiner": name, "chain": source.chain_id.hex(), "folder": str(kept)})
    trio.run(run_until_signalled, partial(run_examiner, keys, source, limit))


@spread
def withdraw_rows(id: IdArgument, signing: Signing) -> None:
    """Withdraw an offer of test rows, and get its bond back. No open task may use it.

    \b
    aios worker withdraw-rows 3f9c... --key carol
    """
    submit(signing, WithdrawRows(Hash(id)))
