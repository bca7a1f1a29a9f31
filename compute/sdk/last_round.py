"""Saves the last finished round of a study that has ended early, marked as such."""

import json
import shlex
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import trio

from compute.contributor.studies.journal import LAST_ROUND, StudyJournal
from compute.flower.array_files import ArrayFile
from compute.sdk.study_folder import SavedStudy, check_study_place, place_weights, save_study
from compute.sdk.study_progress import explain_ending, fetch_study, follow_study
from compute.sdk.study_rounds import TransferLines
from compute.studies.folder import presenting, write_tables
from compute.studies.registry import find_algorithm, find_kind, read_asked
from compute.studies.result import decode_result
from compute.studies.rounds.last_round import LAST_ROUND_FILE, LastRound, gives_last_round
from compute.studies.rounds.transfer import RoundSlot
from compute.studies.sealing import result_secret
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.errors import Invalid, Unavailable
from p2p_aios.ledger.studies.queries import StudyView
from p2p_aios.progress import ProgressEvent, ProgressListener, ignore_progress
from p2p_aios.sdk.client import Client
from p2p_aios.system.drafts import FILE_MODE, open_draft
from p2p_aios.system.files import write_new
from p2p_aios.tables.names import quoted
from p2p_aios.types.rounds import ITEM_BYTES_MAX, RESULT_SLOT
from p2p_aios.types.studies import NotePurpose, StudyId, StudySite
from p2p_aios.units import Cid, Hash

LOOK_S: Final = 0.25
FIRST_NOTE_S: Final = 60.0
"""The time for a site to hand its round over, and a second more for each `BYTES_PER_S`."""
BYTES_PER_S: Final = 1 << 24
OTHER_NOTES_S: Final = 5.0
"""Another site may have finished one more round."""


async def collect_study(
    client: Client,
    id: StudyId,
    key: KeyPair,
    folder: Path,
    tell: ProgressListener = ignore_progress,
    *,
    with_steps: bool | None = None,
) -> SavedStudy:
    """Follow a study, and save its result. Raises as `follow_study` and `save_study`.

    If it ends early, the folder gets its last round, and the error has the detail `last_round`.
    """
    try:
        await follow_study(client, id, key, tell)
    except Invalid as ending:
        try:
            number = await save_last_round(client, id, key, folder, ending.message, tell)
        except (Invalid, Unavailable) as fault:
            tell(ProgressEvent("note", f"the last round could not be saved: {fault.message}"))
        else:
            ending.details |= {"last_round": number} if number else {}
        raise
    return await save_study(client, id, key, folder, with_steps=with_steps, tell=tell)


async def save_last_round(
    client: Client,
    id: StudyId,
    key: KeyPair,
    folder: Path,
    why: str,
    tell: ProgressListener = ignore_progress,
) -> int:
    """why: the study has ended. Returns the number of the round, or 0 if there is none.

    Raises as `check_study_place` and `RoundSlot`; Unavailable(`item_absent`) if sites are silent.
    """
    view = await fetch_study(client, id)
    if not gives_last_round(view.record) or key.address != view.record.submitter:
        return 0
    slot = RoundSlot(client, id, RESULT_SLOT, tell=TransferLines("fetching the last round", tell))
    chain_id, secret = (await client.chain())[0], result_secret(key, view.agreement.spec)
    handed, fault = [], None
    for site, cid in await _await_notes(client, view):
        try:
            sealed = await slot.get(cid, ITEM_BYTES_MAX)
            handed.append((LastRound.open(chain_id, id, site.address, sealed, secret), site))
        except (Invalid, Unavailable) as error:
            fault = error
    if not handed:
        if fault is not None:
            raise fault
        return 0
    last, site = max(handed, key=lambda pair: pair[0].number)
    with _writing(chain_id, view, last, site, folder, why) as weights:
        await slot.get_parcel(last.parcel, weights)
    tell(_describe_saved(last, folder))
    return last.number


