"""The pure step of a study: from the totals so far to the next question, or to the result."""

import json
from collections.abc import Callable, Iterator, Sequence
from dataclasses import Field, fields, replace
from itertools import repeat
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, get_args

import numpy as np

from compute.privacy.masks import derive_key
from compute.studies.algorithm import Algorithm, Asking, StudyFacts, SumQuestion, together
from compute.studies.arithmetic import DECIMALS as DECIMALS
from compute.studies.arithmetic import concluding
from compute.studies.census import CENSUS_STEPS_MAX, take_census
from compute.studies.cohort import Cohort
from compute.studies.derived.conducting import (
    annotate_result,
    find_checked,
    find_numbered,
    guard_follow_up,
    guard_label,
    narrow_study,
)
from compute.studies.derived.lineage import may_choose_gaps
from compute.studies.quality.accepting import require_all_sites
from compute.studies.quality.checking import check_codebooks, with_checks
from compute.studies.result import Figure, StudyResult, list_names
from compute.studies.ring import add_vectors, layout_bytes, pack_vector, unpack_vector
from compute.studies.rounds import course as rounds
from compute.studies.rounds.parcels import WEIGHTS_DOCUMENT, Parcel, pack_file
from compute.studies.rounds.training import Roster, RoundsOutcome, RunRounds
from compute.studies.rows import SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.settings import write_settings
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid, require
from p2p_aios.tables.names import column_key
from p2p_aios.units import Hash

_HASHED_SCHEMA: Final = 4
"""Fields up to this version of the schema are hashed even while they have their defaults."""


class StudyCourse:
    """One run of an algorithm. Its state follows from the totals, so it is never stored.

    At any time, it has one of `question`, `rounds` and `result`.
    """

    def __init__(
        self,
        algorithm: Algorithm[Any],
        settings: object,
        sites: tuple[str, ...],
        rules: tuple[DisclosureRules, ...],
        salt: bytes,
        cohort: Cohort | None = None,
    ) -> None:
        self._asking = _conduct(algorithm, settings, sites, rules, salt, cohort or Cohort())
        self._steps_left = algorithm.steps_max + CENSUS_STEPS_MAX
        self._bytes_max = algorithm.vector_bytes_max
        self.question: SumQuestion | None = None
        self.rounds: RunRounds | None = None
        self.result: StudyResult | None = None
        self.outcome: RoundsOutcome | None = None
        self.parcel: Parcel | None = None
        """Of the weights of `outcome`, if they go to the submitter beside the result."""
        self._parcel_secret = derive_key(salt, b"", b"last weights")
        self.state = Hash(bytes(32))
        """The hash of all questions, also the open one, and of all totals."""
        self._advance(None)

    @property
    def vector_bytes(self) -> int:
        return layout_bytes(self._asked().layout)

    def measure(self, rows: SiteRows) -> bytes:
        """A site's vector for the open question, packed."""
        return pack_vector(self._asked().layout, self._asked().measure(rows))

    def step(self, packed: bytes) -> list[int]:
        """packed: the sum of the sites' vectors. Returns its values.

        Raises Invalid: `study_too_large`, `study_failed`, and what the algorithm refuses.
        """
        total = unpack_vector(self._asked().layout, packed)
        self.state = sha256(self.state + packed)
        self._advance(list(total))
        return total

    def resume(self, outcome: RoundsOutcome, digest: bytes) -> None:
        """Go on after the rounds. digest: of their last state. Raises as `step`; OSError."""
        if require(self.rounds, "the rounds are due").hands_over_weights:
            self.parcel = pack_file(outcome.weights.path, self._parcel_secret)
        self.state, self.outcome = sha256(self.state + digest), outcome
        self._advance(outcome)

    def _asked(self) -> SumQuestion:
        return require(self.question, "a question is open")

    def _advance(self, total: Any) -> None:
        self.question = self.rounds = None
        with concluding():
            try:
                question: SumQuestion | RunRounds = self._asking.send(total)
            except StopIteration as end:
                self.result = self._name_weights(end.value)
                return
            if isinstance(question, RunRounds):
                self.rounds = question
                return
            size = layout_bytes(question.layout)
        self._steps_left -= 1
        if self._steps_left < 0 or size > self._bytes_max:
            raise Invalid(
                "study_too_large",
                f"the study needs too many steps, or more than {round(self._bytes_max / 2**20)} "
                "MiB from a site in one step; ask for fewer columns, groups or terms",
            )
        self.question = question
        self.state = sha256(self.state + json.dumps(question, default=_plain).encode())

    def _name_weights(self, result: StudyResult) -> StudyResult:
        if self.parcel is None:
            return result
        named = {WEIGHTS_DOCUMENT: write_settings(self.parcel)}
        return replace(result, documents={**result.documents, **named})

    def run_locally(
        self,
        sites: Sequence[SiteRows],
        rosters: Callable[[int], Roster] | None = None,
        start: Path | None = None,
    ) -> Iterator[tuple[SumQuestion, list[int]]]:
        """Without a chain or masks. Yields each question with its total, but none of the rounds.

        rosters, start: as for `rounds.run_locally`.
        """
        while self.result is None:
            if self.rounds is not None:
                self._scratch = TemporaryDirectory(prefix="aios-rounds-")  # For `outcome`.
                folder, training = Path(self._scratch.name), self.rounds.training
                self.resume(rounds.run_locally(training, sites, folder, rosters, start), b"")
                continue
            question = self._asked()
            vectors = (self.measure(replace(rows, site=site)) for site, rows in enumerate(sites))
            yield question, self.step(add_vectors(self.vector_bytes, zip(vectors, repeat(True))))


