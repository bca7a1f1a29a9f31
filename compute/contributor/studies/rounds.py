"""A site's part in the rounds of one study, without the network.

Its files lie in `rounds` of the study's journal, beside those of `RoundFolder`:

| file | is on disk |
|---|---|
| `training`, `checkpoint` | before the site answers the first step of a round |
| `answer-N`, `chunks-N` | before any byte of them leaves, until nodes drop that round |
"""

import json
import logging
import os
import shutil
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Final, cast

from compute.contributor.studies.journal import StudyJournal, state_lost
from compute.privacy.masks import derive_key
from compute.studies.rounds.course import begin_rounds
from compute.studies.rounds.member import Checkpoint, RoundKeys, RoundMember
from compute.studies.rounds.parcels import Parcel, hash_file, pack_file
from compute.studies.rounds.state import MEAN_CHANGE, RoundFolder
from compute.studies.rounds.terms import count_node_bytes, explain_missed
from compute.studies.rounds.training import JointTraining
from compute.studies.rows import SiteRows
from compute.studies.sealing import decipher, encipher
from compute.studies.settings import read_settings, write_settings
from p2p_aios.codec.limits import Size
from p2p_aios.errors import Invalid, Trait, require
from p2p_aios.progress import describe_duration
from p2p_aios.system.files import sync_folder
from p2p_aios.system.refusal import raise_full_disk
from p2p_aios.types.action import Action
from p2p_aios.types.rounds import ITEM_BYTES_MAX, MASKED_CHUNK_BYTES_MAX
from p2p_aios.types.studies import AnswerStep
from p2p_aios.units import Cid, Hash

FOLDER: Final = "rounds"
CHECKPOINT: Final = f"{FOLDER}/checkpoint"
ATTEMPTS_MIN: Final = 3
RETRYING_S_MAX: Final = 3600.0
"""A site tries a failed app again for as long as the study has run, but at most so long."""
PAUSE_S_MAX: Final = 300.0
DISK_PAUSE_S: Final = 10.0
"""After a turn that could not use its disk. A site never gives such a turn up."""
MODELS_ON_DISK: Final = 6
"""The old and the new weights, the trained ones, two uploads and their sum."""

_Data = Annotated[bytes, Size(0, 1 << 32)]

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class RoundAnswer:
    action: Action
    message: Annotated[bytes, Size(1, ITEM_BYTES_MAX)]
    chunks: Annotated[tuple[Cid, ...], Size(0, 1 << 20)]

    @property
    def answer(self) -> AnswerStep:
        return cast(AnswerStep, self.action)


@dataclass(frozen=True, slots=True)
class KeptTraining:
    """What the last round needs beside a checkpoint, so that it needs no earlier step."""

    rounds: int
    documents: _Data
    """JSON."""


@dataclass(frozen=True, slots=True)
class KeptCheckpoint:
    encoded: _Data


@dataclass(frozen=True, slots=True)
class HandedState:
    """What a partner gives to a site that has missed rounds."""

    checkpoint: Checkpoint
    parcels: Sequence[Parcel]


