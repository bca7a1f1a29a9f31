"""The folder of a study: the signed result, its proofs, and the tables and pages that show it.

`VERSION` is that of the files' format. The words of the pages are no part of it: to change them,
see `compute.verify.legacy.wordings`.
"""

import decimal
import io
import re
import traceback
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated, Final

import pyarrow as pa

from compute.export.record_proofs import PROOFS_BYTES_MAX, ModelProofs
from compute.studies.cohort import describe_cohort, read_cohort
from compute.studies.course import DECIMALS
from compute.studies.evidence import ProvenStudy, check_study
from compute.studies.protocol import agreed_rules
from compute.studies.registry import find_kind, read_asked
from compute.studies.reports.blocks import StudyReport, TextTable
from compute.studies.reports.card import write_card_files
from compute.studies.reports.derived import add_derived
from compute.studies.reports.page import write_page
from compute.studies.reports.pictures import write_pictures
from compute.studies.result import ResultTable, StudyResult, decode_result, in_quotes
from compute.studies.rounds.parcels import WEIGHTS_DOCUMENT, Parcel
from compute.studies.rules import strictest
from compute.studies.settings import read_settings
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range
from p2p_aios.crypto.keys import format_address
from p2p_aios.documents import (
    FileMalformed,
    FileMissing,
    FileUnreadable,
    decode_text,
    parse_json,
    read_file,
)
from p2p_aios.errors import Invalid
from p2p_aios.tables.writer import CsvWriter
from p2p_aios.types.studies import StudyId
from p2p_aios.units import Hash

VERSION: Final = 1
MANIFEST_FILE: Final = "study.json"
RESULT_FILE: Final = "result.json"
PROOFS_FILE: Final = "proofs.cbor"
REPORT_FILE: Final = "report.html"
STEPS_FOLDER: Final = "steps"
"""The sites' messages by CID, as encrypted as on the nodes."""
NOTE_BYTES_MAX: Final = 4096
_MISFITS: Final = (
    ArithmeticError,
    AttributeError,
    LookupError,
    RecursionError,
    TypeError,
    ValueError,
)


@dataclass(frozen=True, slots=True)
class StudyManifest:
    version: Annotated[int, Range(1, VERSION)]
    chain: Hash
    study: StudyId
    salt: Hash = field(repr=False)
    """The commitment is the hash of this salt and the result."""


@dataclass(frozen=True, slots=True)
class StudyPages:
    """All that the report, and the card of a model, say to people."""

    report: StudyReport
    summary: str
    warnings: Sequence[str]
    origin: TextTable
    has_pictures: bool = False
    """Whether each plot is also a file. Version 1 of the algorithms has only those of a card."""

    def write(self) -> dict[str, bytes]:
        parts = self.report, self.summary, self.warnings, [self.origin]
        with decimal.localcontext(DECIMALS):
            texts = {REPORT_FILE: write_page(*parts)}
            if self.report.card_metadata:
                texts |= write_card_files(*parts)
            if self.has_pictures:
                texts |= write_pictures(self.report.blocks)
        return {name: text.encode() for name, text in texts.items()}


@dataclass(frozen=True, slots=True)
class PresentedStudy:
    result: StudyResult
    report: StudyReport
    summary: str
    pages: StudyPages
    page_files: dict[str, bytes]
    figure_files: dict[str, bytes]
    """Tables and weights. They are the same in every wording."""

    @property
    def files(self) -> dict[str, bytes]:
        return self.page_files | self.figure_files

    @property
    def has_model(self) -> bool:
        return bool(self.report.card_metadata)


def present_study(proven: ProvenStudy, data: bytes) -> PresentedStudy:
    """data: the signed result. Raises Invalid: `unknown_study_kind`, `study_malformed`,
    `report_failed`."""
    kind, settings = proven.agreement.spec.kind, read_asked(proven.agreement.spec)
    present = find_kind(kind.name).load("report").present
    why = f"the sites have signed something that is no result of {kind.name}"
    with presenting(Invalid("study_malformed", why)):
        result = decode_result(data)
    with writing_report():
        report: StudyReport = present(settings, result)
        report = add_derived(report, read_cohort(proven.agreement.spec.cohort).derived)
        report = replace(report, methods=f"{report.methods} {_methods(proven, result)}")
        summary, signers = _summary(proven, result), _signers(proven)
        return present_report(result, report, summary, signers, has_pictures=kind.version > 1)


