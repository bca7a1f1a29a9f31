"""Three invented clinics with approvals, default rules and a standing rule, without a network.

The sites are the product's own. The test carries their messages, as a chain would.
"""

from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from tempfile import mkdtemp

import numpy as np
import pandas as pd

from compute.contributor.agent import Policy
from compute.contributor.approval.parties import RequestCircle
from compute.contributor.approval.request import RequestParty
from compute.contributor.approval.standing import StandingRule
from compute.contributor.data.origin import DataOrigin
from compute.contributor.data.tables import TableUse
from compute.contributor.enrolment import PIN
from compute.contributor.signatures import SignedOrder
from compute.contributor.studies.consent import StudyConsent
from compute.contributor.studies.holdings import SiteHoldings
from compute.contributor.studies.part import SitePart
from compute.privacy.consent import Consent
from compute.sdk.studies import _draft, order_study
from compute.studies.result import StudyResult, decode_result
from compute.studies.sealing import box_key, open_box, result_secret
from p2p_aios.crypto.hashing import sha256
from p2p_aios.types.studies import SignResult, StudySite
from p2p_aios.units import ZERO_HASH
from tests.ledger.world import key

NAMES = "East Clinic", "South Clinic", "West Clinic"
ASKER = key("University")
UNIVERSITY = RequestParty(ASKER.address, "University")
PARTIES = tuple(RequestParty(key(name).address, name) for name in NAMES)
CIRCLE = RequestCircle(UNIVERSITY, PARTIES, True, "The submitter is not one of the sites.")
UNLIMITED = StandingRule((UNIVERSITY,))
ALL = StudyConsent(frozenset({"all"}))
_NUMBERS = count()


def patients(seed, rows=600):
    draw = np.random.default_rng(seed)
    return pd.DataFrame(
        {
            "age": draw.integers(30, 80, rows),
            "sex": draw.choice(["f", "m"], rows),
            "zip": 1000 * (seed + 1) + draw.integers(0, 40, rows),
            "cd4": draw.integers(30, 90, rows) * 10,
            "hiv": draw.integers(0, 2, rows),
            "bmi": draw.normal(26, 4, rows).round(1),
            "visits": draw.poisson(3, rows),
            "parity": draw.integers(0, 2, rows),
        }
    )


def open_site(root, name, data, rule=UNLIMITED, studies=ALL, needs_approval=True):
    """data: a data frame, or a folder of images."""
    folder = Path(mkdtemp(dir=root))
    (folder / PIN).touch()
    if isinstance(data, pd.DataFrame):
        data.to_csv(folder / "patients.csv", index=False)
        data = folder / "patients.csv"
    partners = frozenset(party.address for party in PARTIES)
    consent = Consent(frozenset({ASKER.address}), partners=partners)
    policy = Policy(ZERO_HASH, 0, (), consent, studies, needs_approval)
    site = SiteHoldings(key(name), policy, [DataOrigin(data, TableUse(), "")], folder)
    site.desk.give_partners(partners)
    if rule is not None:
        site.desk.add_rule(rule)
    return site


def open_sites(root, frames, **terms):
    return [open_site(root, name, data, **terms) for name, data in zip(NAMES, frames, strict=True)]


def draft_study(kind, where=None, **options):
    named = [StudySite(party.address, party.name) for party in PARTIES]
    spec = _draft(order_study(kind, where, **options), named, 999, 0)
    return replace(spec, result_key=box_key(result_secret(ASKER, spec)))


@dataclass
class Attempt:
    id: bytes
    concerns: dict = field(default_factory=dict)
    """Of each site that waits for its owner, by name."""
    result: StudyResult | None = None
    parts: list = field(default_factory=list)


def ask(sites, kind, where=None, **options):
    """Submit a study, and run it unless a site waits. Raises StudyStopped."""
    spec, attempt = draft_study(kind, where, **options), Attempt(sha256(b"%d" % next(_NUMBERS)))
    parts = [SitePart(site, SignedOrder(attempt.id, ASKER.address, spec)) for site in sites]
    attempt.parts = parts
    for name, site, part in zip(NAMES, sites, parts, strict=False):
        part.circle = CIRCLE
        part.begin()
        if not part.agree(0):
            attempt.concerns[name] = site.desk.latest(attempt.id).request.concerns
    if attempt.concerns:
        return attempt
    joins = tuple(part.join() for part in parts)
    for part in parts:
        part.joins = joins
    while True:
        answers = [part.answer(is_trial=True) for part in parts]
        if isinstance(answers[0].action, SignResult):
            salted = open_box(answers[0].message, result_secret(ASKER, spec), 0, 1)
            return replace(attempt, result=decode_result(salted[32:]))
        for part in parts:
            part.absorb([answer.message for answer in answers])
