"""The actions of a study, with made-up messages: the chain cannot read them anyway."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from p2p_aios.crypto.hashing import sha256
from p2p_aios.crypto.keys import KeyPair
from p2p_aios.ledger.studies.records import StudyRecord
from p2p_aios.solo.chain import Solo
from p2p_aios.types import studies
from p2p_aios.types.learning import Metric
from p2p_aios.types.model import ModelKind, ModelSpec
from p2p_aios.types.model_records import ModelStatement, PublishModel, StatedResults
from p2p_aios.types.privacy import Guarantee
from p2p_aios.units import AIOS, ZERO_HASH, Hash
from tests.ledger.world import ALICE, WORKERS, cid

KIND = studies.StudyKind("regress", 1)
OFFER = studies.OfferStudies((KIND,), (ALICE.address,), bytes(32), bytes(33), bytes(64))
BUDGET = 3 * AIOS + 2
RESULT = sha256(b"result")


def request(sites: Sequence[KeyPair] = WORKERS, **changes: Any) -> studies.SubmitStudy:
    named = tuple(studies.StudySite(site.address, f"site-{n}") for n, site in enumerate(sites))
    spec = studies.SubmitStudy(named, KIND, "{}", "", None, ZERO_HASH, bytes(32), 2, 40, BUDGET)
    return replace(spec, **changes)


def join(id: Hash, rules: str = '{"cell_min":3}') -> studies.JoinStudy:
    return studies.JoinStudy(id, bytes(32), bytes(32), rules, bytes(33), bytes(64))


def answer(id: Hash, step: int, site: KeyPair) -> studies.AnswerStep:
    return studies.AnswerStep(id, step, sha256(b"%d" % step), cid(f"{step} {site.address.hex()}"))


def sign(chain: Hash, study: StudyRecord, site: KeyPair, of: Hash = RESULT) -> studies.SignResult:
    signature = site.sign_digest(studies.result_digest(chain, study.id, study.transcript, of))
    return studies.SignResult(study.id, study.step, of, cid("result"), site.public_key, signature)


def publishing(id: Hash) -> PublishModel:
    stated = StatedResults(id, (Metric("auc", 900_000),), Guarantee(10**9))
    spec = ModelSpec(ModelKind.LINEAR, (8, 2))
    return PublishModel("heart", ModelStatement(spec, cid("w"), cid("f"), stated, ZERO_HASH))


def stop(id: Hash) -> studies.StopStudy:
    return studies.StopStudy(id, studies.StopCause.DECLINED, b"sealed")


async def submit(solo: Solo, sites: Sequence[KeyPair], /, **changes: Any) -> Hash:
    """The first site is the submitter, too."""
    await solo.act(*((site, replace(OFFER, submitters=(sites[0].address,))) for site in sites))
    return (await solo.act((sites[0], replace(request(sites), **changes))))[0]
