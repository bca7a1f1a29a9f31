"""The folder of a study. Its report and tables follow from the signed result, byte for byte.

So another word or figure in them needs a new `VERSION`, and old folders keep the old ones.
"""

import decimal
import io
import re
from dataclasses import dataclass, field, replace
from importlib import import_module
from typing import Annotated, Final

import pyarrow as pa

from compute.studies.algorithm import read_settings
from compute.studies.algorithms import MODULES, find_algorithm
from compute.studies.cohort import describe_cohort, read_cohort
from compute.studies.course import DECIMALS
from compute.studies.evidence import ProvenStudy
from compute.studies.protocol import agreed_rules
from compute.studies.reports.blocks import StudyReport, TextTable
from compute.studies.reports.page import write_page
from compute.studies.result import ResultTable, StudyResult, decode_result
from compute.studies.rules import strictest
from p2p_aios.codec.limits import Range
from p2p_aios.crypto.keys import format_address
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


@dataclass(frozen=True, slots=True)
class StudyManifest:
    version: Annotated[int, Range(1, VERSION)]
    chain: Hash
    study: StudyId
    salt: Hash = field(repr=False)
    """The commitment is the hash of this salt and the result."""


@dataclass(frozen=True, slots=True)
class PresentedStudy:
    result: StudyResult
    report: StudyReport
    summary: str
    files: dict[str, bytes]


def present_study(proven: ProvenStudy, data: bytes) -> PresentedStudy:
    """data: the signed result. Raises Invalid: `unknown_study_kind`, `study_malformed`."""
    spec = proven.agreement.spec
    settings = read_settings(find_algorithm(spec.kind).settings, spec.settings)
    present = import_module(f"compute.studies.reports.{MODULES[spec.kind]}").present
    try:
        with decimal.localcontext(DECIMALS):
            result = decode_result(data)
            report: StudyReport = present(settings, result)
            report = replace(report, methods=f"{report.methods} {_methods(proven)}")
            summary = _summary(proven, result)
            page = write_page(report, summary, result.warnings, [_signers(proven)])
        files = {_file_name(name): _csv(table) for name, table in result.tables.items()}
    except (ArithmeticError, AttributeError, LookupError, TypeError, ValueError) as fault:
        why = f"the sites have signed something that is no result of {spec.kind.name}"
        raise Invalid("study_malformed", why) from fault
    return PresentedStudy(result, report, summary, {REPORT_FILE: page.encode(), **files})


def _summary(proven: ProvenStudy, result: StudyResult) -> str:
    spec, left = proven.agreement.spec, result.facts["rows_incomplete"]
    where = spec.cohort and f", where {describe_cohort(read_cohort(spec.cohort))}"
    gaps = f" Left out for missing values: {left:,} more." if left else ""
    empty = int(result.facts.get("empty_sites") or 0)
    some = f"{len(spec.sites) - empty} of " if empty else ""
    rows = f"{result.facts['rows']:,} rows" + (spec.table and f" of the table “{spec.table}”")
    purpose = spec.purpose and f" Purpose, in the submitter's words: “{spec.purpose}”"
    return f"{rows} at {some}{len(spec.sites)} sites{where}.{gaps}{purpose}"


def _methods(proven: ProvenStudy) -> str:
    spec, rules = proven.agreement.spec, strictest(agreed_rules(proven.agreement))
    return (
        f"The {len(spec.sites)} sites kept their rows, and combined sums by secure aggregation "
        f"(AIOS, algorithm {spec.kind.name}, version {spec.kind.version}). Their disclosure rules "
        f"set the least cell at {rules.cell_min} and the least cohort at {rules.cohort_min} rows, "
        f"and allowed {rules.parameters_percent} parameters for 100 rows. Counts of missing values "
        "are exact. No noise was added, so the result has no guarantee of differential privacy."
    )


def _signers(proven: ProvenStudy) -> TextTable:
    sites = [(site.name, format_address(site.address)) for site in proven.agreement.spec.sites]
    note = (
        f"Study {proven.record.id.hex()} on chain {proven.chain_id.hex()}. “aios verify study” "
        "checks this page against their signatures. It cannot show that their rows are true."
    )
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
