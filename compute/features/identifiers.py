"""Tells the columns that identify a person or a row from those that describe it.

A features document lists the values of categories, and a person with many rows looks like a
category. So the name of a column, the shape of its values, and what they determine decide. These
are heuristics. In doubt a column is an identifier: `--kind` brings it back, but what has become
public stays so.
"""

import re
from collections import Counter
from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s
from compute.features.cells import CellUnfit, read_texts, value_key
from compute.features.choices import CATEGORY_ROWS_MIN
from compute.features.document import AmountNotation, DateNotation
from compute.features.scaling import are_compact_dates, are_whole, share_written
from compute.features.summary import CODES_MAX, ColumnSummary, name_words, summarize
from p2p_aios.tables.texts import is_text

ROLES_MAX: Final = 5
"""So few words in a column such as `customer` are kinds of customers, not their names."""
_WHO: Final = (
    "patient|patienten|paciente|pat|pt|subject|subj|usubj|participant|proband|respondent|person"
    "|individual|customer|cust|client|cliente|kunde|kunden|user|member|employee|emp|student|pupil"
    "|donor|applicant|borrower|beneficiary|subscriber|household|account|acct"
    "|versicherten|mitglieds|mitarbeiter|teilnehmer|probanden|adh[eé]rent|assur[eé]|utilisateur"
    "|usuario|afiliado|patiënt|cliënt|klant|deelnemer"
)
_TAG: Final = "id|identifier|no|nr|num|nbr|number|nummer|code|key|ref|hash|name"
_FILE: Final = (
    "fall|akten|aufnahme|personal|personen|matrikel|konto|versicherungs|dossier|s[eé]jour|compte"
    "|s[eé]curit[eé] sociale|expediente|historia( cl[ií]nica)?|cuenta|zaak|polis|burgerservice"
)
"""What is numbered for each person in German, French, Spanish and Dutch."""
_PERSONAL: Final = re.compile(
    rf"\b({_WHO}|record|chart|case|nhs|passport|insurance|policy|social security) ?({_TAG})"
    rf"( [0-9]+| hash| hashed| anon)?$|^(id|code|name) ?(of )?({_WHO})$|^[pus]?id$"
    r"|\b(mrn|ssn|iban|uuid|guid|pseudonym|(first|last|full|given|family|sur) ?name)$"
    rf"|\b({_FILE}) ?(id|nr|nummer)$|^(bsn|nhc|kvnr|matricule)$"
    rf"|^(id|identifiant|n[uú]m[eé]ro|c[oó]digo) ?(d[eu]? |del )?({_WHO}|{_FILE})$"
)
_BARE: Final = re.compile(rf"^(?!pt$)({_WHO}|name)$")
_NUMBERED_PERSON: Final = re.compile(
    rf"\b({_WHO}|record) ?(id|identifier|nr|number|nummer)$|^id ?({_WHO})$|\b(mrn|ssn|pseudonym)$"
)
_STUDY_ID: Final = re.compile(r"^(study ?(id|no|number)|eid|seqn)$")
"""REDCap, UK Biobank and NHANES call a participant's number so."""
_SHARED: Final = re.compile(
    r"name\b|^name|household|\b(insurance|policy) ?code$"
    r"|\b(site|cent(er|re)|clinic|hospital|ward|department) [ug]uid$"
)
"""What several persons have in common."""
_ID: Final = re.compile(r"\b(id|identifier|mrn)\b|(visit|encounter|stay|study|session|order)id$")
_NUMBERING: Final = re.compile(r"\b(id|key|no|nr|number|index|name|email|phone|unnamed [0-9]+)$")
_THING: Final = re.compile(
    r"\b(code|type|class|category|group|status|product|item|sku|model|brand|store|shop|site|zone"
    r"|location|region|country|state|county|city|district|department|ward|hospital|clinic|station"
    r"|route|diagnosis|icd|drg|procedure|source|disposition)( ?id| [0-9]+)?$"
)
_MEASURE: Final = re.compile(
    r"\b(age|years?|months?|days?|time|count|score|income|salary|price|amount|balance|total|value"
    r"|cost|revenue|population)\b"
)
_POSTCODE: Final = re.compile(
    r"\b(zip|(zip|post|postal) ?code|postal|plz|postleitzahl|cep|fips)( [0-9])?$"
)
PRIVATE_SHAPE: Final = re.compile(
    r"[^@ ]+@[^@ .]+\.[^@ ]+|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{16,}"
    r"|\(?\d{3}\)?[- ]\d{2,3}-\d{4}|\+\d[\d ()-]{8,}"
    r"|(patient|pat|subject|subj|user|mrn|id)[-_ ]?\d+",
    re.IGNORECASE,
)
_BY_NAME: Final = "an identifier, by its name"
_BY_MANY: Final = "an identifier, by its name and its many values"
BY_SHAPE: Final = "an identifier, by the shape of its values"
_BY_TRAIT: Final = "an identifier: the rows of each value agree in sex or date of birth"


