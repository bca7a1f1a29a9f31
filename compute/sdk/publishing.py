"""Gives the model of a study a record, if its sites have agreed to that."""

import os
from pathlib import Path

from compute.export.manifest import read_manifest
from compute.studies.model_folder import read_training
from compute.studies.statement import state_model
from p2p_aios.errors import Invalid
from p2p_aios.ledger.learning.models import check_import
from p2p_aios.ledger.studies.queries import GetStudy, get_study
from p2p_aios.sdk import Client
from p2p_aios.sdk.chapters import require_chapter
from p2p_aios.types.model_records import ModelStatement, PublishModel
from p2p_aios.units import Address

__all__ = ["draft_publishing"]


async def draft_publishing(
    client: Client, sender: Address, folder: str | os.PathLike[str], name: str
) -> tuple[PublishModel, list[bytes]]:
    """The action, and the blobs to upload first. Uploads are public, so this checks beforehand.

    Raises Invalid: `unknown_study`, `not_submitter`, and as `read_statement`, `check_import` and
    `require_chapter`.
    """
    statement, blobs = read_statement(Path(folder))
    check_import((action := PublishModel(name, statement)).as_import)
    if (await client.chain())[0] != read_manifest(Path(folder)).chain:
        why = "the study ran on another chain; `aios model import` records its model without scores"
        raise Invalid("unknown_study", why)
    await require_chapter(client, "learning", 3, "the model of a study")
    if (await client.read(get_study, GetStudy(statement.stated.study))).record.submitter != sender:
        raise Invalid("not_submitter", "only its submitter can publish the model of a study")
    return action, blobs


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
