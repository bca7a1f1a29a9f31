"""The messages of one round at one site, without input or output.

| step | a site sends | only with a quorum |
|---|---|---|
| roll call | its signature, once it has trained. Those who answer are the *roster* | yes |
| survey | a masked vector, as in any study (`compute.studies.protocol`) | |
| upload | masked chunks, and a message with their CIDs | |
| seeds | the seed of its own mask, encrypted with the study's key | yes |

The masks of the pairs are made among the roster, and cancel in the sum. Without a quorum, one more
mask from the study's key hides the sum from the node that adds the chunks.

With a quorum, the survey or the upload may close without a site. The others then repeat both. A
late upload would give two sums that differ by one site's update. So each site adds a mask of its
own instead, and reveals its seed only after the whole roster has uploaded. From then on it waits
for that roster. So it helps to open one sum of arrays in a round, whatever the validators say. A
repeated survey does show the scales and the further sums of the site that has dropped out.

If the survey shows that the roster is too small for a disclosure rule, no arrays leave. The round
begins again from a new checkpoint, and this time waits for all sites in each step, as the first
round does.

Masks and commitments follow from the checkpoint, and from all messages and rosters since.
"""

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cached_property
from itertools import repeat
from typing import BinaryIO, Final

from compute.privacy.masks import derive_key
from compute.studies.algorithm import TAG_BYTES
from compute.studies.ring import add_vectors, layout_bytes, pack_vector
from compute.studies.rounds.chunks import ChunkMasks, SignedMasks, chunk_bytes, mask_vector
from compute.studies.rounds.course import Round
from compute.studies.rounds.means import Averaging
from compute.studies.rounds.progress import seal_progress
from compute.studies.rounds.state import RoundFolder, RoundState
from compute.studies.rounds.training import JointTraining, Roster
from compute.studies.rows import SiteRows
from compute.studies.sealing import decipher, encipher
from p2p_aios.codec.cid import cid_of
from p2p_aios.crypto.hashing import sha256, signing_digest
from p2p_aios.crypto.keys import KeyPair, address_of, is_signed
from p2p_aios.errors import Invalid, Trait, require
from p2p_aios.ledger.studies.records import next_transcript
from p2p_aios.types.studies import AnswerStep, StepRole, StudyId, SubmitStudy
from p2p_aios.units import Cid, Hash, PublicKey, Signature

CALL_BYTES_MAX: Final = 256
_CID_BYTES: Final = len(cid_of(b""))
_SEED_BYTES: Final = 32


@dataclass(frozen=True, slots=True)
class RoundKeys:
    """What a site brings to the rounds from the steps before them."""

    chain_id: Hash
    study: StudyId
    spec: SubmitStudy
    quorum: int
    """0 unless all owners allow it."""
    origin: bytes
    """It names the chain, the study, the sites' keys, and all questions and totals so far."""
    place: int
    signer: KeyPair = field(repr=False)
    key: bytes = field(repr=False)
    """The study's."""
    derive_own: Callable[[bytes], bytes] = field(repr=False)
    """A secret of this site alone, for a purpose."""
    pair_masks: Callable[[bytes, Roster], SignedMasks] = field(repr=False)
    """For a context, with each other site of a roster."""


@dataclass(frozen=True)
class Checkpoint:
    """All that a site needs to begin a round, but for the files that it names."""

    step: int
    transcript: Hash
    state: RoundState
    missed: Roster = ()
    """The sites whose absence has taken an attempt at this round below a disclosure rule."""

    @cached_property
    def encoded(self) -> bytes:
        parts = [self.step, self.transcript.hex(), self.state.to_json(), *self.missed]
        return json.dumps(parts, allow_nan=False, separators=(",", ":")).encode()

    @staticmethod
    def decode(data: bytes) -> "Checkpoint":
        """Raises TypeError, ValueError."""
        step, transcript, state, *missed = json.loads(data)
        digest = Hash(bytes.fromhex(transcript))
        return Checkpoint(step, digest, RoundState.from_json(state), tuple(missed))


class Phase(Enum):
    CALL = auto()
    SURVEY = auto()
    UPLOAD = auto()
    SEEDS = auto()
    ADDING = auto()
    """No step: the site fetches the sums of the chunks."""
    COMPLETE = auto()


