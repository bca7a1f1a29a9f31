"""Registers datasets, and checks whether somebody may use them."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid
from p2p_aios.ledger.datasets.records import DATASETS, LATEST, DatasetRecord, LatestDataset
from p2p_aios.ledger.environment import Environment
from p2p_aios.ledger.state import State
from p2p_aios.types.datasets import (
    PERMISSIONS,
    PROMISES,
    DatasetRegistered,
    DataUse,
    Purpose,
    RegisterDataset,
    Use,
    UseTerms,
    dataset_id,
)
from p2p_aios.units import Address, Epoch

_STRICTNESS: Final = {Use.NO_RESTRICTION: 0, Use.RESEARCH: 1, Use.HEALTH_RESEARCH: 2}
_SENSITIVE: Final = frozenset({Use.HEALTH_RESEARCH, Use.ETHICS_APPROVAL_REQUIRED})


def check_dataset(state: State, sender: Address, action: RegisterDataset) -> None:
    """Raises Invalid: `terms_malformed`, `sources_malformed`, `unknown_dataset`, `terms_too_wide`,
    `not_the_owner`, `dataset_replaced`."""
    _check_terms(action.terms)
    if list(action.sources) != sorted(set(action.sources)):
        raise Invalid("sources_malformed", "list each source once, in ascending order")
    for source in _origins(state, action):
        if _binds(source, sender) and not _is_as_strict(action.terms, source, sender):
            raise Invalid(
                "terms_too_wide",
                f"the terms must allow no more than those of dataset {source.id.hex()[:16]}…",
            )
    if action.previous is None:
        return
    previous = _require(state, action.previous)
    if previous.owner != sender:
        raise Invalid(
            "not_the_owner",
            "only the owner can replace a dataset; if you have made another one from it, name it "
            "as a source",
        )
    if previous.next is not None:
        raise Invalid(
            "dataset_replaced", f"dataset {previous.next.hex()} has already replaced this version"
        )


def register_dataset(env: Environment, sender: Address, action: RegisterDataset) -> None:
    """Raises Invalid: as `check_dataset`, `dataset_known`."""
    state, context = env.state, env.context
    check_dataset(state, sender, action)
    is_bound = any(_binds(source, sender) for source in _origins(state, action))
    metadata = sha256(action.metadata)
    id = dataset_id(
        sender, action.content, action.previous, action.sources, context.timestamp_ms, metadata
    )
    if state.get(DATASETS, id) is not None:
        raise Invalid("dataset_known", "this block already registers the same dataset")
    if action.previous is not None:
        previous = state.require(DATASETS, action.previous)
        state.put(DATASETS, previous.id, replace(previous, next=id))
    latest = state.get(LATEST)
    dataset = DatasetRecord(
        id,
        sender,
        action.content,
        action.previous,
        action.sources,
        metadata,
        action.terms,
        context.timestamp_ms,
        context.height,
        env.transaction,
        next=None,
        is_bound=is_bound,
        uses=0,
        earlier=None if latest is None else latest.id,
    )
    state.put(DATASETS, id, dataset)
    state.put(LATEST, b"", LatestDataset(id))
    env.events.append(DatasetRegistered(id, sender))


def check_use(state: State, user: Address, epoch: Epoch, use: DataUse) -> None:
    """Check that the terms of all datasets allow a use. An owner may always use its own data, but
    not what it has made from data of others.

    Raises Invalid: `sources_malformed`, `unknown_dataset`, `use_not_allowed`.
    """
    for dataset in _named_datasets(state, use):
        _check_user(dataset, user, epoch, use)


def check_open_use(state: State, user: Address, epoch: Epoch, use: DataUse) -> None:
    """Check a use that makes the rows readable on the network. Raises as `check_use`."""
    for dataset in _named_datasets(state, use):
        check_open_terms(dataset, user, epoch, use)


def check_open_terms(dataset: DatasetRecord, user: Address, epoch: Epoch, use: DataUse) -> None:
    """Check one dataset of such a use. A list of users forbids it even to the owner, because the
    readers are not on the list. Raises Invalid(`use_not_allowed`)."""
    exposure = "and a training would make its rows readable on the network; use --local"
    if dataset.terms.users is not None:
        raise _not_allowed(dataset, f"is for some accounts only, {exposure}")
    if _binds(dataset, user) and not _SENSITIVE.isdisjoint(dataset.terms.codes):
        raise _not_allowed(dataset, f"is for health research or needs ethics approval, {exposure}")
    _check_user(dataset, user, epoch, use)


def _named_datasets(state: State, use: DataUse) -> Iterator[DatasetRecord]:
    if len(set(use.datasets)) != len(use.datasets):
        raise Invalid("sources_malformed", "name each dataset once")
    return (_require(state, id) for id in use.datasets)


def _check_user(dataset: DatasetRecord, user: Address, epoch: Epoch, use: DataUse) -> None:
    if _binds(dataset, user) and (reason := _objection(dataset, user, epoch, use)):
        raise _not_allowed(dataset, reason)


def _not_allowed(dataset: DatasetRecord, reason: str) -> Invalid:
    return Invalid("use_not_allowed", f"dataset {dataset.id.hex()[:16]}… {reason}")


def count_use(state: State, use: DataUse) -> None:
    """Note that a task uses these datasets."""
    for id in use.datasets:
        dataset = state.require(DATASETS, id)
        state.put(DATASETS, id, replace(dataset, uses=dataset.uses + 1))


def _origins(state: State, action: RegisterDataset) -> list[DatasetRecord]:
    """All data from which a new dataset is made. Raises Invalid(`unknown_dataset`)."""
    earlier = () if action.previous is None else (action.previous,)
    return [_require(state, id) for id in (*action.sources, *earlier)]


def _binds(dataset: DatasetRecord, user: Address) -> bool:
    """Whether the user must keep the terms of a dataset."""
    return dataset.owner != user or dataset.is_bound


def _admits(dataset: DatasetRecord, user: Address) -> bool:
    users = dataset.terms.users
    return users is None or user in users or user == dataset.owner


def _objection(dataset: DatasetRecord, user: Address, epoch: Epoch, use: DataUse) -> str | None:
    """Why the terms forbid a use. None if they allow it."""
    terms, codes = dataset.terms, set(dataset.terms.codes)
    if not _admits(dataset, user):
        return "may be used by some accounts only, and the sender is none of them"
    if terms.until is not None and epoch > terms.until:
        return f"could be used until epoch {terms.until}"
    if use.purpose is Purpose.COMMERCIAL and not codes <= {Use.NO_RESTRICTION, *PROMISES}:
        return "may not be used commercially"
    if Use.HEALTH_RESEARCH in codes and use.purpose is not Purpose.HEALTH_RESEARCH:
        return "may be used for research about health only"
    missing = sorted((codes & PROMISES) - set(use.promises))
    if missing:
        return f"needs the promise {Use(missing[0]).name.lower()}"
    return None


def _is_as_strict(terms: UseTerms, origin: DatasetRecord, user: Address) -> bool:
    """Whether data with `terms` may be made by `user` from the dataset `origin`."""
    source = origin.terms
    (permission,) = PERMISSIONS & set(terms.codes)
    (allowed,) = PERMISSIONS & set(source.codes)
    is_open = source.users is None or (
        _admits(origin, user) and terms.users is not None and set(terms.users) <= set(source.users)
    )
    is_brief = source.until is None or (terms.until is not None and terms.until <= source.until)
    conditions = set(source.codes) - PERMISSIONS
    return (
        is_open
        and is_brief
        and conditions <= set(terms.codes)
        and _STRICTNESS[permission] >= _STRICTNESS[allowed]
    )


def _check_terms(terms: UseTerms) -> None:
    codes, users = list(terms.codes), terms.users or ()
    if codes != sorted(set(codes)) or len(PERMISSIONS & set(codes)) != 1:
        raise Invalid(
            "terms_malformed", "name one permission and any conditions, once and in ascending order"
        )
    if list(users) != sorted(set(users)):
        raise Invalid("terms_malformed", "list each user once, in ascending order")


def _require(state: State, id: bytes) -> DatasetRecord:
    dataset = state.get(DATASETS, id)
    if dataset is None:
        raise Invalid("unknown_dataset", f"there is no dataset {id.hex()}")
    return dataset