def present_report(
    result: StudyResult,
    report: StudyReport,
    summary: str,
    origin: TextTable,
    has_pictures: bool = False,
) -> PresentedStudy:
    pages = StudyPages(report, summary, result.warnings, origin, has_pictures)
    figures = {**report.files, **write_tables(result)}
    return PresentedStudy(result, report, summary, pages, pages.write(), figures)


def write_tables(result: StudyResult) -> dict[str, bytes]:
    return {_file_name(name): _csv(table) for name, table in result.tables.items()}


def find_weights(result: StudyResult) -> Parcel | None:
    """The file of weights that a result names. Raises Invalid(`study_malformed`)."""
    text = result.documents.get(WEIGHTS_DOCUMENT)
    return None if text is None else read_settings(Parcel, text)


@contextmanager
def writing_report() -> Iterator[None]:
    """An exception here does not show whether this program or the result is at fault."""
    try:
        with decimal.localcontext(DECIMALS):
            yield
    except _MISFITS as fault:
        *_, (frame, line) = traceback.walk_tb(fault.__traceback__)
        cause = f"{type(fault).__name__} in {frame.f_globals.get('__name__')}, line {line}"
        raise Invalid(
            "report_failed",
            f"this program could not make the report or model from the result ({cause}). Unless "
            "the result comes from altered programs, that is a fault of AIOS or its installation "
            "on this machine",
        ) from fault


@contextmanager
def presenting(refusal: Invalid) -> Iterator[None]:
    """For work on a result, which can be any JSON."""
    try:
        with decimal.localcontext(DECIMALS):
            yield
    except _MISFITS as fault:
        raise refusal from fault


def read_study(folder: Path) -> ProvenStudy:
    """Raises Invalid(`study_folder_damaged`)."""
    manifest, path = read_study_manifest(folder), folder / PROOFS_FILE
    data = read_study_file(path, PROOFS_BYTES_MAX)
    try:
        proven = check_study(schema.decode(ModelProofs, data, PROOFS_BYTES_MAX), manifest.study)
    except Invalid as fault:
        raise study_damaged(path, fault.message) from None
    if proven.chain_id != manifest.chain:
        raise study_damaged(path, f"it is of another chain than {MANIFEST_FILE} says")
    return proven


def read_result(folder: Path, proven: ProvenStudy) -> tuple[Hash, bytes]:
    """The salt, and the result that the sites have signed. Raises as `read_study`."""
    salt, path = read_study_manifest(folder).salt, folder / RESULT_FILE
    data = read_study_file(path, proven.agreement.spec.message_bytes_max)
    try:
        proven.check_result(salt + data)
    except Invalid as fault:
        raise study_damaged(path, fault.message) from None
    return salt, data


def read_study_manifest(folder: Path) -> StudyManifest:
    path = folder / MANIFEST_FILE
    data = read_study_file(path, NOTE_BYTES_MAX)
    try:
        document = parse_json(decode_text(data))
        version = document.get("version") if isinstance(document, dict) else None
        if not isinstance(version, int) or version <= VERSION:
            return schema.from_json(StudyManifest, document)
    except FileMalformed, Invalid:
        raise study_damaged(path, "it is not the manifest of a study") from None
    raise Invalid("study_folder_too_new", f"a later AIOS has written {folder}; update this program")


def read_study_file(path: Path, bytes_max: int) -> bytes:
    try:
        return read_file(path, bytes_max)
    except FileMissing:
        raise study_damaged(path, "it is missing") from None
    except (FileUnreadable, FileMalformed) as fault:
        raise study_damaged(path, str(fault)) from None


def study_damaged(path: Path, why: str) -> Invalid:
    return Invalid("study_folder_damaged", f"{path}: {why}")