@dataclass(frozen=True, slots=True)
class IdentifierColumn:
    why: str
    """For people. It repeats no value."""
    repeats: bool
    """Whether at least one row in twenty has the value of an earlier one."""


def find_identifiers(
    table: pa.Table, missing: Collection[str] | None = None
) -> dict[str, IdentifierColumn]:
    """By the name of the column, as the table spells it. missing: `value_key`s."""
    columns = summarize(table, missing=missing).columns
    return {column.name: identifier for column in columns if (identifier := identify(column))}


def identify(column: ColumnSummary, rows_min: int = CATEGORY_ROWS_MIN) -> IdentifierColumn | None:
    if pa.types.is_temporal(column.values.type) or column.is_named(_POSTCODE):
        return None
    try:
        numbers = column.numbers()
    except CellUnfit:
        try:
            counts = column.counts()
        except CellUnfit:
            return None
        values, rows = len(counts), counts.total()
        why = why_named(column, values) or _why_texts(column, counts, rows_min)
    else:
        distinct = np.unique(numbers[~np.isnan(numbers)])
        values, rows = len(distinct), int(column.rows[~np.isnan(numbers)].sum())
        if are_whole(distinct) and values > 2:
            why = _why_numbers(column, distinct, rows_min)
        else:
            why = _BY_NAME if values and column.is_named(_PERSONAL) else None
    return IdentifierColumn(why, 20 * (rows - values) >= rows) if why else None


def is_code(column: ColumnSummary) -> bool:
    """Whether whole numbers that are no identifiers name something, as postcodes do."""
    is_id = column.is_named(_ID) and column.is_named(_NUMBERING)
    return is_id or column.is_named(_POSTCODE) or _is_padded(column)


def names_thing(name: str) -> bool:
    """Whether a column's name says that many rows share each code, as `site_id` does."""
    return bool(_THING.search(name_words(name)))


def names_amount(name: str) -> bool:
    """Whether a column's name says that its numbers measure something, as `salary` does."""
    return bool(_MEASURE.search(name_words(name)))


def numbers_persons(name: str) -> bool:
    """Whether a column's name says that each person has a value of their own, as `mrn` does."""
    words = name_words(name)
    return bool(_NUMBERED_PERSON.search(words)) and not _SHARED.search(words)


def may_number_persons(name: str) -> bool:
    """As `numbers_persons`, but also for names such as `id`, where the values must decide."""
    words, patterns = name_words(name), (_NUMBERED_PERSON, _PERSONAL, _BARE, _STUDY_ID)
    return any(pattern.search(words) for pattern in patterns) and not _SHARED.search(words)


def names_persons(name: str) -> bool:
    """Whether its name alone makes a column an identifier, as `id`, `mrn` and `surname` do."""
    words = name_words(name)
    return numbers_persons(name) or bool(_PERSONAL.search(words) or _STUDY_ID.search(words))


