"""Compares the files of a model folder with those that follow from its proofs."""

import json
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from itertools import zip_longest
from pathlib import Path
from typing import Final

from compute.export import manifest as files
from compute.export.api import TrainedModel, encode_onnx, read_report
from compute.export.chain_api import ModelReview, origin_files, write_card
from compute.export.scoring import is_added_score
from compute.features.document import FIRST_VERSION
from compute.verify.findings import FolderFindings
from compute.verify.legacy.first_card import warn_of_first_card, write_first_card
from p2p_aios.codec.cid import matches
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_file, read_json
from p2p_aios.types.model import DOCUMENT_BYTES_MAX

SHOWN_BYTES_MAX: Final = 64 << 20
"""Of the card, or a picture."""
OTHERS_NAMED_MAX: Final = 20
_HARMLESS: Final = re.compile(
    r"\.(ds_store|git|gitattributes|gitignore|cache|_.*)|thumbs\.db|desktop\.ini"
    r"|licen[cs]e|notice|notes|.*\.(md|rst|txt|pdf|docx|log|csv|tsv|xlsx|png|jpe?g)"
)
"""Loaders look for ever more names, so all other files count as theirs."""
_LOADED: Final = re.compile(r".*(vocab|merges|dict|tokens|labels|requirements).*\.txt")
_TOOL_FOLDERS: Final = (".git", ".cache")
"""What git and the Hugging Face client add to a download."""


def compare_files(
    folder: Path, review: ModelReview, best: TrainedModel, findings: FolderFindings
) -> None:
    """All but what `load_model` checks. Raises Invalid(`model_folder_damaged`)."""
    manifest, traits = review.manifest, best.traits
    if manifest.is_first_version and best.features.version != FIRST_VERSION:
        findings.differences.append(
            f"{files.MANIFEST_FILE}: its version is older than its features"
        )
    derived = compare_exports(folder, manifest, best, findings)
    own = {files.MANIFEST_FILE, files.FEATURES_FILE, files.PROOFS_FILE, files.CARD_FILE, *derived}
    own |= {files.BEST_FILE, manifest.weights_file(is_last=True), *review.pictures}
    own.update(origin_files(review.proven.training))
    optional = {
        files.RECIPE_FILE: manifest.model.recipe,
        files.REPORT_FILE: not manifest.is_first_version,
        files.ROUNDS_FOLDER: manifest.task and (folder / files.ROUNDS_FOLDER).is_dir(),
        files.BASE_FILE: traits.base and not traits.base.name,
    }
    name_others(folder, own | {name for name, fits in optional.items() if fits}, findings)
    with findings.checking(f"what {files.CARD_FILE} takes from the proofs"):
        _compare_card(folder, review, best, files.ONNX_FILE in derived, findings)
    _compare_pictures(folder, review, findings)
    findings.unchecked.extend(traits.unchecked)


def compare_exports(
    folder: Path, manifest: files.ModelManifest, best: TrainedModel, findings: FolderFindings
) -> set[str]:
    """The files for other programs. Returns their names."""
    traits = best.traits
    onnx = encode_onnx(best, has_metadata=not manifest.is_first_version)
    # A folder of the second version has either graph. Both follow from the same model.
    is_earlier = onnx and _has_content(folder / files.ONNX_FILE, onnx, None)
    if onnx and not is_earlier and not manifest.is_first_version:
        onnx = encode_onnx(best, has_metadata=True, has_patterns=True)
    derived = {files.ONNX_FILE: onnx} if onnx else {}
    derived |= traits.files(best.parameters, "")
    for name, content in derived.items():
        if not (path := folder / name).is_file():
            findings.differences.append(f"{path} is missing")
        elif not _has_content(path, content, traits.local_keys.get(name)):
            findings.differences.append(f"{path} does not follow from the weights and the features")
        else:
            findings.checked.append(f"{name}, against the weights and the features")
    return set(derived)


