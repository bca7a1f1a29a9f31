"""Version 2 of `train-private`, for the studies and sites of release 0.14.0."""

from dataclasses import replace
from typing import Final

import pyarrow as pa

from compute.export.api import as_table
from compute.features.api import decode_features
from compute.studies.kinds.train_private import algorithm
from compute.studies.kinds.train_private.options import PrivateOptions
from compute.studies.kinds.train_private.settings import (
    START_BYTES_MAX,
    AttachedStart,
    PrivateSettings,
)
from compute.studies.kinds.train_private.start import make_private
from p2p_aios.codec.schema import decode
from p2p_aios.errors import Invalid
from p2p_aios.types.studies import StudyKind


def make_request(options: PrivateOptions) -> tuple[PrivateSettings, bytes]:
    """Raises Invalid(`study_model_unfit`) for features that these sites cannot read."""
    if options.public is not None:
        options = replace(options, public=_without_zones(as_table(options.public)))
    settings, attachment = make_private(options)
    if decode_features(decode(AttachedStart, attachment, START_BYTES_MAX).features).types:
        why = "the durations or periods of --public need version 4 of the features"
        raise Invalid("study_model_unfit", why)
    return settings, attachment


def _without_zones(table: pa.Table) -> pa.Table:
    """These sites read all times as UTC, so only the note about a missing zone is lost."""
    for place, head in enumerate(table.schema):
        if pa.types.is_timestamp(head.type):
            utc = table[place].cast(pa.timestamp(head.type.unit))
            table = table.set_column(place, head.name, utc)
    return table


ALGORITHM: Final = replace(
    algorithm.ALGORITHM, kind=StudyKind("train-private", 2), settle=make_request
)
