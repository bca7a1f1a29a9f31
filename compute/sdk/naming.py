"""Which model a text means: a folder, a task id, a number, or a name.

Names belong to accounts, and anybody can give a model any name. So a name without an owner means
the user's own model if there is one, and the model of somebody else is never taken without a word.
"""

import re
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compute.export.descriptions import full_name
from compute.export.manifest import ModelSource, is_model_folder, read_manifest
from compute.planning.api import OnWarning, log
from p2p_aios.crypto.keys import format_address, parse_address
from p2p_aios.errors import Invalid, Trait
from p2p_aios.ledger.compute.queries import GetJob
from p2p_aios.ledger.compute.trainings.lineage import get_training_model
from p2p_aios.ledger.learning import models
from p2p_aios.ledger.studies.queries import GetStudy, get_study
from p2p_aios.sdk import Client
from p2p_aios.sdk.governance import promoted_model
from p2p_aios.sdk.names import complete_work_id
from p2p_aios.types.model_records import ModelRecord, check_name
from p2p_aios.types.views import PAGE_MAX
from p2p_aios.units import Address, Hash

SEARCHED_MAX: Final = 2000
"""Only so many of the newest models are searched for the name of somebody else."""
CANDIDATES_SHOWN: Final = 5
PROMOTED: Final = "dao/"
"""Before the name of a channel: the model that the DAO has promoted in it."""


@dataclass(frozen=True, slots=True)
class OwnKeys:
    """In place of one owner, for a user with several keys."""

    ranks: Callable[[], Iterable[Collection[Address]]]
    """The accounts whose names go first, then those that come next."""
    parse_owner: Callable[[str], Address] = parse_address


async def find_model(
    client: Client,
    name: str,
    owner: Address | OwnKeys | None = None,
    *,
    on_warning: OnWarning = log.warning,
) -> ModelRecord:
    """The record of `[OWNER/]NAME[@VERSION]`, `dao/CHANNEL`, a number, a task id or a folder.

    owner: whose names go first. on_warning: is told if a bare name led to somebody else's model.

    Raises Invalid: `unknown_model`, `model_ambiguous`, `unknown_task`, and as `read_manifest`.
    """
    if is_model_folder(name):
        return await _find_recorded(client, Path(name), owner, on_warning)
    source = await find_source(client, name, owner, on_warning)
    number = source if isinstance(source, int) else (await client.task(source)).record
    if number is None:
        raise _unknown(
            "this task has left no model record: it still runs, has no settled round, or is of "
            "version 1. `aios model export` and `aios model import` create one from its weights"
        )
    return await client.read(models.get_model, models.GetModel(number))


async def _find_recorded(
    client: Client, folder: Path, owner: Address | OwnKeys | None, on_warning: OnWarning
) -> ModelRecord:
    """A folder of another chain may have been imported under its own name, which it would hide."""
    manifest, (chain, _) = read_manifest(folder), await client.chain()
    number: ModelSource | None = None
    if manifest.chain == chain and manifest.record is not None:
        number = manifest.record.number
    elif manifest.chain == chain and manifest.study is not None:
        number = (await client.read(get_study, GetStudy(manifest.study))).model
        if number is None:
            raise _unknown(f"{folder} is not published; see `aios model publish --help`")
    elif manifest.is_training_folder and (training := find_training(folder, chain)):
        number = (await client.read(get_training_model, GetJob(training))).number
    else:
        with suppress(Invalid):
            number = await find_source(client, folder.name, owner, on_warning)
    if not isinstance(number, int):
        raise _unknown(
            f"this chain has no record of {folder}; `aios model import` creates one for a folder, "
            "and tells the name to use"
        )
    record = await client.read(models.get_model, models.GetModel(number))
    if record.best != manifest.best.cid:
        raise _unknown(f"{folder} does not have the weights of model number {record.number}")
    return record


def find_training(folder: Path, chain: Hash) -> Hash | None:
    """Find the id of a folder's best trial, if it was bought on this chain."""
    from compute.fitting.folder.api import read_bought, read_fit

    bought = read_bought(folder, read_fit(folder).proof)
    return bought.best.id if bought and bought.block.header.chain_id == chain else None