def _has_content(path: Path, expected: bytes, local_keys: tuple[str, ...] | None) -> bool:
    with suppress(FileMissing, FileUnreadable, FileMalformed):
        if local_keys is None:
            return read_file(path, len(expected)) == expected
        if isinstance(given := read_json(path, DOCUMENT_BYTES_MAX), dict):
            return bool(given | dict.fromkeys(local_keys, "") == json.loads(expected))
    return False


def _compare_card(
    folder: Path, review: ModelReview, best: TrainedModel, has_onnx: bool, findings: FolderFindings
) -> None:
    path, manifest = folder / files.CARD_FILE, review.manifest
    write = write_first_card if manifest.is_first_version else write_card
    expected = write(review, best, has_onnx)
    given = _read_text(path)
    may_add = manifest.task and best.traits.has_whole_score
    if may_add and given.startswith(expected) and is_added_score(given[len(expected) :], best):
        findings.unchecked.append("the card's section 'On all test rows': the chain lacks them")
    else:
        findings.differences.extend(compare_text(path, expected, "the proofs"))


def compare_text(path: Path, expected: str, source: str) -> Iterator[str]:
    """Name the first line of a file that differs, if any does."""
    if (given := _read_text(path)) == expected:
        return
    pairs = enumerate(zip_longest(given.split("\n"), expected.split("\n")), 1)
    line, right = next((number, own or "") for number, (other, own) in pairs if other != own)
    hint = f"; it should be: {right[:200]}" if right and path.name == files.CARD_FILE else ""
    yield f"{path}, line {line}, does not follow from {source}{hint}"


def _read_text(path: Path) -> str:
    # git may have changed the ends of the lines.
    return files.read_part(path, SHOWN_BYTES_MAX).decode(errors="replace").replace("\r\n", "\n")


def list_warnings(review: ModelReview) -> tuple[str, ...]:
    """List the weaknesses of a model, and those of an old card."""
    of_card = warn_of_first_card(review.manifest) if review.manifest.is_first_version else []
    return (*review.warnings(), *of_card)


def _compare_pictures(folder: Path, review: ModelReview, findings: FolderFindings) -> None:
    cids = None if review.manifest.is_first_version else read_report(folder).pictures
    for place, name in enumerate(review.pictures):
        content = files.read_part(folder / name, SHOWN_BYTES_MAX)
        if cids is not None and not (place < len(cids) and matches(cids[place], content)):
            findings.differences.append(f"{folder / name} was changed after the export")
    if review.pictures:
        findings.unchecked.append(f"what the pictures show: {', '.join(review.pictures)}")


def name_others(folder: Path, own: set[str], findings: FolderFindings) -> None:
    reserved = {name.lower() for name in files.OWN_NAMES}
    harmless: list[str] = []
    foreign: list[str] = []
    for path in _list_others(folder, own):
        name, within = path.name.lower(), str(path.relative_to(folder))
        is_loaded = within.lower() in reserved or _LOADED.fullmatch(name)
        (harmless if _HARMLESS.fullmatch(name) and not is_loaded else foreign).append(within)
    findings.differences.extend(
        f"{folder / name} is no part of this model, and a program may load it"
        for name in foreign[:OTHERS_NAMED_MAX]
    )
    if harmless:
        names = ", ".join(harmless[:OTHERS_NAMED_MAX])
        more = ", …" if len(harmless) > OTHERS_NAMED_MAX else ""
        findings.unchecked.append(f"files that AIOS did not write: {names}{more}")


def _list_others(folder: Path, own: set[str]) -> Iterator[Path]:
    """Also in subfolders, without following links."""
    waiting, known = [folder], {folder / name for name in own}
    while waiting:
        place = waiting.pop()
        try:
            paths = sorted(set(place.iterdir()) - known)
        except OSError:
            raise files.damaged(place, "its files cannot be listed") from None
        for path in paths:
            if os.path.isdir(path) and not path.is_symlink() and path.name not in _TOOL_FOLDERS:
                waiting.append(path)
            else:
                yield path