class RoundMember:
    """A site outside the roster absorbs the steps, too. Methods raise as those of `Round`."""

    def __init__(
        self, keys: RoundKeys, training: JointTraining, folder: RoundFolder, start: Checkpoint
    ) -> None:
        self._keys, self._training, self._folder, self._start = keys, training, folder, start
        self.step, self._transcript = start.step, start.transcript
        self._digest = sha256(start.encoded)
        self.roster: Roster = tuple(range(len(keys.spec.sites)))
        self.phase = Phase.CALL if keys.quorum else Phase.SURVEY
        self._missed: Roster = ()
        self._upload = b""
        """The context of the upload."""
        self._vector = b""
        self._cids: dict[int, bytes] = {}
        self._opening: ChunkMasks | None = None
        self.added = 0
        """The number of chunks whose sums are in `_lanes`."""
        self._lanes = folder.path / "draft-lanes"

    @cached_property
    def round(self) -> Round:
        return Round(self._training, self._folder, self._start.state)

    @property
    def commitment(self) -> Hash:
        return Hash(self._derive(self._context, b"commitment"))

    @property
    def role(self) -> StepRole:
        if self.step == self._start.step:
            return StepRole.OPENS_ROUND if self._needs_all else StepRole.ROLL_CALL
        may_lapse = not self._needs_all and self.phase is not Phase.SEEDS
        return StepRole.MAY_LAPSE if may_lapse else StepRole.PLAIN

    @property
    def message_bytes(self) -> int:
        """Of each site in the open step. 0: nobody needs to read the messages."""
        if self.phase is Phase.SURVEY:
            return TAG_BYTES + layout_bytes(self.round.survey_layout)
        if self.phase is Phase.UPLOAD:
            listed = _CID_BYTES * len(self._averaging.chunk_values)
            return TAG_BYTES + layout_bytes(self._averaging.layout) + listed
        return TAG_BYTES + _SEED_BYTES if self.phase is Phase.SEEDS else 0

    def answer(self, rows: SiteRows, chunks: BinaryIO) -> tuple[AnswerStep, bytes, list[Cid]]:
        """The action of the open step, its message, and the CIDs of what it writes to `chunks`.

        The caller stores all of them before it sends any, and never asks twice.
        """
        keys, context, cids = self._keys, self._context, list[Cid]()
        self.round.take_turn(rows)
        if self.phase is Phase.CALL:
            plain = keys.signer.public_key + keys.signer.sign_digest(self._call_digest)
        elif self.phase is Phase.SURVEY:
            vector = self.round.measure_survey(is_whole=len(self.roster) == len(keys.spec.sites))
            plain = mask_vector(vector, keys.pair_masks(context, self.roster))
        elif self.phase is Phase.UPLOAD:
            plain = self._mask_arrays(chunks, cids)
        else:
            plain = self._own_seed(self._upload)
        message, progress = encipher(self._message_key(keys.place), plain), b""
        if self.step == self._start.step or self.phase is Phase.UPLOAD:
            shown = self._start.state.rounds, self._training.rounds, self.round.latest_metrics
            seed = self._derive(context, b"progress")
            progress = seal_progress(*shown, keys.spec.result_key, seed)
        answered = keys.study, self.step, self.commitment, cid_of(message)
        return AnswerStep(*answered, self.role, progress), message, cids

    def absorb(self, cids: Sequence[Cid | None], messages: Mapping[int, bytes]) -> None:
        """cids: by place, as the chain lists them. messages: those, unless `message_bytes` is 0.

        Raises Invalid: `roster_refused`, `study_unreadable`, and as `Round.judge`.
        """
        roster = tuple(place for place, cid in enumerate(cids) if cid is not None)
        self._check_roster(roster, len(cids))
        has_lapsed = self.phase is not Phase.CALL and roster != self.roster
        plain = {} if has_lapsed or self.phase is Phase.CALL else self._open(roster, messages)
        context, commitment = self._context, self.commitment
        if has_lapsed or self.phase is Phase.CALL:
            self.phase = Phase.SURVEY
        elif self.phase is Phase.SURVEY:
            self._absorb_survey(_add([*plain.values()]), roster)
        elif self.phase is Phase.UPLOAD:
            self._absorb_uploads(context, plain)
        else:
            self._begin_adding([*plain.values()])
        self.roster, self.step = roster, self.step + 1
        self._transcript = next_transcript(self._transcript, commitment, cids)

    @property
    def upload_step(self) -> int:
        """While it is adding: the step in whose slot the chunks lie."""
        return self.step - (2 if self._keys.quorum else 1)

    @property
    def chunk_sizes(self) -> list[int]:
        return [*map(chunk_bytes, self._averaging.chunk_values)]

    def list_terms(self, number: int) -> list[Cid]:
        """The roster's chunks whose sum is chunk `number`."""
        start = number * _CID_BYTES
        return [Cid(listed[start : start + _CID_BYTES]) for listed in self._cids.values()]

    def take_sums(self, first: int, totals: Sequence[bytes | bytearray | None]) -> bool:
        """totals: of consecutive chunks. Returns False at one that is missing or fails its tags."""
        opening, counts = require(self._opening, "it is adding"), self._averaging.chunk_values
        with self._lanes.open("r+b" if first else "wb") as file:
            file.seek(4 * first * counts[0])
            for number, total in enumerate(totals, first):
                if total is None or (values := opening.open(number, total)) is None:
                    return False
                file.write(values)
                file.flush()
                self.added = number + 1
        if self.added == len(counts):
            self.phase = Phase.COMPLETE
        return True

    def finish(self) -> Checkpoint:
        """Once it is complete. The files that the checkpoint names are then on disk."""
        if self._missed:
            return Checkpoint(self.step, self._transcript, self._start.state, self._missed)
        return Checkpoint(self.step, self._transcript, self.round.finish(self._vector, self._lanes))

    def is_vouched_for(self, place: int, message: bytes) -> bool:
        """Whether this answer to the roll call shows that the site has the same checkpoint."""
        try:
            plain = decipher(self._message_key(place), message)
        except Invalid:
            return False
        size = len(self._keys.signer.public_key)
        signer, signature = PublicKey(plain[:size]), Signature(plain[size:])
        is_genuine = is_signed(signer, self._call_digest, signature)
        return is_genuine and address_of(signer) == self._keys.spec.sites[place].address

    def _check_roster(self, roster: Roster, sites: int) -> None:
        """The validators close the steps, but no site relies on them for its protection."""
        may_lack = self.role in (StepRole.ROLL_CALL, StepRole.MAY_LAPSE)
        least = self._keys.quorum if may_lack else len(self.roster)
        is_known = sites == len(self._keys.spec.sites) and {*roster} <= {*self.roster}
        if not is_known or len(roster) < least:
            why = (
                f"the validators have closed step {self.step + 1} with sites that it does not allow"
            )
            raise Invalid("roster_refused", why, Trait.MALFORMED)

    def _open(self, roster: Roster, messages: Mapping[int, bytes]) -> dict[int, bytes]:
        if any(len(messages[place]) != self.message_bytes for place in roster):
            why = "a site's message has the wrong size"
            raise Invalid("study_unreadable", why, Trait.MALFORMED)
        return {place: decipher(self._message_key(place), messages[place]) for place in roster}

    def _mask_arrays(self, chunks: BinaryIO, cids: list[Cid]) -> bytes:
        keys, context = self._keys, self._context
        masks = [*keys.pair_masks(context, self.roster)]
        if keys.quorum:
            masks.append((self._own_seed(context), True))
        elif keys.place == self.roster[0]:
            masks.append((self._derive(context, b"sum mask"), True))
        masking, vector = self._chunk_masks(context, masks), list[int]()
        for number, values in enumerate(self.round.encode(vector)):
            chunks.write(chunk := masking.mask(number, values))
            cids.append(cid_of(bytes(chunk)))
        return mask_vector(pack_vector(self._averaging.layout, vector), masks) + b"".join(cids)

    def _absorb_survey(self, total: bytes, roster: Roster) -> None:
        absent = tuple(place for place in range(len(self._keys.spec.sites)) if place not in roster)
        try:
            self.round.judge(total, roster)
        except Invalid as fault:
            if fault.code != "cohort_too_small" or not absent:
                raise
            self._missed, self.phase = absent, Phase.COMPLETE
            return
        self._digest = sha256(self._digest + total)
        self.phase = Phase.UPLOAD if self.round.averaging else Phase.COMPLETE

    def _absorb_uploads(self, context: bytes, plain: Mapping[int, bytes]) -> None:
        size = layout_bytes(self._averaging.layout)
        self._upload, self._vector = context, _add([data[:size] for data in plain.values()])
        self._cids = {place: data[size:] for place, data in plain.items()}
        if self._keys.quorum:
            self.phase = Phase.SEEDS
        else:
            self._begin_adding([self._derive(context, b"sum mask")])

    def _begin_adding(self, seeds: Sequence[bytes]) -> None:
        masks = [(seed, False) for seed in seeds]
        self._vector = mask_vector(self._vector, masks)
        self._opening = self._chunk_masks(self._upload, masks)
        self.phase = Phase.ADDING if self._averaging.chunk_values else Phase.COMPLETE

    def _chunk_masks(self, context: bytes, masks: SignedMasks) -> ChunkMasks:
        values_max = max(self._averaging.chunk_values, default=0)
        return ChunkMasks(self._derive(context, b"tags"), masks, values_max)

    def _own_seed(self, context: bytes) -> bytes:
        return self._keys.derive_own(b"own mask" + context)

    def _message_key(self, place: int) -> bytes:
        return self._derive(self._context, b"message " + bytes([place]))

    def _derive(self, context: bytes, purpose: bytes) -> bytes:
        return derive_key(self._keys.key, context, b"round " + purpose)

    @property
    def _needs_all(self) -> bool:
        # Without the first weights a site could not catch up, and nodes drop them in that round.
        if not self._keys.quorum or not self._start.state.turns or self._start.missed:
            return True
        return self._training.ends_with_all and not self.round.trains

    @property
    def _context(self) -> bytes:
        return self._keys.origin + self.step.to_bytes(2) + self._transcript + self._digest

    @property
    def _call_digest(self) -> Hash:
        return signing_digest("study-call", self._keys.chain_id, self._keys.study + self.commitment)

    @property
    def _averaging(self) -> Averaging:
        return require(self.round.averaging, "the survey asks for arrays")


def _add(vectors: Sequence[bytes]) -> bytes:
    return add_vectors(len(vectors[0]), zip(vectors, repeat(True)))