def why_named(column: ColumnSummary, values: int) -> str | None:
    if column.is_named(_PERSONAL):
        return _BY_NAME
    is_many = values > CODES_MAX and column.is_named(_ID) and not column.is_named(_THING)
    return _BY_MANY if is_many else None


def _why_numbers(column: ColumnSummary, distinct: Float64s, rows_min: int) -> str | None:
    is_many = len(distinct) > CODES_MAX
    if why := why_named(column, len(distinct)):
        return why
    if column.is_named(_BARE):
        return _BY_NAME
    if are_compact_dates(distinct):
        return None
    if column.clues.counts_rows:
        return "an identifier: it counts the rows"
    if column.is_named(_NUMBERING) and len(distinct) * rows_min > column.total:
        return _BY_MANY
    if not is_many or distinct[0] < 0 or column.is_named(_THING) or column.is_named(_MEASURE):
        return None
    low, high = (f"{number:.0f}" for number in distinct[[0, -1]])
    # Amounts differ in length or are round. Unix times begin with 1 from 2001 to 2033.
    is_time = len(high) in (10, 13, 16, 19) and high[0] == "1"
    is_serial = len(low) == len(high) and not is_time and np.mean(distinct % 10 == 0) < 0.5
    if _is_padded(column) or (is_serial and len(low) >= 9):
        return BY_SHAPE
    is_counted = np.ptp(distinct) < 2 * len(distinct) and re.fullmatch("(10+)?[01]", low)
    is_numbered = is_counted or (is_serial and len(low) >= 6)
    return _BY_TRAIT if is_numbered and column.clues.determines_trait else None


def _why_texts(column: ColumnSummary, counts: Counter[str], rows_min: int) -> str | None:
    rows = counts.total()

    def are_most(pattern: str | re.Pattern[str]) -> bool:
        return 2 * sum(n for text, n in counts.items() if re.fullmatch(pattern, text)) >= rows

    if are_most(PRIVATE_SHAPE):
        return BY_SHAPE
    if column.is_named(_BARE):
        # A subject may also be that of a lesson or of a letter.
        are_names = len(counts) > ROLES_MAX and value_key(column.title) != "subject"
        if are_names or are_most(r"(\w+ )?[^ \d]*\d\S*") or column.clues.determines_trait:
            return _BY_NAME
    frequent = sum(count for count in counts.values() if count >= rows_min)
    if 2 * frequent < rows and column.is_named(_NUMBERING):
        return _BY_MANY
    if any(share_written(kind, counts) > 0.5 for kind in (AmountNotation(), DateNotation())):
        return None
    if len(counts) > CODES_MAX and not column.is_named(_THING):
        ((shape, alike),) = Counter(re.sub(r"\d", "0", text) for text in counts).most_common(1)
        is_serial = alike > 0.9 * len(counts) and re.fullmatch(r"[\w#/-]*000", shape)
        is_month = re.fullmatch(r"\w\w[-/]0000|0000[-/]0000", shape)
        if (is_serial and not is_month) or are_most(r"(?=.*\d[A-Za-z]|.*\d{5})[A-Za-z\d]{8,}"):
            return BY_SHAPE
        if not are_most(r"(\S+ ){3}.*") and column.clues.determines_trait:
            return _BY_TRAIT
    if 2 * frequent < rows < len(counts) * rows_min and not are_most(r"\S+ .*"):
        return f"an identifier: most of its values are in fewer than {rows_min} rows"
    return None


def _is_padded(column: ColumnSummary) -> bool:
    """Whether zeros in front fill up a code, as in 01067. Shorter ones may be months or times."""
    texts = read_texts(column.values).texts if is_text(column.values.type) else ()
    return any(re.fullmatch("0[0-9]{4,}", text) for text in texts)
