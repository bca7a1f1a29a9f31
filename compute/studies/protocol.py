"""The messages of a study, without input or output.

1. Each site draws one secret, and signs two public keys that follow from it.
2. In step 0, it sends a random share to all sites. The hash of the shares is the *study's key*.
3. In each later step, it adds to its vector a mask for every other site, which that site subtracts
   (`compute.privacy.masks`), and encrypts the outcome with the study's key. So this key opens the
   totals, but no single vector: the masks of the pairs do not follow from it.
4. All sites encrypt the result to the submitter, and sign a commitment to it.

Masks and commitments follow from chain, study, sites, settings, step, and all questions and totals
so far. If a site were led to another question, its masks would cancel with nobody's.

The rounds of a training have messages of their own: see `compute.studies.rounds.member`.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import chain
from typing import Any, Final

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

from compute.privacy.discrete import secret_stream
from compute.privacy.masks import derive_key, mask_stream, pair_mask
from compute.privacy.study_noise import StudyPrivacy
from compute.studies.algorithm import TAG_BYTES, Algorithm
from compute.studies.census import CENSUS_STEPS_MAX
from compute.studies.cohort import read_cohort
from compute.studies.course import StudyCourse
from compute.studies.registry import find_algorithm, read_asked
from compute.studies.result import encode_result
from compute.studies.ring import add_vectors
from compute.studies.rounds.chunks import SignedMasks
from compute.studies.rounds.member import Checkpoint, RoundKeys
from compute.studies.rounds.terms import agreed_quorum, count_steps, explain_waiting
from compute.studies.rounds.training import Roster, RoundsOutcome
from compute.studies.rows import SiteRows
from compute.studies.rules import DisclosureRules
from compute.studies.sealing import box_key, decipher, encipher, open_box, seal_box
from compute.studies.settings import read_settings, write_settings
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256, signing_digest
from p2p_aios.crypto.keys import KeyPair, address_of, is_signed
from p2p_aios.errors import Invalid, require
from p2p_aios.ledger.studies.records import StudyAgreement, first_transcript, next_transcript
from p2p_aios.types.studies import (
    AnswerStep,
    JoinStudy,
    SignResult,
    StudyId,
    SubmitStudy,
    result_digest,
)
from p2p_aios.units import Cid, Hash, Signature

SALT_BYTES: Final = 32
"""The salt in front of a result keeps its commitment from confirming a guess."""


def steps_needed(algorithm: Algorithm[Any]) -> int:
    """The least `SubmitStudy.steps_max`: the shares of the key, the census and the algorithm."""
    return 1 + CENSUS_STEPS_MAX + algorithm.steps_max


def steps_asked(algorithm: Algorithm[Any], settings: object, quorum: int) -> int:
    """Likewise, with the steps of its rounds."""
    plan = algorithm.plan_rounds
    return steps_needed(algorithm) + (count_steps(plan(settings), quorum) if plan else 0)


def message_bytes_needed(algorithm: Algorithm[Any]) -> int:
    """The least `SubmitStudy.message_bytes_max`."""
    return algorithm.vector_bytes_max + TAG_BYTES


def privacy_of(spec: SubmitStudy) -> StudyPrivacy | None:
    """None for exact sums. Raises Invalid for a request that cannot be read."""
    return find_algorithm(spec.kind).needs(read_asked(spec)).privacy


def join_study(
    chain_id: Hash, study: StudyId, key: KeyPair, secret: bytes, rules: DisclosureRules
) -> JoinStudy:
    """secret: 32 random bytes, which must never serve other rows."""
    mask, cipher = (box_key(derive_key(secret, study, name)) for name in (b"pairs", b"cipher"))
    join = JoinStudy(study, mask, cipher, write_settings(rules), key.public_key, Signature(b""))
    return replace(join, signature=key.sign_digest(_join_digest(chain_id, join)))


def are_joins_signed(chain_id: Hash, study: StudyId, agreement: StudyAgreement) -> bool:
    """Whether each site has signed its keys and its rules for this study."""
    return len(agreement.joins) == len(agreement.spec.sites) and all(
        join is not None
        and (join.study, address_of(join.signer)) == (study, site.address)
        and is_signed(join.signer, _join_digest(chain_id, join), join.signature)
        for site, join in zip(agreement.spec.sites, agreement.joins, strict=True)
    )


def agreed_rules(agreement: StudyAgreement) -> tuple[DisclosureRules, ...]:
    return tuple(read_settings(DisclosureRules, join.rules) for join in _joins(agreement))


class OpenedStudy:
    """A study from step 1 on, for whoever has its key: a site, or somebody who repeats it."""

    def __init__(self, chain_id: Hash, study: StudyId, agreement: StudyAgreement, key: bytes):
        """Raises Invalid: `unknown_study_kind`, `study_malformed`."""
        spec, algorithm = agreement.spec, find_algorithm(agreement.spec.kind)
        if spec.message_bytes_max < message_bytes_needed(algorithm):
            raise Invalid("study_malformed", "the study allows too small messages")
        self.key, self._bytes_max = key, spec.message_bytes_max
        self._origin = chain_id + study + first_transcript(agreement)
        self._result_key = spec.result_key
        self._step = 1
        settings, rules = read_asked(spec), agreed_rules(agreement)
        is_asked = getattr(settings, "publishes", False)
        self._publishes = is_asked and all(site.allows_publishing for site in rules)
        self.course = StudyCourse(
            algorithm,
            settings,
            tuple(site.name for site in spec.sites),
            rules,
            derive_key(key, self._origin, b"study salt"),
            read_cohort(spec.cohort),
        )

    @property
    def context(self) -> bytes:
        return self._origin + self._step.to_bytes(2) + self.course.state

    @property
    def commitment(self) -> Hash:
        return Hash(self._derive(b"commitment"))

    def message_key(self, site: int) -> bytes:
        return self._derive(b"message " + bytes([site]))

    def absorb(self, messages: Sequence[bytes]) -> list[int]:
        """Returns the total. Raises Invalid(`study_unreadable`), and as `StudyCourse.step`."""
        vectors = (decipher(self.message_key(site), data) for site, data in enumerate(messages))
        packed = add_vectors(self.course.vector_bytes, ((vector, True) for vector in vectors))
        self._step += 1
        return self.course.step(packed)

    def resume(self, outcome: RoundsOutcome, last: Checkpoint) -> None:
        """Go on after the rounds. Raises as `StudyCourse.resume`."""
        self._step = last.step
        self.course.resume(outcome, sha256(last.encoded))

    def salt_result(self) -> bytes:
        result = encode_result(require(self.course.result, "the algorithm has ended"))
        return self._derive(b"result salt") + result

    def seal_result(self) -> tuple[Hash, bytes]:
        """The commitment and the message. Raises Invalid(`study_too_large`)."""
        salted = self.salt_result()
        box = seal_box(salted, [self._result_key], self._derive(b"result box"))
        if len(box) > self._bytes_max:
            raise Invalid("study_too_large", "the result is too large; ask for fewer columns")
        return sha256(salted), box

    def commit_statement(self, study: StudyId) -> Hash | None:
        """None unless the request asks to publish the model, and all sites allow it."""
        if not self._publishes:
            return None
        from compute.studies.statement import state_model

        result = require(self.course.result, "the algorithm has ended")
        return state_model(study, result, self._derive(b"result salt"))[0].commitment

    def _derive(self, purpose: bytes) -> bytes:
        return derive_key(self.key, self.context, b"study " + purpose)


class StudyMember:
    """One site, once all have joined. After a restart, a new one absorbs all steps again."""

    def __init__(
        self, chain_id: Hash, study: StudyId, agreement: StudyAgreement, key: KeyPair, secret: bytes
    ) -> None:
        """Raises Invalid(`order_unsigned`): not even all validators can slip in a key."""
        if not are_joins_signed(chain_id, study, agreement):
            raise Invalid("order_unsigned", "a site has not signed its keys for this study")
        self._chain_id, self._study, self._agreement = chain_id, study, agreement
        self._key, self._secret = key, secret
        self._sites = [site.address for site in agreement.spec.sites]
        self._place = self._sites.index(key.address)
        self.step = 0
        self.transcript = first_transcript(agreement)
        self.opened: OpenedStudy | None = None
        """None until step 0 has given the study's key."""
        self.roster: Roster = tuple(range(len(self._sites)))
        """Those who answer the open step. After rounds with a quorum, those of the last one."""

    def answer(
        self, rows: SiteRows, rows_hash: bytes = b""
    ) -> tuple[AnswerStep | SignResult, bytes]:
        """The action of the open step, and its message. The caller stores both before it sends
        them, and never asks twice: two vectors under the same masks show their difference.

        The message of step 0 follows from `rows_hash`, and does not show it. So a site
        that comes back with other rows finds a message on the chain that is not its own.

        Raises Invalid, as the algorithm does.
        """
        opened = self.opened
        if opened is None:
            receivers = [join.cipher_key for join in _joins(self._agreement)]
            seed = self._derive(b"share box" + rows_hash)
            message = seal_box(self._derive(b"share"), receivers, seed)
        elif opened.course.result is None:
            # The same question gets the same noise, so that no repetition can average it out.
            chance = secret_stream(self._derive(b"noise" + opened.context + rows_hash))
            rows = replace(rows, site=self._place, chance=chance)
            message = self._mask(opened, opened.course.measure(rows))
        else:
            commitment, message = opened.seal_result()
            digest = result_digest(self._chain_id, self._study, self.transcript, commitment)
            statement = opened.commit_statement(self._study)
            signed = (self._key.public_key, self._key.sign_digest(digest), statement)
            return SignResult(self._study, self.step, commitment, cid_of(message), *signed), message
        return AnswerStep(self._study, self.step, self._commitment(), cid_of(message)), message

    def absorb(self, messages: Sequence[bytes], cids: Sequence[Cid] = ()) -> None:
        """messages: of all sites, as the chain lists them. cids: theirs, if they are checked.

        Raises as `OpenedStudy`.
        """
        cids = cids or [cid_of(message) for message in messages]
        self.transcript = next_transcript(self.transcript, self._commitment(), cids)
        self.step += 1
        if self.opened is not None:
            self.opened.absorb(messages)
            return
        secret = self._derive(b"cipher")
        shares = [open_box(box, secret, self._place, len(messages)) for box in messages]
        # Anybody can seal a box. With the true own share, a forger still lacks the key.
        shares[self._place] = self._derive(b"share")
        key = sha256(b"".join(map(sha256, shares)))
        self.opened = OpenedStudy(self._chain_id, self._study, self._agreement, key)

    def open_rounds(self) -> RoundKeys:
        """While the course has rounds in place of a question."""
        opened, spec = require(self.opened, "step 0 opens it"), self._agreement.spec
        quorum = agreed_quorum(spec, agreed_rules(self._agreement))
        public = self._chain_id, self._study, spec, quorum, opened.context, self._place
        return RoundKeys(*public, self._key, opened.key, self._derive, self._pair_masks)

    def resume(self, outcome: RoundsOutcome, last: Checkpoint) -> None:
        """Go on after the rounds. Raises as `StudyCourse.resume`."""
        if warning := explain_waiting(self._agreement.spec, agreed_rules(self._agreement)):
            outcome = replace(outcome, warnings=[*outcome.warnings, warning])
        self.step, self.transcript = last.step, last.transcript
        self.roster = outcome.turns[-1].roster
        require(self.opened, "step 0 opens it").resume(outcome, last)

    def _commitment(self) -> Hash:
        return self.transcript if self.opened is None else self.opened.commitment

    def _mask(self, opened: OpenedStudy, packed: bytes) -> bytes:
        zeros = bytes(opened.course.vector_bytes)
        pairs = self._pair_masks(opened.context, tuple(range(len(self._sites))))
        masks = ((mask_stream(seed).update(zeros), is_added) for seed, is_added in pairs)
        masked = add_vectors(len(zeros), chain([(packed, True)], masks))
        return encipher(opened.message_key(self._place), masked)

    def _pair_masks(self, context: bytes, roster: Roster) -> SignedMasks:
        key = X25519PrivateKey.from_private_bytes(self._derive(b"pairs"))
        own, joins = self._key.address, _joins(self._agreement)
        return [
            pair_mask(context, key, own, self._sites[other], joins[other].mask_key)
            for other in roster
            if other != self._place
        ]

    def _derive(self, purpose: bytes) -> bytes:
        return derive_key(self._secret, self._study, purpose)


def _join_digest(chain_id: Hash, join: JoinStudy) -> Hash:
    signed = join.study + join.mask_key + join.cipher_key + join.rules.encode()
    return signing_digest("study-join", chain_id, signed)


def _joins(agreement: StudyAgreement) -> list[JoinStudy]:
    return [require(join, "all sites have joined") for join in agreement.joins]
