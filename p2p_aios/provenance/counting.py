"""`python -m p2p_aios.provenance.counting`: counts the rows of a dataset again, in a sandbox.

`sdk.datasets.checker` starts it, and sends the order and then all chunks.
"""

import json
from dataclasses import dataclass
from io import BytesIO
from typing import Annotated, Any, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid
from p2p_aios.provenance.card import DataCard, make_card
from p2p_aios.pump.arrow_threads import start_arrow
from p2p_aios.system.sandbox.inside import ProcessLimits, ReadPiece, serve
from p2p_aios.tables.dataset import DataTables
from p2p_aios.types.cardchecks import CardFinding

LIMITS: Final = ProcessLimits(memory_bytes=4 << 30, processor_s=300)


@dataclass(frozen=True, slots=True)
class CountingOrder:
    tables: DataTables
    published: Annotated[tuple[DataCard, ...], Size(0, 1 << 20)]


def count_again(read: ReadPiece) -> Any:
    """What a validator reports about the published cards, as JSON."""
    order = schema.from_json(CountingOrder, json.loads(read()))
    return schema.to_json(_compare(order, read))


def _compare(order: CountingOrder, read: ReadPiece) -> CardFinding:
    try:
        is_right = _make_cards(order, read) == order.published
    except Invalid:  # the published card has a column that does not exist, or is no class
        return CardFinding.WRONG_CARD
    except PermissionError:  # the sandbox refused something: the owner is not to blame
        raise
    except OSError, ValueError, LookupError, RuntimeError:
        # pyarrow raises them for files that are damaged, or that the pump never makes.
        return CardFinding.OTHER_DATA
    return CardFinding.RIGHT if is_right else CardFinding.WRONG_CARD


def _make_cards(order: CountingOrder, read: ReadPiece) -> tuple[DataCard, ...]:
    """With the same labels as the published ones."""
    labels = {card.table: [balance.column for balance in card.balances] for card in order.published}
    return tuple(
        # The chunks come in the order in which they are asked for.
        make_card(table, lambda _: BytesIO(read()), labels.get(table.title, ()))
        for table in order.tables
    )


if __name__ == "__main__":
    start_arrow()
    serve(count_again, LIMITS)
