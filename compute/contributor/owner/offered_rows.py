"""Prepares the secret test rows that an examiner offers."""

from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import trio

from compute.contributor.approval.request import UsedData
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.own_rows import OwnRows, load_data, open_rows
from compute.contributor.data.slices import OFFERED, SliceStore, divide_rows
from compute.contributor.log.store import SiteLog
from compute.models.local_data import LocalData
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid
from p2p_aios.types.fairness import columns_of
from p2p_aios.types.rows import OfferRows, RowShape
from p2p_aios.units import Address, Amount


class OfferedRows(NamedTuple):
    data: LocalData
    shape: RowShape
    """Of one slice."""
    used: UsedData

    def store(
        self, folder: Path, owner: Address, slices: int | None, price: Amount, bond: Amount
    ) -> OfferRows:
        """Keep the slices, and return their offer. They must be safe before the chain has it."""
        blobs = divide_rows(self.data, self.shape.rows, slices)
        root = SliceStore(folder / OFFERED).save(blobs)
        SiteLog(folder, owner).note_data(root, None, self.used)
        return OfferRows(root, len(blobs), self.shape, price, bond)


def read_test_rows(
    origin: DataOrigin,
    key: KeyPair,
    features: Path | None,
    rows: int,
    on_step: Callable[[str, float], None] = lambda *_: None,
) -> OfferedRows:
    """All rows, and the shape and origin of a slice with `rows` of them."""

    def describe(own: OwnRows, document: bytes | None) -> UsedData:
        return UsedData(origin.name, own.version, tuple(own.list_columns(document)), rows)

    if features is None:
        known = trio.run(load_data, origin, key)
        shape = RowShape(rows, known.x.shape[1], max(2, int(known.y.max()) + 1))
        return OfferedRows(known, shape, describe(trio.run(open_rows, origin, key), None))
    from compute.features.api import encode_features, inputs_of, outputs_of, read_features

    document = read_features(features)
    if not inputs_of(document).is_by_row:
        why = "the rows of a user reveal each other, so a recommendation has no secret test rows"
        raise Invalid("recommender_misfit", why)
    if base := inputs_of(document).base:
        from compute.pretrained.api import find_base

        find_base(base, on_progress=on_step)
    own = trio.run(open_rows, origin, key)
    known = own.for_document(document, is_protected=False)
    (outputs, objective), sensitive = outputs_of(document), columns_of(document.fairness)
    shape = RowShape(rows, document.width, max(2, outputs), objective, document.cid, sensitive)
    return OfferedRows(known, shape, describe(own, encode_features(document)))