async def save_kept_round(client: Client, journal: StudyJournal, folder: Path) -> ProgressEvent:
    """At a site, from its own files. Raises as `check_study_place`; Invalid(`study_unreadable`)."""
    chain_id, view = (await client.chain())[0], await fetch_study(client, journal.study)
    ending = explain_ending(view)
    with presenting(Invalid("study_unreadable", "the site's copy of the last round is damaged")):
        last = LastRound(decode_result(journal.kept_file(LAST_ROUND).read_bytes()))
    why = ending.message if ending else ""
    with _writing(chain_id, view, last, None, folder, why) as weights:
        weights.touch(0o600)
        last.parcel.check(shutil.copyfile(journal.weights_file, weights))
    return _describe_saved(last, folder)


@contextmanager
def _writing(
    chain_id: Hash, view: StudyView, last: LastRound, site: StudySite | None, folder: Path, why: str
) -> Iterator[Path]:
    """Yields the place for the weights. site: has handed the round over, unless it is one's own."""
    spec, study = view.agreement.spec, view.record.id
    notice = (
        f"This is round {last.number} of {last.planned} of study {study.hex()}, which has ended "
        f"early. It is no result: the sites have not signed it, and nobody has scored it. It comes "
        f"from {f'the site {quoted(site.name)}' if site else 'one site'} alone."
    )
    about: dict[str, object] = {
        "version": 1,
        "chain": chain_id.hex(),
        "study": study.hex(),
        "kind": spec.kind.name,
    }
    about |= {"round": last.number, "rounds": last.planned, "is_signed": False, "ending": why}
    about |= {"from_site": site and site.name, "notice": notice, "warnings": last.result.warnings}
    with open_draft(folder, check_study_place) as draft:
        weights = draft.with_name(f"{draft.name}.weights")
        try:
            yield weights
            with presenting(Invalid("study_unreadable", "the site's last round makes no sense")):
                files = write_tables(last.result)
                if find_algorithm(spec.kind).has_model:
                    write = find_kind(spec.kind.name).load("unfinished").write_model
                    given = read_asked(spec), last.result.documents, ArrayFile(weights)
                    write(*given, draft, notice, chain=chain_id, study=study)
                else:
                    place_weights(weights, draft)
                    files["README.md"] = f"{notice}\n".encode()
        finally:
            weights.unlink(missing_ok=True)
        files[LAST_ROUND_FILE] = json.dumps(about, indent=2).encode() + b"\n"
        for name, content in files.items():
            write_new(draft / name, content, FILE_MODE)


def _describe_saved(last: LastRound, folder: Path) -> ProgressEvent:
    text = (
        f"round {last.number} of {last.planned} is saved in {folder}. The sites have not signed "
        f"it. To go on, submit the study again with --start-from {shlex.quote(str(folder))}"
    )
    return ProgressEvent("last_round", text, {"round": last.number, "folder": str(folder)})


async def _await_notes(client: Client, view: StudyView) -> list[tuple[StudySite, Cid]]:
    """The messages that sites have left. Raises Unavailable(`item_absent`) if all are silent."""
    spec = view.agreement.spec
    size = spec.rounds.upload_bytes if spec.rounds else 0
    ends_s = trio.current_time() + FIRST_NOTE_S + size / BYTES_PER_S
    while True:
        notes = {
            site: note.message
            for site, note in zip(spec.sites, view.record.notes, strict=False)
            if note and note.purpose is NotePurpose.LAST_ROUND
        }
        if any(notes.values()):
            ends_s = min(ends_s, trio.current_time() + OTHER_NOTES_S)
        if len(notes) == len(spec.sites) or (notes and trio.current_time() >= ends_s):
            return [(site, cid) for site, cid in notes.items() if cid]
        if trio.current_time() >= ends_s:
            short = view.record.id.hex()[:12]
            why = f"no site has handed it over yet; try `aios study follow {short} -o FOLDER` later"
            raise Unavailable("item_absent", why)
        await trio.sleep(LOOK_S)
        with suppress(Unavailable):
            view = await fetch_study(client, view.record.id)
