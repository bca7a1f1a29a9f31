"""Checks the folder of a study without a node, for `aios verify study`.

1. The proofs lead from a committee to the study, and each site has signed request, steps and
   result. With a quorum, each site that has answered the last step.
2. The report and the tables follow from that result (`study_files`).
3. With the study's key, each question and the result follow from the totals, to the bit.
"""

import os
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated

from compute.export.manifest import is_model_folder
from compute.export.record_proofs import ModelProofs, confirm_anchor, list_unproven
from compute.studies import folder as files
from compute.studies.evidence import ProvenStudy, check_study, prove_study
from compute.studies.folder import read_study as read_study
from compute.studies.folder import read_study_file, read_study_manifest, study_damaged
from compute.studies.protocol import OpenedStudy
from compute.studies.registry import find_algorithm, is_superseded
from compute.studies.rounds.last_round import LAST_ROUND_FILE
from compute.studies.rounds.parcels import WEIGHTS_FILE, Parcel, hash_file
from compute.verify.findings import FolderFindings, Sentences
from compute.verify.study_files import compare_presented
from p2p_aios.codec.cid import format_cid, matches
from p2p_aios.codec.limits import Size
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    absence,
    decode_text,
    read_file,
    shown,
)
from p2p_aios.errors import Invalid
from p2p_aios.sdk import Client, Trusted
from p2p_aios.system.refusal import reason
from p2p_aios.tables.names import listed
from p2p_aios.types.studies import SITES_MAX, StudyId, StudySite
from p2p_aios.units import Hash

ProveStudy = Callable[[StudyId], ModelProofs]
"""`prove_study_again`, with a client that checks its answers by the user's checkpoint."""


@dataclass(frozen=True, slots=True)
class StudyVerification:
    chain: Hash
    study: StudyId
    trusts: Annotated[str, Size(0, 16)] = "folder"
    """Where the first committee comes from: `checkpoint`, `genesis`, or only from the `folder`."""
    sites: Annotated[tuple[StudySite, ...], Size(0, SITES_MAX)] = ()
    """Those that have signed."""
    steps: int = 0
    """Number of sums that were calculated again."""
    differences: Sentences = ()
    """Empty if nothing differs. That alone proves nothing: see `is_verified`."""
    unchecked: Sentences = ()
    """What a user may rely on, but this check does not cover."""
    checked: Sentences = ()
    """What was compared with what, and agrees."""

    @property
    def unproven(self) -> tuple[str, ...]:
        """Why a forged folder could have passed this check, and what would notice it."""
        return () if self.differences else list_unproven(self.trusts)

    @property
    def is_verified(self) -> bool:
        return not (self.differences or self.unproven)

    @property
    def confirmed(self) -> str:
        """What is proven, if there are no differences."""
        again = f"; its {self.steps} sums give the same result again, to the bit"
        return (
            f"report and tables are the result that the {len(self.sites)} sites of study "
            f"{self.study.hex()[:16]} have signed{again if self.steps else ''}"
        )


def verify_study(
    folder: str | os.PathLike[str],
    trusted: Trusted | None = None,
    *,
    key: bytes | None = None,
    on_progress: Callable[[float], None] = lambda _: None,
    prove_again: ProveStudy | None = None,
) -> StudyVerification:
    """trusted: a committee that the user trusts. key: the study's, from one of its sites.
    prove_again: is asked only if `trusted` has other validators than the proofs.

    Raises Invalid: `study_folder_damaged` if the manifest cannot be read or a key finds no steps,
    `study_folder_too_new`, `unknown_study_kind`. All else that is wrong is a difference.
    """
    folder = Path(folder)
    if (folder / LAST_ROUND_FILE).exists() and not (folder / files.MANIFEST_FILE).exists():
        why = "this is the last round of a study that has ended early; the sites have not signed it"
        raise study_damaged(folder, why)
    if is_model_folder(str(folder)) and not (folder / files.MANIFEST_FILE).exists():
        raise study_damaged(folder / files.MANIFEST_FILE, "it is missing; try `aios verify model`")
    manifest = read_study_manifest(folder)
    if key is not None and not (folder / files.STEPS_FOLDER).is_dir():
        why = "it is missing, so a key has nothing to open; a training saves it only on request"
        why += ", and has none if nodes have dropped its rounds"
        raise study_damaged(folder / files.STEPS_FOLDER, why)
    findings, steps = FolderFindings(), 0
    try:
        proven = read_study(folder)
    except Invalid as fault:
        findings.end_at(fault.message)
        return StudyVerification(manifest.chain, manifest.study, **findings.as_fields())
    find_algorithm(proven.agreement.spec.kind)
    try:
        compare_study(folder, proven, trusted, prove_again, findings, has_key=key is not None)
        if key is not None:
            for step, _ in enumerate(repeat_steps(folder, proven, key), 1):
                on_progress(step / (len(proven.steps) - 1))
            steps = len(proven.steps) - 1
            findings.checked.append("each question and the result, against the sums of the steps")
    except Invalid as fault:
        findings.end_at(fault.message)
    return StudyVerification(manifest.chain, manifest.study, steps=steps, **findings.as_fields())