def _conduct(
    algorithm: Algorithm[Any],
    settings: object,
    sites: tuple[str, ...],
    rules: tuple[DisclosureRules, ...],
    salt: bytes,
    cohort: Cohort,
) -> Asking[StudyResult]:
    needs = algorithm.needs(settings)
    checked = find_checked(cohort.derived, needs)
    study = yield from take_census(needs, sites, rules, salt, algorithm.kind.version, checked)
    study, checks = replace(study, accepted=cohort.accepted), algorithm.checks_of(settings)
    if checks and checks.refuses_differences:
        require_all_sites(len(sites) - study.empty_sites, study, needs.complete)
    label = checks.label if checks else getattr(settings, "label", None)
    left_out = guard_label(study, cohort.derived, needs, label) if label else []
    if checks and checks.event and (time := needs.descending):
        guard_follow_up(study, cohort.derived, algorithm.terms(settings), time, checks.event)
    seen = narrow_study(study, cohort.derived, [*checked, *left_out])
    conducting = algorithm.conduct(settings, seen)
    if checks:
        if checks.columns is not None:
            checks = replace(checks, columns=(*checks.columns, *checked))
        conducting = with_checks(conducting, checks, study, algorithm.vector_bytes_max)
    numbered = find_numbered(cohort.derived, needs)
    plain = {*map(column_key, study.kinds)} - study.coded  # The census skips those of a cohort.
    if study.version > 2 and (coded := [n for n in numbered if column_key(n) not in plain]):
        comparing = (check_codebooks(name, checks, study) for name in coded)
        result, *_ = yield from together(conducting, *comparing)
    else:
        result = yield from conducting
    if needs.verbatim and checks:
        _warn_of_spellings(seen, (*checks.ignored, checks.person or ""))
    counts = {"rows": study.rows, "rows_incomplete": study.incomplete}
    counts |= {"empty_sites": study.empty_sites} if study.empty_sites else {}
    warnings = [*sorted(set(study.warnings)), *result.warnings]  # Their order depends on the salt.
    facts = {**counts, **study.facts, **result.facts}
    if study.version > 1 and not needs.privacy:
        is_chosen = bool(needs.complete and (cohort.terms or may_choose_gaps(cohort.derived)))
        facts |= _hide_incomplete(facts["rows_incomplete"], study.rules.cell_min, is_chosen)
    return annotate_result(replace(result, facts=facts, warnings=warnings), cohort, needs)


def _warn_of_spellings(study: StudyFacts, ignored: Sequence[str]) -> None:
    """The models that studies train know a number only by its value."""
    used = study.respelled - {*map(column_key, (*ignored, *study.unused))}
    if names := [name for name in study.kinds if column_key(name) in used]:
        study.warnings.append(
            f"In {list_names(names)}, several spellings of a number, such as 1.1 and 1.10, count "
            "as one value. If they are different classes or categories, rename them with --recode."
        )


def _hide_incomplete(count: Figure, cell_min: int, is_chosen: bool) -> dict[str, Figure]:
    """A chosen cohort can ask whether one person has a gap, so there none must look like one."""
    least = 0 if is_chosen and cell_min > 1 else 1
    if isinstance(count, int) and least <= count < cell_min:
        return {"rows_incomplete": None, "rows_incomplete_below": cell_min}
    return {}


def _plain(value: Any) -> object:
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, np.ndarray):
        return [value.shape, sha256(value.astype(value.dtype.newbyteorder("<")).tobytes())]
    hashed = [(own, getattr(value, own.name)) for own in fields(value) if own.compare]
    while hashed and _is_unused_addition(*hashed[-1]):
        hashed.pop()
    return {tag_of(type(value)): [part for _, part in hashed]}


def _is_unused_addition(field: Field[Any], value: object) -> bool:
    """A field that a class gains must not change the hashes of released questions."""
    marks = (mark for mark in get_args(field.type) if isinstance(mark, Since))
    return any(mark.version > _HASHED_SCHEMA for mark in marks) and value == field.default


def tag_of(kind: type) -> str:
    """What stands for a class in the hash of a question: its own `TAG`, or else its name."""
    tag: str = vars(kind).get("TAG", kind.__name__)
    return tag
