"""Brings the result of a study from the chain into a folder, with its proofs."""

import json
import os
import shutil
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compute.contributor.signatures import fetch_order
from compute.export.manifest import BASE_FILE
from compute.sdk.study_rounds import TransferLines
from compute.studies import folder as files
from compute.studies.evidence import ProvenStudy, check_study, prove_study
from compute.studies.protocol import SALT_BYTES
from compute.studies.registry import find_algorithm, read_asked
from compute.studies.reports.blocks import StudyReport
from compute.studies.result import StudyResult
from compute.studies.rounds.parcels import WEIGHTS_FILE
from compute.studies.rounds.transfer import RoundSlot
from compute.studies.sealing import open_box, result_secret
from p2p_aios.codec import schema
from p2p_aios.codec.cid import format_cid
from p2p_aios.crypto.keys import KeyPair, format_address
from p2p_aios.errors import Invalid, Unavailable, require
from p2p_aios.progress import ProgressEvent, ProgressListener, ignore_progress
from p2p_aios.sdk import Client
from p2p_aios.system.drafts import FILE_MODE, list_place, open_draft
from p2p_aios.system.files import flush_path, read_umask, write_new
from p2p_aios.types.rounds import RESULT_SLOT
from p2p_aios.types.studies import MESSAGE_BYTES_MAX, StudyId, SubmitStudy
from p2p_aios.units import Hash

__all__ = ["save_study"]

STEPS_BYTES_MAX: Final = 256 << 20
"""Larger steps are saved only on request."""


@dataclass(frozen=True, slots=True)
class SavedStudy:
    folder: Path
    id: StudyId
    result: StudyResult
    report: StudyReport
    summary: str
    steps: int
    """Joining and signing count as one step each."""
    blocks: int
    has_steps: bool
    """Whether the folder has what a holder of the study's key needs to repeat it."""
    has_model: bool = False
    """Whether it is a model folder, too."""
    has_rounds: bool = False
    """If so, it never has steps."""


def check_study_place(folder: Path) -> None:
    """Raises Invalid(`study_folder_taken`), Unavailable(`file_unwritable`)."""
    if list_place(folder) != set():
        raise Invalid("study_folder_taken", f"{folder} exists already; choose a new name")


async def save_study(
    client: Client,
    study: StudyId,
    key: KeyPair | bytes,
    folder: str | os.PathLike[str],
    *,
    with_steps: bool | None = None,
    weights: Path | None = None,
    tell: ProgressListener = ignore_progress,
) -> SavedStudy:
    """key: the submitter's, or the salted result that a site has kept.
    with_steps: by default, if nodes still have them and they are small. But not for a training: a
    model gets passed around, and with the study's key its steps show rows. Nodes keep no rounds, so
    a study that has some is saved without steps.
    weights: a site's own copy of the file that the result names. Otherwise, it is fetched.

    Raises Invalid: `study_unproven`, `study_unreadable`; Unavailable(`blob_unavailable`); and as
    `check_study_place` and `fetch_order`.
    """
    proofs = await prove_study(client, study)
    proven = check_study(proofs, study)
    record = proven.record
    if isinstance(key, bytes):
        # Anybody can sign a result's commitment. Only the submitter's key is tied to the order.
        order = await fetch_order(client, proven.chain_id, study, SubmitStudy)
        order.check_recorded(record.submitter, proven.agreement.spec)
        salted = key
    else:
        salted = await _open_result(client, proven, key)
    proven.check_result(salted)
    shown = files.present_study(proven, salted[SALT_BYTES:])
    manifest = files.StudyManifest(files.VERSION, proven.chain_id, study, Hash(salted[:SALT_BYTES]))
    contents = shown.files | {
        files.MANIFEST_FILE: json.dumps(schema.to_json(manifest), indent=2).encode() + b"\n",
        files.RESULT_FILE: salted[SALT_BYTES:],
        files.PROOFS_FILE: schema.encode(proofs),
    }
    if shown.has_model:
        from compute.studies.model_folder import joint_files

        contents |= joint_files(proven, shown.result) | _name_base(proven)
        with_steps = bool(with_steps)
    if record.rounds is not None:
        if with_steps:
            tell(ProgressEvent("note", "warning: nodes keep no rounds, so no steps are saved"))
        with_steps = False
    with open_draft(Path(folder), check_study_place) as draft:
        for name, content in contents.items():
            write_new(draft / name, content, FILE_MODE)
        if (parcel := files.find_weights(shown.result)) is not None:
            fetched = draft / "fetched"
            if weights is None:
                lines = TransferLines("fetching the weights", tell)
                await RoundSlot(client, study, RESULT_SLOT, tell=lines).get_parcel(parcel, fetched)
            else:
                parcel.check(shutil.copyfile(weights, fetched))
            place_weights(fetched, draft)
        place = draft / files.STEPS_FOLDER
        has_steps = with_steps is not False and await _save_steps(client, proven, place, with_steps)
        if not has_steps:
            shutil.rmtree(place, ignore_errors=True)
    pace = record.step + 2, require(record.ended, "it is done") - record.submitted
    return SavedStudy(
        Path(folder), study, shown.result, shown.report, shown.summary, *pace, has_steps,
        shown.has_model, record.rounds is not None,
    )  # fmt: skip


def place_weights(checked: Path, draft: Path) -> None:
    """Make a private file the weights of a folder that is being written. Raises OSError."""
    checked.chmod(FILE_MODE & ~read_umask())
    flush_path(checked)
    checked.rename(draft / WEIGHTS_FILE)


def _name_base(proven: ProvenStudy) -> dict[str, bytes]:
    """Where a base without a name is, if this process has opened it."""
    base = find_algorithm(proven.agreement.spec.kind).needs(read_asked(proven.agreement.spec)).base
    if base is None or base.name:
        return {}
    from compute.pretrained.api import find_opened

    return {BASE_FILE: os.fsencode(opened.folder)} if (opened := find_opened(base)) else {}


async def _open_result(client: Client, proven: ProvenStudy, key: KeyPair) -> bytes:
    record, spec = proven.record, proven.agreement.spec
    if key.address != record.submitter:
        owner = format_address(record.submitter)
        raise Invalid("study_unreadable", f"only the key of {owner} opens the result of this study")
    message = require(next(filter(None, record.messages), None), "some sites have signed")
    box = await client.get_blob(message, spec.message_bytes_max)
    return open_box(box, result_secret(key, spec))


async def _has_large_steps(client: Client, proven: ProvenStudy) -> bool:
    """Ask for sizes first: under a node's limits, a download in vain takes over a minute."""
    size = 0
    if proven.agreement.spec.message_bytes_max > MESSAGE_BYTES_MAX:
        with suppress(Unavailable):
            for step in proven.steps[1:]:
                size += len(step.messages) * (await client.blobs.size(step.messages[0]) or 0)
    return size > STEPS_BYTES_MAX


async def _save_steps(client: Client, proven: ProvenStudy, place: Path, must: bool | None) -> bool:
    if not must and await _has_large_steps(client, proven):
        return False
    place.mkdir()
    size = 0
    for cid in (cid for step in proven.steps[1:] for cid in step.messages):
        try:
            message = await client.get_blob(cid, proven.agreement.spec.message_bytes_max)
        except Unavailable:
            if must:
                raise
            return False
        if (size := size + len(message)) > STEPS_BYTES_MAX and not must:
            return False
        write_new(place / format_cid(cid), message, FILE_MODE)
    return True
