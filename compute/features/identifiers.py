"""Tells the columns that identify a person or a row from those that describe it.

A features document lists the values of categories, and a person with many rows looks like a
category. So the name of a column, the shape of its values, and what they determine decide. These
are heuristics. In doubt a column is an identifier: `--kind` brings it back, but what has become
public stays so.
"""

import re
from collections import Counter
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.quantize import Float64s, Int64s
from compute.features.baskets import number_users
from compute.features.cells import CellUnfit, read_texts, value_key
from compute.features.document import AmountNotation, DateNotation
from compute.features.notation_fit import are_compact_dates, share_written
from compute.features.sample import CATEGORY_ROWS_MIN, CODES_MAX, MISSING, SampleColumn, are_whole

ROLES_MAX: Final = 5
"""So few words in a column such as `customer` are kinds of customers, not their names."""
REPEATS_MIN: Final = 30
"""Repeated rows that must agree in a trait, before this is no chance."""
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
_TRAIT: Final = re.compile(r"\b(sex|gender|geschlecht|sexe|sexo|dob|birth ?date|date of birth)$")
_PRIVATE_SHAPE: Final = re.compile(
    r"[^@ ]+@[^@ .]+\.[^@ ]+|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{16,}"
    r"|\(?\d{3}\)?[- ]\d{2,3}-\d{4}|\+\d[\d ()-]{8,}"
    r"|(patient|pat|subject|subj|user|mrn|id)[-_ ]?\d+",
    re.IGNORECASE,
)
_BY_NAME: Final = "an identifier, by its name"
_BY_MANY: Final = "an identifier, by its name and its many values"
_BY_SHAPE: Final = "an identifier, by the shape of its values"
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
    gaps = {*map(value_key, MISSING)} if missing is None else missing
    traits = find_traits(table, gaps)
    return {
        name: identifier
        for name, column in zip(table.column_names, table.columns, strict=True)
        if (identifier := identify(SampleColumn(name, column, gaps), traits))
    }


def find_traits(table: pa.Table, missing: Collection[str]) -> list[Int64s]:
    """The columns in which all rows of a person agree, with numbers for their values."""
    traits = []
    for name, column in zip(table.column_names, table.columns, strict=True):
        if SampleColumn(name, column, missing).is_named(_TRAIT):
            with suppress(CellUnfit):
                traits.append(number_users(read_texts(column), missing))
    return traits


def identify(
    sample: SampleColumn, traits: Sequence[Int64s], rows_min: int = CATEGORY_ROWS_MIN
) -> IdentifierColumn | None:
    if pa.types.is_temporal(sample.column.type) or sample.is_named(_POSTCODE):
        return None
    try:
        numbers = sample.numbers()
    except CellUnfit:
        try:
            counts = sample.counts()
        except CellUnfit:
            return None
        values, rows = len(counts), counts.total()
        why = _why_named(sample, values) or _why_texts(sample, counts, traits, rows_min)
    else:
        present = numbers[~np.isnan(numbers)]
        distinct = np.unique(present)
        values, rows = len(distinct), len(present)
        if are_whole(distinct) and values > 2:
            why = _why_numbers(sample, numbers, distinct, traits, rows_min)
        else:
            why = _BY_NAME if values and sample.is_named(_PERSONAL) else None
    return IdentifierColumn(why, 20 * (rows - values) >= rows) if why else None


def is_code(sample: SampleColumn) -> bool:
    """Whether whole numbers that are no identifiers name something, as postcodes do."""
    is_id = sample.is_named(_ID) and sample.is_named(_NUMBERING)
    return is_id or sample.is_named(_POSTCODE) or _is_padded(sample)


def _why_named(sample: SampleColumn, values: int) -> str | None:
    if sample.is_named(_PERSONAL):
        return _BY_NAME
    is_many = values > CODES_MAX and sample.is_named(_ID) and not sample.is_named(_THING)
    return _BY_MANY if is_many else None


