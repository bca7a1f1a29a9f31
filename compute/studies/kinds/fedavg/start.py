"""The first weights of a network: new ones, or those of an earlier study (`--start-from`)."""

import json
from dataclasses import dataclass, field, replace
from pathlib import Path

import numpy as np

from compute.exact.quantize import Int32s
from compute.export.api import TrainedModel, is_model_folder, load_model, read_manifest
from compute.features.document import FeaturesDocument
from compute.models.opening import family_of
from compute.studies.algorithm import Asking
from compute.studies.kinds.fedavg.network import JointNetwork
from compute.studies.kinds.fedavg.settings import NetworkSettingsV4
from compute.studies.result import StudyResult, in_quotes, list_names
from compute.studies.ring import SumLayout
from compute.studies.rounds.start import spell_attachment
from compute.studies.rows import SiteRows
from compute.studies.training.outcome import pack_model, unpack_outcome
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.types.model import ModelKind, count_parameters, is_exact, pretrained_of


def attach_start(settings: NetworkSettingsV4, folder: Path) -> tuple[NetworkSettingsV4, bytes]:
    """At the submitter. An MLP keeps its hidden layers, unless the settings name some.

    Raises Invalid(`start_differs`), and as `load_model`.
    """
    if not is_model_folder(str(folder)):
        raise _differs("it is no folder of `aios study train`, with a model.json")
    model = load_model(folder)
    spec, label = model.family.spec, model.features.label.name
    base, module = pretrained_of(spec), model.family.recipe
    if not read_manifest(folder).study or not (spec.kind is ModelKind.MLP or base or module):
        raise _differs("it is no neural network of `aios study train`")
    if column_key(label) != column_key(settings.label):
        raise _differs(f"it predicts {in_quotes(label)}")
    if base != settings.base:
        raise _differs(f"it needs --model lora --base {base.title}" if base else "it has no --base")
    if (module.module if module else "") != settings.module:
        raise _differs(f"it needs --module {module.module}" if module else "it is no --module")
    if spec.kind is ModelKind.MLP:
        hidden = spec.layers[1:-1]
        if settings.hidden not in ((), hidden):
            raise _differs(f"it has --hidden {','.join(map(str, hidden))}")
        settings = replace(settings, hidden=hidden)
    attachment = json.dumps(pack_model(model)).encode()
    return replace(settings, start_bytes=len(attachment)), attachment


def find_start(network: JointNetwork, start_bytes: int) -> Asking[Int32s]:
    """Raises Invalid: `start_differs`, `study_malformed`."""
    spec = network.planned.spec
    if start_bytes:
        earlier = _read_attachment((yield from spell_attachment(start_bytes)))
        _check_features(earlier.features, network.inputs.features)
        if earlier.family.spec != spec:
            raise _differs("the sites plan another network; give the earlier options and code")
        return earlier.parameters
    if is_exact(spec):
        with network.family.allowed():
            return family_of(spec).initial(network.seed())
    question = SpellWeights(network, 4 * count_parameters(spec))
    (spelled,) = yield question
    return np.frombuffer(spelled.to_bytes(question.size), "<i4")


@dataclass(frozen=True, slots=True)
class SpellWeights:
    """Those of a new module depend on the machine, so the first site sends its own."""

    TAG = "SpellWeights"

    network: JointNetwork = field(compare=False)
    size: int

    @property
    def layout(self) -> SumLayout:
        return ((1, 8 * self.size + 8),)

    def measure(self, rows: SiteRows) -> list[int]:
        if rows.site:
            return [0]
        with self.network.opened(rows) as family:
            return [int.from_bytes(family.initial(self.network.seed()).astype("<i4").tobytes())]


def _read_attachment(attachment: bytes) -> TrainedModel:
    try:
        return unpack_outcome(StudyResult({}, documents=json.loads(attachment)))
    except Invalid, RecursionError, ValueError:
        raise Invalid("study_malformed", "the attachment has no model to start from") from None


def _check_features(earlier: FeaturesDocument, found: FeaturesDocument) -> None:
    """Groups and the threshold may differ, because the weights do not depend on them."""
    parts = [(own.label, *own.features) for own in (earlier, found)]
    advice = "give the earlier options, on the same rows"
    if names := [part.name for part in {*parts[0]} ^ {*parts[1]}]:
        raise _differs(f"the sites now find other features for {list_names(names)}; {advice}")
    if parts[0] != parts[1] or (earlier.missing, earlier.clip) != (found.missing, found.clip):
        raise _differs(f"the sites now order or read the columns in another way; {advice}")


def _differs(why: str) -> Invalid:
    return Invalid("start_differs", f"the model of --start-from does not fit: {why}")