def compare_study(
    folder: Path,
    proven: ProvenStudy,
    trusted: Trusted | None,
    prove_again: ProveStudy | None,
    findings: FolderFindings,
    *,
    has_key: bool = False,
) -> None:
    """Check all but the steps. Raises Invalid at a difference that ends the check."""
    ask_node = prove_again and partial(_compare_record, proven, prove_again)
    findings.trusts = confirm_anchor(proven.block, trusted, "study", ask_node)
    shown = files.present_study(proven, files.read_result(folder, proven)[1])
    findings.sites = proven.signers
    signed, named = len(proven.signers), len(proven.agreement.spec.sites)
    whose = (
        "signature of each site" if signed == named else f"signatures of {signed} of {named} sites"
    )
    findings.checked.append(f"{files.RESULT_FILE}, against the {whose}")
    own = {files.MANIFEST_FILE, files.RESULT_FILE, files.PROOFS_FILE}
    own |= compare_presented(folder, shown, "the signed result", findings)
    if (parcel := files.find_weights(shown.result)) is not None:
        own.add(WEIGHTS_FILE)
        with findings.checking(f"{WEIGHTS_FILE}, against its hash in the signed result"):
            findings.differences.extend(_compare_weights(folder / WEIGHTS_FILE, parcel))
    if shown.has_model:
        # Only a model needs ONNX, which is slow to import.
        from compute.verify.study_model import compare_joint

        compare_joint(folder, proven, shown.result, own, findings)
    else:
        visible = {name for name in os.listdir(folder) if not name.startswith(".")}
        if others := sorted(visible - own - {files.STEPS_FOLDER}):
            findings.unchecked.append(f"files that are no part of the study: {listed(others)}")
    how = "get the study's key from a site, and give --key-file to `aios verify study`"
    if not (folder / files.STEPS_FOLDER).is_dir():
        how = "the folder has no steps"
    kind = proven.agreement.spec.kind
    doubts = {
        f"whether a known fault of version {kind.version} of {kind.name} affects the result: "
        "see the changelog": is_superseded(kind),
        f"the sites' arithmetic: {how}": not has_key,
        "that the sites have added the noise for their ε": "epsilon" in shown.result.facts,
        "whose accounts these are, and that their rows are true": True,
    }
    findings.add_doubts(doubts)


async def prove_study_again(client: Client, study: StudyId) -> ModelProofs:
    return await prove_study(client, study, from_genesis=False)


def read_study_key(path: Path) -> bytes:
    """Raises Invalid(`study_key_malformed`)."""
    try:
        if len(key := bytes.fromhex(decode_text(read_file(path, files.NOTE_BYTES_MAX)))) == 32:
            return key
    except FileMissing:
        raise Invalid("study_key_malformed", absence(path)) from None
    except FileUnreadable, FileMalformed, ValueError:
        pass
    raise Invalid(
        "study_key_malformed",
        f"{shown(path)} is no readable file with a key of 64 hexadecimal digits",
    )


def repeat_steps(folder: Path, proven: ProvenStudy, key: bytes) -> Iterator[list[int]]:
    """Yields each total. Raises Invalid if anything differs from what the sites have signed."""
    opened = OpenedStudy(proven.chain_id, proven.record.id, proven.agreement, key)
    for number, step in enumerate(proven.steps[1:], 1):
        if opened.course.question is None or opened.commitment != step.commitment:
            why = f"the question of step {number} does not follow from the totals before it"
            raise Invalid("study_unproven", why if number > 1 else "this is not the study's key")
        messages = []
        for cid in step.messages:
            path = folder / files.STEPS_FOLDER / format_cid(cid)
            messages.append(read_study_file(path, proven.agreement.spec.message_bytes_max))
            if not matches(cid, messages[-1]):
                raise study_damaged(path, "it is not the message that the chain names")
        yield opened.absorb(messages)
    if opened.course.result is None or opened.seal_result()[0] != proven.record.commitment:
        raise Invalid("study_unproven", "the signed result does not follow from the totals")


def _compare_weights(path: Path, parcel: Parcel) -> Iterator[str]:
    if not path.is_file():
        yield f"{path}: it is missing"
        return
    try:
        if path.stat().st_size != parcel.size or hash_file(path) != parcel.digest:
            yield f"{path} does not follow from the signed result"
    except OSError as error:
        yield f"{path}: {reason(error)}"


def _compare_record(proven: ProvenStudy, prove_again: ProveStudy) -> str:
    now = check_study(prove_again(proven.record.id), proven.record.id)
    return "" if now.record == proven.record else "the chain has another record"
