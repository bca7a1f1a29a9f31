"""Writes the folder of a training. Only `proofs.cbor` tells a bought one from a local one."""

from contextlib import suppress
from pathlib import Path

from compute.exact.parameters import write_parameters
from compute.export import manifest as files
from compute.export.api import inherited_rule, open_folder
from compute.export.chain_api import find_base_folder, model_files
from compute.export.manifest import ModelManifest, RoundWeights
from compute.export.record_proofs import ModelProofs
from compute.fitting.folder.card import write_training_card
from compute.fitting.folder.chain import check_trainings
from compute.fitting.folder.proof import SavedFit, format_proof, prove_fit, state_file
from compute.fitting.parts import LoadBlob
from compute.fitting.plans import FinishedFit
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Unavailable
from p2p_aios.system.drafts import FILE_MODE
from p2p_aios.system.files import write_new
from p2p_aios.types.answers import NO_CHAIN
from p2p_aios.types.pretrained import EmbeddingRule


def write_training(
    out: Path,
    fit: FinishedFit,
    load: LoadBlob,
    proofs: ModelProofs | None = None,
    *,
    may_replace: bool = False,
) -> SavedFit:
    """Write the model of the best trial, with its card and its proof of training.

    load: gives the states of that trial. All but the last may be Unavailable.
    proofs: those of `prove_trainings`. Raises as `open_folder` and `check_trainings`.
    """
    saved = prove_fit(fit)
    *earlier, last = saved.proof.best.states
    manifest = describe_fit(saved, inherited_rule(saved.model))
    contents = model_files(manifest, saved.model, find_base_folder(saved.model))
    contents |= {name: text.encode() for name, text in write_training_card(saved).items()}
    contents |= {files.TRAINING_FILE: format_proof(saved.proof), files.LAST_STATE_FILE: load(last)}
    if proofs is not None:
        check_trainings(proofs, saved.proof)
        contents[files.PROOFS_FILE] = schema.encode(proofs)
    with open_folder(out, may_replace=may_replace) as draft:
        for name, content in contents.items():
            write_new(draft / name, content, FILE_MODE)
        for part, cid in enumerate(earlier, 1):
            (draft / files.STATES_FOLDER).mkdir(exist_ok=True)
            with suppress(Unavailable):
                write_new(draft / state_file(part), load(cid), FILE_MODE)
    return saved


def describe_fit(saved: SavedFit, embedding: EmbeddingRule | None) -> ModelManifest:
    model, test = saved.model, saved.result.test
    weights = RoundWeights(
        cid_of(write_parameters(model.parameters)), None, test.score, test.metrics
    )
    return ModelManifest(
        saved.version, NO_CHAIN, record=None, parent=None, task=None, is_finished=True,
        protection=None, passes=0, model=model.family.spec, features=model.features.cid,
        has_proven_features=True, tensors=model.family.tensors(), best=weights, last=weights,
        embedding=embedding, warnings=saved.warnings,
    )  # fmt: skip