def _summary(proven: ProvenStudy, result: StudyResult) -> str:
    spec, left = proven.agreement.spec, result.facts.get("rows_incomplete")
    cohort = read_cohort(spec.cohort)
    where = f", where {describe_cohort(cohort)}" if cohort.terms else ""
    gaps = f" Left out for missing values: {left:,} more." if left else ""
    if bound := result.facts.get("rows_incomplete_below"):
        gaps = f" Left out for missing values: fewer than {bound:,}."
    empty = int(result.facts.get("empty_sites") or 0)
    some = f"{len(spec.sites) - empty} of " if empty else ""
    count, guarantee = result.facts.get("rows"), _guarantee(result)
    rows = f"{count:,} rows" if count or not guarantee else "Rows"
    rows = f"About {rows} (a noisy count)" if count and guarantee else rows
    rows = f"{count:,} examples, as the app counts them," if "examples" in result.facts else rows
    rows += spec.table and f" of the table “{spec.table}”"
    sentences = (_say_positive(result), result.facts.get("reason"), guarantee)
    outcome = "".join(f" {text}" for text in sentences if text)
    purpose = spec.purpose and f" Purpose, in the submitter's words: “{spec.purpose}”"
    if cohort.accepted:
        outcome += f" The submitter has waived checks, with --accept {', '.join(cohort.accepted)}."
    return f"{rows} at {some}{len(spec.sites)} sites{where}.{gaps}{outcome}{purpose}"


def _say_positive(result: StudyResult) -> str:
    if "positive_class" not in result.facts:
        return ""
    positive = in_quotes(str(result.facts["positive_class"]))
    other = in_quotes(str(result.facts["positive_alternative"]))
    return f"The positive class is {positive}; for the other, give --positive {other}."


def _guarantee(result: StudyResult) -> str:
    if "epsilon" not in result.facts:
        return ""
    terms = f"ε = {result.facts['epsilon']:g} and δ = {result.facts['delta']:g}"
    return f"The sites state differential privacy with {terms} for a row."


def _methods(proven: ProvenStudy, result: StudyResult) -> str:
    spec, rules = proven.agreement.spec, strictest(agreed_rules(proven.agreement))
    sums = (
        f"The {len(spec.sites)} sites sent masked sums, and combined them by secure aggregation "
        f"(AIOS, algorithm {spec.kind.name}, version {spec.kind.version})."
    )
    if find_kind(spec.kind.name).runs_app:
        return f"{sums} The least cohort was {rules.cohort_min} examples. No ε holds."
    if guarantee := _guarantee(result):
        return f"{sums} Each added a share of the noise, so no count is exact. {guarantee}"
    is_lifted = rules.allows_trees or rules.allows_wide_models or rules.allows_averaging
    is_waived = bool(result.documents) and is_lifted
    but = ", except in the kinds of model that all sites had consented to" if is_waived else ""
    methods = (
        f"{sums} Their disclosure rules "
        f"set the least cell at {rules.cell_min} and the least cohort at {rules.cohort_min} rows, "
        f"and allowed {rules.parameters_percent} parameters for 100 rows{but}. Counts of missing "
        "values are exact. No noise was added, so the result has no guarantee of differential "
        "privacy."
    )
    if "missing" in result.tables or "rows_incomplete_below" in result.facts:
        return methods.replace("values are exact.", "values are exact, unless a bound is given.")
    return methods


def _signers(proven: ProvenStudy) -> TextTable:
    sites = [(site.name, format_address(site.address)) for site in proven.signers]
    note = (
        f"Study {proven.record.id.hex()} on chain {proven.chain_id.hex()}. “aios verify study” "
        "checks this page against their signatures. It cannot show that their rows are true."
    )
    if absent := [site for site in proven.agreement.spec.sites if site not in proven.signers]:
        names = ", ".join(in_quotes(site.name) for site in absent)
        note += f" Absent at the end, and so without a signature: {names}."
    return TextTable("The sites that signed", ("Name, by the submitter", "Account"), sites, note)


def _file_name(table: str) -> str:
    if not re.fullmatch(r"[a-z][a-z0-9_-]{0,63}", table):
        raise ValueError("the name of a table is no plain word")
    return f"{table}.csv"


def _csv(table: ResultTable) -> bytes:
    columns = [
        pa.array([None if row[n] in (None, "") else str(row[n]) for row in table.rows], pa.string())
        for n in range(len(table.columns))
    ]
    file = io.BytesIO()
    CsvWriter(file, table.columns, escapes_formulas=True).write(pa.table(columns, table.columns))
    return file.getvalue()