class SiteRounds:
    """Call its methods with `SitePart.attempt`."""

    def __init__(
        self,
        journal: StudyJournal,
        keys: RoundKeys,
        training: JointTraining,
        first: tuple[int, Hash],
        open_rows: Callable[[], SiteRows],
    ) -> None:
        """first: the step and the transcript with which the rounds begin."""
        self._journal, self.keys, self.training = journal, keys, training
        self._first, self._open_rows = first, open_rows
        self.folder = RoundFolder(journal.place / FOLDER)
        self.folder.path.mkdir(0o700, exist_ok=True)
        sync_folder(journal.place)
        self._latest: tuple[Checkpoint, RoundMember] | None = None
        self._failures, self._retries_at_s, self._gives_up_at_s = 0, 0.0, 0.0
        self._disk_error: OSError | None = None
        if (kept := read_checkpoint(journal)) is not None:
            check_files(self.folder, kept)
            self._enter(kept)
            log.info("study %s: going on after round %d", self._name, kept.state.rounds)

    @property
    def has_begun(self) -> bool:
        return self._latest is not None

    @property
    def is_failing(self) -> bool:
        """Whether the site's latest attempt at a turn has failed."""
        return bool(self._failures or self._disk_error)

    @property
    def checkpoint(self) -> Checkpoint:
        return require(self._latest, "the rounds have begun")[0]

    @property
    def member(self) -> RoundMember:
        return require(self._latest, "the rounds have begun")[1]

    def check_room(self, node_bytes: int, values_max: int) -> None:
        """node_bytes: what the site's node has free. Raises Invalid(`study_too_large`)."""
        start, training = self.training.start, self.training
        if isinstance(start, Parcel):
            model = max(start.size, 4 * values_max)
        else:
            model = sum(max(array.nbytes, 4 * array.size) for array in start.values())
        copies = MODELS_ON_DISK + 2 * training.optimizer.moments + 3 * training.keeps_mean
        if (free := shutil.disk_usage(self.folder.path).free) < copies * model:
            raise _lacks_room("its disk", copies * model, free, "")
        sites = len(self.keys.spec.sites)
        if node_bytes < (needed := count_node_bytes(model, sites, self.keys.quorum)):
            raise _lacks_room("its node", needed, node_bytes, " (store.round_quota_bytes)")

    def begin(self, fetched: Path | None) -> None:
        """fetched: as for `begin_rounds`."""
        if not self.has_begun:
            documents = json.dumps(self.training.documents).encode()
            self._journal.write(f"{FOLDER}/training", KeptTraining(self.training.rounds, documents))
            self._keep(Checkpoint(*self._first, begin_rounds(self.training, self.folder, fetched)))

    def answer(self) -> RoundAnswer | None:
        """The answer to the open step. None while the site pauses after an error of its app."""
        member = self.member
        if (kept := self.recall(member.step)) is None:
            if member.step >= self.keys.spec.steps_max:
                why = "sites have dropped out so often that the study's steps are used up"
                raise Invalid("study_too_large", why)
            if not self._take_turn(rows := self._open_rows()):
                return None
            with open(self._chunks_of(member.step), "wb", opener=_open_private) as chunks:
                action, message, cids = member.answer(rows, chunks)
                chunks.flush()
                if cids:
                    os.fsync(chunks.fileno())
            kept = RoundAnswer(action, message, tuple(cids))
            self._journal.write(f"{FOLDER}/answer-{member.step}", kept)
        self._check_same_history(kept)
        return kept

    def recall(self, step: int) -> RoundAnswer | None:
        return self._journal.read(f"{FOLDER}/answer-{step}", RoundAnswer)

    def read_chunk(self, step: int, number: int) -> bytes:
        with self._chunks_of(step).open("rb") as file:
            file.seek(number * MASKED_CHUNK_BYTES_MAX)
            return file.read(MASKED_CHUNK_BYTES_MAX)

    def count_chunk_bytes(self, step: int) -> int:
        return self._chunks_of(step).stat().st_size

    def absorb(self, cids: Sequence[Cid | None], others: Mapping[int, bytes]) -> None:
        """others: the messages of the other sites. Raises as `RoundMember.absorb`."""
        member, place = self.member, self.keys.place
        messages = dict(others)
        if (kept := self.recall(member.step)) is not None:
            self._check_same_history(kept)
            messages[place] = kept.message
        if cids[place] not in (None, kept and kept.answer.message):
            raise state_lost("the site's journal lacks an answer that the chain shows")
        member.absorb(cids, messages)

    def finish(self) -> None:
        """Once the member is complete."""
        self._keep(self.member.finish())
        state, sites = self.checkpoint.state, self.keys.spec.sites
        if missed := [sites[place].name for place in self.checkpoint.missed]:
            why = explain_missed(missed)
            log.warning("study %s: round %d waits: %s", self._name, state.rounds + 1, why)
        elif not state.is_over:
            log.info("study %s: round %d of %d", self._name, state.rounds, self.training.rounds)

    def list_answered(self, kept_from: int) -> list[int]:
        """The steps that others may still need. Those of earlier rounds are removed."""
        first, steps = min(kept_from, self.checkpoint.step), []
        for place in self.folder.path.glob("chunks-*"):
            if (step := int(place.name.removeprefix("chunks-"))) >= first:
                steps.append(step)
            else:
                (self.folder.path / f"answer-{step}").unlink(missing_ok=True)
                place.unlink()
        return sorted(steps)

    def pack_state(self) -> tuple[bytes, HandedState]:
        """For a site that has missed rounds: the message, and what it names."""
        checkpoint, secret = self.checkpoint, self._state_key
        digests = _list_handed(checkpoint)
        parcels = [pack_file(self.folder.place_of(it.hex()), secret, it) for it in digests]
        parts = [checkpoint.encoded.decode(), *map(write_settings, parcels)]
        return encipher(secret, json.dumps(parts).encode()), HandedState(checkpoint, parcels)

    def open_state(self, message: bytes, calls: Mapping[int, bytes]) -> HandedState | None:
        """calls: the answers to the roll call that the state begins with.

        None unless enough partners to make a quorum with this site have signed it. It must be of a
        later round, because the site may have revealed a seed in its own.
        """
        try:
            encoded, *texts = json.loads(decipher(self._state_key, message))
            checkpoint = Checkpoint.decode(encoded.encode())
            parcels = [read_settings(Parcel, text) for text in texts]
            member = RoundMember(self.keys, self.training, self.folder, checkpoint)
            is_later = checkpoint.state.rounds > self.checkpoint.state.rounds
            is_whole = [parcel.digest for parcel in parcels] == _list_handed(checkpoint)
            signed = sum(member.is_vouched_for(*call) for call in calls.items())
        except AttributeError, Invalid, OverflowError, RecursionError, TypeError, ValueError:
            return None
        is_vouched = signed >= max(1, self.keys.quorum - 1)
        return HandedState(checkpoint, parcels) if is_later and is_whole and is_vouched else None

    def draft_of(self, parcel: Parcel) -> Path:
        """A place for a download that goes on after a failure."""
        return self.folder.path / f"draft-{parcel.digest.hex()}"

    def make_room(self, handed: HandedState) -> None:
        """Remove what has arrived of earlier states."""
        drafts = set(self.folder.path.glob("draft-" + "[0-9a-f]" * 64))
        for place in drafts.difference(map(self.draft_of, handed.parcels)):
            place.unlink()

    def adopt_state(self, handed: HandedState) -> None:
        """Its parcels are in their drafts, and have been checked."""
        for parcel in handed.parcels:
            self.folder.keep(self.draft_of(parcel), parcel.digest.hex())
        self._keep(handed.checkpoint)
        log.info("study %s: caught up to round %d", self._name, handed.checkpoint.state.rounds)

    def _take_turn(self, rows: SiteRows) -> bool:
        if time.monotonic() < self._retries_at_s:
            if self._disk_error:  # So the site logs it once, and not after each pause.
                raise self._disk_error.with_traceback(None)
            return False
        self._disk_error = None
        try:
            try:
                self.member.round.take_turn(rows)
            except Invalid as fault:  # As from a module that saves a file.
                raise_full_disk(fault)
                raise
        except OSError as error:
            self._failures, self._disk_error = 0, error
            self._retries_at_s = time.monotonic() + DISK_PAUSE_S
            raise
        except Invalid as fault:
            if fault.code != "flower_app_failed" or not self._plan_retry():
                raise
            return False
        self._failures = 0
        return True

    def _plan_retry(self) -> bool:
        """With a quorum, a site whose app has worked before never ends the study for the others."""
        now_s = time.monotonic()
        if not self._failures:
            run_s = time.time() - (self._journal.place / "answer-0").stat().st_mtime
            self._gives_up_at_s = now_s + min(run_s, RETRYING_S_MAX)
        self._failures += 1
        has_worked = self.checkpoint.state.rounds > 0
        may_wait = has_worked and (self.keys.quorum or now_s < self._gives_up_at_s)
        if self._failures >= ATTEMPTS_MIN and not may_wait:
            return False
        pause_s = min(2.0 ** min(self._failures - 1, 16), PAUSE_S_MAX)
        self._retries_at_s = now_s + pause_s
        log.warning("study %s: trying the app again in %s", self._name, describe_duration(pause_s))
        return True

    def _check_same_history(self, kept: RoundAnswer) -> None:
        """Validators could show a restarted site other rosters than before."""
        if kept.answer.commitment != self.member.commitment:
            why = "the chain shows other steps than those that the site has answered"
            raise Invalid("roster_refused", why, Trait.MALFORMED)

    def _keep(self, checkpoint: Checkpoint) -> None:
        self._journal.write(CHECKPOINT, KeptCheckpoint(checkpoint.encoded))
        self._enter(checkpoint)

    def _enter(self, checkpoint: Checkpoint) -> None:
        self._latest = checkpoint, RoundMember(self.keys, self.training, self.folder, checkpoint)
        self.folder.sweep(checkpoint.state)

    def _chunks_of(self, step: int) -> Path:
        return self.folder.path / f"chunks-{step}"

    @property
    def _state_key(self) -> bytes:
        return derive_key(self.keys.key, self.keys.origin, b"round state")

    @property
    def _name(self) -> str:
        return self.keys.study.hex()[:16]


def read_checkpoint(journal: StudyJournal) -> Checkpoint | None:
    kept = journal.read(CHECKPOINT, KeptCheckpoint)
    return None if kept is None else Checkpoint.decode(kept.encoded)


def check_files(folder: RoundFolder, checkpoint: Checkpoint) -> None:
    """Raises Invalid(`study_state_lost`), OSError."""
    for digest in _list_handed(checkpoint):
        place = folder.place_of(digest.hex())
        if not place.exists() or hash_file(place) != digest:
            raise state_lost("the site's copy of the weights is damaged")


def _list_handed(checkpoint: Checkpoint) -> list[Hash]:
    """The mean change serves only those who were in it."""
    digests = {digest for role, digest in checkpoint.state.files.items() if role != MEAN_CHANGE}
    return [Hash(bytes.fromhex(digest)) for digest in sorted(digests)]


def _lacks_room(place: str, needed: int, free: int, advice: str) -> Invalid:
    why = f"the model needs {-(-needed >> 20):,} MiB on {place}, which has {free >> 20:,} MiB free"
    return Invalid("study_too_large", why + advice)


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)
