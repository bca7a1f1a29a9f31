"""Gives a record to the model of a bought training, or of a study whose sites have agreed."""

import os
from pathlib import Path

from compute.exact.parameters import write_parameters
from compute.export.manifest import LAST_STATE_FILE, read_manifest
from compute.features.api import encode_features
from compute.fitting.folder.api import read_fit, read_hashed
from compute.sdk.naming import find_training
from compute.studies.model_folder import read_training
from compute.studies.statement import state_model
from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.errors import Invalid
from p2p_aios.ledger.compute.queries import GetJob
from p2p_aios.ledger.compute.trainings.queries import get_training
from p2p_aios.ledger.learning.models import check_import
from p2p_aios.ledger.studies.queries import GetStudy, get_study
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import require_newest
from p2p_aios.types.model_records import ModelStatement, PublishModel, PublishTraining
from p2p_aios.units import Address

__all__ = ["draft_publishing", "draft_training_record"]


async def draft_publishing(
    client: Client, sender: Address, folder: str | os.PathLike[str], name: str
) -> tuple[PublishModel, list[bytes]]:
    """The action, and the blobs to upload first. Uploads are public, so this checks beforehand.

    Raises Invalid: `unknown_study`, `not_submitter`, and as `read_statement`, `check_import` and
    `require_newest`.
    """
    statement, blobs = read_statement(Path(folder))
    check_import((action := PublishModel(name, statement)).as_import)
    if (await client.chain())[0] != read_manifest(Path(folder)).chain:
        why = "the study ran on another chain; `aios model import` records its model without scores"
        raise Invalid("unknown_study", why)
    await require_newest(client, "the model of a study", "learning")
    if (await client.read(get_study, GetStudy(statement.stated.study))).record.submitter != sender:
        raise Invalid("not_submitter", "only its submitter can publish the model of a study")
    return action, blobs


async def draft_training_record(
    client: Client, sender: Address, folder: str | os.PathLike[str], name: str
) -> tuple[PublishTraining, list[bytes]]:
    """The same for a training job. The weights come from its last state.

    Raises Invalid: `unknown_job`, `not_submitter`, and as `read_fit`, `check_import` and
    `require_newest`.
    """
    folder = Path(folder)
    id = find_training(folder, (await client.chain())[0])
    if id is None:
        why = "this is no public training of this chain; `aios model import` records its model"
        raise Invalid("unknown_job", why)
    await require_newest(client, "the model of a training", "learning")
    if (await client.read(get_training, GetJob(id))).submitter != sender:
        raise Invalid("not_submitter", "only its submitter can publish the model of a training")
    saved = read_fit(folder)
    model, best = saved.model, saved.proof.best
    weights, features = write_parameters(model.parameters), encode_features(model.features)
    action = PublishTraining(name, model.family.spec, cid_of(weights), cid_of(features), id)
    check_import(action.as_import)
    state = read_hashed(folder / LAST_STATE_FILE, best.states[-1])
    return action, [weights, features, *model.family.documents, state, schema.encode(best.recipe)]


def read_statement(folder: Path) -> tuple[ModelStatement, list[bytes]]:
    """Raises Invalid(`publishing_not_agreed`), and as `read_training`."""
    if read_manifest(folder).adapted_from:
        why = "an adapted model can show the rows of its site, so it stays there"
        raise Invalid("publishing_not_agreed", why)
    training = read_training(folder)
    statement, blobs = state_model(training.proven.record.id, training.result, training.salt)
    if statement.commitment != training.proven.record.statement:
        why = "the sites have not agreed to publish this model; `aios study train --publish` asks"
        raise Invalid("publishing_not_agreed", f"{why} them")
    return statement, blobs
