"""Models that stay on the chain: what tasks and studies leave, and what accounts import."""

import re
from dataclasses import field
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range
from p2p_aios.codec.versions import Since
from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.lazy_dataclass import dataclass
from p2p_aios.types.action import Action
from p2p_aios.types.event import Event
from p2p_aios.types.fairness import FairnessTerms, Tallies
from p2p_aios.types.learning import ModelMetrics, ModelName, ModelNumber, Round, Score, TaskId
from p2p_aios.types.model import ModelSpec
from p2p_aios.types.privacy import Guarantee
from p2p_aios.units import Address, Cid, Hash, Height

ModelVersion = Annotated[int, Range(1, 2**32)]
"""Counts the models of one owner with one name, from 1."""
_NAME: Final = re.compile(r"[a-z0-9]+([._-][a-z0-9]+)*")
_LIKE_AN_ID: Final = re.compile(r"[0-9]+|[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class StatedResults:
    """What all sites of a study say about its model. No validator has checked it."""

    study: Hash
    metrics: ModelMetrics
    """On rows that the sites have held back."""
    guarantee: Guarantee | None


@dataclass(frozen=True, slots=True)
class ModelRecord:
    number: ModelNumber
    owner: Address
    name: ModelName
    version: ModelVersion
    height: Height
    """Of the block that recorded it."""
    model: ModelSpec
    best: Cid
    """The weights with the lowest loss on the test rows."""
    last: Cid
    """The weights after the last settled round."""
    features: Cid | None
    parent: ModelNumber | None
    """The model from which its training started."""
    task: TaskId | None
    """None if it was imported. Then nobody has checked or scored it."""
    round: Round | None
    """The round that gave `best`."""
    score: Score | None
    """Of `best`, as the panel has settled it."""
    metrics: ModelMetrics
    fairness: Annotated[FairnessTerms | None, Since(2)] = None
    """The sensitive columns of its task."""
    tallies: Annotated[Tallies, Since(2)] = ()
    """Of `best`, in their groups."""
    guarantee: Annotated[Guarantee | None, Since(2)] = None
    """That of its task. What the base of the task has learned before is not in it."""
    stated: Annotated[StatedResults | None, Since(3)] = None
    """Only for the model of a study. In all other fields, that is an imported model."""


@dataclass(frozen=True, slots=True)
class ImportModel(Action, tag=43, since=2):
    """Record a model that was trained elsewhere, so that tasks can start from it."""

    name: ModelName
    model: ModelSpec
    weights: Cid
    features: Cid | None


@dataclass(frozen=True, slots=True)
class ModelStatement:
    """Sites that agree to publish a model commit to this in `SignResult`."""

    model: ModelSpec
    weights: Cid
    features: Cid
    stated: StatedResults
    salt: Hash = field(repr=False)

    @property
    def commitment(self) -> Hash:
        return sha256(schema.encode(self))


@dataclass(frozen=True, slots=True)
class PublishModel(Action, tag=179, since=3):
    """The submitter of a study records its model, as its signers have stated it."""

    name: ModelName
    statement: ModelStatement

    @property
    def as_import(self) -> ImportModel:
        statement = self.statement
        return ImportModel(self.name, statement.model, statement.weights, statement.features)


@dataclass(frozen=True, slots=True)
class PublishTraining(Action, tag=28, since=4):
    """The submitter of a passed training records its model. Validators do not compare it with the
    training's last state; `aios verify model` does."""

    name: ModelName
    model: ModelSpec
    weights: Cid
    features: Cid | None
    training: Hash

    @property
    def as_import(self) -> ImportModel:
        return ImportModel(self.name, self.model, self.weights, self.features)


@dataclass(frozen=True, slots=True)
class ModelRecorded(Event, tag=51, since=2):
    number: ModelNumber
    owner: Address
    name: ModelName
    version: ModelVersion
    task: TaskId | None


def check_name(name: str) -> None:
    """Raises Invalid(`name_malformed`)."""
    if len(name) > 64 or not _NAME.fullmatch(name) or _LIKE_AN_ID.fullmatch(name):
        raise Invalid(
            "name_malformed",
            "a name has at most 64 lower-case letters and digits, with `.`, `_` or `-` between "
            "them, such as income-2; it cannot be a number or an id",
        )
