"""The model of a study that has ended early."""

import json
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from compute.flower.array_files import ArrayFile
from compute.studies.kinds.fedavg.rounds import WARNINGS_DOCUMENT, WeightArrays
from compute.studies.kinds.fedavg.settings import NetworkSettings
from compute.studies.model_folder import write_unfinished
from compute.studies.result import StudyResult
from compute.studies.rounds.parcels import WEIGHTS_DOCUMENT
from compute.studies.training.outcome import unpack_outcome
from p2p_aios.errors import Invalid
from p2p_aios.types.model import pretrained_of
from p2p_aios.types.studies import StudyId
from p2p_aios.units import Hash


def write_model(
    settings: NetworkSettings,
    documents: Mapping[str, str],
    weights: ArrayFile,
    folder: Path,
    notice: str,
    *,
    chain: Hash,
    study: StudyId,
) -> None:
    """Fill an empty folder. documents: those of `NetworkTraining`, as a single site has sent them.

    Raises Invalid: `model_malformed`, `update_diverged`; and what `presenting` catches.
    """
    parts = {name: text for name, text in documents.items() if name != WEIGHTS_DOCUMENT}
    warnings = [*map(str, json.loads(parts.pop(WARNINGS_DOCUMENT)))]
    parts["parameters"] = b64encode(bytes(4 * weights.values)).decode()
    blank = unpack_outcome(StudyResult({}, documents=parts))
    if pretrained_of(blank.family.spec) != settings.base:
        raise Invalid("model_malformed", "the last round is not of the study's network")
    model = replace(blank, parameters=WeightArrays(blank.family).join(weights))
    write_unfinished(folder, model, chain, study, notice, warnings)