def _why_numbers(
    sample: SampleColumn,
    numbers: Float64s,
    distinct: Float64s,
    traits: Sequence[Int64s],
    rows_min: int,
) -> str | None:
    is_many = len(distinct) > CODES_MAX
    if why := _why_named(sample, len(distinct)):
        return why
    if sample.is_named(_BARE):
        return _BY_NAME
    if are_compact_dates(distinct):
        return None
    if is_many and (np.diff(numbers) == 1).all():
        return "an identifier: it counts the rows"
    if sample.is_named(_NUMBERING) and len(distinct) * rows_min > len(numbers):
        return _BY_MANY
    if not is_many or distinct[0] < 0 or sample.is_named(_THING) or sample.is_named(_MEASURE):
        return None
    low, high = (f"{number:.0f}" for number in distinct[[0, -1]])
    # Amounts differ in length or are round. Unix times begin with 1 from 2001 to 2033.
    is_time = len(high) in (10, 13, 16, 19) and high[0] == "1"
    is_serial = len(low) == len(high) and not is_time and np.mean(distinct % 10 == 0) < 0.5
    if _is_padded(sample) or (is_serial and len(low) >= 9):
        return _BY_SHAPE
    is_counted = np.ptp(distinct) < 2 * len(distinct) and re.fullmatch("(10+)?[01]", low)
    is_numbered = is_counted or (is_serial and len(low) >= 6)
    return _BY_TRAIT if is_numbered and _determines(sample, traits) else None


def _why_texts(
    sample: SampleColumn, counts: Counter[str], traits: Sequence[Int64s], rows_min: int
) -> str | None:
    rows = counts.total()

    def are_most(pattern: str | re.Pattern[str]) -> bool:
        return 2 * sum(n for text, n in counts.items() if re.fullmatch(pattern, text)) >= rows

    if are_most(_PRIVATE_SHAPE):
        return _BY_SHAPE
    if sample.is_named(_BARE):
        # A subject may also be that of a lesson or of a letter.
        are_names = len(counts) > ROLES_MAX and value_key(sample.name) != "subject"
        if are_names or are_most(r"(\w+ )?[^ \d]*\d\S*") or _determines(sample, traits):
            return _BY_NAME
    frequent = sum(count for count in counts.values() if count >= rows_min)
    if 2 * frequent < rows and sample.is_named(_NUMBERING):
        return _BY_MANY
    if any(share_written(kind, counts) > 0.5 for kind in (AmountNotation(), DateNotation())):
        return None
    if len(counts) > CODES_MAX and not sample.is_named(_THING):
        ((shape, alike),) = Counter(re.sub(r"\d", "0", text) for text in counts).most_common(1)
        is_serial = alike > 0.9 * len(counts) and re.fullmatch(r"[\w#/-]*000", shape)
        is_month = re.fullmatch(r"\w\w[-/]0000|0000[-/]0000", shape)
        if (is_serial and not is_month) or are_most(r"(?=.*\d[A-Za-z]|.*\d{5})[A-Za-z\d]{8,}"):
            return _BY_SHAPE
        if not are_most(r"(\S+ ){3}.*") and _determines(sample, traits):
            return _BY_TRAIT
    if 2 * frequent < rows < len(counts) * rows_min and not are_most(r"\S+ .*"):
        return f"an identifier: most of its values are in fewer than {rows_min} rows"
    return None


def _is_padded(sample: SampleColumn) -> bool:
    """Whether zeros in front fill up a code, as in 01067. Shorter ones may be months or times."""
    texts = read_texts(sample.column).texts if sample.is_text else ()
    return any(re.fullmatch("0[0-9]{4,}", text) for text in texts)


def _determines(sample: SampleColumn, traits: Sequence[Int64s]) -> bool:
    """Whether rows with the same value agree in a trait, far more often than by chance."""
    for trait in traits:
        values = number_users(read_texts(sample.column), sample.missing)
        is_known = (values >= 0) & (trait >= 0)
        order = np.argsort(values[is_known], kind="stable")
        is_repeat, own = np.diff(values[is_known][order]) == 0, trait[is_known][order]
        by_chance = is_repeat.sum() * (1 - ((np.bincount(own) / max(1, len(own))) ** 2).sum())
        if 2 * by_chance >= REPEATS_MIN and 50 * (np.diff(own)[is_repeat] != 0).sum() < by_chance:
            return True
    return False
