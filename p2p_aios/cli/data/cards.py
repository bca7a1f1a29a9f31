"""Makes and prints the data cards of a dataset."""

from collections.abc import Callable, Sequence
from pathlib import Path

import trio

from p2p_aios.cli.pump.network import open_chunk_store
from p2p_aios.cli.shell.display import print_table
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Corrupt, Invalid
from p2p_aios.provenance.card import DataCard, make_card
from p2p_aios.provenance.recount import compare_cards
from p2p_aios.pump.packed import checked_chunk
from p2p_aios.pump.source import require_libraries
from p2p_aios.system.terminal import say
from p2p_aios.tables.dataset import Dataset
from p2p_aios.tables.names import listed
from p2p_aios.types.cardchecks import CardFinding
from p2p_aios.units import Cid


def make_cards(
    folder: Path, dataset: Dataset, labels: Sequence[str], unlock: Callable[[], KeyPair]
) -> tuple[DataCard, ...]:
    """A card for each table. A label counts for the tables that have this column.

    unlock: gives the owner's key if the rows are on the network.
    """
    require_libraries()
    known = {column.name for table in dataset.tables for column in table.columns}
    if unknown := set(labels) - known:
        raise Invalid(
            "unknown_column",
            f"no table has a column {min(unknown)!r}: there are {listed(sorted(known))}",
        )
    cards = []
    with open_chunk_store(folder, unlock) as chunk_store:
        for table in dataset.tables:
            names = {column.name for column in table.columns}
            cards.append(
                make_card(table, chunk_store.fetch, [label for label in labels if label in names])
            )
    return tuple(cards)


def check_rows(
    folder: Path,
    dataset: Dataset,
    published: tuple[DataCard, ...],
    unlock: Callable[[], KeyPair],
) -> None:
    """Read all rows, and compare them with their CIDs and with the published cards.

    They may come from somebody else. So a sandbox parses them.

    Raises Invalid: `content_mismatch`, `card_mismatch`; and as `ask_sandboxed`.
    """
    require_libraries()
    with open_chunk_store(folder, unlock) as chunk_store:

        async def read(chunk: Cid) -> bytes:
            path = await trio.to_thread.run_sync(chunk_store.fetch, chunk)
            return checked_chunk(chunk, await trio.Path(path).read_bytes())

        async def check() -> bool:
            if published:
                return await compare_cards(dataset, published, read) is CardFinding.RIGHT
            for table in dataset.tables:
                for chunk in table.chunks:
                    await read(chunk.cid)
            return True

        try:
            is_right = trio.run(check)
        except Corrupt:
            why = "a file in this folder has other rows than those that were registered"
            raise Invalid("content_mismatch", why) from None
    if not is_right:
        raise Invalid("card_mismatch", "the published data card is not that of this data")


def print_card(card: DataCard) -> None:
    say(f"{card.table}: {card.rows} rows")
    rows = [
        [column.name, f"{100 * column.present / max(1, card.rows):.1f} %"]
        for column in card.columns
    ]
    print_table(("column", "complete"), rows)
    for balance in card.balances:
        shown = [[each.value, str(each.rows), _share(each.rows, card)] for each in balance.counts]
        if balance.hidden:
            shown.append(["(rare or missing)", str(balance.hidden), _share(balance.hidden, card)])
        say()
        print_table((balance.column, "rows", "share"), shown)


def _share(rows: int, card: DataCard) -> str:
    return f"{100 * rows / max(1, card.rows):.1f} %"