async def find_source(
    client: Client, text: str, owner: Address | OwnKeys | None, on_warning: OnWarning
) -> ModelSource:
    """As `find_model`, but not for a folder, and a task need not have a record."""
    with suppress(ValueError):
        if len(id := bytes.fromhex(text.removeprefix("0x"))) == 32:
            return Hash(id)
    if (number := _parse_number(text, 2**64 - 1)) is not None:
        return number
    if (channel := channel_in(text)) is not None:
        return await _find_promoted(client, channel)
    keys = owner if isinstance(owner, OwnKeys) else OwnKeys(lambda: [[owner] if owner else []])
    named, name, version = _parse_name(text, keys)
    if named is None:
        own = await _find_owned(client, name, keys)
        if own is None and re.fullmatch("[0-9a-f]{8,}", text):
            with suppress(Invalid):
                return await complete_work_id(client, text)
        named = (own or await _find_foreign(client, name, on_warning)).owner
    record = await _find(client, named, name, version)
    if record is None:
        raise _unknown(f"there is no model {text}; `aios model list` shows those of the chain")
    return record.number


def channel_in(text: str) -> str | None:
    """None unless it is `dao/CHANNEL`."""
    return text.lower().removeprefix(PROMOTED) if text.lower().startswith(PROMOTED) else None


async def list_models(
    client: Client, count: int = PAGE_MAX, before: int | None = None
) -> list[ModelRecord]:
    """At most so many models, the newest first. before: only those with lower numbers."""
    records: list[ModelRecord] = []
    while len(records) < count and before != 1:
        asked = models.ListModels(before, min(PAGE_MAX, count - len(records)))
        page = await client.read(models.list_models, asked)
        records += page
        before = page[-1].number if page else 1
    return records


def _parse_number(text: str, most: int) -> int | None:
    is_number = text.isascii() and text.isdecimal() and len(text) <= 20
    return int(text) if is_number and 1 <= int(text) <= most else None


def _parse_name(text: str, keys: OwnKeys) -> tuple[Address | None, str, int | None]:
    """Owner, name and version. The text is not repeated: it may be a secret in the wrong place."""
    owner, slash, rest = text.rpartition("/")
    name, at, digits = rest.lower().partition("@")
    version = _parse_number(digits, 2**32)
    with suppress(Invalid):
        check_name(name)
        if "/" not in owner and (version or not at):
            return keys.parse_owner(owner) if slash else None, name, version
    raise _unknown(
        "MODEL is no model folder, task id or number, and no name such as income, income@2 or "
        "OWNER/income, where OWNER is an address or one of your keys"
    )


async def _find_promoted(client: Client, channel: str) -> int:
    check_name(channel)
    number = await promoted_model(client, channel)
    if number is None:
        raise _unknown(f"the DAO's channel {channel} has no model now; see `aios gov status`")
    return number


async def _find(
    client: Client, owner: Address, name: str, version: int | None = None
) -> ModelRecord | None:
    try:
        return await client.read(models.find_model, models.FindModel(owner, name, version))
    except Invalid as fault:
        if not fault.has(Trait.ABSENT):
            raise
        return None


async def _find_owned(client: Client, name: str, keys: OwnKeys) -> ModelRecord | None:
    for owners in keys.ranks():
        records = [record for owner in owners if (record := await _find(client, owner, name))]
        if len(records) > 1:
            raise _ambiguous(f"several of your keys have a model {name}", records)
        if records:
            return records[0]
    return None


async def _find_foreign(client: Client, name: str, on_warning: OnWarning) -> ModelRecord:
    searched = await list_models(client, SEARCHED_MAX)
    newest = {record.owner: record for record in reversed(searched) if record.name == name}
    records, is_whole = list(newest.values()), not searched or searched[-1].number == 1
    if not records:
        others = "nobody else has" if is_whole else "for that of somebody else, write OWNER/NAME"
        raise _unknown(f"{name} is no model folder here; you have no such model, and {others}")
    if len(records) > 1 or not is_whole:
        raise _ambiguous(f"you have no model {name}, and others use this name", records)
    on_warning(f"{name} is not your model; it belongs to {format_address(records[0].owner)}")
    return records[0]


def _ambiguous(why: str, records: Sequence[ModelRecord]) -> Invalid:
    names = ", ".join(map(full_name, records[:CANDIDATES_SHOWN]))
    more = ", and more" if len(records) > CANDIDATES_SHOWN else ""
    return Invalid("model_ambiguous", f"{why}; choose one: {names}{more}")


def _unknown(why: str) -> Invalid:
    return Invalid("unknown_model", why)
